//! The gateway over a WebSocket, as etcd offers it to web pages: each message is one of the JSON objects that a POST sends, or gets as a line.
//!
//! The call itself is an ordinary one, over a connection within this process.

use super::{JSON, answer, words};
use crate::listen::limits::streams::StreamBudget;
use crate::listen::services::Services;
use crate::listen::services::methods::message_bytes_max;
use crate::listen::transport::boxed;
use crate::listen::transport::deadline::Deadline;
use crate::listen::transport::metered_reader::BufferedBytes;
use bytes::{Buf, Bytes};
use futures_util::future::{join, pending};
use futures_util::stream::unfold;
use futures_util::{SinkExt, StreamExt};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame as BodyFrame;
use hyper::client::conn::http1 as client;
use hyper::header::{
    AUTHORIZATION, CONNECTION, CONTENT_TYPE, HOST, HeaderMap, HeaderName, HeaderValue, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY,
    SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use hyper::http::uri::PathAndQuery;
use hyper::server::conn::http1 as server;
use hyper::service::service_fn;
use hyper::upgrade::{OnUpgrade, on};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use tokio::io::duplex;
use tokio::sync::mpsc;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{Message, Role, WebSocketConfig};
use tonic::body::Body;

/// The one version there is.
const VERSION: &str = "13";
/// How web pages name a token, since they cannot set headers: `Sec-WebSocket-Protocol: Bearer, <token>`.
const BEARER: &str = "Bearer";
/// What is read at a time; each connection holds so much.
const READ_BYTES: usize = 4 << 10;
/// Bytes on their way within this process.
const PIPE_BYTES: usize = 64 << 10;
/// Maximum size of unwritten frames. Without it, pongs pile up for a client that does not read.
const UNWRITTEN_BYTES_MAX: usize = 2 * PIPE_BYTES;
/// Size of the header of a client's ping or pong (RFC 6455 §5.2).
const CONTROL_HEADER_BYTES: usize = 6;

/// A call over a connection that is about to become a WebSocket.
#[derive(Debug)]
pub(crate) struct WebSocketCall {
    upgrade: OnUpgrade,
    path: PathAndQuery,
    streams: StreamBudget,
    authorization: Option<HeaderValue>,
}

/// Whether a client wants to go on with a WebSocket.
pub(crate) fn is_wanted<B>(request: &Request<B>) -> bool {
    names(request.headers(), &CONNECTION, "upgrade") && names(request.headers(), &UPGRADE, "websocket")
}

/// The answer to a page that may not open one.
pub(crate) fn foreign_page() -> Response<Body> {
    let why = "quorate: pages of this origin are not allowed here; to allow them, start this member with --cors=<origin>\n";
    words(StatusCode::FORBIDDEN, why.into())
}

/// Agrees to it, or says what is wrong.
pub(crate) fn accept(mut request: Request<()>, streams: StreamBudget) -> (Response<Body>, Option<WebSocketCall>) {
    let headers = request.headers();
    if !names(headers, &SEC_WEBSOCKET_VERSION, VERSION) {
        let mut refusal =
            words(StatusCode::UPGRADE_REQUIRED, "quorate: this server speaks version 13 of the WebSocket protocol\n".into());
        refusal.headers_mut().insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static(VERSION));
        return (refusal, None);
    }
    let Some(key) = headers.get(SEC_WEBSOCKET_KEY) else {
        return (words(StatusCode::BAD_REQUEST, "quorate: a WebSocket begins with the header Sec-WebSocket-Key\n".into()), None);
    };
    let told = derive_accept_key(key.as_bytes());
    let protocol = headers.get(SEC_WEBSOCKET_PROTOCOL).and_then(|protocol| protocol.to_str().ok()?.trim().strip_prefix(BEARER));
    let token =
        protocol.and_then(|rest| HeaderValue::try_from(format!("{BEARER} {}", rest.trim_start().strip_prefix(',')?.trim())).ok());

    let mut agreed = Response::new(Body::empty());
    *agreed.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let answers = agreed.headers_mut();
    answers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    answers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    answers.insert(SEC_WEBSOCKET_ACCEPT, HeaderValue::try_from(told).expect("base64 is text"));
    if protocol.is_some() {
        answers.insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(BEARER));
    }
    let authorization = token.or_else(|| headers.get(AUTHORIZATION).cloned());
    let path = request.uri().path_and_query().cloned().unwrap_or(PathAndQuery::from_static("/"));
    (agreed, Some(WebSocketCall { upgrade: on(&mut request), path, streams, authorization }))
}

