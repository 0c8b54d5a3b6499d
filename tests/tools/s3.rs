//! The backup's S3 client against mocks: TLS, credentials, proxies, retries, Object Lock and
//! conditional writes.

mod buckets;
mod mock;
mod variables;

use crate::harness::process::Process;
use crate::support::certificates::{ECDSA, Pki};
use crate::support::{free_ports, quorate_binary, stderr_text, wait};
use mock::{Mock, Request, error, response};
use openssl::hash::{MessageDigest, hash};
use std::collections::BTreeMap;
use std::fs;
use std::path::Path;
use std::process::Command;

const URL: &str = "s3://bucket/prod";
const KEYS: [(&str, &str); 2] =
    [("AWS_ACCESS_KEY_ID", "static-id"), ("AWS_SECRET_ACCESS_KEY", "static-secret")];
/// A command prints this if it has received the response of [`deny`].
const DENIED: &str = "AccessDenied: The mock denies";

#[test]
fn https_requires_a_trusted_certificate() {
    let pki = Pki::new("authority", ECDSA);
    let s3 = Mock::start(Some(&pki), deny);
    let mut command = list(&s3);
    command.envs(KEYS).env("AWS_ENDPOINT_URL", s3.https_url());

    assert_fails_with(&mut command, "certificate");
    assert!(s3.take_requests().is_empty());
    assert_fails_with(command.env("AWS_CA_BUNDLE", pki.path("ca.crt")), DENIED);
}

#[test]
fn web_identity_is_exchanged_for_credentials() {
    let pki = Pki::new("authority", ECDSA);
    let s3 = Mock::start(None, deny);
    let sts = Mock::start(Some(&pki), |request| {
        if !request.target.contains("WebIdentityToken=current-secret") {
            return error(400, "InvalidIdentityToken", "old-secret has expired");
        }
        let body = "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>temporary-id</AccessKeyId><SecretAccessKey>secret</SecretAccessKey><SessionToken>session-secret</SessionToken><Expiration>2100-01-01T00:00:00Z</Expiration></Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>";
        response(200, body.as_bytes())
    });
    let mut command = list(&s3);
    command.env("AWS_ENDPOINT_URL_STS", sts.https_url()).env("AWS_CA_BUNDLE", pki.path("ca.crt"));
    command
        .env("AWS_ROLE_ARN", "arn:aws:iam::1:role/backup")
        .env("AWS_WEB_IDENTITY_TOKEN_FILE", pki.path("token"));

    fs::write(pki.path("token"), "old-secret").unwrap();
    assert_fails_with(&mut command, "InvalidIdentityToken: *** has expired");
    fs::write(pki.path("token"), "current-secret").unwrap();
    assert_uses_temporary_credentials(&mut command, &s3);

    // If the general variable did not apply, the request for AWS would end at the proxy.
    command
        .env_remove("AWS_ENDPOINT_URL_STS")
        .env("AWS_ENDPOINT_URL", sts.https_url())
        .env("AWS_ENDPOINT_URL_S3", &s3.url);
    assert_uses_temporary_credentials(
        command.env("HTTPS_PROXY", &s3.url).env("NO_PROXY", "127.0.0.1"),
        &s3,
    );
}

#[test]
fn container_and_instance_credentials_bypass_the_proxy() {
    let dir = tempfile::tempdir().unwrap();
    let s3 = Mock::start(None, deny);
    let proxy = Mock::start(None, deny);
    let agent = Mock::start(None, |request| {
        let credentials = r#"{"AccessKeyId": "temporary-id", "SecretAccessKey": "secret", "Token": "session-secret",
            "Expiration": "2100-01-01T00:00:00Z"}"#;
        response(
            200,
            if request.target.ends_with("/role") { credentials.as_bytes() } else { b"role" },
        )
    });
    let mut command = list(&s3);
    command
        .env("ALL_PROXY", &proxy.url)
        .env("AWS_EC2_METADATA_SERVICE_ENDPOINT", format!("{}/", agent.url));
    assert_uses_temporary_credentials(&mut command, &proxy);
    assert_eq!(agent.take_requests()[0].target, "/latest/api/token");

    assert_fails_with(
        command.env("AWS_EC2_METADATA_DISABLED", "true"),
        "AWS_EC2_METADATA_DISABLED excludes",
    );
    assert!(agent.take_requests().is_empty());

    command.env("AWS_CONTAINER_CREDENTIALS_FULL_URI", format!("{}/role", agent.url));
    assert_uses_temporary_credentials(
        command.env("AWS_CONTAINER_AUTHORIZATION_TOKEN", "from-variable"),
        &proxy,
    );
    assert_eq!(agent.take_requests()[0].header("authorization"), "from-variable");

    let token_file = dir.path().join("token");
    fs::write(&token_file, "from-file\n").unwrap();
    assert_uses_temporary_credentials(
        command.env("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token_file),
        &proxy,
    );
    assert_eq!(agent.take_requests()[0].header("authorization"), "from-file");
}

