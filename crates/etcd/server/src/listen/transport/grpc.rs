//! The fast path for unary calls: it takes the request's bytes, calls the method, and returns the response's bytes.
//!
//! It takes the usual calls only. A message that is too long, missing, or compressed with anything but gzip takes the general path (`grpc`).

use super::caller::TOKEN_KEYS;
use super::context::{API_VERSION, HAS_LEADER};
use super::encoded_keys::{encode_deletion, encode_txn, framed, framed_range};
use super::grpc::{LEASE, Services};
use super::grpc_framing::{ENCODING, decompress, is_gzip, parse_prefix, truncated};
use super::kv::{self, KvReply};
use super::long_grpc::{LongGrpcResponse, too_long};
use super::metered::{AnswerPermit, AnswerShare, MUCH_BYTES, too_many};
use super::router::PerConnectionRouter;
use super::rpcs::{CallMetricsGuard, MethodMetrics};
use crate::budget::BudgetShare;
use crate::workers::make;
use bytes::{Bytes, BytesMut};
use etcd_wire::grpc::server::{CallHandler, UnaryHandler, typed};
use etcd_wire::grpc::{Message, OutgoingMessage, PREFIX_BYTES, outgoing};
use etcd_wire::pb::etcdserverpb::{DeleteRangeResponse, RangeResponse, TxnResponse};
use futures_util::FutureExt;
use http_body_util::BodyExt;
use http2::{EncodedResponseHeaders, Head, RequestBody, Responder};
use hyper::StatusCode;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use std::future::poll_fn;
use std::sync::{Arc, LazyLock};
use tonic::metadata::MetadataMap;
use tonic::{Extensions, Request, Status};

/// What stands before and behind every good answer.
static HEAD: LazyLock<EncodedResponseHeaders> =
    LazyLock::new(|| EncodedResponseHeaders::head(StatusCode::OK, &only(CONTENT_TYPE, "application/grpc")));
static TRAILERS: LazyLock<EncodedResponseHeaders> =
    LazyLock::new(|| EncodedResponseHeaders::trailers(&only(HeaderName::from_static("grpc-status"), "0")));

/// A unary call on the fast path.
pub(super) struct FastPathCall<'a> {
    router: &'a PerConnectionRouter,
    services: &'a Services,
    rpc: &'a MethodMetrics,
    /// Of the request's message, with its prefix.
    bytes: usize,
    is_compressed: bool,
}

/// The reply to a unary call.
enum WholeOrLongReply {
    /// A message, and what counts it if it is large.
    Whole(Vec<u8>, Option<Arc<BudgetShare>>),
    Long(Box<LongGrpcResponse>),
}

/// A response that is there as a whole, and not yet encoded.
enum WholeResponse {
    Range(RangeResponse),
    Txn(TxnResponse),
    Deletion(DeleteRangeResponse),
    Other(OutgoingMessage),
}

impl WholeResponse {
    fn other(message: impl Message) -> WholeResponse {
        WholeResponse::Other(outgoing(message))
    }

    fn framed(self) -> Vec<u8> {
        match self {
            WholeResponse::Range(range) => framed_range(range),
            WholeResponse::Txn(txn) => framed(txn, encode_txn),
            WholeResponse::Deletion(deletion) => framed(deletion, encode_deletion),
            WholeResponse::Other(message) => message.framed(),
        }
    }
}

/// Whether a call takes the short way. Nothing of it is read here.
pub(super) async fn recognize<'a>(router: &'a PerConnectionRouter, head: &Head, body: &RequestBody) -> Option<FastPathCall<'a>> {
    let services = router.grpc().filter(|_| head.is_grpc())?;
    let rpc = services.rpcs.find(head.path()).filter(|rpc| rpc.is_unary())?;
    let is_gzip = is_gzip(head.field(ENCODING)).ok()?;
    let mut prefix = poll_fn(|cx| body.poll_peek::<PREFIX_BYTES>(cx));
    let prefix = match (&mut prefix).now_or_never() {
        Some(prefix) => prefix?,
        None => {
            // A call that never sends its message holds a place, too.
            let _place = services.request_budget.short_call().ok()?;
            prefix.await?
        }
    };
    let (is_compressed, length) =
        parse_prefix(prefix, is_gzip, services.request_bytes_max(rpc.name.grpc_service == LEASE)).ok()?;
    Some(FastPathCall { router, services, rpc, bytes: PREFIX_BYTES + length, is_compressed })
}

