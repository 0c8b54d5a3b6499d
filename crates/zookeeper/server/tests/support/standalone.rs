//! A standalone ZooKeeper server.

use super::connection::{Connection, new_session};
use super::{block_on, free_port};
use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::num::NonZeroUsize;
use std::time::{Duration, Instant};
use tempfile::{TempDir, tempdir};
use zookeeper_server::{Config, Server};

/// A standalone server with one main thread and two socket threads.
pub(crate) struct Standalone {
    pub(crate) clients: SocketAddr,
    pub(crate) admin: SocketAddr,
    pub(crate) metrics: SocketAddr,
    server: Option<Server>,
    _dir: TempDir,
}

impl Standalone {
    pub(crate) fn start(configure: impl FnOnce(&mut Config)) -> Standalone {
        let dir = tempdir().expect("create temp dir");
        let [clients, admin, metrics] =
            [(); 3].map(|()| SocketAddr::from((Ipv4Addr::LOCALHOST, free_port())));
        let mut config = Config::new(dir.path());
        config.client_address = Some(clients);
        config.admin_address = Some(admin);
        config.metrics_address = Some(metrics);
        config.threads = NonZeroUsize::new(3).expect("non-zero");
        configure(&mut config);
        let server = block_on(Server::start(config)).expect("start the server");
        assert!(block_on(server.ready()), "the server exited before it was ready");
        let standalone = Standalone { clients, admin, metrics, server: Some(server), _dir: dir };
        assert!(standalone.word("srvr").contains("Mode: standalone"));
        standalone
    }

    pub(crate) fn word(&self, word: &str) -> String {
        round_trip(self.clients, word.as_bytes())
    }

    pub(crate) fn get(address: SocketAddr, path: &str) -> String {
        round_trip(
            address,
            format!("GET {path} HTTP/1.1\r\nHost: here\r\nConnection: close\r\n\r\n").as_bytes(),
        )
    }
}

impl Drop for Standalone {
    fn drop(&mut self) {
        if let Some(server) = self.server.take() {
            let result = block_on(server.stop());
            assert!(result.is_ok() || std::thread::panicking(), "the server failed: {result:?}");
        }
    }
}

pub(crate) fn round_trip(address: SocketAddr, request: &[u8]) -> String {
    let mut stream = TcpStream::connect(address).expect("connect");
    stream.set_read_timeout(Some(Duration::from_secs(10))).expect("set read timeout");
    stream.write_all(request).expect("send request");
    let mut response = String::new();
    stream.read_to_string(&mut response).expect("read response to EOF");
    response
}

/// Opens a session, retrying until the server is serving.
pub(crate) fn open_session(address: SocketAddr) -> Connection {
    let deadline = Instant::now() + Duration::from_secs(20);
    loop {
        assert!(Instant::now() < deadline, "timed out opening a session");
        if let Ok(mut connection) = Connection::connect(address, Duration::from_secs(10))
            && connection.handshake(&new_session(Duration::from_secs(30))).is_some()
        {
            return connection;
        }
        std::thread::sleep(Duration::from_millis(10));
    }
}
