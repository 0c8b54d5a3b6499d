//! The client side of gRPC calls.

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
    GrpcService<
        Body,
        Error: Into<StdError>,
        ResponseBody: HttpBody<Data = Bytes, Error: Into<StdError> + Send> + Send + 'static,
    >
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

/// A gRPC client that calls methods by path.
#[derive(Clone, Debug)]
pub struct Client<T>(Grpc<T>);

impl<T: GrpcTransport> Client<T> {
    /// Creates a client over a connection that supplies the origin.
    pub fn new(connection: T) -> Client<T> {
        Client(Grpc::new(connection))
    }

    /// Creates a client with an explicit origin.
    pub fn with_origin(connection: T, origin: Uri) -> Client<T> {
        Client(Grpc::with_origin(connection, origin))
    }

    /// Sets the maximum response size. The default is 4 MiB.
    #[must_use]
    pub fn max_decoding_message_size(self, bytes: usize) -> Client<T> {
        Client(self.0.max_decoding_message_size(bytes))
    }

    /// Compresses requests.
    #[must_use]
    pub fn send_compressed(self, encoding: CompressionEncoding) -> Client<T> {
        Client(self.0.send_compressed(encoding))
    }

    /// Makes a unary call.
    pub async fn unary<I: Message, O: Message>(
        &mut self,
        path: &'static str,
        request: impl IntoRequest<I>,
    ) -> Result<Response<O>, Status> {
        let request = request.into_request().map(outgoing);
        decode_response(self.unary_bytes(path, request).await?)
    }

    /// Makes a server-streaming call.
    pub async fn server_streaming<I: Message, O: Message>(
        &mut self,
        path: &'static str,
        request: impl IntoRequest<I>,
    ) -> Result<Response<Streaming<O>>, Status> {
        let request = request.into_request().map(outgoing);
        Ok(self.server_streaming_bytes(path, request).await?.map(Streaming::new))
    }

    /// Makes a bidirectional streaming call.
    pub async fn streams<I: Message, O: Message>(
        &mut self,
        path: &'static str,
        requests: impl IntoStreamingRequest<Message = I>,
    ) -> Result<Response<Streaming<O>>, Status> {
        let requests = requests
            .into_streaming_request()
            .map(|stream| Box::pin(stream.map(outgoing)) as OutgoingStream);
        Ok(self.streaming_bytes(path, requests).await?.map(Streaming::new))
    }

    async fn unary_bytes(
        &mut self,
        path: &'static str,
        request: Request<OutgoingMessage>,
    ) -> Result<Response<Bytes>, Status> {
        self.ready().await?;
        self.0.unary(request, PathAndQuery::from_static(path), ProtobufCodec).await
    }

    async fn server_streaming_bytes(
        &mut self,
        path: &'static str,
        request: Request<OutgoingMessage>,
    ) -> Result<Response<tonic::Streaming<Bytes>>, Status> {
        self.ready().await?;
        self.0.server_streaming(request, PathAndQuery::from_static(path), ProtobufCodec).await
    }

    async fn streaming_bytes(
        &mut self,
        path: &'static str,
        requests: Request<OutgoingStream>,
    ) -> Result<Response<tonic::Streaming<Bytes>>, Status> {
        self.ready().await?;
        self.0.streaming(requests, PathAndQuery::from_static(path), ProtobufCodec).await
    }

    async fn ready(&mut self) -> Result<(), Status> {
        let not_ready =
            |error: T::Error| Status::unknown(format!("Service was not ready: {}", error.into()));
        self.0.ready().await.map_err(not_ready)
    }
}

type OutgoingStream = Pin<Box<dyn Stream<Item = OutgoingMessage> + Send>>;

fn decode_response<T: Message>(response: Response<Bytes>) -> Result<Response<T>, Status> {
    let (metadata, bytes, extensions) = response.into_parts();
    Ok(Response::from_parts(metadata, read(bytes)?, extensions))
}
