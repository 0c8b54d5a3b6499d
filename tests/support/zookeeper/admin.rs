//! Client for the admin server's `snapshot` and `restore` commands.

use super::Server;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::Duration;

/// Authorization header for the superuser.
pub const SUPER: &str = "Authorization: digest super:super\r\n";

/// An HTTP response. The status is 0 if none was received.
#[derive(Default)]
pub struct Reply {
    pub status: u16,
    head: String,
    pub body: Vec<u8>,
}

impl Reply {
    pub fn header(&self, name: &str) -> Option<&str> {
        let mut headers = self.head.lines().filter_map(|line| line.split_once(": "));
        headers.find(|(key, _)| key.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    pub fn json(&self) -> serde_json::Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|_| panic!("{}\n{}", self.head, String::from_utf8_lossy(&self.body)))
    }

    /// Asserts the status code and that the error message contains `expected`.
    #[track_caller]
    pub fn assert_rejected(&self, status: u16, expected: &str) {
        let body = self.json();
        assert!(
            self.status == status
                && body["error"].as_str().is_some_and(|error| error.contains(expected)),
            "{} {body}",
            self.status
        );
    }
}

/// Sends a request to the admin server on `port`. `length` is the declared Content-Length, which
/// may exceed the size of `body`.
pub fn request(port: u16, line: &str, auth_header: &str, length: usize, body: &[u8]) -> Reply {
    let mut stream = TcpStream::connect(("127.0.0.1", port)).expect("connect to admin server");
    stream.set_read_timeout(Some(Duration::from_secs(60))).expect("set read timeout");
    let head = format!(
        "{line} HTTP/1.0\r\n{auth_header}Content-Type: application/octet-stream\r\nContent-Length: \
         {length}\r\n\r\n"
    );
    stream.write_all(&[head.as_bytes(), body].concat()).expect("send request");
    if body.len() < length {
        stream.shutdown(Shutdown::Write).expect("shut down write half");
    }
    let mut raw = Vec::new();
    // The read fails if the server is killed.
    let _ = stream.read_to_end(&mut raw);
    let Some(end) = raw.windows(4).position(|window| window == b"\r\n\r\n") else {
        return Reply::default();
    };
    let head = String::from_utf8_lossy(&raw[..end]).into_owned();
    Reply {
        status: head[9..12].parse().expect("valid status code"),
        head,
        body: raw.split_off(end + 4),
    }
}

/// Sends a snapshot to the admin server at `port`.
pub fn upload(port: u16, snapshot: &[u8]) -> Reply {
    request(port, "POST /commands/restore", SUPER, snapshot.len(), snapshot)
}

impl Server {
    /// Downloads a snapshot.
    #[track_caller]
    pub fn snapshot(&self) -> Vec<u8> {
        let reply = request(self.admin, "GET /commands/snapshot?streaming=true", SUPER, 0, &[]);
        assert_eq!(
            (reply.status, reply.header("content-type")),
            (200, Some("application/octet-stream")),
            "{}",
            reply.json()
        );
        assert_eq!(reply.header("snapshot_size"), Some(reply.body.len().to_string().as_str()));
        assert!(reply.header("last_zxid").is_some_and(|zxid| zxid.starts_with("0x")));
        reply.body
    }

    /// Restores a snapshot and returns its zxid.
    #[track_caller]
    pub fn restore(&self, snapshot: &[u8]) -> i64 {
        let reply = upload(self.admin, snapshot);
        let body = reply.json();
        assert!(
            reply.status == 200 && body["command"] == "restore" && body["error"].is_null(),
            "{}: {body}",
            self.name
        );
        body["last_zxid"].as_i64().expect("last_zxid is an integer")
    }
}
