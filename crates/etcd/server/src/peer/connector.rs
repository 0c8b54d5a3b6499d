//! Peer connections that `quorate dev` can partition. See [`runtime::cuts`].

use hyper::Uri;
use hyper_util::rt::TokioIo;
use runtime::cuts::{CutSwitch, way};
use std::error::Error;
use std::io::ErrorKind;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tls::{Connector, HttpConnector, Stream};
use tokio::time::timeout;
use tower::Service;

/// Connects to the URLs of other members.
#[derive(Clone, Debug)]
pub(crate) struct PeerConnector {
    inner: HttpConnector,
    patience: Duration,
}

impl PeerConnector {
    /// See [`HttpConnector::new`].
    pub(crate) fn new(tls: Connector, patience: Duration) -> PeerConnector {
        PeerConnector { inner: HttpConnector::new(tls, patience), patience }
    }
}

/// Returns the partition switch for `host:port`, if any. `quorate dev` identifies members by socket address.
fn way_to(authority: &str) -> Option<CutSwitch> {
    authority.parse().ok().and_then(way)
}

/// Wraps a connection so that it blocks while `host:port` is partitioned.
pub(crate) fn held(authority: &str, stream: Stream) -> Stream {
    match way_to(authority) {
        Some(way) => Stream::plain(way.hold(stream)),
        None => stream,
    }
}

type Connecting = Pin<Box<dyn Future<Output = Result<TokioIo<Stream>, Box<dyn Error + Send + Sync>>> + Send>>;

impl Service<Uri> for PeerConnector {
    type Response = TokioIo<Stream>;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = Connecting;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, uri: Uri) -> Connecting {
        let way = uri.authority().and_then(|authority| way_to(authority.as_str()));
        let connecting = self.inner.call(uri);
        let Some(way) = way else { return connecting };
        let patience = self.patience;
        Box::pin(async move {
            timeout(patience, way.healed()).await.map_err(|_| std::io::Error::from(ErrorKind::TimedOut))?;
            let stream = connecting.await?.into_inner();
            Ok(TokioIo::new(Stream::plain(way.hold(stream))))
        })
    }
}
