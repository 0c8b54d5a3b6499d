//! The slow request log, the administrative log lines and the audit log.

use crate::support::{Cluster, Kind, Member, http_get, quorate_binary, signal, stderr_text, wait};
use openssl::base64::encode_block;
use rustix::process::Signal;
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

/// Used for every value and password.
const SECRET: &str = "hunter2";

#[test]
fn audit_log_names_every_change_and_attempt() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("audit.log");
    let audit_flag = format!("--audit-log-path={}", path.display());
    let flags =
        [&audit_flag, "--bcrypt-cost=4", "--log-level=debug", "--warning-apply-duration=1ns"];
    let mut cluster = Cluster::start_with(&[Kind::Quorate], &flags, &[]);
    let member = &mut cluster.members[0];
    let audit = || std::fs::read_to_string(&path).unwrap();
    let anonymous = |path, body| post(member, path, "", &body);
    anonymous("auth/user/add", json!({"name": "root", "password": SECRET}));
    anonymous("auth/user/add", json!({"name": "eve\n\u{2028}", "password": SECRET}));
    anonymous("auth/user/grant", json!({"user": "root", "role": "root"}));
    anonymous("auth/enable", json!({}));
    anonymous("auth/authenticate", json!({"name": "root", "password": format!("{SECRET}x")}));
    let [root_token, eve_token] = ["root", "eve\n\u{2028}"].map(|name| {
        anonymous("auth/authenticate", json!({"name": name, "password": SECRET}))["token"]
            .as_str()
            .unwrap()
            .to_owned()
    });
    let root = |path, body| post(member, path, &root_token, &body);
    let eve = |path, body| post(member, path, &eve_token, &body);
    let grpc = |arguments: &[&str]| {
        let options =
            ["--endpoints", &member.client, "--user", &format!("root:{SECRET}"), "--timeout=60s"];
        let output = Command::new(quorate_binary()).args(arguments).args(options).output().unwrap();
        assert!(output.status.success(), "{}", stderr_text(&output));
    };

    root("lease/grant", json!({"ID": 1, "TTL": 1}));
    root("lease/grant", json!({"ID": 2, "TTL": 600}));
    grpc(&["put", "a", SECRET]);
    let differs = json!([{"key": encode_block(b"a"), "target": "VALUE", "result": "NOT_EQUAL", "value": encode_block(SECRET.as_bytes())}]);
    let nested = json!([{"request_txn": {"success": [{"request_put": put(b"b")}]}}]);
    root(
        "kv/txn",
        json!({"compare": differs, "success": [{"request_put": put(b"untaken")}], "failure": nested}),
    );
    root("kv/txn", json!({"compare": differs, "success": [{"request_put": put(b"lost")}]}));
    root(
        "kv/deleterange",
        json!({"key": encode_block(b"a"), "range_end": encode_block(b"c"), "prev_kv": true}),
    );
    root("kv/put", put(b"\xff\"}\n{"));
    root("kv/put", put(&[b'k'; 20_000]));
    root("lock/lock", json!({"name": encode_block(b"lock"), "lease": 2}));
    root("lease/revoke", json!({"ID": 2}));
    root("lease/revoke", json!({"ID": 3}));
    root("kv/compaction", json!({"revision": 2, "physical": true}));
    eve("kv/put", put(b"forbidden"));
    eve("kv/range", json!({"key": encode_block(b"private")}));
    eve(
        "kv/range",
        json!({"key": encode_block(b"large"), "range_end": encode_block(&[b'z'; 20_000])}),
    );
    eve("cluster/member/remove", json!({"ID": 255}));
    root("cluster/member/add", json!({"peerURLs": [format!("http://u:{SECRET}@127.0.0.1")]}));
    grpc(&["snapshot", "save", dir.path().join("snapshot").to_str().unwrap()]);
    wait("the lease to expire", || audit().contains("lease_expire"));
    root("auth/disable", json!({}));
    wait("the last record", || audit().contains("auth_disable"));
    // Replaying the WAL must not repeat records.
    member.kill();
    member.spawn();
    member.wait_healthy();
    signal(member.pid(), Signal::TERM);
    wait("the member to stop", || member.has_exited());

    let audit = audit();
    let log = member.log_text();
    for expected in [
        json!({"operation": "user_add", "target_user": "root", "user": null, "result": "success"}),
        json!({"operation": "authenticate", "target_user": "root", "result": "denied"}),
        json!({"operation": "put", "key": "a", "user": "root", "revision": 2, "result": "success"}),
        json!({"operation": "put", "key": "b", "method": "Txn", "result": "success"}),
        json!({"key": "lost", "result": "skipped"}),
        json!({"operation": "delete", "key": "a", "range_end": "c", "deleted": 2}),
        json!({"key_base64": encode_block(b"\xff\"}\n{")}),
        json!({"key_bytes": 20_000}),
        json!({"operation": "put", "key": "lock/2", "method": "Lock", "user": "root"}),
        json!({"operation": "lock", "key": "lock", "result": "success"}),
        json!({"operation": "delete", "key": "lock/2", "cause": "lease_revoke", "user": "root"}),
        json!({"operation": "lease_revoke", "lease": "0000000000000003", "result": "failure"}),
        json!({"operation": "lease_expire", "lease": "0000000000000001", "user": null}),
        json!({"key": "forbidden", "user": "eve\n\u{2028}", "result": "denied"}),
        json!({"operation": "read", "key": "private", "result": "denied"}),
        json!({"operation": "read", "key": "large", "result": "denied"}),
        json!({"operation": "member_remove", "target_member": "ff", "user": "eve\n\u{2028}", "result": "denied"}),
        json!({"operation": "snapshot", "user": "root", "result": "success"}),
        json!({"operation": "auth_disable", "user": "root"}),
        json!({"operation": "stop"}),
    ] {
        assert_eq!(matching(&audit, &expected).len(), 1, "{expected} in {audit}");
    }
    assert_eq!(
        matching(&audit, &json!({"member": "m1"})).len(),
        audit.split_terminator(['\n', '\u{2028}']).count()
    );
    assert!(!audit.contains("untaken"));
    for expected in [
        json!({"msg": "added a user", "user-name": "root"}),
        json!({"msg": "invalid password", "user-name": "root"}),
        json!({"msg": "invalid authentication was requested", "level": "warn", "user": "root"}),
        json!({"msg": "finished scheduled compaction", "compact-revision": 2}),
        json!({"msg": "administrative request", "method": "AuthDisable", "user": "root"}),
        json!({"msg": "administrative request failed", "request": "ID:ff", "result": "denied"}),
        json!({"msg": "request stats", "request content": "key:\"a\" value_size:7", "user": "root"}),
        json!({"msg": "apply request took too long", "prefix": ""}),
    ] {
        assert!(!matching(&log, &expected).is_empty(), "{expected} in {log}");
    }
    for secret in [SECRET, &encode_block(SECRET.as_bytes()), root_token.split('.').next().unwrap()]
    {
        assert!(!audit.contains(secret) && !log.contains(secret), "{secret}");
    }
}

