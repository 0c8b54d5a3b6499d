//! Peers that claim to be members of this cluster but are rejected.

use consensus::{NodeId, SmallMap};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// Callers choose their ids. With so many all are forgotten; those who still call are soon noted again.
const NOTED_MAX: usize = 1024;

/// For how long a stranger that calls no more is still told of, and how often it is warned of at most. Another history stays until it is reconciled.
const KEPT: Duration = Duration::from_secs(60);

/// The rejected peers and the reasons, as text for status reports. Clones share the list.
#[derive(Clone, Debug, Default)]
pub(crate) struct RejectedPeers(Arc<Mutex<SmallMap<(NodeId, RejectionKind), Rejection>>>);

/// The reason why a peer is rejected.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum RejectionKind {
    /// It belongs to another founding of the cluster.
    OtherHistory,
    /// It is not the process of the member that it says to be.
    Copy,
    /// It and this member do not work together, for what they say of themselves: it is of another cluster, most likely.
    Apart,
}

#[derive(Debug)]
struct Rejection {
    why: String,
    /// When it was last met.
    met: Instant,
    warned: Instant,
}

impl RejectedPeers {
    /// Nothing is taken from who calls itself `member`. True if a person has to be told: of each reason once, of copies at most once a
    /// minute, and of what keeps members apart every minute.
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

    /// A member of the same history answers under this name.
    pub(crate) fn reconciled(&self, member: NodeId) {
        self.noted().remove(&(member, RejectionKind::OtherHistory));
    }

    /// The number of peers with this cluster's id and another history.
    pub(crate) fn other_history_count(&self) -> usize {
        self.noted().keys().filter(|(_, kind)| *kind == RejectionKind::OtherHistory).count()
    }

    /// All of them, in the order of their ids.
    pub(crate) fn all(&self) -> Vec<(NodeId, String)> {
        let noted = self.noted();
        let present =
            noted.iter().filter(|((_, kind), noted)| *kind == RejectionKind::OtherHistory || noted.met.elapsed() < KEPT);
        present.map(|(&(member, _), noted)| (member, noted.why.clone())).collect()
    }

    fn noted(&self) -> MutexGuard<'_, SmallMap<(NodeId, RejectionKind), Rejection>> {
        self.0.lock().expect("nobody panics while holding it")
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
        assert!(!strangers.note(peer, RejectionKind::Copy, "process 2"), "another copy, but within the same minute");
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
