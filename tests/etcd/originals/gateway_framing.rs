//! The gateway divides its output as Go etcd does, because some clients read one message per TLS
//! record or WebSocket frame.

use crate::support::certificates::{ECDSA, MEMBER, Pki};
use crate::support::socket::TolerantSocket;
use crate::support::{Cluster, Kind, free_ports, peer};
use openssl::ssl::{SslConnector, SslMethod, SslStream};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

type Socket = SslStream<TolerantSocket<TcpStream>>;

const WATCHERS: usize = 50;
const WATCH: &str = r#"{"create_request":{"key":"YQ==","start_revision":1}}"#;
/// The first byte of a WebSocket frame that is a complete text message.
const FINAL_TEXT: u8 = 0x81;

#[test]
fn each_message_has_its_own_record_and_frame() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let pki = Pki::new("ca", ECDSA);
    pki.issue("server", "node", MEMBER, "1");
    for kind in [Kind::Go, Kind::Quorate] {
        let mut cluster = Cluster::start(&[kind]);
        let port = free_ports(1)[0];
        let member = &mut cluster.members[0];
        let urls = format!("{},https://127.0.0.1:{port}", member.client);
        member.kill();
        member.set_flag("--listen-client-urls", Some(Path::new(&urls)));
        member.set_flag("--cert-file", Some(&pki.path("server.crt")));
        member.set_flag("--key-file", Some(&pki.path("server.key")));
        member.spawn();
        member.wait_healthy();

        let mut socket = connect(&pki, port);
        post(&mut socket, "/v3/kv/put", r#"{"key":"YQ=="}"#);
        read_record(&mut socket);
        let mut socket = connect(&pki, port);
        // Go's HTTP/1.1 server discards the unread requests when it sends the first response.
        let watchers = if kind == Kind::Go { 1 } else { WATCHERS };
        post(&mut socket, "/v3/watch", &WATCH.repeat(watchers));
        expect_one_message_per_record(&mut socket, watchers, kind);

        let mut socket = upgrade(connect(&pki, port), "/v3/watch");
        (0..WATCHERS).for_each(|_| send_frame(&mut socket, WATCH));
        expect_one_message_per_record(&mut socket, WATCHERS, kind);

        let mut socket = upgrade(connect(&pki, port), "/v3/kv/range?method=POST");
        send_frame(&mut socket, r#"{"key":"YQ=="}"#);
        assert_eq!(read_record(&mut socket)[0], FINAL_TEXT, "{kind:?}");
    }
}

/// Reads the confirmation and the event of each watcher.
fn expect_one_message_per_record(socket: &mut Socket, watchers: usize, kind: Kind) {
    let mut messages = 0;
    while messages < 2 * watchers {
        let record = String::from_utf8_lossy(&read_record(socket)).into_owned();
        let count = record.matches(r#"{"result""#).count();
        assert!(count <= 1, "{kind:?}: {record}");
        messages += count;
    }
}

fn connect(pki: &Pki, port: u16) -> Socket {
    let socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
    socket.set_read_timeout(Some(Duration::from_secs(60))).unwrap();
    let mut connector = SslConnector::builder(SslMethod::tls_client()).unwrap();
    connector.set_ca_file(pki.path("ca.crt")).unwrap();
    connector.build().connect("localhost", TolerantSocket(socket)).unwrap()
}

fn post(socket: &mut Socket, path: &str, body: &str) {
    let request = format!(
        "POST {path} HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    socket.write_all(request.as_bytes()).unwrap();
}

fn upgrade(mut socket: Socket, path: &str) -> Socket {
    let request = format!(
        "GET {path} HTTP/1.1\r\nHost: localhost\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\
         Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"
    );
    socket.write_all(request.as_bytes()).unwrap();
    assert!(read_record(&mut socket).starts_with(b"HTTP/1.1 101"));
    socket
}

/// Sends a short text frame, masked with zeros.
fn send_frame(socket: &mut Socket, text: &str) {
    let header = [FINAL_TEXT, 0x80 | u8::try_from(text.len()).unwrap(), 0, 0, 0, 0];
    socket.write_all(&[&header, text.as_bytes()].concat()).unwrap();
}

/// OpenSSL returns at most one record per read.
fn read_record(socket: &mut Socket) -> Vec<u8> {
    let mut record = vec![0; 16 << 10];
    let length = socket.read(&mut record).unwrap();
    assert_ne!(length, 0, "the connection was closed");
    record.truncate(length);
    record
}
