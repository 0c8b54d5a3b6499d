//! etcd's JSON gateway: each RPC is also a POST of JSON.
//!
//! ```text
//!   POST /v3/kv/range  {"key":"Zm9v"} ──▶ etcdserverpb.KV/Range ──▶ {"header":{…},"kvs":[…],"count":"1"}
//!   POST /v3/watch     {"create_request":{…}} ──▶ …  ──▶ {"result":{…}}, a line for each answer
//! ```
//!
//! The JSON is protobuf's, in the form that grpc-gateway v1 gives it: fields have the names of the .proto files, 64-bit numbers are strings, bytes are base64, and
//! what has its default value is left out. It is made of the messages' descriptions, so there is no code for a single RPC here.

mod answers;
mod long_json;
mod methods;
mod requests;
pub(super) mod websocket;

pub(super) use long_json::UnreadKeysSlot;

use super::deadline::Deadline;
use super::grpc::Services;
use super::stream_budget::StreamBudget;
use crate::workers::make;
use answers::{GrpcResponseReader, failure, lines};
use bytes::Bytes;
use etcd_wire::transcode::{self, JsonForm, MessageType};
use http_body_util::{BodyExt, Full};
use hyper::header::{ALLOW, AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue, TE};
use hyper::{Method, Request, Response, StatusCode};
use methods::RpcDescriptor;
use requests::JsonRequestReader;
use tonic::Status;
use tonic::body::Body;

/// What is larger is read and written as JSON on another thread.
const MUCH_BYTES: usize = 64 << 10;
/// Headers that begin so are handed on without that.
const METADATA: &str = "grpc-metadata-";
const JSON: HeaderValue = HeaderValue::from_static("application/json");

/// Whether a path belongs to the gateway.
pub(super) fn is_gateways(path: &str) -> bool {
    ["/v3/", "/v3beta/"].iter().any(|prefix| path.starts_with(prefix))
}

/// The response to a request that is not admitted.
pub(super) fn reject(status: &Status) -> Response<Body> {
    failure(status)
}

/// Answers a request to one of those paths.
pub(super) async fn answer(request: Request<Body>, services: &Services, deadline: Deadline) -> Response<Body> {
    let Some(method) = methods::find(request.uri().path()) else { return plain(StatusCode::NOT_FOUND) };
    if request.method() != Method::POST {
        let mut answer = plain(StatusCode::METHOD_NOT_ALLOWED);
        answer.headers_mut().insert(ALLOW, HeaderValue::from_static("POST"));
        return answer;
    }
    deadline.limit(Box::pin(call(request, method, services, deadline))).await.unwrap_or_else(|status| failure(&status))
}

async fn call(
    request: Request<Body>,
    method: &RpcDescriptor,
    services: &Services,
    deadline: Deadline,
) -> Result<Response<Body>, Status> {
    let (head, body) = request.into_parts();
    let streams = StreamBudget::of(&head.extensions);
    let permit = services.request_budget.call(method.takes_many, streams)?;
    // Bytes are a third longer in base64, and fields have names.
    let limit = services.request_bytes_max(method.about_leases).saturating_mul(3) / 2;
    let requests = JsonRequestReader::new(body, &services.request_budget, method.input, limit);
    let body = if method.takes_many { requests.stream(method.stays_open).await? } else { requests.only().await? };
    let mut inner = Request::new(body);
    *inner.method_mut() = Method::POST;
    *inner.uri_mut() = method.uri();
    *inner.headers_mut() = metadata(&head.headers);
    let unread = UnreadKeysSlot::default();
    inner.extensions_mut().insert(unread.clone());
    inner.extensions_mut().insert(streams.clone());
    let place = services.gateway_calls.clone().acquire_owned().await.expect("never closed");
    // The inner call takes its own permit.
    drop(permit);
    let answer = services.call_inside(inner).await;
    let mut answers = GrpcResponseReader::new(answer, place)?;
    let output = method.output;
    if method.answers_many {
        // An error that comes first is the answer's own.
        let first = answers.next().await?;
        return Ok(json(Body::new(lines(first, answers, output, deadline, services.port.clone()))));
    }
    let message = answers.next().await?.unwrap_or_default();
    let told = to_json(output, message).await?;
    if let Some(rest) = unread.take() {
        let pieces = make(true, move || long_json::in_pieces(&told, rest)).await;
        return Ok(json(long_json::body(pieces, services.port.clone())));
    }
    Ok(json(Body::new(Full::new(services.port.meter.text(told)))))
}

/// Converts the HTTP request's headers into the gRPC call's metadata.
fn metadata(headers: &HeaderMap) -> HeaderMap {
    let mut told = HeaderMap::new();
    told.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    told.insert(TE, HeaderValue::from_static("trailers"));
    for (name, value) in headers {
        let name = name.as_str();
        let named = match name.strip_prefix(METADATA) {
            Some(rest) => HeaderName::try_from(rest).ok(),
            None if name == AUTHORIZATION.as_str() => HeaderName::try_from(name).ok(),
            None => None,
        };
        if let Some(name) = named.filter(|name| name != CONTENT_TYPE && name != TE) {
            told.append(name, value.clone());
        }
    }
    told
}

fn json(body: Body) -> Response<Body> {
    let mut answer = Response::new(body);
    answer.headers_mut().insert(CONTENT_TYPE, JSON);
    answer.headers_mut().insert("grpc-metadata-content-type", HeaderValue::from_static("application/grpc"));
    answer
}

fn plain(status: StatusCode) -> Response<Body> {
    words(status, format!("{}\n", status.canonical_reason().unwrap_or_default()))
}

fn words(status: StatusCode, words: String) -> Response<Body> {
    let mut answer = Response::new(Body::new(Full::new(Bytes::from(words)).map_err(|never| match never {})));
    *answer.status_mut() = status;
    answer.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    answer
}

/// A message as the gateway writes it.
async fn to_json(kind: &'static MessageType, message: Bytes) -> Result<String, Status> {
    let text = make(message.len() > MUCH_BYTES, move || transcode::to_json(kind, &message, JsonForm::Gateway)).await;
    text.ok_or_else(|| Status::internal(format!("the answer is no {}", kind.name())))
}
