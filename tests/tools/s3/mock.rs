//! An HTTP server on loopback that stands in for S3, a credential server or a proxy.

use crate::support::certificates::{MEMBER, Pki};
use openssl::ssl::{SslAcceptor, SslFiletype, SslMethod};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

#[derive(Clone, Debug)]
pub(super) struct Request {
    pub(super) method: String,
    pub(super) target: String,
    headers: BTreeMap<String, String>,
    pub(super) body: Vec<u8>,
}

pub(super) struct Mock {
    pub(super) url: String,
    address: SocketAddr,
    server: Option<Arc<Server>>,
}

type Handler = Box<dyn FnMut(&Request) -> Vec<u8> + Send>;

struct Server {
    tls: Option<SslAcceptor>,
    handler: Mutex<Handler>,
    requests: Mutex<Vec<Request>>,
}

pub(super) fn response(status: u16, body: &[u8]) -> Vec<u8> {
    let date = jiff::Timestamp::now().strftime("%a, %d %b %Y %H:%M:%S GMT").to_string();
    let length = body.len();
    let head = format!(
        "HTTP/1.1 {status} Mock\r\nConnection: close\r\nDate: {date}\r\nContent-Length: \
         {length}\r\n\r\n"
    );
    [head.as_bytes(), body].concat()
}

pub(super) fn error(status: u16, code: &str, message: &str) -> Vec<u8> {
    response(
        status,
        format!("<Error><Code>{code}</Code><Message>{message}</Message></Error>").as_bytes(),
    )
}

impl Mock {
    /// With a CA, the mock also accepts TLS. After a CONNECT request, it is itself the other end of
    /// the tunnel.
    pub(super) fn start(
        pki: Option<&Pki>,
        handler: impl FnMut(&Request) -> Vec<u8> + Send + 'static,
    ) -> Mock {
        let listener = TcpListener::bind("127.0.0.1:0").expect("bind");
        let address = listener.local_addr().expect("local address");
        let handler: Handler = Box::new(handler);
        let server = Arc::new(Server {
            tls: pki.map(acceptor),
            handler: Mutex::new(handler),
            requests: Mutex::default(),
        });

        let weak = Arc::downgrade(&server);
        std::thread::spawn(move || {
            for socket in listener.incoming().flatten() {
                let Some(server) = weak.upgrade() else { return };
                std::thread::spawn(move || server.serve(socket));
            }
        });
        Mock { url: format!("http://{address}"), address, server: Some(server) }
    }

    pub(super) fn https_url(&self) -> String {
        format!("https://{}", self.address)
    }

    /// The requests since the last call.
    pub(super) fn take_requests(&self) -> Vec<Request> {
        std::mem::take(&mut *self.server.as_ref().expect("the mock runs").requests.lock().unwrap())
    }
}

impl Drop for Mock {
    /// Wakes the listener's thread, so that it exits.
    fn drop(&mut self) {
        self.server = None;
        let _ = TcpStream::connect(self.address);
    }
}

impl Server {
    fn serve(&self, mut socket: TcpStream) -> Option<()> {
        const TLS_HANDSHAKE: u8 = 22;
        let mut first = [0];
        socket.peek(&mut first).ok()?;
        let is_secure = first[0] == TLS_HANDSHAKE || self.respond(&mut socket)?.method == "CONNECT";
        if is_secure {
            let mut stream = self.tls.as_ref()?.accept(socket).ok()?;
            self.respond(&mut stream)?;
            stream.shutdown().ok()?;
        }
        Some(())
    }

    fn respond(&self, stream: &mut (impl Read + Write)) -> Option<Request> {
        let request = Request::read(BufReader::new(&mut *stream))?;
        self.requests.lock().unwrap().push(request.clone());

        let mut handler = self.handler.lock().unwrap();
        let response = if request.method == "CONNECT" {
            b"HTTP/1.1 200 OK\r\n\r\n".to_vec()
        } else {
            (*handler)(&request)
        };
        stream.write_all(&response).ok()?;
        Some(request)
    }
}

impl Request {
    /// Empty if the header is absent.
    pub(super) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", String::as_str)
    }

    fn read(mut reader: impl BufRead) -> Option<Request> {
        let lines: Vec<String> = reader
            .by_ref()
            .lines()
            .map_while(Result::ok)
            .take_while(|line| !line.is_empty())
            .collect();
        let mut words = lines.first()?.split(' ').map(str::to_owned);
        let fields = lines[1..].iter().filter_map(|line| line.split_once(':'));
        let headers = fields
            .map(|(name, value)| (name.to_ascii_lowercase(), value.trim().to_owned()))
            .collect();

        let mut request =
            Request { method: words.next()?, target: words.next()?, headers, body: Vec::new() };
        request.body = vec![0; request.header("content-length").parse().unwrap_or(0)];
        reader.read_exact(&mut request.body).ok()?;
        Some(request)
    }
}

fn acceptor(pki: &Pki) -> SslAcceptor {
    pki.issue("mock", "mock", MEMBER, "30");
    let mut builder =
        SslAcceptor::mozilla_intermediate_v5(SslMethod::tls()).expect("create the acceptor");
    builder.set_certificate_chain_file(pki.path("mock.crt")).expect("load the certificate");
    builder.set_private_key_file(pki.path("mock.key"), SslFiletype::PEM).expect("load the key");
    builder.build()
}
