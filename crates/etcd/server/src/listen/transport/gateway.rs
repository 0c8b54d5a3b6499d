//! etcd's JSON gateway, which exposes RPCs as HTTP POST endpoints.
//!
//! ```text
//!   POST /v3/kv/range  {"key":"Zm9v"} ──▶ etcdserverpb.KV/Range ──▶ {"header":{…},"kvs":[…],"count":"1"}
//!   POST /v3/watch     {"create_request":{…}} ──▶ …  ──▶ {"result":{…}}, one line per response
//! ```
//!
//! The JSON mapping matches grpc-gateway: fields keep their .proto names, 64-bit integers are
//! strings, bytes are base64, and default values are omitted. Transcoding is driven by message
//! descriptors, so there is no per-RPC code.
//!
//! Errors have the fields of both grpc-gateway v1 (etcd 3.5) and v2 (etcd 3.6), because JSON
//! clients do not report their version.

mod messages;
mod requests;
mod responses;
pub(super) mod websocket;

use super::deadline::Deadline;
use crate::listen::context::ClientServiceContext;
use crate::listen::limits::SMALL_MESSAGE_BYTES;
use crate::listen::reads::reply::Reply;
use crate::listen::reads::streamed::Format;
use crate::listen::services::call_metrics::CallMetricsGuard;
use crate::listen::services::observer::{CallObserver, Client};
use crate::listen::services::{Services, methods};
use crate::shared::workers::offload_if;
use bytes::Bytes;
use etcd_wire::grpc::PREFIX_BYTES;
use etcd_wire::transcode::{self, JsonForm, MessageType, MethodDescriptor};
use futures_util::stream::{self, StreamExt};
use http_body_util::{BodyExt, Full};
use hyper::header::{
    ALLOW, AUTHORIZATION, CONTENT_LENGTH, CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue,
};
use hyper::{Method, Request, Response, StatusCode};
use messages::LineReader;
use requests::JsonRequestReader;
use responses::{failure, lines, stream_failure, streamed_body};
use std::sync::Arc;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Status};

/// Size above which JSON transcoding is offloaded to another thread.
const OFFLOAD_BYTES: usize = 64 << 10;
/// Headers with this prefix are forwarded as gRPC metadata, with the prefix removed.
const METADATA_PREFIX: &str = "grpc-metadata-";
const JSON: HeaderValue = HeaderValue::from_static("application/json");

pub(super) fn is_gateway_path(path: &str) -> bool {
    ["/v3/", "/v3beta/"].iter().any(|prefix| path.starts_with(prefix))
}

/// The response to a request that is not admitted.
pub(super) fn reject(status: &Status) -> Response<Body> {
    failure(status)
}

/// Handles a gateway request.
pub(super) async fn response(
    request: Request<Body>,
    services: &Services,
    ctx: &Arc<ClientServiceContext>,
    client: &Client,
    deadline: Deadline,
) -> Response<Body> {
    let Some(method) = services.methods.by_gateway_path(request.uri().path()) else {
        return failure(&Status::not_found("Not Found"));
    };
    if request.method() != Method::POST {
        let mut response = failure(&Status::unimplemented("Method Not Allowed"));
        response.headers_mut().insert(ALLOW, HeaderValue::from_static("POST"));
        return response;
    }
    deadline
        .limit(Box::pin(call(request, method, services, ctx, client, deadline)))
        .await
        .unwrap_or_else(|status| failure(&status))
}

async fn call(
    request: Request<Body>,
    (method, types): (&Arc<methods::Method>, MethodDescriptor),
    services: &Services,
    ctx: &Arc<ClientServiceContext>,
    client: &Client,
    deadline: Deadline,
) -> Result<Response<Body>, Status> {
    let (head, body) = request.into_parts();
    let request = tonic::Request::from_parts(
        MetadataMap::from_headers(metadata(&head.headers)),
        Extensions::new(),
        (),
    );
    let permit = ctx.budgets.open_call(method.call_kind())?;

    // Allow for field names and for base64's one-third overhead.
    let reader = JsonRequestReader::new(
        body,
        &ctx.budgets,
        types.input,
        method.message_bytes_max.saturating_mul(3) / 2,
    );
    let ((first, mut reservation), rest) = if types.is_client_streaming {
        reader.stream(method.is_subscription()).await?
    } else {
        let declared_bytes =
            head.headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
        (reader.single(declared_bytes).await?, stream::empty().boxed())
    };

    let slot =
        services.gateway_calls.clone().acquire_owned().await.expect("semaphore is never closed");
    if method.is_unary() {
        if method.call_kind().is_indefinite() {
            // The dispatcher counts the message with the streams.
            drop(reservation.take());
        }
        let mut call =
            CallMetricsGuard::begin(&*method.metrics, services.ctx.config.extensive_metrics);
        let response = call_unary(
            services,
            method,
            ctx,
            client,
            request.map(|()| first.unwrap_or_default()),
            types.output,
        )
        .await;
        let (body, bytes) = response.inspect_err(|status| call.finish(status.code()))?;
        call.succeed(bytes);
        return Ok(json(body));
    }
    // The dispatcher takes its own reservations for a stream and its messages.
    drop((permit, reservation));
    let request = request.map(|()| stream::iter(first.map(Ok)).chain(rest).boxed());
    let response = async {
        let responses = services.streaming(method, request, ctx, client).await?;
        let mut messages = LineReader::new(responses, types.output, head.version);
        // An error before the first message sets the HTTP status.
        let first = messages.next(&ctx.budgets).await?;
        Ok(json(Body::new(lines(first, messages, slot, deadline, ctx.clone()))))
    };
    Ok(response.await.unwrap_or_else(|status: Status| stream_failure(&status)))
}

