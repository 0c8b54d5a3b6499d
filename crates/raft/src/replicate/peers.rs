//! Per-peer replication state that outlasts a term: connections and snapshot transfers continue
//! when the leader changes.

use consensus::{Instant, NodeId, SmallMap, SmallSet};

/// The peers' incarnations, and the snapshots sent to them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Peers {
    /// The incarnation that each peer reported when it last connected.
    incarnations: SmallMap<NodeId, u64>,
    /// Peers with a snapshot transfer in progress.
    snapshots_in_flight: SmallSet<NodeId>,
    /// Log retention for peers that are receiving, or have just received, a snapshot.
    log_pins: SmallMap<NodeId, SnapshotLogPin>,
    /// See [`Raft::set_disk_low`](crate::Raft::set_disk_low).
    pub(crate) is_disk_low: bool,
}

/// Keeps the log entries that follow a snapshot sent to a peer.
#[derive(Clone, Debug)]
struct SnapshotLogPin {
    /// At most the snapshot's index.
    after: u64,
    until: Instant,
}

impl Peers {
    /// Records the incarnation of a new connection. Returns true if the peer may have restarted.
    pub(crate) fn on_connected(&mut self, peer: NodeId, incarnation: u64) -> bool {
        // Incarnation 0 is unknown. The first known incarnation may follow a restart, so treat it
        // as one.
        incarnation != 0 && self.incarnations.insert(peer, incarnation) != Some(incarnation)
    }

    pub(crate) fn reports_restarts(&self, peer: NodeId) -> bool {
        self.incarnations.contains_key(&peer)
    }

    pub(crate) fn is_sending_snapshot(&self, to: NodeId) -> bool {
        self.snapshots_in_flight.contains(&to)
    }

    /// Records the start of a snapshot transfer, and pins the log after `index`.
    pub(crate) fn start_snapshot(&mut self, to: NodeId, index: u64) {
        self.snapshots_in_flight.insert(to);
        self.log_pins.insert(to, SnapshotLogPin { after: index, until: Instant::NEVER });
    }

    /// Records the end of a snapshot transfer, and sets the expiry time of its pin.
    pub(crate) fn finish_snapshot(&mut self, to: NodeId, pinned_until: Instant) {
        self.snapshots_in_flight.remove(&to);
        if let Some(pin) = self.log_pins.get_mut(&to) {
            pin.until = pinned_until;
        }
    }

    /// Extends the pin of a busy peer, unless it has already acknowledged its snapshot.
    pub(crate) fn extend_pin(&mut self, peer: NodeId, matched: u64, now: Instant, until: Instant) {
        if !self.is_disk_low
            && let Some(pin) = self.log_pins.get_mut(&peer)
            && pin.until > now
            && matched < pin.after
        {
            pin.until = pin.until.max(until);
        }
    }

    /// The index after which the recipients of snapshots need the log.
    pub(crate) fn pinned_after(&self, now: Instant) -> Option<u64> {
        self.log_pins.values().filter(|pin| pin.until > now).map(|pin| pin.after).min()
    }

    pub(crate) fn expire_pins(&mut self, now: Instant) {
        self.log_pins.retain(|_, pin| pin.until > now);
    }

    pub(crate) fn clear_pins(&mut self) {
        self.log_pins.clear();
    }

    pub(crate) fn remove(&mut self, peer: NodeId) {
        self.incarnations.remove(&peer);
        self.snapshots_in_flight.remove(&peer);
        self.log_pins.remove(&peer);
    }
}
