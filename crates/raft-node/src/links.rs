//! The state and the send buffer of the connection to each peer.

use crate::peer::{Frame, Outbox};
use consensus::NodeId;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::Notify;

/// Maximum delay of a frame that may wait for the next one.
const SEND_DELAY_MAX: Duration = Duration::from_millis(2);

#[derive(Default)]
pub(crate) struct Links(Mutex<BTreeMap<NodeId, Link>>);

#[derive(Default)]
struct Link {
    session: Option<Arc<Session>>,
    /// Why there is no session.
    error: Option<String>,
    /// The process and the socket address that the peer's name last led to.
    dialed: Option<(u64, SocketAddr)>,
    /// The process of the latest session.
    process: u64,
}

/// One connection. Its unsent messages end with it.
#[derive(Default)]
pub(crate) struct Session {
    pub(crate) process: u64,
    pub(crate) received_bytes: Arc<AtomicU64>,
    has_output: Notify,
    outbox: Mutex<Outbox>,
}

/// Why a peer has no session.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NoSession {
    #[error("not connected")]
    NotConnected,
    #[error("{0}")]
    Closed(String),
}

impl Links {
    pub(crate) fn open(
        &self,
        peer: NodeId,
        process: u64,
        received_bytes: Arc<AtomicU64>,
    ) -> Arc<Session> {
        let session = Arc::new(Session { process, received_bytes, ..Session::default() });
        let mut links = lock(&self.0);
        let link = links.entry(peer).or_default();
        link.session = Some(session.clone());
        link.process = process;
        session
    }

    /// Returns whether the error differs from the previous one.
    pub(crate) fn close(&self, peer: NodeId, error: &str) -> bool {
        let mut links = lock(&self.0);
        let link = links.entry(peer).or_default();
        link.session = None;
        link.error.replace(error.to_owned()).as_deref() != Some(error)
    }

    pub(crate) fn clear(&self) {
        lock(&self.0).clear();
    }

    pub(crate) fn session(&self, peer: NodeId) -> Option<Arc<Session>> {
        lock(&self.0).get(&peer)?.session.clone()
    }

    /// The connected process, or the reason why there is none.
    pub(crate) fn process(&self, peer: NodeId) -> Result<u64, NoSession> {
        match lock(&self.0).get(&peer) {
            Some(Link { session: Some(session), .. }) => Ok(session.process),
            Some(Link { error: Some(error), .. }) => Err(NoSession::Closed(error.clone())),
            _ => Err(NoSession::NotConnected),
        }
    }

    pub(crate) fn address(&self, peer: NodeId) -> Option<SocketAddr> {
        lock(&self.0).get(&peer)?.dialed.map(|(_, address)| address)
    }

    /// Like [`Self::address`], unless another process has connected since, which may be at another
    /// address.
    pub(crate) fn current_address(&self, peer: NodeId) -> Option<SocketAddr> {
        let links = lock(&self.0);
        let link = links.get(&peer)?;
        link.dialed.filter(|(process, _)| *process == link.process).map(|(_, address)| address)
    }

    pub(crate) fn set_address(&self, peer: NodeId, process: u64, address: SocketAddr) {
        lock(&self.0).entry(peer).or_default().dialed = Some((process, address));
    }
}

impl Session {
    pub(crate) fn send(&self, frame: &Frame) {
        lock(&self.outbox).push(frame);
        self.has_output.notify_one();
    }

    pub(crate) fn on_peer_forwarded(&self) {
        lock(&self.outbox).on_peer_forwarded();
    }

    pub(crate) async fn wait_for_output(&self) {
        self.has_output.notified().await;
        let urgent = async {
            while lock(&self.outbox).may_wait() {
                self.has_output.notified().await;
            }
        };
        let _ = tokio::time::timeout(SEND_DELAY_MAX, urgent).await;
    }

    /// Returns whether more output remains.
    pub(crate) fn take_output(&self, empty: &mut Vec<u8>) -> bool {
        lock(&self.outbox).take(empty)
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn address_of_an_earlier_process_is_not_current() {
        let links = Links::default();
        let peer = NodeId(2);
        let address = "127.0.0.1:7002".parse().unwrap();
        links.set_address(peer, 10, address);
        links.open(peer, 10, Arc::default());
        assert_eq!(links.current_address(peer), Some(address));

        // The peer has restarted, perhaps elsewhere, and has dialed this member.
        links.open(peer, 11, Arc::default());
        assert_eq!(links.current_address(peer), None);
    }
}
