//! The JSON gateway over WebSocket, as etcd provides it for browsers. Each message is one JSON
//! request object or one response line.
//!
//! The call is proxied to the regular gateway over an in-process HTTP connection.

use super::{JSON, plain_text, response};
use crate::listen::context::ClientServiceContext;
use crate::listen::services::Services;
use crate::listen::services::methods::message_bytes_max;
use crate::listen::services::observer::Client;
use crate::listen::transport::boxed;
use crate::listen::transport::deadline::Deadline;
use crate::listen::transport::metered_reader::BufferedBytes;
use bytes::Bytes;
use futures_util::future::{join, pending};
use futures_util::stream::unfold;
use futures_util::{SinkExt, StreamExt};
use http_body_util::{BodyExt, StreamBody};
use hyper::body::Frame as BodyFrame;
use hyper::client::conn::http1 as client;
use hyper::header::{
    AUTHORIZATION, CONNECTION, CONTENT_TYPE, HOST, HeaderMap, HeaderName, HeaderValue,
    SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_PROTOCOL, SEC_WEBSOCKET_VERSION,
    UPGRADE,
};
use hyper::http::uri::PathAndQuery;
use hyper::server::conn::http1 as server;
use hyper::service::service_fn;
use hyper::upgrade::{OnUpgrade, on};
use hyper::{Request, Response, StatusCode};
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use std::mem::take;
use std::sync::Arc;
use tokio::io::duplex;
use tokio::sync::mpsc;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::Frame;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{Message, Role, WebSocketConfig};
use tonic::body::Body;

/// The only WebSocket protocol version.
const VERSION: &str = "13";
/// Browsers cannot set headers on a WebSocket, so they pass a token as
/// `Sec-WebSocket-Protocol: Bearer, <token>`.
const BEARER: &str = "Bearer";
/// Read buffer size per connection.
const READ_BYTES: usize = 4 << 10;
/// Capacity of the in-process pipe.
const PIPE_BYTES: usize = 64 << 10;
/// Size above which a response is sent in several frames. etcd always sends one, and some clients
/// take each frame for a message.
const FRAGMENT_BYTES: usize = 60 << 10;
/// Maximum size of unwritten frames. Without it, pongs pile up for a client that does not read.
const UNWRITTEN_BYTES_MAX: usize = 2 * PIPE_BYTES;
/// Size of the header of a client's ping or pong (RFC 6455 §5.2).
const CONTROL_HEADER_BYTES: usize = 6;

/// A gateway call whose WebSocket upgrade is pending.
pub(crate) struct WebSocketCall {
    upgrade: OnUpgrade,
    path: PathAndQuery,
    ctx: Arc<ClientServiceContext>,
    authorization: Option<HeaderValue>,
}

/// Whether the request asks for a WebSocket upgrade.
pub(crate) fn is_upgrade_request<B>(request: &Request<B>) -> bool {
    has_token(request.headers(), &CONNECTION, "upgrade")
        && has_token(request.headers(), &UPGRADE, "websocket")
}

/// Validates the handshake. Returns the response, and the call if the upgrade is accepted.
pub(crate) fn accept(
    mut request: Request<()>,
    ctx: Arc<ClientServiceContext>,
) -> (Response<Body>, Option<WebSocketCall>) {
    let headers = request.headers();
    if !has_token(headers, &SEC_WEBSOCKET_VERSION, VERSION) {
        let mut rejection = plain_text(
            StatusCode::UPGRADE_REQUIRED,
            "quorate: unsupported WebSocket version: expected 13\n".into(),
        );
        rejection.headers_mut().insert(SEC_WEBSOCKET_VERSION, HeaderValue::from_static(VERSION));
        return (rejection, None);
    }
    let Some(key) = headers.get(SEC_WEBSOCKET_KEY) else {
        return (
            plain_text(
                StatusCode::BAD_REQUEST,
                "quorate: missing Sec-WebSocket-Key header\n".into(),
            ),
            None,
        );
    };
    let accept_key = derive_accept_key(key.as_bytes());
    let protocol = headers
        .get(SEC_WEBSOCKET_PROTOCOL)
        .and_then(|protocol| protocol.to_str().ok()?.trim().strip_prefix(BEARER));
    let token = protocol.and_then(|rest| {
        HeaderValue::try_from(format!("{BEARER} {}", rest.trim_start().strip_prefix(',')?.trim()))
            .ok()
    });

    let mut response = Response::new(Body::empty());
    *response.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let response_headers = response.headers_mut();
    response_headers.insert(CONNECTION, HeaderValue::from_static("Upgrade"));
    response_headers.insert(UPGRADE, HeaderValue::from_static("websocket"));
    response_headers.insert(
        SEC_WEBSOCKET_ACCEPT,
        HeaderValue::try_from(accept_key).expect("base64 is a valid header value"),
    );
    if protocol.is_some() {
        response_headers.insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(BEARER));
    }
    let authorization = token.or_else(|| headers.get(AUTHORIZATION).cloned());
    let path = request.uri().path_and_query().cloned().unwrap_or(PathAndQuery::from_static("/"));
    (response, Some(WebSocketCall { upgrade: on(&mut request), path, ctx, authorization }))
}

