//! A client of the key-value example, whose requests and responses are lines.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::time::Duration;

/// Timeout for a response. It exceeds the member's request timeout, so that the member's errors
/// arrive.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);

pub struct LineClient {
    address: String,
    stream: Option<BufReader<TcpStream>>,
}

impl LineClient {
    pub fn new(address: &str) -> LineClient {
        LineClient { address: address.to_owned(), stream: None }
    }

    /// Connects if necessary, and returns whether there is a connection.
    pub fn connect(&mut self) -> bool {
        if self.stream.is_none() {
            self.stream = TcpStream::connect(&self.address).ok().map(BufReader::new);
        }
        self.stream.is_some()
    }

    /// Sends a request at most once. Without a complete response, disconnects and returns `None`.
    pub fn request(&mut self, line: &str) -> Option<String> {
        self.connect();
        let mut stream = self.stream.take()?;
        stream.get_ref().set_read_timeout(Some(RESPONSE_TIMEOUT)).ok()?;
        stream.get_mut().write_all(format!("{line}\n").as_bytes()).ok()?;

        let mut response = String::new();
        stream.read_line(&mut response).ok()?;
        let response = response.strip_suffix('\n')?.to_owned();
        self.stream = Some(stream);
        Some(response)
    }
}
