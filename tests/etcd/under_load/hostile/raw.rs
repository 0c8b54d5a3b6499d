//! Raw TCP access, for sending malformed data.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

pub const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// A connection that ignores I/O errors, since the server may legitimately close it.
pub struct Connection(TcpStream);

impl Connection {
    pub fn open(url: &str) -> Connection {
        let address = url.strip_prefix("http://").expect("HTTP URL");
        let stream = TcpStream::connect(address).expect("connect to member");
        stream.set_write_timeout(Some(Duration::from_secs(1))).expect("set write timeout");
        Connection(stream)
    }

    pub fn send(mut self, bytes: &[u8]) -> Connection {
        let _ = self.0.write_all(bytes);
        self
    }

    /// Sends `bytes`, then reads until the server closes the connection or is idle for `timeout`.
    pub fn send_and_read(self, bytes: &[u8], timeout: Duration) -> Vec<u8> {
        let stream = self.send(bytes).0;
        let _ = stream.set_read_timeout(Some(timeout));
        let mut response = Vec::new();
        let _ = stream.take(1 << 20).read_to_end(&mut response);
        response
    }
}

/// Sends a well-formed request. Returns the HTTP status code, or "" if there is no response.
pub fn http_status(url: &str, method: &str, path: &str, headers: &str, body: &[u8]) -> String {
    let head = format!(
        "{method} {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\ncontent-length: {}\r\n\
         {headers}\r\n",
        body.len()
    );
    let response = Connection::open(url)
        .send_and_read(&[head.as_bytes(), body].concat(), Duration::from_secs(10));
    String::from_utf8_lossy(&response).split(' ').nth(1).unwrap_or("").to_owned()
}
