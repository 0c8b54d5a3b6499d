//! The settings of real buckets: policies, locks, limits and storage classes.

use super::mock::{Mock, Request, error, response};
use super::{
    DENIED, KEYS, URL, assert_fails_with, deny, list, member, quorate, serve_locked_bucket,
    wait_for_archive,
};
use crate::harness::process::Process;
use crate::support::stderr_text;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

const EMPTY_LISTING: &[u8] = b"<ListBucketResult></ListBucketResult>";
const MANIFEST_LISTING: &[u8] =
    b"<ListBucketResult><Contents><Key>prod/manifest</Key><Size>1</Size>\
    <LastModified>2026-01-01T00:00:00Z</LastModified></Contents></ListBucketResult>";

#[test]
fn archive_starts_if_the_policy_hides_missing_objects() {
    let mut objects = BTreeMap::new();
    let s3 = Mock::start(None, move |request| {
        let is_allowed = if is_listing(request) {
            request.target.contains("prefix=prod%2F")
        } else {
            request.method != "GET"
                || objects.contains_key(request.target.trim_start_matches("/bucket/"))
        };
        if is_allowed { serve_locked_bucket(&mut objects, request) } else { deny(request) }
    });
    let dir = tempfile::tempdir().unwrap();
    let _member = Process::spawn(&mut member(&s3, dir.path()));
    wait_for_archive(&s3);
}

#[test]
fn denial_is_an_error_unless_a_listing_shows_that_the_object_is_missing() {
    let s3 = Mock::start(None, |request| {
        if is_listing(request) { response(200, MANIFEST_LISTING) } else { deny(request) }
    });
    assert!(
        assert_fails_with(list(&s3).envs(KEYS), DENIED)
            .contains("reading manifest needs s3:GetObject")
    );

    let s3 = Mock::start(None, deny);
    assert!(assert_fails_with(list(&s3).envs(KEYS), DENIED).contains("s3:ListBucket"));
}

#[test]
fn object_that_is_created_after_the_denial_is_read() {
    let mut responses = vec![
        error(400, "SecondRead", ""),
        response(200, MANIFEST_LISTING),
        error(403, "AccessDenied", ""),
    ];
    let s3 = Mock::start(None, move |request| responses.pop().unwrap_or_else(|| deny(request)));
    assert_fails_with(list(&s3).envs(KEYS), "SecondRead");
}

#[test]
fn rejected_overwrite_names_the_setting_unless_it_is_a_quota() {
    for (status, code, message, advice) in [
        (403, "RetentionPolicyNotMet", "", Some("retention lock")),
        (409, "ObjectLockedByBucketPolicy", "", Some("retention lock")),
        (400, "MaxVersionsExceeded", "", Some("limit on versions")),
        (403, "AccessDenied", "", Some("must not forbid overwriting")),
        (403, "QuotaExceeded", "", None),
        (400, "XMinioAdminBucketQuotaExceeded", "", None),
        (403, "AccessDenied", "Storage cap exceeded", None),
    ] {
        let s3 = Mock::start(None, move |request| match request.method.as_str() {
            "PUT" => error(status, code, message),
            _ => response(200, if is_listing(request) { EMPTY_LISTING } else { b"corrupt" }),
        });
        let stderr = assert_fails_with(
            quorate(&s3).envs(KEYS).args(["backup", "adopt", URL, "--member", "1"]),
            code,
        );
        assert!(advice.is_none_or(|advice| stderr.contains(advice)), "{stderr}");
        assert_eq!(stderr.contains("manifest"), advice.is_some(), "{stderr}");
    }
}

#[test]
fn truncated_listing_without_a_token_is_an_error() {
    for token in
        ["", "<NextContinuationToken></NextContinuationToken>", "<NextMarker>a</NextMarker>"]
    {
        let page =
            format!("<ListBucketResult><IsTruncated>true</IsTruncated>{token}</ListBucketResult>");
        let s3 = Mock::start(None, move |request| {
            if is_listing(request) {
                response(200, page.as_bytes())
            } else {
                error(404, "NoSuchKey", "")
            }
        });
        assert_fails_with(list(&s3).envs(KEYS), "the listing is truncated");
    }
}

#[test]
fn readability_is_checked_with_a_range_and_cold_storage_is_named() {
    let mut objects = BTreeMap::new();
    let range_response: Arc<Mutex<Option<Vec<u8>>>> = Arc::default();
    let shared = range_response.clone();
    let s3 = Mock::start(None, move |request| {
        let response =
            shared.lock().unwrap().clone().filter(|_| request.header("range") == "bytes=0-15");
        response.unwrap_or_else(|| serve_locked_bucket(&mut objects, request))
    });
    let dir = tempfile::tempdir().unwrap();
    let member = Process::spawn(&mut member(&s3, dir.path()));
    wait_for_archive(&s3);
    drop(member);

    for (response, problem) in [
        (None, None),
        (Some(response(206, &[0; 16])), None),
        (Some(error(403, "InvalidObjectState", "")), Some("is in cold storage")),
        (Some(error(404, "NoSuchKey", "")), Some("is missing")),
    ] {
        *range_response.lock().unwrap() = response;
        let output = quorate(&s3)
            .envs(KEYS)
            .args(["backup", "verify", URL, "--no-replay"])
            .output()
            .expect("run quorate");
        let text = stderr_text(&output) + &String::from_utf8_lossy(&output.stdout);
        assert_eq!(output.status.success(), problem.is_none(), "{text}");
        assert!(problem.is_none_or(|problem| text.contains(problem)), "{text}");
    }
}

fn is_listing(request: &Request) -> bool {
    request.target.contains("list-type")
}
