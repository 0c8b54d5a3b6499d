//! An HTTP/2 connection that carries many concurrent requests.
//!
//! tonic's channel queues each request for a separate task. The load generator shares CPUs with the
//! servers under test, so it avoids that overhead by using `h2` directly.

use super::bodies::{self, ResponseBody};
use anyhow::{Result, anyhow};
use bytes::Bytes;
use etcd_client::Endpoint;
use h2::client::{Builder, SendRequest};
use resolver::{Resolver, split_host_port};
use std::task::{Context, Poll};
use std::time::Duration;
use tls::Stream;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{HeaderValue, Request, Response, Uri};

/// Stream flow-control window: the HTTP/2 default, which the Go client also uses.
const STREAM_WINDOW: u32 = 65_535;
/// Connection flow-control window, large enough for 80 unread streams.
const CONNECTION_WINDOW: u32 = 5 << 20;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A member, and the auth token for requests to it.
#[derive(Clone)]
pub(crate) struct Target {
    pub(crate) endpoint: Endpoint,
    pub(crate) token: Option<HeaderValue>,
}

impl Target {
    pub(crate) fn anonymous(endpoint: &Endpoint) -> Target {
        Target { endpoint: endpoint.clone(), token: None }
    }
}

/// A connection to one member.
#[derive(Clone)]
pub(crate) struct Connection {
    sender: SendRequest<Bytes>,
    origin: Uri,
    token: Option<HeaderValue>,
}

impl Connection {
    pub(crate) async fn open(target: &Target) -> Result<Connection> {
        Connection::connect(target, None).await
    }

    /// `window` overrides both the connection window and the stream window.
    pub(super) async fn connect(target: &Target, window: Option<u32>) -> Result<Connection> {
        let Endpoint { url, tls } = &target.endpoint;
        let with_url = |reason: &dyn std::fmt::Display| anyhow!("{url}: {reason}");
        let origin: Uri =
            url.parse().map_err(|_| with_url(&"invalid URL: expected http://host:port"))?;
        let authority = origin.authority().ok_or_else(|| with_url(&"URL has no host"))?.clone();
        let opened = async {
            let (host, port) =
                split_host_port(authority.as_str()).map_err(|error| with_url(&error))?;
            let stream =
                Resolver::system().connect(host, port).await.map_err(|error| with_url(&error))?;
            stream.set_nodelay(true).map_err(|error| with_url(&error))?;
            let stream = match tls {
                Some(tls) => {
                    tls.connect(stream, authority.host()).await.map_err(|error| with_url(&error))?
                }
                None => Stream::plain(stream),
            };
            let mut builder = Builder::new();
            builder
                .initial_window_size(window.unwrap_or(STREAM_WINDOW))
                .initial_connection_window_size(window.unwrap_or(CONNECTION_WINDOW));
            // Allow only one stream until the member advertises its limit.
            builder.initial_max_send_streams(1);
            builder.handshake(stream).await.map_err(|error| with_url(&error))
        };
        let opened = tokio::time::timeout(CONNECT_TIMEOUT, opened).await;
        let (sender, driver) = opened.map_err(|_| with_url(&"connection timed out"))??;
        // The driver's result is ignored: when the connection ends, pending requests fail and their
        // callers see the error.
        tokio::spawn(async move { drop(driver.await) });
        Ok(Connection { sender, origin, token: target.token.clone() })
    }

    /// The member's address, for display.
    pub(crate) fn address(&self) -> &str {
        self.origin.authority().map_or("", |authority| authority.as_str())
    }

    /// The base URL to which generated clients append method paths.
    pub(crate) fn origin(&self) -> Uri {
        self.origin.clone()
    }
}

impl Service<Request<Body>> for Connection {
    type Response = Response<ResponseBody>;
    type Error = h2::Error;
    type Future = std::pin::Pin<Box<dyn Future<Output = Result<Self::Response, h2::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
        self.sender.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let (mut head, body) = request.into_parts();
        if let Some(token) = &self.token {
            head.headers.insert("token", token.clone());
        }
        let sent = self.sender.send_request(Request::from_parts(head, ()), false);
        let response =
            sent.and_then(|(response, stream)| bodies::send(body, stream).map(|()| response));
        Box::pin(async move { Ok(response?.await?.map(ResponseBody)) })
    }
}
