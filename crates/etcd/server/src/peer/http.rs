//! One-off HTTP/1.1 requests to peers: messages without a stream, snapshots and queries.

use super::connector::{PeerConnector, partitionable};
use bytes::Bytes;
use etcd_wire::url::{Address, Url, authority};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use std::time::Duration;
use tls::{Connector, Stream};
use tokio::net::TcpStream;

/// The body of a request to a peer.
pub(crate) type RequestBody = UnsyncBoxBody<Bytes, std::io::Error>;

/// Default maximum size of a response body.
const RESPONSE_BYTES_MAX: usize = 4 << 20;
/// Idle timeout for pooled connections, matching etcd's listeners.
const POOL_IDLE_TIMEOUT: Duration = Duration::from_secs(5);
/// The dial timeout at the default election timeout.
const DEFAULT_DIAL_TIMEOUT: Duration = Duration::from_secs(2);

/// Sends requests to other members over pooled connections.
#[derive(Clone, Debug)]
pub(crate) struct HttpClient {
    client: Client<PeerConnector, RequestBody>,
    tls: Connector,
    dial_timeout: Duration,
}

/// An error from an HTTP request to a peer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HttpError {
    #[error("{0}")]
    Failed(String),
    #[error("no response within {0:?}")]
    TimedOut(Duration),
}

impl HttpClient {
    pub(crate) fn new(tls: Connector, dial_timeout: Duration) -> HttpClient {
        let connector = PeerConnector::new(tls.clone(), dial_timeout);
        let client = Client::builder(TokioExecutor::new())
            .pool_idle_timeout(POOL_IDLE_TIMEOUT)
            .pool_timer(TokioTimer::new())
            .build(connector);
        HttpClient { client, tls, dial_timeout }
    }

    /// Lengthens a timeout that suits the default timers by the factor by which the dial timeout
    /// exceeds its default.
    pub(crate) fn scaled(&self, timeout: Duration) -> Duration {
        timeout.mul_f64(self.dial_timeout.div_duration_f64(DEFAULT_DIAL_TIMEOUT).max(1.0))
    }

    /// Wraps a socket connected to `url`, performing the TLS handshake if the scheme requires it.
    pub(crate) async fn wrap_socket(
        &self,
        url: &Url,
        socket: TcpStream,
    ) -> std::io::Result<Stream> {
        self.handshake(url, socket).await.map(|stream| partitionable(&authority(url), stream))
    }

    async fn handshake(&self, url: &Url, socket: TcpStream) -> std::io::Result<Stream> {
        if !url.is_secure() {
            return Ok(Stream::plain(socket));
        }
        let host = match url.address() {
            Address::Tcp { host, .. } => host,
            Address::Unix(name) => name.rsplit_once(':').map_or(&name[..], |(host, _)| host),
        };
        self.tls.connect(socket, host).await
    }

    /// Sends a request and waits for the response headers.
    pub(crate) async fn send(
        &self,
        request: Request<RequestBody>,
    ) -> Result<Response<Incoming>, HttpError> {
        self.client.request(request).await.map_err(|error| HttpError::Failed(with_causes(&error)))
    }

    /// Sends a GET request and reads the full response.
    pub(crate) async fn get(
        &self,
        url: &Url,
        path: &str,
        timeout: Duration,
    ) -> Result<(Response<()>, Bytes), HttpError> {
        let request = request(Method::GET, url, path, empty())?;
        let response = async { read_response(self.send(request).await?).await };
        tokio::time::timeout(timeout, response).await.map_err(|_| HttpError::TimedOut(timeout))?
    }
}

pub(crate) fn request(
    method: Method,
    url: &Url,
    path: &str,
    body: RequestBody,
) -> Result<Request<RequestBody>, HttpError> {
    Request::builder()
        .method(method)
        .uri(format!("{}://{}{path}", url.scheme(), authority(url)))
        .body(body)
        .map_err(|error| HttpError::Failed(error.to_string()))
}

/// Reads the full response, up to the default size limit.
pub(crate) async fn read_response(
    response: Response<Incoming>,
) -> Result<(Response<()>, Bytes), HttpError> {
    read_response_limited(RESPONSE_BYTES_MAX, response).await
}

/// Reads the full response. Fails if the body exceeds `bytes_max`.
pub(crate) async fn read_response_limited(
    bytes_max: usize,
    response: Response<Incoming>,
) -> Result<(Response<()>, Bytes), HttpError> {
    let (head, body) = response.into_parts();
    let body = Limited::new(body, bytes_max)
        .collect()
        .await
        .map_err(|error| HttpError::Failed(error.to_string()))?;
    Ok((Response::from_parts(head, ()), body.to_bytes()))
}

pub(crate) fn full(bytes: Bytes) -> RequestBody {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

pub(crate) fn empty() -> RequestBody {
    full(Bytes::new())
}

/// Formats an unexpected response for the log.
pub(crate) fn describe_response(status: StatusCode, body: &[u8]) -> String {
    format!("{status}: {}", String::from_utf8_lossy(body).trim_end())
}

pub(crate) fn with_causes(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        text = format!("{text}: {error}");
        cause = error.source();
    }
    text
}
