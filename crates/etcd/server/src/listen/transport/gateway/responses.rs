//! Writes the gateway's responses and errors.

use super::super::context::ClientServiceContext;
use super::super::deadline::Deadline;
use super::{JSON, to_json};
use bytes::{Buf, Bytes, BytesMut};
use etcd_wire::json;
use etcd_wire::transcode::MessageType;
use futures_util::stream::{self, Stream};
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Frame;
use hyper::header::CONTENT_TYPE;
use hyper::{Response, StatusCode};
use serde::Serialize;
use std::convert::Infallible;
use std::sync::Arc;
use tokio::sync::OwnedSemaphorePermit;
use tonic::body::Body;
use tonic::{Code, Status};

/// Before each message: whether it is compressed, and its length.
const HEAD: usize = 5;

/// The gRPC messages of a response.
pub(super) struct GrpcResponseReader {
    body: Body,
    unread: BytesMut,
    /// Given back when the call is over.
    _place: OwnedSemaphorePermit,
}

impl GrpcResponseReader {
    /// The error, if the answer is nothing else.
    pub(super) fn new(answer: Response<Body>, place: OwnedSemaphorePermit) -> Result<GrpcResponseReader, Status> {
        match Status::from_header_map(answer.headers()).filter(|status| status.code() != Code::Ok) {
            Some(status) => Err(status),
            None => Ok(GrpcResponseReader { body: answer.into_body(), unread: BytesMut::new(), _place: place }),
        }
    }

    /// The next one; `None` after the last.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(&[_, length @ ..]) = self.unread.first_chunk::<HEAD>() {
                let length = u32::from_be_bytes(length) as usize;
                if self.unread.len() >= HEAD + length {
                    self.unread.advance(HEAD);
                    let message = self.unread.split_to(length).freeze();
                    if self.unread.is_empty() {
                        // An idle stream must not keep the buffer of its largest message.
                        self.unread = BytesMut::new();
                    }
                    return Ok(Some(message));
                }
            }
            let Some(frame) = self.body.frame().await.transpose()? else { return Ok(None) };
            let ended = frame.trailers_ref().and_then(Status::from_header_map).filter(|status| status.code() != Code::Ok);
            if let Some(status) = ended {
                return Err(status);
            }
            if let Ok(data) = frame.into_data() {
                self.unread.extend_from_slice(&data);
            }
        }
    }
}

/// One line per response message. The call ends when the client drops the response.
pub(super) fn lines(
    first: Option<Bytes>,
    answers: GrpcResponseReader,
    kind: &'static MessageType,
    deadline: Deadline,
    port: Arc<ClientServiceContext>,
) -> StreamBody<impl Stream<Item = Result<Frame<Bytes>, Infallible>>> {
    StreamBody::new(stream::unfold(Some((first, answers)), move |state| {
        let port = port.clone();
        async move {
            let (first, mut answers) = state?;
            let next = match first {
                Some(first) => Ok(Some(first)),
                None => deadline.limit(answers.next()).await,
            };
            let told = match next {
                Ok(Some(message)) => to_json(kind, message).await.map(Some),
                Ok(None) => Ok(None),
                Err(status) => Err(status),
            };
            let (line, rest) = match told {
                Ok(Some(told)) => (format!("{{\"result\":{told}}}\n"), Some((None, answers))),
                Ok(None) => return None,
                Err(status) => (format!("{}\n", in_stream(&status)), None),
            };
            Some((Ok(Frame::data(port.meter.text(line))), rest))
        }
    }))
}

/// The JSON error of a failed call. It states the error twice, for clients of both formats.
#[derive(Serialize)]
struct ErrorJson<'a> {
    error: &'a str,
    code: i32,
    message: &'a str,
}

#[derive(Serialize)]
struct StreamErrorJson<'a> {
    grpc_code: i32,
    http_code: u16,
    message: &'a str,
    http_status: &'a str,
}

/// The answer to a call that failed.
pub(super) fn failure(status: &Status) -> Response<Body> {
    let told = json::to_string(&ErrorJson { error: status.message(), code: status.code().into(), message: status.message() });
    let mut answer = Response::new(Body::new(Full::new(Bytes::from(told)).map_err(|never: Infallible| match never {})));
    *answer.status_mut() = http_status(status.code());
    answer.headers_mut().insert(CONTENT_TYPE, JSON);
    answer
}

/// The last line of a stream that failed.
fn in_stream(status: &Status) -> String {
    let http = http_status(status.code());
    let error = StreamErrorJson {
        grpc_code: status.code().into(),
        http_code: http.as_u16(),
        message: status.message(),
        http_status: http.canonical_reason().unwrap_or_default(),
    };
    format!("{{\"error\":{}}}", json::to_string(&error))
}

/// As grpc-gateway has it (HTTPStatusFromCode).
fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::Cancelled => StatusCode::REQUEST_TIMEOUT,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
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
