//! A minimal gRPC client that can send invalid requests.

use etcd_wire::pb::etcdserverpb::compare::{CompareResult, CompareTarget};
use etcd_wire::pb::etcdserverpb::{
    Compare, PutRequest, RangeRequest, RequestOp, TxnRequest, request_op::Request as Op,
};
use http_body_util::combinators::BoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::{Bytes, Frame, Incoming};
use hyper::client::conn::http2::{self, SendRequest};
use hyper::{Request, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost::Message;
use std::convert::Infallible;
use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::Duration;
use tokio::net::TcpStream;

pub type Body = BoxBody<Bytes, Infallible>;
/// A multiplexed HTTP/2 connection.
pub type Client = SendRequest<Body>;

/// Connects and spawns the task that drives the connection.
pub async fn connect(url: &str) -> Client {
    let socket = TcpStream::connect(url.strip_prefix("http://").expect("HTTP URL"))
        .await
        .expect("connect to member");
    let (client, connection) = http2::handshake(TokioExecutor::new(), TokioIo::new(socket))
        .await
        .expect("HTTP/2 handshake");
    tokio::spawn(connection);
    client
}

pub fn request(path: &str, body: Body) -> Request<Body> {
    let request = Request::post(format!("http://member{path}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers");
    request.body(body).expect("valid request")
}

pub fn full_body(bytes: impl Into<Bytes>) -> Body {
    Full::new(bytes.into()).boxed()
}

/// A body that yields `bytes` and never finishes.
pub fn stalled_body(bytes: &Bytes) -> Body {
    let mut first = Some(bytes.clone());
    let frames = Chunks(Box::new(move || first.take()));
    StreamBody::new(frames).boxed()
}

struct Chunks(Box<dyn FnMut() -> Option<Bytes> + Send + Sync>);

impl futures_core::Stream for Chunks {
    type Item = Result<Frame<Bytes>, Infallible>;

    fn poll_next(
        mut self: Pin<&mut Self>,
        _: &mut std::task::Context<'_>,
    ) -> Poll<Option<Self::Item>> {
        // No waker is registered, so the stream stays pending forever.
        (self.0)().map_or(Poll::Pending, |bytes| Poll::Ready(Some(Ok(Frame::data(bytes)))))
    }
}

/// Adds gRPC's length prefix to `message`.
pub fn framed(message: &[u8]) -> Vec<u8> {
    [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat()
}

/// Returns the call's gRPC status code, or `None` on a transport error.
pub async fn call(url: &str, path: &str, body: Vec<u8>) -> Option<String> {
    let mut client = connect(url).await;
    let response = tokio::time::timeout(Duration::from_secs(30), async {
        let response = client.send_request(request(path, full_body(body))).await.ok()?;
        code(response).await
    });
    response.await.expect("response arrives within 30 s")
}

pub async fn code(response: Response<Incoming>) -> Option<String> {
    let to_text = |value: &hyper::header::HeaderValue| value.to_str().unwrap_or("?").to_owned();
    if let Some(status) = response.headers().get("grpc-status") {
        return Some(to_text(status));
    }
    let body = response.into_body().collect().await.ok()?;
    body.trailers()?.get("grpc-status").map(to_text)
}

/// Waits until the connection can send a request. Returns false if it is closed.
pub async fn ready(client: &mut Client) -> bool {
    poll_fn(|cx| client.poll_ready(cx)).await.is_ok()
}

pub fn put(key: &str) -> RequestOp {
    RequestOp {
        request: Some(Op::RequestPut(PutRequest {
            key: key.to_owned().into(),
            ..PutRequest::default()
        })),
    }
}

/// A transaction with `count` puts.
pub fn wide_txn(count: usize) -> TxnRequest {
    TxnRequest {
        success: (0..count).map(|n| put(&format!("wide/{n}"))).collect(),
        ..TxnRequest::default()
    }
}

/// A transaction with `count` comparisons.
pub fn compare_txn(count: usize) -> TxnRequest {
    let compare = Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Version.into(),
        key: "x".into(),
        ..Compare::default()
    };
    TxnRequest { compare: vec![compare; count], ..TxnRequest::default() }
}

/// Encodes a transaction nested `levels` deep by hand, because the message type would overflow the
/// stack.
pub fn nested_txn(levels: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    for _ in 0..levels {
        // TxnRequest.success = 2, RequestOp.request_txn = 4
        let op = field(4, &bytes);
        bytes = field(2, &op);
    }
    bytes
}

fn field(tag: u8, content: &[u8]) -> Vec<u8> {
    let mut bytes = vec![tag << 3 | 2];
    let mut length = content.len();
    while length >= 0x80 {
        bytes.push(length as u8 | 0x80);
        length >>= 7;
    }
    bytes.push(length as u8);
    bytes.extend_from_slice(content);
    bytes
}

/// A framed range request for the whole keyspace.
pub fn range_all() -> Vec<u8> {
    let all = RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        serializable: true,
        ..RangeRequest::default()
    };
    framed(&all.encode_to_vec())
}
