//! gRPC over HTTP/2: reads a call's messages, passes them to the dispatcher, and writes its
//! responses and status.
//!
//! Small unary calls are the hot path. Their message is not copied, and their response headers are
//! encoded only once. Other branches are boxed, because a future is as large as its largest branch.

mod framing;

use super::body_error_status;
use crate::budget::Reservation;
use crate::listen::caller::TOKEN_KEYS;
use crate::listen::context::{API_VERSION, ClientServiceContext, HAS_LEADER};
use crate::listen::limits::retry::for_clientv3;
use crate::listen::limits::upload::{RequestBuffer, Upload, append};
use crate::listen::limits::{CALL_BYTES, SMALL_MESSAGE_BYTES};
use crate::listen::reads::reply::Reply;
use crate::listen::reads::streamed::{ChunkSink, Format, PartialResponse};
use crate::listen::services::call_metrics::CallMetricsGuard;
use crate::listen::services::methods::Method;
use crate::listen::services::observer::{CallObserver, Client};
use crate::listen::services::response_stream::ResponseStream;
use crate::listen::services::watch::ConnectionTokenGrace;
use crate::listen::services::{Services, missing_message};
use bytes::{Bytes, BytesMut};
use etcd_wire::grpc::{PREFIX_BYTES, SERIALIZABLE_SNAPSHOT};
use framing::{ENCODING, MessageReader, decompress, is_gzip, parse_prefix, truncated};
use futures_util::FutureExt;
use http_body_util::BodyExt;
use http2::{EncodedResponseHeaders, Head, RequestBody, Responder};
use hyper::StatusCode;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderName, HeaderValue};
use std::future::poll_fn;
use std::sync::{Arc, LazyLock};
use tokio::task::coop::consume_budget;
use tonic::body::Body;
use tonic::metadata::MetadataMap;
use tonic::{Code, Extensions, Request, Status};

/// Maximum compression ratio of DEFLATE.
const GZIP_RATIO_MAX: usize = 1032;

/// Pre-encoded headers and trailers of every successful response.
static HEAD: LazyLock<EncodedResponseHeaders> = LazyLock::new(|| {
    EncodedResponseHeaders::head(StatusCode::OK, &single_header(CONTENT_TYPE, "application/grpc"))
});
static TRAILERS: LazyLock<EncodedResponseHeaders> = LazyLock::new(|| {
    EncodedResponseHeaders::trailers(&single_header(HeaderName::from_static("grpc-status"), "0"))
});

/// An admitted call, with the state of its connection.
pub(super) struct GrpcCall<'a> {
    pub(super) services: &'a Services,
    pub(super) method: &'a Arc<Method>,
    pub(super) ctx: &'a Arc<ClientServiceContext>,
    pub(super) client: &'a Client,
    pub(super) is_clientv3: bool,
    pub(super) token_grace: &'a ConnectionTokenGrace,
}