impl WebSocketCall {
    /// Whether the call ends after a single response.
    pub(crate) fn is_unary(&self, services: &Services) -> bool {
        services
            .methods
            .by_gateway_path(self.path.path())
            .is_none_or(|(_, types)| !types.is_server_streaming)
    }

    /// Runs the call until either side ends it.
    pub(crate) async fn run(self, services: &Services, client: &Client, buffered: &BufferedBytes) {
        let Ok(upgraded) = self.upgrade.await else { return };
        // Allow for base64's one-third overhead.
        let limit = message_bytes_max(services.ctx.config.max_request_bytes).saturating_mul(3) / 2;
        let limits = WebSocketConfig::default()
            .read_buffer_size(READ_BYTES)
            .max_message_size(Some(limit))
            .max_frame_size(Some(limit));
        let limits = limits.write_buffer_size(0).max_write_buffer_size(UNWRITTEN_BYTES_MAX);
        let socket =
            WebSocketStream::from_raw_socket(TokioIo::new(upgraded), Role::Server, Some(limits))
                .await;
        let (mut outgoing, mut incoming) = socket.split();

        let (client_io, server_io) = duplex(PIPE_BYTES);
        let service = service_fn(|request| async {
            Ok::<_, Infallible>(
                response(boxed(request), services, &self.ctx, client, Deadline::NONE).await,
            )
        });
        let server = server::Builder::new().serve_connection(TokioIo::new(server_io), service);
        let Ok((mut sender, connection)) = client::handshake(TokioIo::new(client_io)).await else {
            return;
        };

        let (requests, body) = mpsc::channel::<Bytes>(1);
        let body = unfold(body, |mut body| async {
            Some((Ok::<_, Infallible>(BodyFrame::data(body.recv().await?)), body))
        });
        let takes_many = services
            .methods
            .by_gateway_path(self.path.path())
            .is_some_and(|(_, types)| types.is_client_streaming);
        let mut request =
            Request::post(self.path.as_str()).header(HOST, "localhost").header(CONTENT_TYPE, JSON);
        if let Some(authorization) = self.authorization {
            request = request.header(AUTHORIZATION, authorization);
        }
        let Ok(request) = request.body(StreamBody::new(Box::pin(body))) else { return };

        let forward_requests = async {
            let mut requests = Some(requests);
            while let Some(Ok(message)) = incoming.next().await {
                if !message.is_text() && !message.is_binary() {
                    buffered.subtract(CONTROL_HEADER_BYTES + message.len());
                    continue;
                }
                buffered.clear();
                if let Some(requests) = &requests {
                    // Small copies: the pipe must not keep one message alive while the next is
                    // read.
                    let data = message.into_data();
                    for chunk in data.chunks(READ_BYTES).chain(takes_many.then_some(&b"\n"[..])) {
                        let _ = requests.send(Bytes::copy_from_slice(chunk)).await;
                    }
                }
                // Unless the method streams requests, discard further messages and read only to
                // detect the close.
                if !takes_many {
                    requests = None;
                }
            }
        };

        let forward_responses = async {
            let Ok(response) = sender.send_request(request).await else { return };
            let mut response = response.into_body();
            // Forward a large response in fragments, so that unread data stays in the gateway,
            // where it is charged to the response budget.
            let mut in_message = false;
            let mut unsent = Vec::new();
            while let Some(frame) = response.frame().await {
                // Close without a final fragment, so that a truncated response does not look
                // complete.
                let Ok(frame) = frame else { return };
                let Ok(data) = frame.into_data() else { continue };
                for part in data
                    .chunks(READ_BYTES)
                    .flat_map(|chunk| chunk.split_inclusive(|&byte| byte == b'\n'))
                {
                    let line = part.strip_suffix(b"\n");
                    unsent.extend_from_slice(line.unwrap_or(part));
                    let is_due = line.is_some() || unsent.len() > FRAGMENT_BYTES;
                    if is_due
                        && outgoing
                            .send(fragment(&mut in_message, take(&mut unsent), line.is_some()))
                            .await
                            .is_err()
                    {
                        return;
                    }
                }
            }

            // A unary response or an error has no trailing newline.
            if in_message || !unsent.is_empty() {
                let _ = outgoing.send(fragment(&mut in_message, unsent, true)).await;
            }
            let _ = outgoing.close().await;
        };

        let drive_pipe = async {
            let _ = join(server, connection).await;
            pending::<()>().await;
        };

        tokio::select! {
            () = forward_requests => {}
            () = forward_responses => {}
            () = drive_pipe => {}
        }
    }
}

/// Builds a message fragment. `in_message` tracks whether it continues an earlier one.
fn fragment(in_message: &mut bool, data: Vec<u8>, is_last: bool) -> Message {
    let kind = if std::mem::replace(in_message, !is_last) { Data::Continue } else { Data::Text };
    Message::Frame(Frame::message(data, OpCode::Data(kind), is_last))
}

/// Whether a comma-separated header contains `token`, ignoring case.
fn has_token(headers: &HeaderMap, header: &HeaderName, token: &str) -> bool {
    let values = headers.get_all(header).iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).any(|value| value.trim().eq_ignore_ascii_case(token))
}
