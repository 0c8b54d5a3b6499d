//! A blocking HTTPS client with a client certificate. Unlike kubectl, it never retries or resumes a
//! request.

use crate::support::socket::TolerantSocket;
use openssl::pkey::PKey;
use openssl::ssl::{SslConnector, SslMethod, SslStream};
use openssl::x509::X509;
use serde_json::Value;
use std::fmt::Display;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;
use std::time::Duration;

/// Timeout for each read. It exceeds the API server's request timeout.
const READ_TIMEOUT: Duration = Duration::from_secs(120);

pub struct Client {
    host: String,
    port: u16,
    connector: SslConnector,
}

pub struct Response {
    pub status: u16,
    body: BufReader<SslStream<TolerantSocket<TcpStream>>>,
}

impl Client {
    pub fn new(host: &str, port: u16, ca: &Path, cert: &[u8], key: &[u8]) -> Client {
        let mut builder =
            SslConnector::builder(SslMethod::tls_client()).expect("create TLS context");
        builder.set_ca_file(ca).expect("load CA");
        builder
            .set_certificate(&X509::from_pem(cert).expect("valid certificate"))
            .expect("set certificate");
        builder
            .set_private_key(&PKey::private_key_from_pem(key).expect("valid key"))
            .expect("set key");
        Client { host: host.to_owned(), port, connector: builder.build() }
    }

    pub fn get(&self, path: &str) -> Response {
        self.send("GET", path, &"")
    }

    pub fn create(&self, path: &str, object: &impl Display) -> Value {
        self.send("POST", path, object).json()
    }

    /// Sends a request whose body is JSON or YAML.
    pub fn send(&self, method: &str, path: &str, body: &impl Display) -> Response {
        let socket = TcpStream::connect((self.host.as_str(), self.port)).expect("connect");
        socket.set_read_timeout(Some(READ_TIMEOUT)).expect("set timeout");
        socket.set_nodelay(true).expect("set TCP_NODELAY");
        let mut stream =
            self.connector.connect(&self.host, TolerantSocket(socket)).expect("TLS handshake");
        let body = body.to_string();
        let format = if body.starts_with('{') { "json" } else { "yaml" };
        // HTTP/1.0 responses are not chunked.
        let head = format!(
            "{method} {path} HTTP/1.0\r\nHost: {}\r\nContent-Type: application/{format}",
            self.host
        );
        stream
            .write_all(format!("{head}\r\nContent-Length: {}\r\n\r\n{body}", body.len()).as_bytes())
            .expect("send request");
        let mut body = BufReader::new(stream);
        let head: Vec<String> = (&mut body)
            .lines()
            .map(|line| line.expect(path))
            .take_while(|line| !line.is_empty())
            .collect();
        let status = head.first().and_then(|line| line.split(' ').nth(1)?.parse().ok());
        Response {
            status: status.unwrap_or_else(|| panic!("{path}: invalid response {head:?}")),
            body,
        }
    }

    /// Sums the samples of a metric that have all of `labels`.
    pub fn metric(&self, name: &str, labels: &[&str]) -> f64 {
        let matches = |line: &String| {
            line.starts_with(name) && labels.iter().all(|label| line.contains(label))
        };
        self.get("/metrics")
            .lines()
            .filter(matches)
            .filter_map(|line| line.rsplit(' ').next()?.parse::<f64>().ok())
            .sum()
    }
}

impl Response {
    /// Parses the body, or the next event of a watch. Panics if the request failed.
    pub fn json(&mut self) -> Value {
        let value =
            serde_json::Deserializer::from_reader(&mut self.body).into_iter::<Value>().next();
        assert!(self.status < 300, "status {}: {value:?}", self.status);
        value.expect("the response has not ended").expect("valid JSON")
    }

    fn lines(self) -> impl Iterator<Item = String> {
        self.body.lines().map_while(Result::ok)
    }
}
