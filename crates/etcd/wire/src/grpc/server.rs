//! The server side of gRPC calls.

use super::{Message, OutgoingMessage, Streaming, outgoing, read};
use crate::pb::NOT_IMPLEMENTED;
use bytes::Bytes;
use futures_util::FutureExt;
use std::future::{Future, ready};
use tonic::codegen::tokio_stream::{StreamExt, once};
use tonic::codegen::{BoxFuture, BoxStream};
use tonic::{Request, Response, Status};

/// A service's result for a call.
pub type HandlerResult<T> = Result<Response<T>, Status>;

/// The handler for one call of a service method.
pub enum CallHandler {
    /// A unary call.
    Unary(UnaryHandler),
    /// A streaming call of any kind.
    Streams(StreamingHandler),
}

/// The handler of a unary call.
pub type UnaryHandler =
    Box<dyn FnOnce(Request<Bytes>) -> BoxFuture<Response<OutgoingMessage>, Status> + Send>;

/// The handler of a streaming call.
pub struct StreamingHandler(BoxedStreamingHandler);

type BoxedStreamingHandler = Box<
    dyn FnOnce(Request<BoxStream<Bytes>>) -> BoxFuture<Response<BoxStream<OutgoingMessage>>, Status>
        + Send,
>;

impl CallHandler {
    /// Wraps a unary method.
    pub fn unary<I: Message, O: Message, F>(
        method: impl FnOnce(Request<I>) -> F + Send + 'static,
    ) -> CallHandler
    where
        F: Future<Output = HandlerResult<O>> + Send + 'static,
    {
        CallHandler::Unary(Box::new(|request| match decode_request(request) {
            Ok(request) => Box::pin(
                method(request).map(|response| response.map(|response| response.map(outgoing))),
            ),
            Err(status) => Box::pin(ready(Err(status))),
        }))
    }

    /// Wraps a server-streaming method.
    pub fn server_streaming<I: Message, O: Message, F>(
        method: impl FnOnce(Request<I>) -> F + Send + 'static,
    ) -> CallHandler
    where
        F: Future<Output = HandlerResult<BoxStream<O>>> + Send,
    {
        CallHandler::from_boxed(Box::new(|requests| {
            Box::pin(async {
                Ok(method(decode_request(first_request(requests).await?)?).await?.map(erase_type))
            })
        }))
    }

    /// Wraps a bidirectional streaming method.
    pub fn streams<I: Message, O: Message, F>(
        method: impl FnOnce(Request<Streaming<I>>) -> F + Send + 'static,
    ) -> CallHandler
    where
        F: Future<Output = HandlerResult<BoxStream<O>>> + Send,
    {
        CallHandler::from_boxed(Box::new(|requests| {
            Box::pin(async { Ok(method(requests.map(Streaming::new)).await?.map(erase_type)) })
        }))
    }

    fn from_boxed(call: BoxedStreamingHandler) -> CallHandler {
        CallHandler::Streams(StreamingHandler(call))
    }

    /// Runs a call with the messages of its request.
    pub async fn call(
        self,
        requests: Request<BoxStream<Bytes>>,
    ) -> HandlerResult<BoxStream<OutgoingMessage>> {
        match self {
            CallHandler::Streams(StreamingHandler(call)) => call(requests).await,
            CallHandler::Unary(call) => Ok(call(first_request(requests).await?)
                .await?
                .map(|message| Box::pin(once(Ok(message))) as _)),
        }
    }
}

/// The default response of an unimplemented method.
pub fn not_implemented<T: Send>() -> impl Future<Output = HandlerResult<T>> + Send {
    ready(Err(Status::unimplemented(NOT_IMPLEMENTED)))
}

/// Returns the first request message. Like Go, does not wait for the client to half-close.
async fn first_request(requests: Request<BoxStream<Bytes>>) -> Result<Request<Bytes>, Status> {
    let (metadata, extensions, mut messages) = requests.into_parts();
    let message = messages
        .next()
        .await
        .transpose()?
        .ok_or_else(|| Status::internal("Missing request message."))?;
    Ok(Request::from_parts(metadata, extensions, message))
}

/// Decodes the message of a request.
pub fn decode_message<T: Message>(request: &Request<Bytes>) -> Result<T, Status> {
    read(request.get_ref().clone())
}

fn decode_request<T: Message>(request: Request<Bytes>) -> Result<Request<T>, Status> {
    let (metadata, extensions, bytes) = request.into_parts();
    Ok(Request::from_parts(metadata, extensions, read(bytes)?))
}

fn erase_type<T: Message>(responses: BoxStream<T>) -> BoxStream<OutgoingMessage> {
    Box::pin(responses.map(|response| response.map(outgoing)))
}
