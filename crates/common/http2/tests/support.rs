//! A test server and a raw-frame client.

use bytes::Bytes;
use http::{HeaderMap, Response};
use http_body_util::{BodyExt, Full};
use http2::{Connection, ConnectionSettings, PREFACE, Service};
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream, duplex};
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::timeout;

pub(crate) const DATA: u8 = 0;
pub(crate) const HEADERS: u8 = 1;
pub(crate) const PRIORITY: u8 = 2;
pub(crate) const RST_STREAM: u8 = 3;
pub(crate) const SETTINGS: u8 = 4;
pub(crate) const PING: u8 = 6;
pub(crate) const GOAWAY: u8 = 7;
pub(crate) const WINDOW_UPDATE: u8 = 8;
pub(crate) const CONTINUATION: u8 = 9;
pub(crate) const END_STREAM: u8 = 1;
pub(crate) const ACK: u8 = 1;
pub(crate) const END_HEADERS: u8 = 4;

/// The memory budget of each connection.
pub(crate) const MEMORY_BYTES: usize = 2 << 20;

pub(crate) const DEFAULT_SETTINGS: ConnectionSettings = ConnectionSettings {
    stream_window: 65_535,
    withheld_window: 0,
    connection_window: 1 << 20,
    streams_max: u32::MAX,
    head_bytes_max: 64 << 10,
    pings: None,
};

/// A handle to the test server.
pub(crate) struct Server {
    /// Each pending `/never` call holds a clone.
    pub(crate) waiting: Arc<()>,
    pub(crate) shut_down: Arc<Notify>,
    pub(crate) task: JoinHandle<std::io::Result<()>>,
}

/// `/echo` streams the request body back, `/headers` returns the request headers, and `/bytes/N`
/// returns N bytes.
pub(crate) fn service(waiting: &Arc<()>) -> Service {
    let waiting = Arc::downgrade(waiting);
    Box::new(move |head, body, responder| {
        let waiting = waiting.clone();
        Box::pin(async move {
            let mut request = head.into_request().expect("valid path");
            request.headers_mut().remove("content-type");
            match request.uri().path() {
                "/echo" => {
                    let trailers = HeaderMap::from_iter([(
                        "end".try_into().unwrap(),
                        "yes".try_into().unwrap(),
                    )]);
                    responder
                        .respond(Response::new(
                            body.with_trailers(std::future::ready(Some(Ok(trailers)))),
                        ))
                        .await;
                }
                "/headers" => {
                    responder
                        .respond(Response::new(Full::from(format!("{:?}", request.headers()))))
                        .await
                }
                "/never" => {
                    let _waiting = waiting.upgrade();
                    std::future::pending().await
                }
                path => {
                    let count = path.strip_prefix("/bytes/").expect("known path").parse().unwrap();
                    responder.respond(Response::new(Full::new(Bytes::from(vec![7; count])))).await;
                }
            }
        })
    })
}

pub(crate) fn serve(settings: ConnectionSettings) -> (DuplexStream, Server) {
    let (client, mut socket) = duplex(8 << 10);
    let waiting = Arc::new(());
    let shut_down = Arc::new(Notify::new());
    let service = service(&waiting);
    let shutdown_signal = shut_down.clone();
    let task = tokio::spawn(async move {
        socket.read_exact(&mut [0; PREFACE.len()]).await?;
        let mut connection = Connection::new(Box::new(socket), settings, service);
        connection.limit_memory(Box::new(|bytes| bytes <= MEMORY_BYTES));
        tokio::select! {
            result = &mut connection => return result,
            () = shutdown_signal.notified() => connection.shut_down(),
        }
        connection.await
    });
    (client, Server { waiting, shut_down, task })
}

pub(crate) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload]
        .concat()
}

/// Encodes the headers of a POST with incremental indexing, as most clients do.
pub(crate) fn block(headers: &[(&str, &str)]) -> Vec<u8> {
    let mut block = vec![0x83, 0x86];
    for (name, value) in headers {
        block.extend(
            [
                &[0x40, name.len() as u8][..],
                name.as_bytes(),
                &[value.len() as u8],
                value.as_bytes(),
            ]
            .concat(),
        );
    }
    block
}

/// A request without a body.
pub(crate) fn request_frame(stream: u32, path: &str) -> Vec<u8> {
    frame(HEADERS, END_HEADERS | END_STREAM, stream, &block(&[(":path", path)]))
}

#[derive(PartialEq, Debug)]
pub(crate) struct Frame {
    pub(crate) kind: u8,
    pub(crate) flags: u8,
    pub(crate) stream: u32,
    pub(crate) payload: Vec<u8>,
}

pub(crate) struct Client(pub(crate) DuplexStream);

impl Client {
    /// Starts a server and completes the HTTP/2 handshake.
    pub(crate) async fn connect(settings: ConnectionSettings) -> (Client, Server) {
        let (socket, server) = serve(settings);
        let mut client = Client(socket);
        client.send(&[PREFACE, &frame(SETTINGS, 0, 0, &[])].concat()).await;
        client.read_until(|frame| (frame.kind, frame.flags) == (SETTINGS, ACK)).await;
        (client, server)
    }

    pub(crate) async fn send(&mut self, bytes: &[u8]) {
        self.0.write_all(bytes).await.unwrap();
    }

    /// Reads the next frame. Returns `None` if the server has closed the connection.
    pub(crate) async fn next(&mut self) -> Option<Frame> {
        let mut head = [0; 9];
        timeout(Duration::from_secs(30), self.0.read_exact(&mut head))
            .await
            .expect("frame or EOF before the timeout")
            .ok()?;
        let [a, b, c, kind, flags, stream @ ..] = head;
        let mut payload = vec![0; u32::from_be_bytes([0, a, b, c]) as usize];
        self.0.read_exact(&mut payload).await.unwrap();
        Some(Frame { kind, flags, stream: u32::from_be_bytes(stream), payload })
    }

    pub(crate) async fn read_until(&mut self, predicate: impl Fn(&Frame) -> bool) -> Frame {
        loop {
            let frame = self.next().await.expect("connection is open");
            if predicate(&frame) {
                return frame;
            }
        }
    }

    /// Returns the response body, or the error code if the stream was reset.
    pub(crate) async fn response(&mut self, stream: u32) -> Result<String, u8> {
        let frame = self
            .read_until(|frame| frame.stream == stream && [DATA, RST_STREAM].contains(&frame.kind))
            .await;
        if frame.kind == DATA {
            Ok(String::from_utf8(frame.payload).unwrap())
        } else {
            Err(frame.payload[3])
        }
    }

    /// Collects frames until the server is idle. Needs two pings, because calls are polled after
    /// the first ACK is queued.
    pub(crate) async fn settle(&mut self) -> Vec<Frame> {
        let mut frames = Vec::new();
        for _ in 0..2 {
            self.send(&frame(PING, 0, 0, &[1; 8])).await;
            while let Some(frame) =
                self.next().await.filter(|frame| (frame.kind, frame.flags) != (PING, ACK))
            {
                frames.push(frame);
            }
        }
        frames
    }
}