#[test]
fn proxy_forwards_http_and_tunnels_https() {
    const AUTHORIZATION: &str = "Basic dXNlcjpzZWNyZXQ=";
    let pki = Pki::new("authority", ECDSA);
    let s3 = Mock::start(Some(&pki), deny);
    let proxy = Mock::start(Some(&pki), deny);
    let proxy_url = proxy.url.replace("//", "//user:secr%65t@");
    let mut command = list(&s3);
    command.envs(KEYS).env("AWS_CA_BUNDLE", pki.path("ca.crt"));

    assert_fails_with(command.env("http_proxy", &proxy_url), DENIED);
    let requests = proxy.take_requests();
    assert!(requests[0].target.starts_with(&s3.url), "{requests:?}");
    assert_eq!(requests[0].header("proxy-authorization"), AUTHORIZATION);

    assert_fails_with(
        command.env("AWS_ENDPOINT_URL", s3.https_url()).env("HTTPS_PROXY", &proxy_url),
        DENIED,
    );
    let requests = proxy.take_requests();
    assert_eq!(format!("https://{}", requests[0].target), s3.https_url());
    for request in requests {
        assert_eq!(
            request.header("proxy-authorization"),
            if request.method == "CONNECT" { AUTHORIZATION } else { "" }
        );
    }

    assert_fails_with(
        command.env("HTTPS_PROXY", proxy_url.replace("http", "socks5")),
        "invalid HTTPS_PROXY",
    );
    assert!(s3.take_requests().is_empty());
    assert_fails_with(
        command.env("HTTPS_PROXY", &proxy_url).env("NO_PROXY", "127.0.0.0/8"),
        DENIED,
    );
    assert!(proxy.take_requests().is_empty());
}

#[test]
fn transient_errors_repeat_only_the_failed_page() {
    let mut truncated = response(200, b"<ListBucketResult/>");
    truncated.pop();
    let mut failures =
        vec![error(503, "SlowDown", ""), error(400, "RequestTimeout", ""), truncated, Vec::new()];
    let s3 = Mock::start(None, move |request| {
        if request.target.contains("continuation-token=second") {
            failures.pop().unwrap_or_else(|| deny(request))
        } else if request.target.contains("list-type") {
            response(200, b"<ListBucketResult><NextContinuationToken>second</NextContinuationToken></ListBucketResult>")
        } else {
            error(404, "NoSuchKey", "")
        }
    });

    assert_fails_with(list(&s3).envs(KEYS), DENIED);
    let requests = s3.take_requests();
    let first_page = requests.iter().find(|request| request.target.contains("list-type")).unwrap();
    assert_eq!(requests.iter().filter(|request| request.target == first_page.target).count(), 1);
}

#[test]
fn member_writes_to_a_bucket_with_object_lock_and_without_conditions_or_etags() {
    let mut objects = BTreeMap::new();
    let s3 = Mock::start(None, move |request| serve_locked_bucket(&mut objects, request));
    let dir = tempfile::tempdir().unwrap();
    let member = Process::spawn(&mut member(&s3, dir.path()));

    wait_for_archive(&s3);
    wait("the warning", || member.stderr().contains("conditional writes are emulated"));
    assert_eq!(s3.take_requests().into_iter().filter(is_conditional).count(), 1);
}

