//! An HTTP/2 connection that carries many concurrent requests.
//!
//! tonic's own channel passes each request through a queue to a task of its own; the generator shall cost as little as it can, since
//! it shares the processors with the servers that it measures. So requests go straight to the `h2` crate.

use super::bodies::{self, AnswerBody};
use bytes::Bytes;
use h2::client::{Builder, SendRequest};
use std::task::{Context, Poll};
use std::time::Duration;
use tls::{Connector, Stream};
use tokio::net::TcpStream;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{Request, Response, Uri};

/// What HTTP/2 gives a stream if nobody says anything, and what Go's client leaves it at.
const WINDOW: u32 = 65_535;
/// A connection's window: it takes 80 unread streams to fill it.
const CONNECTION_WINDOW: u32 = 5 << 20;
/// How long a member may take to accept a connection.
const PATIENCE: Duration = Duration::from_secs(10);

/// A connection to one member.
#[derive(Clone)]
pub(crate) struct Connection {
    sender: SendRequest<Bytes>,
    origin: Uri,
}

impl Connection {
    /// To a member.
    pub(crate) async fn open(url: &str, tls: Option<&Connector>) -> Result<Connection, String> {
        Connection::connect(url, tls, None).await
    }

    /// `window`: of the connection and of each stream, if it is not the usual one.
    pub(super) async fn connect(url: &str, tls: Option<&Connector>, window: Option<u32>) -> Result<Connection, String> {
        let failed = |why: String| format!("{url}: {why}");
        let origin: Uri = url.parse().map_err(|_| failed("is no address; expected http://host:port".to_owned()))?;
        let authority = origin.authority().ok_or_else(|| failed("names no host".to_owned()))?.clone();
        let opened = async {
            let stream = TcpStream::connect(authority.as_str()).await.map_err(|error| failed(error.to_string()))?;
            stream.set_nodelay(true).map_err(|error| failed(error.to_string()))?;
            let stream = match tls {
                Some(tls) => tls.connect(stream, authority.host()).await.map_err(|error| failed(error.to_string()))?,
                None => Stream::plain(stream),
            };
            let mut builder = Builder::new();
            builder
                .initial_window_size(window.unwrap_or(WINDOW))
                .initial_connection_window_size(window.unwrap_or(CONNECTION_WINDOW));
            // One call at a time, until the member has said how many it takes.
            builder.initial_max_send_streams(1);
            builder.handshake(stream).await.map_err(|error| failed(error.to_string()))
        };
        let opened = tokio::time::timeout(PATIENCE, opened).await;
        let (sender, driver) = opened.map_err(|_| failed("it accepts no connection".to_owned()))??;
        // The driver's result is ignored: when the connection ends, pending requests fail and their callers see the error.
        tokio::spawn(async move { drop(driver.await) });
        Ok(Connection { sender, origin })
    }

    /// The member's address, for people.
    pub(crate) fn address(&self) -> &str {
        self.origin.authority().map_or("", |authority| authority.as_str())
    }

    /// The member's URL, which generated clients put before the names of their methods.
    pub(crate) fn origin(&self) -> Uri {
        self.origin.clone()
    }
}

impl Service<Request<Body>> for Connection {
    type Response = Response<AnswerBody>;
    type Error = h2::Error;
    type Future = std::pin::Pin<Box<dyn Future<Output = Result<Self::Response, h2::Error>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), h2::Error>> {
        self.sender.poll_ready(context)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let (head, body) = request.into_parts();
        let begun = self.sender.send_request(Request::from_parts(head, ()), false);
        let answer = begun.and_then(|(answer, stream)| bodies::send(body, stream).map(|()| answer));
        Box::pin(async move { Ok(answer?.await?.map(AnswerBody)) })
    }
}
