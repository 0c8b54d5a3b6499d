//! Peer connections that `quorate dev` can partition. See [`runtime::cuts`].

use hyper::Uri;
use hyper_util::rt::TokioIo;
use runtime::cuts::{CutSwitch, switch};
use runtime::peer_socket::source_address;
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
    dial_timeout: Duration,
}

impl PeerConnector {
    /// See [`HttpConnector::new`].
    pub(crate) fn new(tls: Connector, dial_timeout: Duration) -> PeerConnector {
        PeerConnector {
            inner: HttpConnector::new(tls, dial_timeout).with_source_address(source_address()),
            dial_timeout,
        }
    }
}

/// Returns the partition switch for `host:port`, if any. `quorate dev` identifies members by socket
/// address.
fn partition_switch_for(authority: &str) -> Option<CutSwitch> {
    authority.parse().ok().and_then(switch)
}

/// Wraps a connection so that it blocks while `host:port` is partitioned.
pub(crate) fn partitionable(authority: &str, stream: Stream) -> Stream {
    match partition_switch_for(authority) {
        Some(switch) => Stream::plain(switch.wrap(stream)),
        None => stream,
    }
}

type Connecting =
    Pin<Box<dyn Future<Output = Result<TokioIo<Stream>, Box<dyn Error + Send + Sync>>> + Send>>;

impl Service<Uri> for PeerConnector {
    type Response = TokioIo<Stream>;
    type Error = Box<dyn Error + Send + Sync>;
    type Future = Connecting;

    fn poll_ready(&mut self, cx: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.inner.poll_ready(cx)
    }

    fn call(&mut self, uri: Uri) -> Connecting {
        let switch = uri.authority().and_then(|authority| partition_switch_for(authority.as_str()));
        let connecting = self.inner.call(uri);
        let Some(switch) = switch else { return connecting };
        let dial_timeout = self.dial_timeout;
        Box::pin(async move {
            timeout(dial_timeout, switch.healed())
                .await
                .map_err(|_| std::io::Error::from(ErrorKind::TimedOut))?;
            let stream = connecting.await?.into_inner();
            Ok(TokioIo::new(Stream::plain(switch.wrap(stream))))
        })
    }
}
