//! Peers that claim to be members of this cluster but are rejected.

use consensus::{NodeId, SmallMap};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// Maximum number of entries, needed because callers choose their ids. At the limit the table is cleared; active callers are soon
/// recorded again.
const NOTED_MAX: usize = 1024;

/// Time for which an inactive rejected peer is still reported, and the minimum interval between warnings. A history mismatch is
/// reported until it is resolved.
const KEPT: Duration = Duration::from_secs(60);

/// The rejected peers and the reasons, as text for status reports. Clones share the list.
#[derive(Clone, Debug, Default)]
pub(crate) struct RejectedPeers(Arc<Mutex<SmallMap<(NodeId, RejectionKind), Rejection>>>);

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum RejectionKind {
    /// The peer descends from a different bootstrap of the cluster.
    OtherHistory,
    /// The process is not the member that it claims to be.
    Copy,
    /// The cluster id (most likely), member id or version does not match.
    Apart,
}

#[derive(Debug)]
struct Rejection {
    why: String,
    met: Instant,
    warned: Instant,
}

impl RejectedPeers {
    /// Records the rejection of a peer that claims to be `member`. Returns whether to log a warning: once per reason for a
    /// different history, likewise but at most once a minute for a duplicate, and every minute for a mismatch.
    pub(crate) fn note(&self, member: NodeId, kind: RejectionKind, why: &str) -> bool {
        let now = Instant::now();
        let mut noted = self.noted();
        let Some(known) = noted.get_mut(&(member, kind)) else {
            if noted.len() >= NOTED_MAX {
                noted.clear();
            }
            noted.insert((member, kind), Rejection { why: why.to_owned(), met: now, warned: now });
            return true;
        };
        known.met = now;
        let rested = now - known.warned >= KEPT;
        let tell = match kind {
            RejectionKind::OtherHistory => known.why != why,
            RejectionKind::Copy => known.why != why && rested,
            RejectionKind::Apart => rested,
        };
        if tell {
            *known = Rejection { why: why.to_owned(), met: now, warned: now };
        }
        tell
    }

    /// Clears a history mismatch once `member` responds with the same history.
    pub(crate) fn reconciled(&self, member: NodeId) {
        self.noted().remove(&(member, RejectionKind::OtherHistory));
    }

    /// Returns the number of peers with this cluster's id but a different history.
    pub(crate) fn other_history_count(&self) -> usize {
        self.noted().keys().filter(|(_, kind)| *kind == RejectionKind::OtherHistory).count()
    }

    /// Returns the current rejections, sorted by member id.
    pub(crate) fn all(&self) -> Vec<(NodeId, String)> {
        let noted = self.noted();
        let present =
            noted.iter().filter(|((_, kind), noted)| *kind == RejectionKind::OtherHistory || noted.met.elapsed() < KEPT);
        present.map(|(&(member, _), noted)| (member, noted.why.clone())).collect()
    }

    fn noted(&self) -> MutexGuard<'_, SmallMap<(NodeId, RejectionKind), Rejection>> {
        self.0.lock().expect("lock poisoned")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_person_is_told_once() {
        let strangers = RejectedPeers::default();
        let peer = NodeId(7);
        assert!(strangers.note(peer, RejectionKind::Copy, "process 1"));
        assert!(!strangers.note(peer, RejectionKind::Copy, "process 1"));
        assert!(!strangers.note(peer, RejectionKind::Copy, "process 2"), "a different duplicate within the same minute");
        assert!(strangers.note(peer, RejectionKind::OtherHistory, "disk 3"));
        assert!(!strangers.note(peer, RejectionKind::OtherHistory, "disk 3"));
        assert!(strangers.note(peer, RejectionKind::OtherHistory, "disk 4"));
        assert!(strangers.note(peer, RejectionKind::Apart, "cluster 5"));
        assert!(!strangers.note(peer, RejectionKind::Apart, "cluster 6"), "within the same minute");
        assert_eq!(strangers.all().len(), 3);
        strangers.reconciled(peer);
        assert_eq!(strangers.all(), [(peer, "process 1".to_owned()), (peer, "cluster 5".to_owned())]);
    }
}
