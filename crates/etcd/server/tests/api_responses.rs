//! Responses in which etcd 3.6 and 3.7 differ from 3.5.16, against which the process tests compare.

use crate::support::Cluster;
use crate::support::transports::{PUT, Transport};
use base64::prelude::{BASE64_STANDARD, Engine};
use hyper::header::HeaderValue;
use serde_json::{Value, json};

async fn ok(cluster: &Cluster, path: &str, body: &str) -> Value {
    let (status, response) = cluster.gateway(path, body, &[]).await;
    assert_eq!(status, 200, "{path}: {response}");
    response
}

async fn add_root(cluster: &Cluster) {
    for path in ["auth/user/add", "auth/role/add", "auth/user/grant"] {
        ok(cluster, path, r#"{"name":"root","user":"root","role":"root","password":"secret"}"#)
            .await;
    }
}

#[tokio::test]
async fn status_has_a_nonzero_quota_and_hash_has_its_revision() {
    for (quota, expected) in [(Some(100_000_000), 100_000_000), (None, i64::MAX)] {
        let cluster = Cluster::start(1, |config| config.quota_backend_bytes = quota).await;
        assert_eq!(
            ok(&cluster, "maintenance/status", "{}").await["dbSizeQuota"],
            expected.to_string()
        );
        cluster.client(0).put("a", "1").await.unwrap();
        assert_eq!(ok(&cluster, "maintenance/hashkv", "{}").await["hash_revision"], "2");
        assert_eq!(
            ok(&cluster, "maintenance/hashkv", r#"{"revision":1}"#).await["hash_revision"],
            "1"
        );
    }
}

#[tokio::test]
async fn invalid_requests_get_the_errors_of_etcd_3_6() {
    let cluster = Cluster::start(1, |_| {}).await;
    let nested = r#"{"failure":[{"request_txn":{"success":[{"request_range":{"key":"YQ==","sort_target":5}}]}}]}"#;
    for (path, body, status, code, message) in [
        ("kv/range", r#"{"key":"YQ==","sort_order":3}"#, 400, 3, "etcdserver: invalid sort option"),
        ("kv/range", r#"{"sort_order":3}"#, 400, 3, "etcdserver: key is not provided"),
        ("kv/txn", nested, 400, 3, "etcdserver: invalid sort option"),
        ("kv/unknown", "{}", 404, 5, "Not Found"),
    ] {
        assert_eq!(
            cluster.gateway(path, body, &[]).await,
            (status, json!({"code": code, "message": message, "error": message}))
        );
    }
    assert_eq!(cluster.http(0, "/v3/kv/range").await.0, 501);
    let watch = ok(
        &cluster,
        "watch",
        r#"{"create_request":{"key":"Yg==","range_end":"YQ==","start_revision":-1}}"#,
    )
    .await;
    assert_eq!(
        watch["result"]["cancel_reason"],
        "etcdserver: mvcc: required revision has been compacted"
    );

    let mut request = Transport::Grpc.request(PUT, r#"{"key":"YQ=="}"#, &[]);
    request.headers_mut().insert("client-api-version", HeaderValue::from_bytes(b"3.\xff").unwrap());
    let response = Transport::Grpc.send(cluster.address(0), request).await.unwrap();
    assert_eq!(
        tonic::Status::from_header_map(response.headers()).unwrap().message(),
        "etcdserver: invalid client api version"
    );
}

#[tokio::test]
async fn stream_error_has_the_fields_of_both_gateway_versions() {
    let cluster = Cluster::start(1, |config| config.bcrypt_cost = 4).await;
    add_root(&cluster).await;
    ok(&cluster, "auth/enable", "{}").await;
    let message = "etcdserver: user name is empty";
    let error = json!({"code": 3, "grpc_code": 3, "http_code": 400, "http_status": "Bad Request", "message": message});
    for path in ["lease/keepalive", "maintenance/snapshot"] {
        assert_eq!(
            cluster.gateway(path, "{}", &[]).await,
            (400, json!({"error": error, "code": 3, "message": message}))
        );
    }
}

#[tokio::test]
async fn root_role_lists_all_keys_and_auth_status_needs_no_token() {
    let cluster = Cluster::start(1, |config| config.bcrypt_cost = 4).await;
    add_root(&cluster).await;
    let role = ok(&cluster, "auth/role/get", r#"{"role":"root"}"#).await;
    assert_eq!(role["perm"], json!([{"permType": "READWRITE", "range_end": "AA=="}]));
    ok(&cluster, "auth/enable", "{}").await;
    assert_eq!(ok(&cluster, "auth/status", "{}").await["enabled"], true);
}

#[tokio::test]
async fn password_can_be_changed_to_a_supplied_hash() {
    let cluster = Cluster::start(1, |config| config.bcrypt_cost = 4).await;
    add_root(&cluster).await;
    let hash =
        BASE64_STANDARD.encode(bcrypt::hash_with_salt("new", 4, [7; 16]).unwrap().to_string());
    ok(
        &cluster,
        "auth/user/changepw",
        &json!({"name": "root", "hashedPassword": hash}).to_string(),
    )
    .await;
    assert_eq!(
        cluster
            .gateway("auth/user/changepw", r#"{"name":"root","hashedPassword":"?"}"#, &[])
            .await
            .0,
        500
    );
    ok(&cluster, "auth/enable", "{}").await;
    ok(&cluster, "auth/authenticate", r#"{"name":"root","password":"new"}"#).await;
}