impl GrpcCall<'_> {
    pub(super) async fn serve_unary(
        &self,
        head: Head,
        body: &mut RequestBody,
        mut responder: Responder,
    ) {
        let mut call =
            CallMetricsGuard::begin(&*self.method.metrics, self.ctx.config.extensive_metrics);
        let mut observer = CallObserver::borrowing(self.ctx, self.method, self.client);
        let (message, reservation) = match self.call_unary(head, body, &mut observer).await {
            Ok(Reply::Complete(message, reservation)) => (message, reservation),
            Ok(Reply::Partial(partial)) => {
                return match Box::pin(self.send_streamed(*partial, responder, &mut observer)).await
                {
                    Ok(bytes) => call.succeed(bytes),
                    Err(code) => call.finish(code),
                };
            }
            Err(status) => {
                call.finish(status.code());
                observer.finish(Err(&status));
                return reject(
                    responder,
                    if self.is_clientv3 { for_clientv3(status) } else { status },
                );
            }
        };

        // If the response has to wait for the client, its memory stays charged until it is sent.
        let bytes = message.len();
        if !responder.try_send_response(&HEAD, &message, &TRAILERS) {
            observer.begin_sending();
            let _unsent = self.ctx.budgets.responses.charge(CALL_BYTES + bytes);
            drop(reservation);
            responder.send_headers(&HEAD);
            responder.send_chunk(message.into()).await;
            responder.end_with(&TRAILERS);
        }

        call.succeed(bytes);
        observer.finish(Ok(bytes));
    }

    pub(super) async fn serve_streaming(
        &self,
        head: Head,
        body: RequestBody,
        mut responder: Responder,
    ) {
        // Go's `KeepAliveOnce` opens a stream for each request. Sending the headers with the
        // response saves a write. A client that has sent no request may be waiting for the headers.
        let mut defers_headers = self.method.is_keep_alive()
            && poll_fn(|cx| body.poll_peek::<PREFIX_BYTES>(cx)).now_or_never().is_some();
        let mut responses = match Box::pin(self.call_streaming(head, body)).await {
            Ok(responses) => responses,
            Err(status) => return reject(responder, status),
        };
        if !defers_headers {
            responder.send_headers(&HEAD);
        }

        loop {
            // A stream that is always ready must not starve the connection's other calls.
            consume_budget().await;
            let next = responses.next_batch().await;
            if std::mem::take(&mut defers_headers) {
                responder.send_headers(&HEAD);
            }
            match next {
                Ok(Some(batch)) => responder.send_chunk(batch).await,
                end => return finish(responder, end.map(drop)),
            };
        }
    }

    /// Returns the size of the message, or the code with which the call failed.
    async fn send_streamed(
        &self,
        partial: PartialResponse,
        mut responder: Responder,
        observer: &mut CallObserver<'_>,
    ) -> Result<usize, Code> {
        let response = match partial.encode(self.ctx, Format::Grpc).await {
            Ok(response) => response,
            Err(status) => {
                let code = status.code();
                observer.finish(Err(&status));
                reject(responder, status);
                return Err(code);
            }
        };

        responder.send_headers(&HEAD);
        observer.begin_sending();
        let bytes = response.message_bytes;
        let sent = response.send(self.ctx, &mut responder).await;

        let outcome = sent.as_ref().map(|()| bytes).map_err(Status::code);
        observer.finish(sent.as_ref().map(|()| bytes));
        finish(responder, sent);
        outcome
    }

    async fn call_unary(
        &self,
        head: Head,
        body: &mut RequestBody,
        observer: &mut CallObserver<'_>,
    ) -> Result<Reply, Status> {
        let _call = self.ctx.budgets.open_call(self.method.call_kind())?;
        let is_gzip = is_gzip(head.field(ENCODING))?;
        let (is_compressed, length) =
            parse_prefix(self.peek_prefix(body).await?, is_gzip, self.method.message_bytes_max)?;

        let bytes_max = if is_compressed {
            length.saturating_mul(GZIP_RATIO_MAX).min(self.method.message_bytes_max)
        } else {
            length
        };
        let (message, mut reservation) = if bytes_max > SMALL_MESSAGE_BYTES {
            Box::pin(self.read_large_message(body, PREFIX_BYTES + length, bytes_max, is_compressed))
                .await?
        } else {
            (self.read_small_message(body, PREFIX_BYTES + length, is_compressed).await?, None)
        };
        if reservation.is_some() && self.method.call_kind().is_indefinite() {
            // The dispatcher counts the message with the streams. Other uploads must not wait for
            // it.
            drop(reservation.take());
        }
        self.services.unary(self.ctx, self.method, self.request(head, message), observer).await
    }

    async fn call_streaming(
        &self,
        head: Head,
        body: RequestBody,
    ) -> Result<ResponseStream, Status> {
        let received_bytes = self.ctx.metrics.grpc_received_bytes().clone();
        let body = body.map_err(body_error_status).map_frame(move |frame| {
            received_bytes.inc_by(frame.data_ref().map_or(0, Bytes::len) as u64);
            frame
        });

        let reader = MessageReader {
            buffer: RequestBuffer::new(Body::new(body), &self.ctx.budgets),
            budgets: self.ctx.budgets.clone(),
            limit: self.method.message_bytes_max,
            is_gzip: is_gzip(head.field(ENCODING))?,
            received: self.method.metrics.counters.received.clone(),
        };

        let mut request = self.request(head, reader.into_stream());
        if self.is_clientv3 {
            request.extensions_mut().insert(self.token_grace.clone());
        }
        self.services.streaming(self.method, request, self.ctx, self.client).await
    }

    async fn peek_prefix(&self, body: &RequestBody) -> Result<[u8; PREFIX_BYTES], Status> {
        match poll_fn(|cx| body.poll_peek(cx)).await.map_err(body_error_status)? {
            Some(prefix) => Ok(prefix),
            None if poll_fn(|cx| body.poll_peek::<1>(cx))
                .await
                .map_err(body_error_status)?
                .is_some() =>
            {
                Err(truncated())
            }
            None => Err(missing_message()),
        }
    }

    /// Reads a message of `bytes` bytes, including its prefix.
    async fn read_small_message(
        &self,
        body: &mut RequestBody,
        bytes: usize,
        is_compressed: bool,
    ) -> Result<Bytes, Status> {
        let mut message = self.next_chunk(body).await?.ok_or_else(truncated)?;
        if message.len() < bytes {
            let _reservation = self.ctx.budgets.calls.charge(bytes);
            let mut buffer = BytesMut::from(message);
            while buffer.len() < bytes {
                buffer.extend_from_slice(&self.next_chunk(body).await?.ok_or_else(truncated)?);
            }
            message = buffer.freeze();
        }
        self.unwrap_message(message, bytes, is_compressed).await
    }

    /// Like [`Self::read_small_message`], when there is memory for `bytes_max`.
    async fn read_large_message(
        &self,
        body: &mut RequestBody,
        bytes: usize,
        bytes_max: usize,
        is_compressed: bool,
    ) -> Result<(Bytes, Option<Reservation>), Status> {
        let mut upload = Upload::begin(&self.ctx.budgets.requests, bytes_max).await;
        let mut buffer = Vec::new();
        while buffer.len() < bytes {
            let chunk = upload.receive(buffer.len(), bytes_max, self.next_chunk(body)).await?;
            append(&mut buffer, &chunk.ok_or_else(truncated)?, bytes);
        }
        let message = self.unwrap_message(buffer.into(), bytes, is_compressed).await?;
        let reservation = upload.finish(message.len());
        Ok((message, Some(reservation)))
    }

    async fn next_chunk(&self, body: &mut RequestBody) -> Result<Option<Bytes>, Status> {
        let chunk = body
            .frame()
            .await
            .transpose()
            .map_err(body_error_status)?
            .and_then(|frame| frame.into_data().ok());
        Ok(chunk.inspect(|chunk| {
            self.ctx.metrics.grpc_received_bytes().inc_by(chunk.len() as u64);
        }))
    }

    /// The content of the first `bytes` of `message`.
    async fn unwrap_message(
        &self,
        message: Bytes,
        bytes: usize,
        is_compressed: bool,
    ) -> Result<Bytes, Status> {
        self.method.metrics.counters.received.inc();
        let content = &message[PREFIX_BYTES..bytes];
        if is_compressed {
            return Box::pin(decompress(content, self.method.message_bytes_max, &self.ctx.budgets))
                .await;
        }
        // A slice would keep trailing bytes alive, and those are not counted.
        Ok(if message.len() > bytes {
            Bytes::copy_from_slice(content)
        } else {
            message.slice(PREFIX_BYTES..)
        })
    }

    /// Builds the request, keeping only the metadata that the services use.
    fn request<T>(&self, head: Head, message: T) -> Request<T> {
        let mut metadata = HeaderMap::new();
        for (name, value) in head.fields() {
            let is_used = [API_VERSION, HAS_LEADER, SERIALIZABLE_SNAPSHOT]
                .iter()
                .chain(&TOKEN_KEYS)
                .any(|key| name.as_str() == *key);
            if is_used && !metadata.contains_key(name) {
                metadata.insert(name, value.clone());
            }
        }
        let mut extensions = Extensions::new();
        if let Some(user) = &self.client.certificate_user {
            extensions.insert(user.clone());
        }
        Request::from_parts(MetadataMap::from_headers(metadata), extensions, message)
    }
}

