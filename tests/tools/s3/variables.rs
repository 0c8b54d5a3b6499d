//! Each documented `AWS_` variable has an effect, or is reported.

use super::mock::Mock;
use super::{
    DENIED, KEYS, URL, assert_fails_with, deny, list, member, quorate, serve_locked_bucket,
    wait_for_archive,
};
use crate::harness::process::Process;
use crate::support::certificates::{ECDSA, Pki};
use crate::support::wait;
use std::collections::BTreeMap;
use std::fs;

const UNUSED_ROLE: &str = "AWS_ROLE_ARN has no effect";

#[test]
fn member_sends_the_upload_settings_and_logs_an_unused_variable() {
    let mut objects = BTreeMap::new();
    let s3 = Mock::start(None, move |request| serve_locked_bucket(&mut objects, request));
    let dir = tempfile::tempdir().unwrap();
    let mut command = member(&s3, dir.path());
    command.envs([
        ("AWS_SERVER_SIDE_ENCRYPTION", "aws:kms"),
        ("AWS_SSE_KMS_KEY_ID", "key\n"),
        ("AWS_REGION", "eu-west-1"),
    ]);
    let member =
        Process::spawn(command.envs([("AWS_SESSION_TOKEN", "token"), ("AWS_ROLE_ARN", "role")]));

    wait_for_archive(&s3);
    wait("the warning", || member.stderr().contains(UNUSED_ROLE));
    for request in s3.take_requests().iter().filter(|request| request.method == "PUT") {
        let headers = [
            "x-amz-server-side-encryption",
            "x-amz-server-side-encryption-aws-kms-key-id",
            "x-amz-security-token",
        ];
        assert_eq!(headers.map(|name| request.header(name)), ["aws:kms", "key", "token"]);
        assert!(request.header("authorization").contains("/eu-west-1/"), "{request:?}");
    }
}

#[test]
fn command_warns_about_an_unused_variable_and_sends_nothing_with_an_invalid_one() {
    let pki = Pki::new("authority", ECDSA);
    let s3 = Mock::start(None, deny);
    assert_fails_with(
        list(&s3).envs(KEYS).env("AWS_SSE_KMS_KEY_ID", "key"),
        "AWS_SSE_KMS_KEY_ID needs",
    );
    assert_fails_with(
        list(&s3).envs(KEYS).env("AWS_PROFILE", "other"),
        "AWS_PROFILE does not exist",
    );
    assert!(s3.take_requests().is_empty());

    let stderr = assert_fails_with(
        list(&s3).envs(KEYS).env("AWS_ROLE_ARN", "role").env("AWS_CA_BUNDLE", pki.path("ca.crt")),
        DENIED,
    );
    assert!(
        stderr.contains(UNUSED_ROLE) && stderr.contains("warning: AWS_CA_BUNDLE has no effect"),
        "{stderr}"
    );
}

#[test]
fn check_reports_the_variables_of_the_process_or_of_an_environment_file() {
    let s3 = Mock::start(None, deny);
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("data").display().to_string();
    let variables = format!("ETCD_DATA_DIR={data}\nETCD_BACKUP_URL={URL}\n");
    let own_variables = "AWS_CONFIG_FILE=/dev/null\nAWS_SHARED_CREDENTIALS_FILE=/dev/null\n\
         AWS_SSE_KMS_KEY_ID=key\n";

    for (name, contents, expected) in [
        (
            "zoo.cfg",
            format!("dataDir={data}\nclientPort=2181\nquorate.backup.url={URL}\n"),
            UNUSED_ROLE,
        ),
        ("etcd", variables.clone(), UNUSED_ROLE),
        ("etcd", variables + own_variables, "the backup would fail: AWS_SSE_KMS_KEY_ID"),
    ] {
        let file = dir.path().join(name);
        fs::write(&file, contents).unwrap();
        let output = quorate(&s3)
            .envs(KEYS)
            .env("AWS_ROLE_ARN", "role")
            .arg("check")
            .arg(file)
            .output()
            .expect("run quorate");
        assert!(
            String::from_utf8_lossy(&output.stdout).contains(&format!("warning: {expected}")),
            "{output:?}"
        );
    }
    assert!(s3.take_requests().is_empty());
}

/// The mock is the proxy, so that no name is resolved.
#[test]
fn bucket_is_addressed_by_host_name_on_request() {
    let dir = tempfile::tempdir().unwrap();
    let config = dir.path().join("config");
    fs::write(&config, "[default]\ns3 =\n    addressing_style = virtual\n").unwrap();
    let proxy = Mock::start(None, deny);

    for (name, value, endpoint, expected) in [
        ("AWS_S3_ADDRESSING_STYLE", "path", "http://localhost:9", "http://localhost:9/bucket"),
        ("AWS_S3_ADDRESSING_STYLE", "virtual", "http://localhost:9/", "http://bucket.localhost:9"),
        (
            "AWS_S3_ADDRESSING_STYLE",
            "virtual",
            "http://bucket.localhost",
            "http://bucket.bucket.localhost",
        ),
        (
            "AWS_CONFIG_FILE",
            config.to_str().unwrap(),
            "http://localhost:9",
            "http://bucket.localhost:9",
        ),
        (
            "AWS_VIRTUAL_HOSTED_STYLE_REQUEST",
            "true",
            "http://localhost:9",
            "http://bucket.localhost:9",
        ),
        (
            "AWS_VIRTUAL_HOSTED_STYLE_REQUEST",
            "true",
            "http://bucket.localhost:9",
            "http://bucket.localhost:9",
        ),
    ] {
        let mut command = list(&proxy);
        command.envs(KEYS).env("http_proxy", &proxy.url).env("AWS_ENDPOINT_URL", endpoint);
        assert_fails_with(command.env(name, value), DENIED);

        let requests = proxy.take_requests();
        assert_eq!(requests[0].target, format!("{expected}/prod/manifest"), "{name}={value}");
        assert_eq!(
            requests[1].target.split('?').next().unwrap().trim_end_matches('/'),
            expected,
            "{name}={value}"
        );
    }
}
