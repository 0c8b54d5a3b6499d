//! The `snapshot` and `restore` admin commands.

use crate::support::standalone::{Standalone, open_session, round_trip};
use std::time::Duration;
use znodes::{Acl, Id, Permissions, WriteOp};
use zookeeper_wire::client::RequestWithHeader;

fn admin_request(
    server: &Standalone,
    method: &str,
    path: &str,
    header: &str,
    body: &str,
) -> String {
    let length = body.len();
    let head = format!(
        "{method} /commands/{path} HTTP/1.1\r\nHost: here\r\nConnection: close\r\nContent-Length: \
         {length}\r\n"
    );
    round_trip(server.admin, format!("{head}{header}\r\n{body}").as_bytes())
}

const DIGEST_AUTH_HEADER: &str = "Authorization: digest somebody:secret\r\n";

#[test]
fn backup_commands_require_authentication_and_all_permissions() {
    let server = Standalone::start(|config| config.admin_interval = Duration::ZERO);
    for (header, status, expected) in [
        ("", 401, "Auth info is missing for the command"),
        ("Authorization: digest\r\n", 401, "Not authenticated"),
        ("Authorization: nonsense somebody:secret\r\n", 401, "Not authenticated"),
        (DIGEST_AUTH_HEADER, 200, "null"),
        ("Authorization: ip\r\n", 200, "null"),
    ] {
        let response = admin_request(&server, "GET", "snapshot?streaming=false", header, "");
        assert!(
            response.starts_with(&format!("HTTP/1.1 {status}")) && response.contains(expected),
            "{header}: {response}"
        );
    }
    let response = admin_request(&server, "GET", "snap?streaming=false", DIGEST_AUTH_HEADER, "");
    assert!(
        response.contains("\r\nlast_zxid: 0x") && response.contains("\r\nsnapshot_size: "),
        "{response}"
    );

    let acl = vec![Acl {
        permissions: Permissions::READ,
        id: Id { scheme: "world".to_owned(), id: "anyone".to_owned() },
    }];
    let mut client = open_session(server.clients);
    let set_acl = WriteOp::SetAcl { path: "/".to_owned(), acl, version: -1 };
    client.send(&[RequestWithHeader::write(1, set_acl)]).expect("send request");
    client.frame().expect("read reply");
    assert!(
        admin_request(&server, "GET", "snapshot", DIGEST_AUTH_HEADER, "")
            .starts_with("HTTP/1.1 403")
    );
    assert!(
        admin_request(&server, "POST", "restore", DIGEST_AUTH_HEADER, "")
            .starts_with("HTTP/1.1 403")
    );
}

#[test]
fn invalid_snapshot_is_rejected_without_side_effects() {
    let server = Standalone::start(|config| config.admin_interval = Duration::ZERO);
    let mut client = open_session(server.clients);
    for body in ["", "ZKSN", "invalid data that is longer than the header of a snapshot"] {
        let response = admin_request(&server, "POST", "restore", DIGEST_AUTH_HEADER, body);
        assert!(
            response.starts_with("HTTP/1.1 500") && response.contains("a snapshot header"),
            "{response}"
        );
    }
    let delete = WriteOp::Delete { path: "/nothing".to_owned(), version: -1 };
    client.send(&[RequestWithHeader::write(1, delete)]).expect("send request");
    client.frame().expect("client is still connected");
}

#[test]
fn restore_is_rejected_when_memory_runs_out() {
    let server = Standalone::start(|config| config.memory_limit.bytes = Some(2 << 20));
    let mut client = open_session(server.clients);
    let header = "ZKSN\0\0\0\x02 and the beginning of a snapshot";
    let response = admin_request(&server, "POST", "restore", DIGEST_AUTH_HEADER, header);
    assert!(
        response.starts_with("HTTP/1.1 413") && response.contains("memory limit of 2 MiB"),
        "{response}"
    );

    let delete = WriteOp::Delete { path: "/nothing".to_owned(), version: -1 };
    client.send(&[RequestWithHeader::write(1, delete)]).expect("send request");
    client.frame().expect("client is still connected");
}

#[test]
fn backup_commands_are_rate_limited_and_can_be_disabled() {
    let server = Standalone::start(|config| config.admin_restore = false);
    let request_snapshot =
        || admin_request(&server, "GET", "snapshot?streaming=false", DIGEST_AUTH_HEADER, "");
    assert!(request_snapshot().starts_with("HTTP/1.1 200"));
    let rejected = request_snapshot();
    assert!(
        rejected.starts_with("HTTP/1.1 429") && rejected.contains("admin.rateLimiterIntervalInMS"),
        "{rejected}"
    );
    let rejected = admin_request(&server, "POST", "restore", DIGEST_AUTH_HEADER, "");
    assert!(
        rejected.starts_with("HTTP/1.1 503") && rejected.contains("admin.restore.enabled=false"),
        "{rejected}"
    );
}
