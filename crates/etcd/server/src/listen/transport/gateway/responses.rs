//! Writes the gateway's responses and errors.

use super::JSON;
use super::messages::LineReader;
use crate::listen::context::ClientServiceContext;
use crate::listen::reads::streamed::{ChunkSink, StreamedResponse};
use crate::listen::services::observer::CallObserver;
use crate::listen::transport::deadline::Deadline;
use bytes::Bytes;
use etcd_wire::json;
use futures_util::stream::{self, Stream};
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Frame;
use hyper::header::CONTENT_TYPE;
use hyper::{Response, StatusCode};
use serde::Serialize;
use std::convert::Infallible;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tonic::body::Body;
use tonic::{Code, Status};

/// Passes the chunks of a streamed response to its HTTP body.
struct BodySink<'a> {
    frames: mpsc::Sender<Result<Frame<Bytes>, Status>>,
    ctx: &'a ClientServiceContext,
}

impl ChunkSink for BodySink<'_> {
    async fn send_chunk(&mut self, chunk: Bytes) -> bool {
        let _ = self.frames.send(Ok(Frame::data(self.ctx.budgets.text(chunk)))).await;
        // Let other clients' sockets be polled, and read no further until the body has taken this
        // chunk.
        tokio::task::yield_now().await;
        self.frames.reserve().await.is_ok()
    }
}

/// The body of a streamed response. An error aborts it, because the status has already been sent.
pub(super) fn streamed_body(
    response: StreamedResponse,
    ctx: Arc<ClientServiceContext>,
    mut observer: Box<CallObserver<'static>>,
) -> Body {
    observer.begin_sending();
    let (frames, mut receiver) = mpsc::channel(1);
    // The body is not polled while the client does not read. A separate task can still release the
    // view.
    runtime::threads::spawn_parallel(async move {
        let mut sink = BodySink { frames, ctx: &ctx };
        let bytes = response.message_bytes;
        let sent = response.send(&ctx, &mut sink).await;
        observer.finish(sent.as_ref().map(|()| bytes));
        drop(observer);
        if let Err(status) = sent {
            let _ = sink.frames.send(Err(status)).await;
        }
    });
    Body::new(StreamBody::new(stream::poll_fn(move |cx| receiver.poll_recv(cx))))
}

/// One line per response message. The call ends when the client drops the response.
pub(super) fn lines(
    first: Option<String>,
    messages: LineReader,
    slot: OwnedSemaphorePermit,
    deadline: Deadline,
    ctx: Arc<ClientServiceContext>,
) -> StreamBody<impl Stream<Item = Result<Frame<Bytes>, Infallible>>> {
    StreamBody::new(stream::unfold(Some((first, messages, slot, false)), move |state| {
        let ctx = ctx.clone();
        async move {
            let (first, mut messages, slot, is_within_line) = state?;
            let next = match first {
                Some(first) => Ok(Some(first)),
                None => deadline.limit(messages.next(&ctx.budgets)).await,
            };

            let (text, rest) = match next.transpose()? {
                Ok(text) => {
                    let is_within_line = !text.ends_with('\n');
                    (text, Some((None, messages, slot, is_within_line)))
                }
                Err(status) if is_within_line => {
                    (format!("\n{}", stream_error_line(&status)), None)
                }
                Err(status) => (stream_error_line(&status), None),
            };
            Some((Ok(Frame::data(ctx.budgets.text(text))), rest))
        }
    }))
}

/// The JSON error of a failed call. The message appears in two fields, for clients of both formats.
#[derive(Serialize)]
struct ErrorJson<'a, E> {
    error: E,
    code: i32,
    message: &'a str,
}

#[derive(Serialize)]
struct StreamErrorJson<'a> {
    code: i32,
    grpc_code: i32,
    http_code: u16,
    message: &'a str,
    http_status: &'a str,
}

/// Builds the HTTP response for a failed call.
pub(super) fn failure(status: &Status) -> Response<Body> {
    let text = json::to_string(&ErrorJson {
        error: status.message(),
        code: status.code().into(),
        message: status.message(),
    });
    error_response(status, text)
}

/// Builds the HTTP response for a stream that failed before its first message.
pub(super) fn stream_failure(status: &Status) -> Response<Body> {
    error_response(status, stream_error_line(status))
}

fn error_response(status: &Status, text: String) -> Response<Body> {
    let mut response = Response::new(Body::new(
        Full::new(Bytes::from(text)).map_err(|never: Infallible| match never {}),
    ));
    *response.status_mut() = http_status(status.code());
    response.headers_mut().insert(CONTENT_TYPE, JSON);
    response
}

/// Formats the final line of a failed stream.
fn stream_error_line(status: &Status) -> String {
    let http = http_status(status.code());
    let error = StreamErrorJson {
        code: status.code().into(),
        grpc_code: status.code().into(),
        http_code: http.as_u16(),
        message: status.message(),
        http_status: http.canonical_reason().unwrap_or_default(),
    };
    json::to_string(&ErrorJson { error, code: status.code().into(), message: status.message() })
        + "\n"
}

/// Matches grpc-gateway's HTTPStatusFromCode.
fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::Cancelled => StatusCode::from_u16(499).expect("valid status code"),
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
