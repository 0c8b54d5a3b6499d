//! Decides what a pod does about other pods whose data has another history. ZooKeeper's servers would mix the two.

use crate::{Lineage, Poll, Sizes};

/// Each value is the ordinal of the other pod.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Rival {
    /// An operator has recovered the cluster without this pod, and the result serves clients.
    RecoveredLeader(u8),
    /// The same, but the result has no leader at present.
    Recovered(u8),
    /// Another cluster serves clients. This pod may have the only copy of its own.
    Leader(u8),
}

impl Rival {
    pub(crate) fn find(own: Lineage, poll: &Poll) -> Option<Rival> {
        let is_recovered = |lineage: Lineage| lineage.parent == Some(own.id);
        if let Some((ordinal, _)) = poll.leaders().find(|&(_, lineage)| is_recovered(lineage)) {
            return Some(Rival::RecoveredLeader(ordinal));
        }
        if has_leader(own, poll) {
            return None;
        }
        let recovered = poll.lineages().find(|&(_, lineage, report)| is_recovered(lineage) && !report.is_excluded);
        poll.leaders()
            .next()
            .map(|(ordinal, _)| Rival::Leader(ordinal))
            .or(recovered.map(|(ordinal, ..)| Rival::Recovered(ordinal)))
    }
}

/// Whether a pod that has seen another cluster's leader may start again. That leader's silence is no reason.
pub(crate) fn has_no_rival(own: Lineage, sizes: Sizes, poll: &Poll) -> bool {
    has_leader(own, poll)
        || poll.silent(sizes).next().is_none() && poll.lineages().all(|(_, lineage, _)| lineage.is_compatible(own))
}

fn has_leader(own: Lineage, poll: &Poll) -> bool {
    poll.leaders().any(|(_, lineage)| lineage.is_compatible(own))
}
