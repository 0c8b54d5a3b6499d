//! The fast path for unary calls: it takes the request's bytes, calls the method, and returns the response's bytes.
//!
//! It takes the usual calls only. A message that is too long, missing, or compressed with anything but gzip takes the general path (`grpc`).

use super::caller::TOKEN_KEYS;
use super::context::{API_VERSION, HAS_LEADER};
use super::encoded_keys::{encode_deletion, encode_txn, framed, framed_range};
use super::grpc::{LEASE, Services};
use super::kv::{self, KvReply};
use super::long_grpc::{LongGrpcResponse, too_long};
use super::metered::{AnswerPermit, AnswerShare, MUCH_BYTES, too_many};
use super::router::{PerConnectionRouter, is_grpc};
use super::rpcs::{CallMetricsGuard, MethodMetrics};
use crate::budget::BudgetShare;
use crate::workers::make;
use bytes::{Bytes, BytesMut};
use etcd::grpc::server::{CallHandler, UnaryHandler, typed};
use etcd::grpc::{Message, OutgoingMessage, PREFIX_BYTES, outgoing};
use etcd::pb::etcdserverpb::{DeleteRangeResponse, RangeResponse, TxnResponse};
use flate2::bufread::MultiGzDecoder;
use futures_util::FutureExt;
use http_body_util::BodyExt;
use http2::{EncodedResponseHeaders, Head, RequestBody, Responder};
use hyper::StatusCode;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use std::future::poll_fn;
use std::io::Read;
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
    let services = router.grpc()?;
    let rpc = services.rpcs.find(head.path()).filter(|rpc| rpc.is_unary())?;
    let field = |wanted: &str| head.fields().iter().find(|(name, _)| name.as_str() == wanted).map(|(_, value)| value);
    let encoding = field("grpc-encoding").map_or(&b"identity"[..], HeaderValue::as_bytes);
    if !is_grpc(field(CONTENT_TYPE.as_str())?) || !matches!(encoding, b"identity" | b"gzip") {
        return None;
    }
    let mut prefix = poll_fn(|cx| body.poll_peek::<PREFIX_BYTES>(cx));
    let [flag, length @ ..] = match (&mut prefix).now_or_never() {
        Some(prefix) => prefix?,
        None => {
            // A call that never sends its message holds a place, too.
            let _place = services.port.meter.place(false).ok()?;
            prefix.await?
        }
    };
    let is_compressed = match (flag, encoding) {
        (0, _) => false,
        (1, b"gzip") => true,
        _ => return None,
    };
    let length = u32::from_be_bytes(length) as usize;
    let fits = length <= services.request_bytes_max(rpc.name.grpc_service == LEASE);
    fits.then_some(FastPathCall { router, services, rpc, bytes: PREFIX_BYTES + length, is_compressed })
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
        let message = self.read(body).await?;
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
            None => Err(Status::internal("Unexpected EOF decoding stream.")),
        };
        let mut message = next().await?;
        if message.len() < self.bytes {
            let (mut share, mut whole, mut piece) = (port.meter.place(false)?, BytesMut::new(), message);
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
        let message = message.slice(PREFIX_BYTES..self.bytes);
        if self.is_compressed { self.decompress(&message) } else { Ok(message) }
    }

    /// The size limit applies to the decompressed message, too. The errors are those of Go's gRPC.
    fn decompress(&self, message: &[u8]) -> Result<Bytes, Status> {
        let (most, mut plain) = (self.services.request_bytes_max(self.rpc.name.grpc_service == LEASE), Vec::new());
        match MultiGzDecoder::new(message).take((most as u64).saturating_add(1)).read_to_end(&mut plain) {
            Ok(bytes) if bytes <= most => Ok(plain.into()),
            Ok(bytes) => Err(Status::resource_exhausted(format!(
                "grpc: received message after decompression larger than max ({bytes} vs. {most})"
            ))),
            Err(error) => Err(Status::internal(format!("grpc: failed to decompress the received message: {error}"))),
        }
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
