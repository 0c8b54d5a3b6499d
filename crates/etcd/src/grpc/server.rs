//! The server's side of a call.

use super::{Message, OutgoingMessage, ProtobufCodec, Streaming, outgoing, read};
use crate::pb::NOT_BUILT;
use bytes::Bytes;
use futures_util::FutureExt;
use std::future::{Future, ready};
use std::pin::Pin;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::codec::CompressionEncoding;
use tonic::codegen::tokio_stream::{Stream, StreamExt};
use tonic::codegen::{BoxFuture, BoxStream, http};
use tonic::server::{Grpc, StreamingService};
use tonic::{Request, Response, Status};

/// A service's result for a call.
pub type HandlerResult<T> = Result<Response<T>, Status>;

/// A method of a service, for one call.
pub enum CallHandler {
    /// One request, one answer. It can be called without tonic.
    Unary(UnaryHandler),
    /// Any other.
    Streams(StreamingHandler),
}

/// The handler of a unary call.
pub type UnaryHandler = Box<dyn FnOnce(Request<Bytes>) -> BoxFuture<Response<OutgoingMessage>, Status> + Send>;

/// The handler of a streaming call.
pub struct StreamingHandler(BoxedStreamingHandler);

type BoxedStreamingHandler =
    Box<dyn FnOnce(Request<tonic::Streaming<Bytes>>) -> BoxFuture<Response<ErasedResponses>, Status> + Send>;

impl CallHandler {
    /// One request, one answer.
    pub fn unary<I: Message, O: Message, F>(method: impl FnOnce(Request<I>) -> F + Send + 'static) -> CallHandler
    where
        F: Future<Output = HandlerResult<O>> + Send + 'static,
    {
        CallHandler::Unary(Box::new(|request| match typed(request) {
            Ok(request) => Box::pin(method(request).map(|answer| answer.map(|answer| answer.map(outgoing)))),
            Err(unreadable) => Box::pin(ready(Err(unreadable))),
        }))
    }

    /// One request, many answers.
    pub fn many_answers<I: Message, O: Message, F>(method: impl FnOnce(Request<I>) -> F + Send + 'static) -> CallHandler
    where
        F: Future<Output = HandlerResult<BoxStream<O>>> + Send,
    {
        CallHandler::of(Box::new(|requests| {
            Box::pin(async { Ok(method(typed(first(requests).await?)?).await?.map(ErasedResponses::many)) })
        }))
    }

    /// Requests and answers come as streams.
    pub fn streams<I: Message, O: Message, F>(method: impl FnOnce(Request<Streaming<I>>) -> F + Send + 'static) -> CallHandler
    where
        F: Future<Output = HandlerResult<BoxStream<O>>> + Send,
    {
        CallHandler::of(Box::new(|requests| {
            Box::pin(async { Ok(method(requests.map(Streaming::new)).await?.map(ErasedResponses::many)) })
        }))
    }

    fn of(call: BoxedStreamingHandler) -> CallHandler {
        CallHandler::Streams(StreamingHandler(call))
    }

    /// Answers a call. A request longer than `bytes_max` is refused; one that is compressed with gzip is read, too.
    pub fn answer(self, request: http::Request<Body>, bytes_max: usize) -> ResponseFuture {
        let call: BoxedStreamingHandler = match self {
            CallHandler::Streams(StreamingHandler(call)) => call,
            CallHandler::Unary(call) => Box::new(|requests| {
                Box::pin(async { Ok(call(first(requests).await?).await?.map(|message| ErasedResponses::One(Some(message)))) })
            }),
        };
        Box::pin(async move {
            let grpc = Grpc::new(ProtobufCodec).accept_compressed(CompressionEncoding::Gzip);
            let mut grpc = grpc.max_decoding_message_size(bytes_max).max_encoding_message_size(usize::MAX);
            grpc.streaming(SingleCallService(Some(call)), request).await
        })
    }
}

/// The future of a call's response.
pub type ResponseFuture = Pin<Box<dyn Future<Output = http::Response<Body>> + Send>>;

/// What a method that is not built answers.
pub fn not_built<T: Send>() -> impl Future<Output = HandlerResult<T>> + Send {
    ready(Err(Status::unimplemented(NOT_BUILT)))
}

/// The only request, as soon as it is there: a client need not have closed its side, as in Go.
async fn first(requests: Request<tonic::Streaming<Bytes>>) -> Result<Request<Bytes>, Status> {
    let (metadata, extensions, mut messages) = requests.into_parts();
    let message = messages.message().await?.ok_or_else(|| Status::internal("Missing request message."))?;
    Ok(Request::from_parts(metadata, extensions, message))
}

/// A request with its message read.
pub fn typed<T: Message>(request: Request<Bytes>) -> Result<Request<T>, Status> {
    let (metadata, extensions, bytes) = request.into_parts();
    Ok(Request::from_parts(metadata, extensions, read(bytes)?))
}

/// Responses of any type.
enum ErasedResponses {
    One(Option<OutgoingMessage>),
    Many(BoxStream<OutgoingMessage>),
}

impl ErasedResponses {
    fn many<T: Message>(answers: BoxStream<T>) -> ErasedResponses {
        ErasedResponses::Many(Box::pin(answers.map(|answer| answer.map(outgoing))))
    }
}

impl Stream for ErasedResponses {
    type Item = Result<OutgoingMessage, Status>;

    fn poll_next(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        match &mut *self {
            ErasedResponses::One(answer) => Poll::Ready(answer.take().map(Ok)),
            ErasedResponses::Many(answers) => answers.as_mut().poll_next(cx),
        }
    }
}

/// tonic's services may be called many times; ours are made for one call, and gone after it.
struct SingleCallService(Option<BoxedStreamingHandler>);

impl StreamingService<Bytes> for SingleCallService {
    type Response = OutgoingMessage;
    type ResponseStream = ErasedResponses;
    type Future = BoxFuture<Response<ErasedResponses>, Status>;

    fn call(&mut self, requests: Request<tonic::Streaming<Bytes>>) -> Self::Future {
        self.0.take().expect("tonic calls a service once for a request")(requests)
    }
}