impl WebSocketCall {
    /// Whether it ends with its answer.
    pub(crate) fn answers_once(&self, services: &Services) -> bool {
        services.methods.by_gateway_path(self.path.path()).is_none_or(|(_, types)| !types.answers_many)
    }

    /// Makes the call, until either side ends it.
    pub(crate) async fn run(self, services: &Services, buffered: &BufferedBytes) {
        let Ok(upgraded) = self.upgrade.await else { return };
        // JSON is a third longer than what it says in base64.
        let limit = message_bytes_max(services.port.config.max_request_bytes).saturating_mul(3) / 2;
        let limits =
            WebSocketConfig::default().read_buffer_size(READ_BYTES).max_message_size(Some(limit)).max_frame_size(Some(limit));
        let limits = limits.write_buffer_size(0).max_write_buffer_size(UNWRITTEN_BYTES_MAX);
        let socket = WebSocketStream::from_raw_socket(TokioIo::new(upgraded), Role::Server, Some(limits)).await;
        let (mut told, mut heard) = socket.split();

        let (near, far) = duplex(PIPE_BYTES);
        let service = service_fn(|request| async {
            Ok::<_, Infallible>(answer(boxed(request), services, &self.streams, Deadline::NONE).await)
        });
        let server = server::Builder::new().serve_connection(TokioIo::new(far), service);
        let Ok((mut sender, connection)) = client::handshake(TokioIo::new(near)).await else { return };
        let (requests, body) = mpsc::channel::<Bytes>(1);
        let body = unfold(body, |mut body| async { Some((Ok::<_, Infallible>(BodyFrame::data(body.recv().await?)), body)) });
        let takes_many = services.methods.by_gateway_path(self.path.path()).is_some_and(|(_, types)| types.takes_many);
        let mut request = Request::post(self.path.as_str()).header(HOST, "localhost").header(CONTENT_TYPE, JSON);
        if let Some(authorization) = self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let Ok(request) = request.body(StreamBody::new(Box::pin(body))) else { return };

        let asking = async {
            let mut requests = Some(requests);
            while let Some(Ok(message)) = heard.next().await {
                if !message.is_text() && !message.is_binary() {
                    buffered.subtract(CONTROL_HEADER_BYTES + message.len());
                    continue;
                }
                buffered.clear();
                if let Some(requests) = &requests {
                    // Small copies: the pipe must not keep one message alive while the next is read.
                    let data = message.into_data();
                    for chunk in data.chunks(READ_BYTES).chain(takes_many.then_some(&b"\n"[..])) {
                        let _ = requests.send(Bytes::copy_from_slice(chunk)).await;
                    }
                }
                // The rest, if there is any, is not for this call; only its end counts.
                requests = requests.filter(|_| takes_many);
            }
        };
        let telling = async {
            let Ok(answer) = sender.send_request(request).await else { return };
            let mut answer = answer.into_body();
            // A message goes in pieces as it comes: what a client does not read waits where all answers wait, and counts there.
            let mut begun = false;
            while let Some(frame) = answer.frame().await {
                // An answer that breaks off must not pass for a whole message: the connection ends without its last piece.
                let Ok(frame) = frame else { return };
                let Ok(mut data) = frame.into_data() else { continue };
                while !data.is_empty() {
                    let end = data.iter().position(|&byte| byte == b'\n');
                    let line = data.split_to(end.unwrap_or(data.len()));
                    data.advance(usize::from(end.is_some()));
                    if told.send(piece(&mut begun, line, end.is_some())).await.is_err() {
                        return;
                    }
                }
            }
            // A single answer, or an error, has no line's end.
            if begun {
                let _ = told.send(piece(&mut begun, Bytes::new(), true)).await;
            }
            let _ = told.close().await;
        };
        let carrying = async {
            let _ = join(server, connection).await;
            pending::<()>().await;
        };
        tokio::select! {
            () = asking => {}
            () = telling => {}
            () = carrying => {}
        }
    }
}

/// A part of a message. `begun`: whether others came before it.
fn piece(begun: &mut bool, data: Bytes, is_last: bool) -> Message {
    let kind = if std::mem::replace(begun, !is_last) { Data::Continue } else { Data::Text };
    Message::Frame(Frame::message(data, OpCode::Data(kind), is_last))
}

/// Whether a header has this word among others.
fn names(headers: &HeaderMap, header: &HeaderName, word: &str) -> bool {
    let values = headers.get_all(header).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|value| value.trim().eq_ignore_ascii_case(word))
}
