//! Finds the watch streams whose clients have stopped reading.

use health::{TICK_INTERVAL, WATCHER_STALL_MIN};
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};

/// The open watch streams.
#[derive(Debug, Default)]
pub(crate) struct WatchSenders(Mutex<Vec<Weak<WatchSender>>>);

/// The progress of one stream.
#[derive(Debug)]
pub(crate) struct WatchSender {
    client: SocketAddr,
    /// Zero while the transport has taken all responses. Otherwise, one more than the number of
    /// ticks for which it has not.
    unsent_ticks: AtomicU32,
}

impl WatchSenders {
    /// Tracks a stream until the result is dropped.
    pub(crate) fn register(&self, client: SocketAddr) -> Arc<WatchSender> {
        let sender = Arc::new(WatchSender { client, unsent_ticks: AtomicU32::new(0) });
        self.0.lock().expect("lock poisoned").push(Arc::downgrade(&sender));
        sender
    }

    /// Returns the clients of the stalled streams. Call it once per [`TICK_INTERVAL`].
    pub(crate) fn stalled(&self) -> BTreeSet<SocketAddr> {
        let mut stalled = BTreeSet::new();
        self.0.lock().expect("lock poisoned").retain(|sender| {
            let Some(sender) = sender.upgrade() else { return false };
            let ticks = sender.unsent_ticks.fetch_update(Relaxed, Relaxed, |ticks| {
                (ticks > 0).then(|| ticks.saturating_add(1))
            });
            stalled.extend(
                ticks
                    .is_ok_and(|ticks| TICK_INTERVAL * ticks >= WATCHER_STALL_MIN)
                    .then_some(sender.client),
            );
            true
        });
        stalled
    }
}

impl WatchSender {
    /// Records whether the transport holds a response, and must first send it.
    pub(crate) fn set_sending(&self, is_sending: bool) {
        self.unsent_ticks.store(is_sending.into(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stream_without_progress_is_stalled() {
        let senders = WatchSenders::default();
        let [_idle, busy, stuck] =
            [1, 2, 3].map(|port| senders.register(([127, 0, 0, 1], port).into()));
        stuck.set_sending(true);
        let tick = || {
            busy.set_sending(true);
            Vec::from_iter(senders.stalled().iter().map(SocketAddr::port))
        };
        assert!((1..10).all(|_| tick().is_empty()));
        assert_eq!(tick(), [3]);
        drop(stuck);
        assert!(tick().is_empty());
    }
}
