//! A blocking connection in ZooKeeper's client protocol. The process tests, the fault harness and
//! the server's tests share it.

use bytes::{Bytes, BytesMut};
use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;
use zookeeper_wire::client::{ConnectRequest, ConnectResponse, RequestWithHeader, frame};

const READ_BYTES: usize = 64 << 10;

pub struct Connection<S = TcpStream> {
    pub stream: S,
    /// The session that the server has granted, or 0.
    pub session: i64,
    unread: BytesMut,
    frame_bytes_max: usize,
}

/// Returns the handshake that opens a new session.
pub fn new_session(timeout: Duration) -> ConnectRequest {
    ConnectRequest {
        protocol_version: 0,
        last_zxid_seen: 0,
        timeout: timeout.as_millis() as i32,
        session: 0,
        password: Bytes::from_static(&[0; 16]),
        read_only: Some(false),
    }
}

impl Connection {
    /// Connects without TLS. `timeout` also applies to each read and write.
    pub fn connect(address: SocketAddr, timeout: Duration) -> io::Result<Connection> {
        let stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        stream.set_nodelay(true)?;
        Ok(Connection::new(stream, usize::MAX))
    }
}

impl<S: Read + Write> Connection<S> {
    pub fn new(stream: S, frame_bytes_max: usize) -> Connection<S> {
        Connection { stream, session: 0, unread: BytesMut::new(), frame_bytes_max }
    }

    /// Returns `None` if the connection fails.
    pub fn handshake(&mut self, request: &ConnectRequest) -> Option<ConnectResponse> {
        let mut bytes = BytesMut::new();
        request.encode(&mut bytes);
        self.send_bytes(&bytes).ok()?;

        let response = ConnectResponse::decode(&self.frame()?).expect("valid response");
        self.session = response.session;
        Some(response)
    }

    pub fn send(&mut self, requests: &[RequestWithHeader]) -> io::Result<()> {
        let mut bytes = BytesMut::new();
        requests.iter().for_each(|request| request.encode(&mut bytes));
        self.send_bytes(&bytes)
    }

    pub fn send_bytes(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stream.write_all(bytes)?;
        self.stream.flush()
    }

    /// Reads the next frame. Returns `None` if the connection is closed or fails.
    pub fn frame(&mut self) -> Option<Bytes> {
        loop {
            if let Some(frame) = frame(&mut self.unread, self.frame_bytes_max).expect("valid frame")
            {
                return Some(frame);
            }
            let mut chunk = vec![0; READ_BYTES];
            match self.stream.read(&mut chunk) {
                Ok(read @ 1..) => self.unread.extend_from_slice(&chunk[..read]),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                _ => return None,
            }
        }
    }
}
