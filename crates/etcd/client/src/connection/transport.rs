//! Adds the metadata of etcd's client to each call, and enforces `--max-request-bytes`.

use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use std::task::{Context, Poll};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::StdError;
use tonic::codegen::http::{HeaderValue, Request, Response};
use tonic::transport::Channel;
use tower::{Service, ServiceExt};

/// The version of the etcd API that this client implements.
pub(crate) const API_VERSION: &str = "3.6";

#[derive(Clone)]
pub(crate) struct Transport {
    pub(super) channel: Channel,
    pub(super) token: Option<HeaderValue>,
    pub(super) request_bytes_max: Option<usize>,
}

impl Service<Request<Body>> for Transport {
    type Response = Response<Body>;
    type Error = StdError;
    type Future = BoxFuture<'static, Result<Response<Body>, StdError>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), StdError>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let Transport { channel, token, request_bytes_max } = self.clone();
        let (mut head, mut body) = request.into_parts();
        head.headers.insert("client-api-version", HeaderValue::from_static(API_VERSION));
        if let Some(token) = token {
            head.headers.insert("token", token);
        }
        Box::pin(async move {
            if let Some(max) = request_bytes_max {
                body = check_size(body, max).await?;
            }
            Ok(channel.oneshot(Request::from_parts(head, body)).await?)
        })
    }
}

/// Checks the length prefix of a call's first message. Later messages of our streams are smaller.
async fn check_size(mut body: Body, max: usize) -> Result<Body, Status> {
    let first = body.frame().await.transpose()?;
    let length = first
        .as_ref()
        .and_then(|frame| frame.data_ref()?.get(1..)?.first_chunk().copied())
        .map_or(0, u32::from_be_bytes);
    if length as usize > max {
        return Err(Status::resource_exhausted(format!(
            "trying to send message larger than max ({length} vs. {max})"
        )));
    }
    Ok(Body::new(StreamBody::new(stream::iter(first.map(Ok)).chain(BodyStream::new(body)))))
}
