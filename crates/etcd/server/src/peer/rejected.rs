//! Peers that claim to be members of this cluster but are rejected.

use consensus::{NodeId, SmallMap};
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// Maximum number of entries, needed because callers choose their ids. At the limit the table is
/// cleared; active callers are soon recorded again.
const ENTRIES_MAX: usize = 1024;

/// Time for which an inactive rejected peer is still reported, and the minimum interval between
/// warnings.
const RETENTION: Duration = Duration::from_secs(60);

/// The rejected peers and the reasons, as text for status reports. Clones share the list.
#[derive(Clone, Debug, Default)]
pub(crate) struct RejectedPeers {
    entries: Arc<Mutex<SmallMap<(NodeId, RejectionKind), Rejection>>>,
    /// The peers whose latest response had another cluster id.
    other_cluster: Arc<Mutex<BTreeSet<NodeId>>>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum RejectionKind {
    /// The peer descends from a different bootstrap of the cluster.
    OtherHistory,
    /// The process is not the member that it claims to be.
    Duplicate,
    /// The cluster id (most likely), member id or version does not match.
    Mismatch,
}

#[derive(Debug)]
struct Rejection {
    reason: String,
    last_seen: Instant,
    last_warned: Instant,
}

impl RejectedPeers {
    /// Records the rejection of a peer that claims to be `member`. Returns whether to log a
    /// warning: once per reason for a different history, likewise but at most once a minute for a
    /// duplicate, and every minute for a mismatch.
    pub(crate) fn record(&self, member: NodeId, kind: RejectionKind, reason: &str) -> bool {
        let now = Instant::now();
        let mut entries = self.entries();
        let Some(entry) = entries.get_mut(&(member, kind)) else {
            if entries.len() >= ENTRIES_MAX {
                entries.clear();
            }
            entries.insert(
                (member, kind),
                Rejection { reason: reason.to_owned(), last_seen: now, last_warned: now },
            );
            return true;
        };
        entry.last_seen = now;
        let interval_elapsed = now - entry.last_warned >= RETENTION;
        let should_warn = match kind {
            RejectionKind::OtherHistory => entry.reason != reason,
            RejectionKind::Duplicate => entry.reason != reason && interval_elapsed,
            RejectionKind::Mismatch => interval_elapsed,
        };
        if should_warn {
            *entry = Rejection { reason: reason.to_owned(), last_seen: now, last_warned: now };
        }
        should_warn
    }

    /// Records whether another cluster responded at the address of `member`. If that is new,
    /// returns all such members.
    pub(super) fn set_other_cluster(
        &self,
        member: NodeId,
        is_other: bool,
    ) -> Option<BTreeSet<NodeId>> {
        let mut members = self.other_cluster.lock().expect("lock poisoned");
        if !is_other {
            members.remove(&member);
        }
        (is_other && members.insert(member)).then(|| members.clone())
    }

    /// Clears a history mismatch once `member` responds with the same history.
    pub(crate) fn clear_history_mismatch(&self, member: NodeId) {
        self.entries().remove(&(member, RejectionKind::OtherHistory));
    }

    /// Returns the number of peers with this cluster's id but a different history.
    pub(crate) fn other_history_count(&self) -> usize {
        self.entries()
            .iter()
            .filter(|((_, kind), entry)| {
                *kind == RejectionKind::OtherHistory && entry.last_seen.elapsed() < RETENTION
            })
            .count()
    }

    /// Returns the current rejections, sorted by member id.
    pub(crate) fn all(&self) -> Vec<(NodeId, String)> {
        let entries = self.entries();
        let active = entries.iter().filter(|(_, entries)| entries.last_seen.elapsed() < RETENTION);
        active.map(|(&(member, _), entries)| (member, entries.reason.clone())).collect()
    }

    fn entries(&self) -> MutexGuard<'_, SmallMap<(NodeId, RejectionKind), Rejection>> {
        self.entries.lock().expect("lock poisoned")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warnings_are_deduplicated() {
        let rejected_peers = RejectedPeers::default();
        let peer = NodeId(7);
        assert!(rejected_peers.record(peer, RejectionKind::Duplicate, "process 1"));
        assert!(!rejected_peers.record(peer, RejectionKind::Duplicate, "process 1"));
        assert!(
            !rejected_peers.record(peer, RejectionKind::Duplicate, "process 2"),
            "a different duplicate within the same minute"
        );
        assert!(rejected_peers.record(peer, RejectionKind::OtherHistory, "disk 3"));
        assert!(!rejected_peers.record(peer, RejectionKind::OtherHistory, "disk 3"));
        assert!(rejected_peers.record(peer, RejectionKind::OtherHistory, "disk 4"));
        assert!(rejected_peers.record(peer, RejectionKind::Mismatch, "cluster 5"));
        assert!(
            !rejected_peers.record(peer, RejectionKind::Mismatch, "cluster 6"),
            "within the same minute"
        );
        assert_eq!(rejected_peers.all().len(), 3);
        rejected_peers.clear_history_mismatch(peer);
        assert_eq!(
            rejected_peers.all(),
            [(peer, "process 1".to_owned()), (peer, "cluster 5".to_owned())]
        );
    }
}