/// Every AWS address is the mock's.
fn quorate(s3: &Mock) -> Command {
    let mut command = Command::new(quorate_binary());
    command
        .env_clear()
        .envs(["AWS_CONFIG_FILE", "AWS_SHARED_CREDENTIALS_FILE"].map(|name| (name, "/dev/null")));
    command.envs(
        ["AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_STS", "AWS_METADATA_ENDPOINT"]
            .map(|name| (name, &s3.url)),
    );
    command
}

fn member(s3: &Mock, dir: &Path) -> Command {
    let urls: Vec<String> =
        free_ports(2).iter().map(|port| format!("http://127.0.0.1:{port}")).collect();
    let mut command = quorate(s3);
    command
        .envs(KEYS)
        .args(["etcd", "--backup-url", URL, "--backup-interval", "1s", "--data-dir"])
        .arg(dir.join("data"));
    command.args([
        "--listen-client-urls",
        &urls[0],
        "--advertise-client-urls",
        &urls[0],
        "--listen-peer-urls",
        &urls[1],
    ]);
    command
}

fn wait_for_archive(s3: &Mock) {
    wait("a restorable archive", || {
        let output = list(s3).envs(KEYS).args(["-w", "json"]).output().expect("run quorate");
        serde_json::from_slice::<serde_json::Value>(&output.stdout)
            .is_ok_and(|listing| listing["ranges"][0].is_object())
    });
}

fn list(s3: &Mock) -> Command {
    let mut command = quorate(s3);
    command.args(["backup", "list", URL]);
    command
}

#[track_caller]
fn assert_uses_temporary_credentials(command: &mut Command, s3: &Mock) {
    assert_fails_with(command, DENIED);
    let requests = s3.take_requests();
    assert!(
        requests[0].header("authorization").contains("Credential=temporary-id/"),
        "{requests:?}"
    );
    assert_eq!(requests[0].header("x-amz-security-token"), "session-secret");
}

#[track_caller]
fn assert_fails_with(command: &mut Command, expected: &str) -> String {
    let output = command.output().expect("run quorate");
    let stderr = stderr_text(&output);
    assert!(!output.status.success() && stderr.contains(expected), "{stderr}");
    assert!(!stderr.contains("secr") && !stderr.contains("Credential="), "{stderr}");
    stderr
}

/// Quotes the request's credentials.
fn deny(request: &Request) -> Vec<u8> {
    let credentials =
        ["authorization", "x-amz-security-token"].map(|name| request.header(name)).join(" ");
    error(403, "AccessDenied", &format!("The mock denies {credentials}"))
}

fn serve_locked_bucket(objects: &mut BTreeMap<String, Vec<u8>>, request: &Request) -> Vec<u8> {
    let target = request.target.replace("%2F", "/");
    if let Some(prefix) = target.split(['?', '&']).find_map(|pair| pair.strip_prefix("prefix=")) {
        let metadata = "<Size>1</Size><LastModified>2026-01-01T00:00:00Z</LastModified>";
        let keys = objects.keys().filter(|key| key.starts_with(prefix));
        let contents: String =
            keys.map(|key| format!("<Contents><Key>{key}</Key>{metadata}</Contents>")).collect();
        return response(
            200,
            format!("<ListBucketResult>{contents}</ListBucketResult>").as_bytes(),
        );
    }

    let key = target.trim_start_matches("/bucket/");
    let checksum =
        openssl::base64::encode_block(&hash(MessageDigest::md5(), &request.body).unwrap());
    let has_checksum = request.header("content-md5") == checksum
        && request.header("authorization").contains("content-md5");
    match request.method.as_str() {
        "PUT" if is_conditional(request) => error(501, "NotImplemented", ""),
        "PUT" if !has_checksum => {
            error(400, "InvalidRequest", "Object Lock requires a signed Content-MD5")
        }
        "PUT" => {
            objects.insert(key.to_owned(), request.body.clone());
            response(200, b"")
        }
        "GET" => objects
            .get(key)
            .map_or_else(|| error(404, "NoSuchKey", ""), |contents| response(200, contents)),
        _ => deny(request),
    }
}

fn is_conditional(request: &Request) -> bool {
    !request.header("if-match").is_empty() || !request.header("if-none-match").is_empty()
}