impl FastPathCall<'_> {
    pub(super) async fn answer(self, head: Head, body: &mut RequestBody, mut responder: Responder) {
        let call = CallMetricsGuard::begin(self.rpc, self.services.port.config.extensive_metrics);
        let (message, share) = match self.perform(head, body).await {
            Ok(WholeOrLongReply::Whole(message, share)) => (message, share),
            Ok(WholeOrLongReply::Long(range)) => {
                let bytes = range.bytes;
                responder.begin(&HEAD);
                let Err(status) = Box::pin(range.send(&self.services.port, &mut responder)).await else {
                    responder.end_with(&TRAILERS);
                    return call.answered(bytes);
                };
                let mut refusal = call.failed(status);
                refusal.headers_mut().remove(CONTENT_TYPE);
                return responder.end_with(&EncodedResponseHeaders::trailers(refusal.headers()));
            }
            Err(status) => {
                let refusal = call.failed(status);
                return responder.end_with(&EncodedResponseHeaders::head(refusal.status(), refusal.headers()));
            }
        };
        let bytes = message.len();
        if !responder.try_whole(&HEAD, &message, &TRAILERS) {
            let _share = share.unwrap_or_else(|| Arc::new(self.services.port.meter.held_up(bytes)));
            let mut message = Bytes::from(message);
            responder.begin(&HEAD);
            poll_fn(|cx| responder.poll_send(cx, &mut message)).await;
            responder.end_with(&TRAILERS);
        }
        call.answered(bytes);
    }

    async fn perform(&self, head: Head, body: &mut RequestBody) -> Result<WholeOrLongReply, Status> {
        let budget = &self.services.request_budget;
        let _permit = self.rpc.is_long_lived().then(|| budget.call(true, &self.router.streams)).transpose()?;
        let message = self.read(body).await?;
        let _share = budget.decoded(Some(self.rpc), &message, self.is_compressed)?;
        let request = self.request(head, message);
        let port = self.router.own_port(self.services);
        let reply = match (self.rpc.name.grpc_service, self.rpc.name.grpc_method) {
            ("etcdserverpb.KV", "Range") => Box::pin(kv::range(port, typed(request)?, true)).await?.map(WholeResponse::Range),
            ("etcdserverpb.KV", "Put") => {
                KvReply::Whole(Box::pin(kv::put(port, typed(request)?)).await?.map(WholeResponse::other))
            }
            ("etcdserverpb.KV", "Txn") => Box::pin(kv::txn(port, typed(request)?, true)).await?.map(WholeResponse::Txn),
            ("etcdserverpb.KV", "DeleteRange") => {
                Box::pin(kv::delete_range(port, typed(request)?, true)).await?.map(WholeResponse::Deletion)
            }
            _ => KvReply::Whole(self.method()?(request).await?.map(WholeResponse::Other)),
        };
        let answer = match reply {
            KvReply::Whole(answer) => answer,
            KvReply::Long(long) => {
                let (first, rest) = *long;
                return Ok(WholeOrLongReply::Long(Box::new(Box::pin(LongGrpcResponse::measure(port, first, rest)).await?)));
            }
        };
        let (_, answer, mut extensions) = answer.into_parts();
        let Some(AnswerShare(share)) = extensions.remove() else { return Ok(WholeOrLongReply::Whole(answer.framed(), None)) };
        if u32::try_from(share.bytes()).is_err() {
            return Err(too_long());
        }
        // It is encoded while it is its turn, and to its end also if the client has gone.
        let turn = extensions.remove::<AnswerPermit>();
        let (message, share, _) = make(share.bytes() >= MUCH_BYTES, move || (answer.framed(), share, turn)).await;
        Ok(WholeOrLongReply::Whole(message, Some(share)))
    }

    /// The request's message. One that arrives in pieces counts meanwhile.
    async fn read(&self, body: &mut RequestBody) -> Result<Bytes, Status> {
        let port = &self.services.port;
        let mut next = async || match body.frame().await.and_then(|frame| frame.ok()?.into_data().ok()) {
            Some(piece) => {
                port.metrics.grpc_received_bytes().inc_by(piece.len() as u64);
                Ok(piece)
            }
            None => Err(truncated()),
        };
        let mut message = next().await?;
        if message.len() < self.bytes {
            let (mut share, mut whole, mut piece) = (self.services.request_budget.short_call()?, BytesMut::new(), message);
            loop {
                if !share.grow(piece.len()) {
                    return Err(too_many());
                }
                whole.extend_from_slice(&std::mem::take(&mut piece));
                if whole.len() >= self.bytes {
                    break;
                }
                piece = next().await?;
            }
            message = whole.freeze();
        }
        self.rpc.received.inc();
        let content = &message[PREFIX_BYTES..self.bytes];
        if self.is_compressed {
            return decompress(content, self.services.request_bytes_max(self.rpc.name.grpc_service == LEASE));
        }
        // A slice would keep trailing bytes alive, and those are not counted.
        Ok(if message.len() > self.bytes { Bytes::copy_from_slice(content) } else { message.slice(PREFIX_BYTES..) })
    }

    fn method(&self) -> Result<UnaryHandler, Status> {
        match self.services.method(self.rpc.name.grpc_service, self.rpc.name.grpc_method)? {
            CallHandler::Unary(call) => Ok(call),
            CallHandler::Streams(_) => unreachable!("{} is listed as unary", self.rpc.name.grpc_method),
        }
    }

    /// The request with the metadata that services look at.
    fn request(&self, head: Head, message: Bytes) -> Request<Bytes> {
        let mut metadata = HeaderMap::new();
        for (name, value) in head.fields() {
            let is_read = [API_VERSION, HAS_LEADER].iter().chain(&TOKEN_KEYS).any(|key| name.as_str() == *key);
            if is_read && !metadata.contains_key(name) {
                metadata.insert(name, value.clone());
            }
        }
        let mut extensions = Extensions::new();
        if let Some(user) = &self.router.user {
            extensions.insert(user.clone());
        }
        Request::from_parts(MetadataMap::from_headers(metadata), extensions, message)
    }
}

fn only(name: HeaderName, value: &'static str) -> HeaderMap {
    HeaderMap::from_iter([(name, HeaderValue::from_static(value))])
}