/// Returns the response's body, and the size of its gRPC message.
async fn call_unary(
    services: &Services,
    method: &Arc<methods::Method>,
    ctx: &Arc<ClientServiceContext>,
    client: &Client,
    request: tonic::Request<Bytes>,
    output: &'static MessageType,
) -> Result<(Body, usize), Status> {
    let mut observer = CallObserver::owning(ctx, method, client);
    match services
        .unary(ctx, method, request, &mut observer)
        .await
        .inspect_err(|status| observer.finish(Err(status)))?
    {
        Reply::Complete(message, _reservation) => {
            observer.begin_sending();
            if message.len() > SMALL_MESSAGE_BYTES {
                // Encoding took a while, and the replica may be waiting for this thread.
                tokio::task::yield_now().await;
            }

            let bytes = message.len();
            let text = to_json(output, Bytes::from(message).slice(PREFIX_BYTES..)).await?;
            observer.finish(Ok(bytes));
            let text = ObservedText { text: ctx.budgets.text(text), _observer: observer };
            Ok((Body::new(Full::new(Bytes::from_owner(text))), bytes))
        }
        Reply::Partial(partial) => {
            let response = Box::pin(partial.encode(ctx, Format::Json(output)))
                .await
                .inspect_err(|status| observer.finish(Err(status)))?;
            let bytes = response.message_bytes;
            Ok((streamed_body(response, ctx.clone(), observer), bytes))
        }
    }
}

/// A response whose call ends when the connection has written it.
struct ObservedText {
    text: Bytes,
    _observer: Box<CallObserver<'static>>,
}

impl AsRef<[u8]> for ObservedText {
    fn as_ref(&self) -> &[u8] {
        &self.text
    }
}

/// Converts the HTTP request's headers into the gRPC call's metadata.
fn metadata(headers: &HeaderMap) -> HeaderMap {
    let mut forwarded = HeaderMap::new();
    for (name, value) in headers {
        let name = name.as_str();
        let key = match name.strip_prefix(METADATA_PREFIX) {
            Some(rest) => HeaderName::try_from(rest).ok(),
            None if name == AUTHORIZATION.as_str() => HeaderName::try_from(name).ok(),
            None => None,
        };
        if let Some(name) = key {
            forwarded.append(name, value.clone());
        }
    }
    forwarded
}

fn json(body: Body) -> Response<Body> {
    let mut response = Response::new(body);
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    response
        .headers_mut()
        .insert("grpc-metadata-content-type", HeaderValue::from_static("application/grpc"));
    response
}

fn plain_text(status: StatusCode, plain_text: String) -> Response<Body> {
    let mut response = Response::new(Body::new(
        Full::new(Bytes::from(plain_text)).map_err(|never| match never {}),
    ));
    *response.status_mut() = status;
    response
        .headers_mut()
        .insert(CONTENT_TYPE, HeaderValue::from_static("text/plain; charset=utf-8"));
    response
}

/// Transcodes a protobuf message to the gateway's JSON.
async fn to_json(kind: &'static MessageType, message: Bytes) -> Result<String, Status> {
    let text = offload_if(message.len() > OFFLOAD_BYTES, move || {
        transcode::to_json(kind, &message, JsonForm::Gateway)
    })
    .await;
    text.ok_or_else(|| invalid_response(kind))
}

fn invalid_response(kind: &MessageType) -> Status {
    Status::internal(format!("response is not a valid {}", kind.name()))
}
