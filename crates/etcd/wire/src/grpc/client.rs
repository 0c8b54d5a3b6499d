//! The client's side of a call.

use super::{Message, OutgoingMessage, ProtobufCodec, Streaming, outgoing, read};
use bytes::Bytes;
use std::pin::Pin;
use tonic::body::Body;
use tonic::client::{Grpc, GrpcService};
use tonic::codec::CompressionEncoding;
use tonic::codegen::http::Uri;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::tokio_stream::{Stream, StreamExt};
use tonic::codegen::{Body as HttpBody, StdError};
use tonic::{IntoRequest, IntoStreamingRequest, Request, Response, Status};

/// A connection that can carry gRPC calls.
pub trait GrpcTransport:
    GrpcService<Body, Error: Into<StdError>, ResponseBody: HttpBody<Data = Bytes, Error: Into<StdError> + Send> + Send + 'static>
{
}

impl<T> GrpcTransport for T where
    T: GrpcService<
            Body,
            Error: Into<StdError>,
            ResponseBody: HttpBody<Data = Bytes, Error: Into<StdError> + Send> + Send + 'static,
        >
{
}

/// Calls methods by their paths.
#[derive(Clone, Debug)]
pub struct Client<T>(Grpc<T>);

impl<T: GrpcTransport> Client<T> {
    /// Calls over a connection that knows its own address.
    pub fn new(connection: T) -> Client<T> {
        Client(Grpc::new(connection))
    }

    /// Calls a server at this address over a connection.
    pub fn with_origin(connection: T, origin: Uri) -> Client<T> {
        Client(Grpc::with_origin(connection, origin))
    }

    /// Takes answers of up to so many bytes; without it, 4 MiB.
    #[must_use]
    pub fn max_decoding_message_size(self, bytes: usize) -> Client<T> {
        Client(self.0.max_decoding_message_size(bytes))
    }

    /// Compresses requests.
    #[must_use]
    pub fn send_compressed(self, encoding: CompressionEncoding) -> Client<T> {
        Client(self.0.send_compressed(encoding))
    }

    /// One request, one answer.
    pub async fn unary<I: Message, O: Message>(
        &mut self,
        path: &'static str,
        request: impl IntoRequest<I>,
    ) -> Result<Response<O>, Status> {
        let request = request.into_request().map(outgoing);
        typed(self.unary_bytes(path, request).await?)
    }

    /// One request, many answers.
    pub async fn many_answers<I: Message, O: Message>(
        &mut self,
        path: &'static str,
        request: impl IntoRequest<I>,
    ) -> Result<Response<Streaming<O>>, Status> {
        let request = request.into_request().map(outgoing);
        Ok(self.many_bytes(path, request).await?.map(Streaming::new))
    }

    /// Requests and answers come as streams.
    pub async fn streams<I: Message, O: Message>(
        &mut self,
        path: &'static str,
        requests: impl IntoStreamingRequest<Message = I>,
    ) -> Result<Response<Streaming<O>>, Status> {
        let requests = requests.into_streaming_request().map(|stream| Box::pin(stream.map(outgoing)) as OutgoingStream);
        Ok(self.stream_bytes(path, requests).await?.map(Streaming::new))
    }

    async fn unary_bytes(&mut self, path: &'static str, request: Request<OutgoingMessage>) -> Result<Response<Bytes>, Status> {
        self.ready().await?;
        self.0.unary(request, PathAndQuery::from_static(path), ProtobufCodec).await
    }

    async fn many_bytes(
        &mut self,
        path: &'static str,
        request: Request<OutgoingMessage>,
    ) -> Result<Response<tonic::Streaming<Bytes>>, Status> {
        self.ready().await?;
        self.0.server_streaming(request, PathAndQuery::from_static(path), ProtobufCodec).await
    }

    async fn stream_bytes(
        &mut self,
        path: &'static str,
        requests: Request<OutgoingStream>,
    ) -> Result<Response<tonic::Streaming<Bytes>>, Status> {
        self.ready().await?;
        self.0.streaming(requests, PathAndQuery::from_static(path), ProtobufCodec).await
    }

    async fn ready(&mut self) -> Result<(), Status> {
        let unready = |error: T::Error| Status::unknown(format!("Service was not ready: {}", error.into()));
        self.0.ready().await.map_err(unready)
    }
}

type OutgoingStream = Pin<Box<dyn Stream<Item = OutgoingMessage> + Send>>;

fn typed<T: Message>(answer: Response<Bytes>) -> Result<Response<T>, Status> {
    let (metadata, bytes, extensions) = answer.into_parts();
    Ok(Response::from_parts(metadata, read(bytes)?, extensions))
}
