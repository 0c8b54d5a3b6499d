//! How a server divides its output into TLS records. kazoo and the C client read one frame whenever
//! the socket is readable.

use crate::support::certificates::{Pki, secure_client_port};
use crate::support::free_ports;
use crate::support::socket::TolerantSocket;
use crate::support::zookeeper::client::{CLIENT_TIMEOUT, Client, PERSISTENT, create, get, set};
use crate::support::zookeeper::connection::new_session;
use crate::support::zookeeper::{Ensemble, Kind, Setup};
use bytes::BytesMut;
use openssl::ssl::{SslConnector, SslFiletype, SslMethod, SslStream};
use std::io::{Read, Write};
use std::net::TcpStream;
use znodes::{CreateMode, QueryOp};
use zookeeper_wire::client::{ConnectRequest, RequestBody, RequestWithHeader};
use zookeeper_wire::opcode;

type Connection = SslStream<TolerantSocket<TcpStream>>;

#[test]
fn no_record_holds_parts_of_two_frames() {
    on_every_tls_port(|ensemble, mut connection| {
        let mut other = Client::new(&ensemble.servers[0]);
        other.try_write(create("/small", 1, PERSISTENT));
        other.try_write(create("/large", 100_000, PERSISTENT));

        let mut bytes = BytesMut::new();
        ConnectRequest { read_only: None, ..new_session(CLIENT_TIMEOUT) }.encode(&mut bytes);
        connection.write_all(&bytes).unwrap();
        read_frame(&mut connection);

        let auth =
            RequestBody::Auth { scheme: "digest".to_owned(), auth: Some("user:password".into()) };
        let mut requests = vec![
            RequestWithHeader { xid: -4, op: opcode::AUTH, request: auth },
            RequestWithHeader::read(1, QueryOp::GetData { path: "/small".to_owned() }, true),
            RequestWithHeader::write(2, set("/small")),
        ];
        requests.extend(
            (3..5000).map(|xid| get(xid, if xid % 1000 < 2 { "/large" } else { "/missing" })),
        );
        bytes.clear();
        requests.iter().for_each(|request| request.encode(&mut bytes));
        connection.write_all(&bytes).unwrap();

        // One more frame than requests: the watch event.
        let mut xids: Vec<i32> =
            (0..=requests.len()).map(|_| read_frame(&mut connection)).collect();
        xids.sort_unstable();
        assert!(xids.into_iter().eq([-4, -1].into_iter().chain(1..5000)));
    });
}

#[test]
fn short_response_to_a_four_letter_word_takes_one_read() {
    on_every_tls_port(|ensemble, mut connection| {
        let mut owner = Client::new(&ensemble.servers[0]);
        owner.write(create("/lock-", 0, CreateMode::Ephemeral { sequential: true }));

        connection.write_all(b"dump").unwrap();
        let mut buffer = [0; 8192];
        let length = connection.read(&mut buffer).unwrap();
        let text = String::from_utf8_lossy(&buffer[..length]);
        assert!(
            text.starts_with("SessionTracker dump")
                && text.contains("/lock-")
                && text.contains("Connections dump"),
            "{text}"
        );
    });
}

/// Runs `check` on the secure port and on the unified port, with and without socket threads.
fn on_every_tls_port(check: impl Fn(&Ensemble, Connection)) {
    for threads in ["threads=1", "threads=2"] {
        let secure_port = free_ports(1)[0];
        let (pki, tls) = secure_client_port(secure_port);
        let setup =
            Setup { settings: &[&tls, "client.portUnification=true", threads], ..Setup::default() };
        let ensemble = Ensemble::start_with(&[Kind::Quorate], &setup);
        for port in [secure_port, ensemble.servers[0].client] {
            check(&ensemble, connect(&pki, port));
        }
    }
}

fn connect(pki: &Pki, port: u16) -> Connection {
    let mut connector = SslConnector::builder(SslMethod::tls_client()).unwrap();
    connector.set_ca_file(pki.path("ca.crt")).unwrap();
    connector.set_certificate_file(pki.path("client.crt"), SslFiletype::PEM).unwrap();
    connector.set_private_key_file(pki.path("client.key"), SslFiletype::PEM).unwrap();

    let socket = TcpStream::connect(("127.0.0.1", port)).unwrap();
    socket.set_read_timeout(Some(CLIENT_TIMEOUT)).unwrap();
    connector.build().connect("127.0.0.1", TolerantSocket(socket)).unwrap()
}

/// Reads one frame, asserts that its last record ends with it, and returns its xid.
fn read_frame(connection: &mut Connection) -> i32 {
    let mut length = [0; 4];
    connection.read_exact(&mut length).unwrap();
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    connection.read_exact(&mut frame).unwrap();

    let xid = i32::from_be_bytes(*frame.first_chunk().unwrap());
    assert_eq!(
        connection.ssl().pending(),
        0,
        "the record continues after the frame with xid {xid}"
    );
    xid
}
