//! Compares the JSON gateways of Go etcd and Quorate through curl.

use crate::support::certificates::{CLIENT, ECDSA, MEMBER, Pki};
use crate::support::{Addresses, Cluster, Kind, Member, free_ports, peer, wait};
use regex::Regex;
use serde_json::Value;
use std::process::{Command, Stdio};

/// Path and body of each request, in order. Keys and values are base64.
const REQUESTS: [(&str, &str); 31] = [
    ("/v3/kv/put", r#"{"key":"Zm9v","value":"YmFy"}"#),
    ("/v3/kv/range", r#"{"key":"Zm9v"}"#),
    ("/v3beta/kv/range", r#"{"key":"Zm9v","keys_only":true}"#),
    ("/v3/kv/range", r#"{"key":"AA==","rangeEnd":"AA==","sort_order":"DESCEND","limit":"10"}"#),
    ("/v3/kv/put", r#"{"key":"Zm9v","value":"YmF6","prev_kv":true}"#),
    ("/v3/kv/range", r#"{"key":"bm9uZQ=="}"#),
    ("/v3/kv/range", r#"{"key":"Zm9v","revision":99}"#),
    ("/v3/kv/range", r#"{"key":"Zm9v","of_a_newer_client":[1]}"#),
    ("/v3/kv/range", r#"{}"#),
    ("/v3/kv/range", ""),
    ("/v3/kv/range", r#"{"key":"Zm9v","serializable":true,"count_only":true}"#),
    (
        "/v3/kv/txn",
        r#"{"compare":[{"result":"EQUAL","target":"VERSION","key":"Zm9v","version":"2"}],
            "success":[{"request_put":{"key":"eA==","value":"PGI+JiI="}},{"request_range":{"key":"eA=="}}],
            "failure":[{"request_delete_range":{"key":"Zm9v"}}]}"#,
    ),
    ("/v3/kv/deleterange", r#"{"key":"eA==","prev_kv":true}"#),
    ("/v3/lease/grant", r#"{"TTL":"600","ID":"77"}"#),
    ("/v3/lease/grant", r#"{"TTL":600,"ID":77}"#),
    ("/v3/kv/put", r#"{"key":"bA==","value":"","lease":"77"}"#),
    ("/v3/lease/timetolive", r#"{"ID":"77","keys":true}"#),
    ("/v3/kv/lease/leases", "{}"),
    ("/v3/lease/keepalive", r#"{"ID":"77"}"#),
    ("/v3/lease/revoke", r#"{"ID":"77"}"#),
    ("/v3/lease/revoke", r#"{"ID":"77"}"#),
    ("/v3/kv/compaction", r#"{"revision":"3"}"#),
    ("/v3/kv/compaction", r#"{"revision":"3"}"#),
    ("/v3/cluster/member/list", "{}"),
    ("/v3/maintenance/status", "{}"),
    ("/v3/maintenance/alarm", "{}"),
    ("/v3/maintenance/hashkv", "{}"),
    ("/v3/auth/status", "{}"),
    ("/v3/auth/authenticate", r#"{"name":"a","password":"b"}"#),
    ("/v3/auth/user/add", r#"{"name":""}"#),
    ("/v3/election/leader", r#"{"name":"bm9uZQ=="}"#),
];

fn post(member: &Member, path: &str, body: &str) -> (String, Value) {
    let output = Command::new("curl")
        .args([
            "-s",
            "-m",
            "20",
            "-w",
            "\n%{http_code}",
            "-d",
            body,
            &format!("{}{path}", member.client),
        ])
        .output()
        .expect("run curl");
    let stdout = String::from_utf8(output.stdout).expect("UTF-8 output");
    let (response, status) =
        stdout.trim_end().rsplit_once('\n').expect("output ends with the status code");
    (
        status.to_owned(),
        serde_json::from_str(response.trim()).unwrap_or_else(|_| Value::from(response.trim())),
    )
}

/// Removes cluster-specific fields (ids, terms, sizes, URLs) and fields that only some gateway
/// versions emit (default values, the duplicate error text).
fn normalize(response: Value) -> Value {
    const IGNORED_FIELDS: [&str; 15] = [
        "cluster_id",
        "member_id",
        "raft_term",
        "raftTerm",
        "raftIndex",
        "raftAppliedIndex",
        "leader",
        "dbSize",
        "dbSizeInUse",
        "ID",
        "peerURLs",
        "clientURLs",
        "TTL",
        "error",
        "details",
    ];
    // Quorate responds as etcd 3.6 does.
    const CHANGED_IN_3_6: [&str; 4] =
        ["dbSizeQuota", "storageVersion", "downgradeInfo", "hash_revision"];
    match response {
        Value::Object(fields) => {
            let kept = fields
                .into_iter()
                .filter(|(name, _)| {
                    !IGNORED_FIELDS.contains(&name.as_str())
                        && !CHANGED_IN_3_6.contains(&name.as_str())
                })
                .map(|(name, value)| (name, normalize(value)));
            let is_default = |value: &Value| {
                matches!(value, Value::Null | Value::Bool(false))
                    || [Value::from(""), Value::from("0"), Value::from(0)].contains(value)
                    || *value == Value::Array(Vec::new())
            };
            Value::Object(kept.filter(|(_, value)| !is_default(value)).collect())
        }
        Value::String(version) if version == "3.5.16" => etcd_wire::version::SERVER.into(),
        Value::Array(values) => values.into_iter().map(normalize).collect(),
        other => other,
    }
}

#[test]
fn gateway_responses_match_go_etcd() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let clusters = [Kind::Go, Kind::Quorate].map(|kind| Cluster::start(&[kind]));
    let mut mismatches = Vec::new();
    for (path, body) in REQUESTS {
        let [go, ours] = clusters.each_ref().map(|cluster| post(&cluster.members[0], path, body));
        println!("{path} {body}\n  {} {}\n  {} {}", go.0, go.1, ours.0, ours.1);
        // JSON syntax errors are library-specific, so they are checked separately below.
        let same = go.0 == ours.0 && normalize(go.1.clone()) == normalize(ours.1.clone());
        if !same {
            mismatches.push(format!("{path} {body}\n  Go etcd: {go:?}\n  Quorate: {ours:?}"));
        }
    }
    assert!(mismatches.is_empty(), "{}", mismatches.join("\n"));

    let ours = &clusters[1].members[0];
    for (path, body, expected) in [
        ("/v3/kv/put", "{\"key\":{}}", "map"),
        ("/v3/kv/put", "{\"key\"", "EOF"),
        ("/v3/kv/put", "{\"key\":\"?\"}", "base64"),
    ] {
        let (status, response) = post(ours, path, body);
        assert!(
            status == "400"
                && response["code"] == 3
                && response["message"].to_string().contains(expected),
            "{body}: {status} {response}"
        );
    }
    assert_eq!(post(ours, "/v3/nothing", "{}").0, "404");
    // Unterminated input must not be buffered without limit.
    let unterminated = format!("{{\"ID\":\"{}", "7".repeat(100_000));
    for path in ["/v3/lease/keepalive", "/v3/lease/grant"] {
        let (status, response) = post(ours, path, &unterminated);
        assert!(status == "429" && response["code"] == 8, "{path}: {status} {response}");
    }

    // A watch streams one line per response.
    let request = r#"{"create_request":{"key":"dw=="}}"#;
    let dir = tempfile::tempdir().expect("create temp dir");
    let output_path = dir.path().join("watch");
    let mut curl = Command::new("curl")
        .args([
            "-s",
            "-N",
            "-o",
            output_path.to_str().expect("UTF-8 path"),
            "-d",
            request,
            &format!("{}/v3/watch", ours.client),
        ])
        .stdout(Stdio::null())
        .spawn()
        .expect("spawn curl");
    let lines = || std::fs::read_to_string(&output_path).unwrap_or_default();
    wait("the watch to be created", || lines().contains(r#""created":true"#));
    post(ours, "/v3/kv/put", r#"{"key":"dw==","value":"MQ=="}"#);
    let event = Regex::new(r#"\{"result":\{"header":\{[^}]*\},"events":\[\{"kv":\{"key":"dw=="[^}]*"value":"MQ=="\}\}\]\}\}\n"#)
        .expect("valid regex");
    wait("the event", || event.is_match(&lines()));
    curl.kill().expect("kill curl");
    curl.wait().expect("wait for curl");
}

#[test]
fn a_certificate_authenticates_a_user_only_over_grpc() {
    if !crate::support::has_curl() {
        return;
    }

    let pki = Pki::new("ca", ECDSA);
    pki.issue("member", "member", MEMBER, "365");
    pki.issue("root", "root", CLIENT, "365");
    let ports = free_ports(2);
    let url = format!("https://127.0.0.1:{}", ports[0]);
    let peer = format!("http://127.0.0.1:{}", ports[1]);
    let addresses = Addresses {
        listen_client: url.clone(),
        listen_peer: peer.clone(),
        client: url.clone(),
        peer,
    };
    let mut cluster = Cluster::assemble(
        &[Kind::Quorate],
        &[addresses],
        &["--client-cert-auth", "--host-whitelist=other"],
        &[],
    );
    for (flag, file) in [
        ("--cert-file", "member.crt"),
        ("--key-file", "member.key"),
        ("--trusted-ca-file", "ca.crt"),
    ] {
        cluster.members[0].set_flag(flag, Some(&pki.path(file)));
    }
    cluster.members[0].spawn();
    let post = |path: &str, body: &str, options: &[&str]| {
        let mut curl = Command::new("curl");
        curl.current_dir(pki.path("")).args([
            "-s",
            "--noproxy",
            "*",
            "--cacert",
            "ca.crt",
            "--cert",
            "root.crt",
            "--key",
            "root.key",
        ]);
        let output = curl
            .args(options)
            .args(["-d", body, &format!("{url}/{path}")])
            .output()
            .expect("run curl");
        String::from_utf8_lossy(&output.stdout).into_owned()
    };
    wait("the member to serve", || post("v3/auth/status", "", &[]).contains("header"));
    let root = r#"{"name":"root","user":"root","role":"root","options":{"no_password":true}}"#;
    for step in ["user/add", "role/add", "user/grant", "enable"] {
        assert!(post(&format!("v3/auth/{step}"), root, &[]).contains("header"), "{step}");
    }
    for options in [
        &["--http1.1"][..],
        &["--http2"],
        &["--http1.1", "-Hconnection: upgrade", "-Hupgrade: websocket"],
    ] {
        assert!(post("v3/auth/user/list", "", options).contains("common name"), "{options:?}");
    }
    assert!(
        post("etcdserverpb.Auth/UserList", "", &["--http1.1", "-Hcontent-type: application/grpc"])
            .contains("404")
    );
}

#[test]
fn rejected_member_list_logs_the_flag_that_allows_it() {
    if !crate::support::has_curl() {
        return;
    }

    for (flags, status) in [(&[][..], "400"), (&["--anonymous-cluster-info"], "200")] {
        let cluster = Cluster::start_with(&[Kind::Quorate], flags, &[]);
        let member = &cluster.members[0];
        let root = r#"{"name":"root","user":"root","role":"root","options":{"no_password":true}}"#;
        for step in ["user/add", "user/grant", "enable"] {
            assert_eq!(post(member, &format!("/v3/auth/{step}"), root).0, "200");
        }
        assert_eq!(post(member, "/v3/cluster/member/list", "{}").0, status);
        if flags.is_empty() {
            wait("the warning", || member.log_contains(&["--anonymous-cluster-info"]));
        }
    }
}