#[test]
fn administrative_requests_are_logged_at_every_level() {
    let cluster = Cluster::start_with(&[Kind::Quorate], &["--log-level=error"], &[]);
    let member = &cluster.members[0];
    for message in ["administrative request", "administrative request failed"] {
        post(member, "auth/role/add", "", &json!({"name": "twice"}));
        wait(message, || {
            !matching(&member.log_text(), &json!({"msg": message, "method": "RoleAdd"})).is_empty()
        });
    }
    assert!(!member.log_text().contains("created a role"));
}

#[test]
fn abandoned_write_is_logged_as_slow_and_audited_when_applied() {
    let flags = ["--audit-log-path=stdout", "--warning-unary-request-duration=1ns"];
    let cluster = Cluster::start_with(&[Kind::Quorate; 2], &flags, &[]);
    let leader = cluster.leader();
    let (leader, follower) = (&cluster.members[leader], &cluster.members[1 - leader]);
    // The write is lost if the pause costs the leader its role, and the rate limit may suppress its
    // line.
    wait("an abandoned write to be logged and applied", || {
        signal(follower.pid(), Signal::STOP);
        let mut connection = send(leader, "kv/put", "Grpc-Timeout: 150m\r\n", &put(b"late"));
        let remote = connection.local_addr().unwrap().to_string();
        connection.read_to_end(&mut Vec::new()).unwrap();
        signal(follower.pid(), Signal::CONT);
        wait("a later write", || {
            post(leader, "kv/put", "", &put(remote.as_bytes())).get("header").is_some()
        });
        let has = |expected| !matching(&leader.log_text(), &expected).is_empty();
        wait("its record", || has(json!({"key": remote, "result": "success"})));
        has(
            json!({"msg": "request stats", "level": "warn", "remote": remote, "error": "context canceled", "apply": "0ns"}),
        ) && ["unknown", "success"]
            .iter()
            .all(|result| has(json!({"key": "late", "remote": remote, "result": result})))
    });
    assert!(matching(&follower.log_text(), &json!({"key": "late"})).is_empty());
}

#[test]
fn full_or_stalled_audit_disk_blocks_no_write() {
    let dir = tempfile::tempdir().unwrap();
    let pipe = dir.path().join("pipe");
    assert!(Command::new("mkfifo").arg(&pipe).status().unwrap().success());
    let _unread = std::fs::File::options().read(true).write(true).open(&pipe).unwrap();
    for path in [pipe.to_str().unwrap(), "/dev/full"] {
        let cluster =
            Cluster::start_with(&[Kind::Quorate], &[&format!("--audit-log-path={path}")], &[]);
        let member = &cluster.members[0];
        // More than the pipe holds.
        for _ in 0..20 {
            assert!(post(member, "kv/put", "", &put(&[1; 4000])).get("header").is_some());
        }
        if path == "/dev/full" {
            wait("the loss to be reported", || {
                member.log_contains(&["the audit log lost records"])
            });
            let metrics = http_get(&member.client, "/metrics").unwrap();
            assert_ne!(
                metrics
                    .lines()
                    .find_map(|line| line.strip_prefix("quorate_audit_records_failed_total "))
                    .unwrap(),
                "0"
            );
        }
    }
}

fn put(key: &[u8]) -> Value {
    json!({"key": encode_block(key), "value": encode_block(SECRET.as_bytes())})
}

fn post(member: &Member, path: &str, token: &str, body: &Value) -> Value {
    let headers =
        if token.is_empty() { String::new() } else { format!("Authorization: {token}\r\n") };
    let response = std::io::read_to_string(send(member, path, &headers, body)).unwrap();
    serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap()
}

fn send(member: &Member, path: &str, headers: &str, body: &Value) -> TcpStream {
    let address = member.client.trim_start_matches("http://");
    let body = body.to_string();
    let mut connection = TcpStream::connect(address).unwrap();
    let request = format!(
        "POST /v3/{path} HTTP/1.0\r\nHost: {address}\r\n{headers}Content-Length: {}\r\n\r\n{body}",
        body.len()
    );
    connection.write_all(request.as_bytes()).unwrap();
    connection
}

/// The lines of JSON that have all fields of `expected`.
fn matching(text: &str, expected: &Value) -> Vec<Value> {
    let lines = text.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
    lines
        .filter(|line| {
            expected.as_object().unwrap().iter().all(|(name, value)| line[name] == *value)
        })
        .collect()
}