impl ChunkSink for Responder {
    /// Never returns false: the connection drops the call if the client disconnects.
    async fn send_chunk(&mut self, mut chunk: Bytes) -> bool {
        poll_fn(|cx| self.poll_send(cx, &mut chunk)).await;
        true
    }
}

/// Whether a call comes from etcd's Go client. Other clients may also report an API version.
pub(super) fn is_clientv3(head: &Head) -> bool {
    const AGENT: &[u8] = b"grpc-go/";
    head.field(API_VERSION).is_some()
        && head
            .field("user-agent")
            .is_some_and(|agent| agent.as_bytes().windows(AGENT.len()).any(|part| part == AGENT))
}

/// Fails a call before its response headers are sent.
pub(super) fn reject(responder: Responder, status: Status) {
    let response = status.into_http::<()>();
    responder.end_with(&EncodedResponseHeaders::head(response.status(), response.headers()));
}

/// Sends the trailers that end a response.
fn finish(responder: Responder, result: Result<(), Status>) {
    let Err(status) = result else { return responder.end_with(&TRAILERS) };
    let mut response = status.into_http::<()>();
    response.headers_mut().remove(CONTENT_TYPE);
    responder.end_with(&EncodedResponseHeaders::trailers(response.headers()));
}

fn single_header(name: HeaderName, value: &'static str) -> HeaderMap {
    HeaderMap::from_iter([(name, HeaderValue::from_static(value))])
}
