//! The `snapshot` and `restore` admin commands.

use crate::support::standalone::{Client, Standalone, ask};
use std::time::Duration;
use znodes::{Acl, Id, Permissions, WriteOp};
use zookeeper_wire::client::RequestWithHeader;

fn say(server: &Standalone, method: &str, path: &str, header: &str, body: &str) -> String {
    let length = body.len();
    let head = format!("{method} /commands/{path} HTTP/1.1\r\nHost: here\r\nConnection: close\r\nContent-Length: {length}\r\n");
    ask(server.admin, format!("{head}{header}\r\n{body}").as_bytes())
}

const SOMEBODY: &str = "Authorization: digest somebody:secret\r\n";

#[test]
fn a_snapshot_is_for_those_who_say_who_they_are_and_may_do_everything() {
    let server = Standalone::start(|config| config.admin_interval = Duration::ZERO);
    for (header, status, why) in [
        ("", 401, "Auth info is missing for the command"),
        ("Authorization: digest\r\n", 401, "Not authenticated"),
        ("Authorization: nonsense somebody:secret\r\n", 401, "Not authenticated"),
        (SOMEBODY, 200, "null"),
        ("Authorization: ip\r\n", 200, "null"),
    ] {
        let answer = say(&server, "GET", "snapshot?streaming=false", header, "");
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")) && answer.contains(why), "{header}: {answer}");
    }
    let answer = say(&server, "GET", "snap?streaming=false", SOMEBODY, "");
    assert!(answer.contains("\r\nlast_zxid: 0x") && answer.contains("\r\nsnapshot_size: "), "{answer}");

    let acl = vec![Acl { permissions: Permissions::READ, id: Id { scheme: "world".to_owned(), id: "anyone".to_owned() } }];
    let mut client = Client::new(server.clients);
    client.send(&RequestWithHeader::write(1, WriteOp::SetAcl { path: "/".to_owned(), acl, version: -1 }));
    client.frame().expect("read reply");
    assert!(say(&server, "GET", "snapshot", SOMEBODY, "").starts_with("HTTP/1.1 403"));
    assert!(say(&server, "POST", "restore", SOMEBODY, "").starts_with("HTTP/1.1 403"));
}

#[test]
fn what_is_no_snapshot_replaces_nothing() {
    let server = Standalone::start(|config| config.admin_interval = Duration::ZERO);
    let mut client = Client::new(server.clients);
    for body in ["", "ZKSN", "nonsense, and more of it than the head of a snapshot has"] {
        let answer = say(&server, "POST", "restore", SOMEBODY, body);
        assert!(answer.starts_with("HTTP/1.1 500") && answer.contains("the head of a snapshot"), "{answer}");
    }
    client.send(&RequestWithHeader::write(1, WriteOp::Delete { path: "/nothing".to_owned(), version: -1 }));
    client.frame().expect("client is still connected");
}

#[test]
fn both_commands_have_a_limit_and_a_switch() {
    let server = Standalone::start(|config| config.admin_restore = false);
    let ask = || say(&server, "GET", "snapshot?streaming=false", SOMEBODY, "");
    assert!(ask().starts_with("HTTP/1.1 200"));
    let refused = ask();
    assert!(refused.starts_with("HTTP/1.1 429") && refused.contains("admin.rateLimiterIntervalInMS"), "{refused}");
    let refused = say(&server, "POST", "restore", SOMEBODY, "");
    assert!(refused.starts_with("HTTP/1.1 503") && refused.contains("admin.restore.enabled=false"), "{refused}");
}
