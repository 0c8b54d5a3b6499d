//! Paged listings of watches and ephemeral nodes.

use crate::support::connection::Connection;
use crate::support::standalone::{Standalone, open_session, round_trip};
use serde_json::{Value, json};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};
use znodes::{Acl, CreateMode, Id, Permissions, QueryOp, WriteOp};
use zookeeper_wire::client::RequestWithHeader;

/// Enough nodes to fill several pages.
const NODE_COUNT: i32 = 5_000;

fn server() -> Standalone {
    Standalone::start(|config| config.four_letter_words = vec!["*".to_owned()])
}

/// Sets watches on `paths`, which need not exist.
fn watch(client: &mut Connection, paths: impl Iterator<Item = String>) {
    for (xid, path) in (1..).zip(paths) {
        client
            .send(&[RequestWithHeader::read(xid, QueryOp::Exists { path }, true)])
            .expect("send request");
        client.frame().expect("read reply");
    }
}

fn command(server: &Standalone, name: &str) -> Value {
    // HTTP/1.0 avoids chunked encoding.
    let response =
        round_trip(server.admin, format!("GET /commands/{name} HTTP/1.0\r\n\r\n").as_bytes());
    let (_, body) = response.split_once("\r\n\r\n").expect("response has headers and a body");
    serde_json::from_str(body).expect("valid JSON")
}

#[test]
fn paged_listings_are_complete() {
    let server = server();
    let mut client = open_session(server.clients);
    let acl = vec![Acl {
        permissions: Permissions::ALL,
        id: Id { scheme: "world".to_owned(), id: "anyone".to_owned() },
    }];
    let mode = CreateMode::Ephemeral { sequential: false };
    let paths: Vec<String> =
        (0..NODE_COUNT).map(|number| format!("/a-node-of-this-session-{number:05}")).collect();
    for (xid, path) in (1..).zip(&paths) {
        let create =
            WriteOp::Create { path: path.clone(), data: None, acl: acl.clone(), mode, op: 1 };
        client.send(&[RequestWithHeader::write(xid, create)]).expect("send request");
    }
    paths.iter().for_each(|_| drop(client.frame().expect("read create reply")));
    watch(&mut client, paths.iter().cloned());

    let session = client.session;
    let list = format!("0x{session:x}\n\t{}\n", paths.join("\n\t"));
    assert!(server.word("wchc") == format!("{list}\n"), "wchc");
    let by_path: String = paths.iter().map(|path| format!("{path}\n\t0x{session:x}\n")).collect();
    assert!(server.word("wchp") == format!("{by_path}\n"), "wchp");
    let dump = server.word("dump");
    let ephemerals = format!(
        "Sessions with Ephemerals (1):\n{}Connections dump:\n",
        list.replacen('\n', ":\n", 1)
    );
    assert!(dump.contains(&ephemerals), "dump");

    let by_session = json!({ session.to_string(): paths });
    assert!(command(&server, "watches")["session_id_to_watched_paths"] == by_session, "watches");
    assert!(
        command(&server, "dump")["session_id_to_ephemeral_paths"] == by_session,
        "dump over HTTP"
    );
    let by_path: Value = paths.iter().map(|path| (path.clone(), json!([session]))).collect();
    let reply = command(&server, "watches_by_path");
    assert!(reply["path_to_session_ids"] == by_path && reply["error"].is_null(), "watches_by_path");
}

#[test]
fn listings_continue_after_pages_of_hidden_paths() {
    let server = server();
    let mut client = open_session(server.clients);
    let acl = vec![Acl {
        permissions: Permissions::ALL,
        id: Id { scheme: "ip".to_owned(), id: "192.0.2.1".to_owned() },
    }];
    let mode = CreateMode::Persistent { sequential: false };
    let create = WriteOp::Create { path: "/a".to_owned(), data: None, acl, mode, op: 1 };
    client.send(&[RequestWithHeader::write(1, create)]).expect("send request");
    client.frame().expect("read create reply");
    watch(
        &mut client,
        (0..50).map(|number| format!("/a/{number:010000}")).chain(["/b/missing".to_owned()]),
    );

    let session = client.session;
    assert_eq!(server.word("wchc"), format!("0x{session:x}\n\t/b/missing\n\n"));
    assert_eq!(server.word("wchp"), format!("/b/missing\n\t0x{session:x}\n\n"));
    assert_eq!(
        command(&server, "watches")["session_id_to_watched_paths"],
        json!({ session.to_string(): ["/b/missing"] })
    );
    assert_eq!(
        command(&server, "watches_by_path")["path_to_session_ids"],
        json!({ "/b/missing": [session] })
    );
}

#[test]
fn pages_are_generated_on_demand() {
    const PATHS: usize = 2_000;
    const LENGTH: usize = 10_000;
    let server = server();
    let mut client = open_session(server.clients);
    watch(&mut client, (0..PATHS).map(|number| format!("/{number:0LENGTH$}")));
    let mut reader = TcpStream::connect(server.clients).expect("connect");
    reader.write_all(b"wchp").expect("send command");
    let mut first = [0];
    reader.read_exact(&mut first).expect("read first byte");

    // Later pages omit the watches of a client that has disconnected.
    drop(client);
    let deadline = Instant::now() + Duration::from_secs(20);
    while server.word("wchs") != "0 connections watching 0 paths\nTotal watches:0\n" {
        assert!(Instant::now() < deadline, "watches of the disconnected client were not removed");
        std::thread::sleep(Duration::from_millis(10));
    }
    let mut rest = Vec::new();
    reader.read_to_end(&mut rest).expect("read to EOF");
    assert!(rest.ends_with(b"\n\n") && rest.len() < PATHS * LENGTH, "{} bytes", rest.len());
}
