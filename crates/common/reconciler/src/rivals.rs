//! Decides what a pod does about other pods whose data has another history.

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
        if let Some((ordinal, _)) = poll.leaders().find(|(_, lineage)| lineage.supersedes(own)) {
            return Some(Rival::RecoveredLeader(ordinal));
        }
        // Even a quorum must stop, or its writes would be dropped as soon as the recovered cluster
        // has a leader.
        if let Some((ordinal, ..)) = poll
            .lineages()
            .find(|(_, lineage, report)| lineage.supersedes(own) && !report.is_excluded)
        {
            return Some(Rival::Recovered(ordinal));
        }
        if has_leader(own, poll) {
            return None;
        }
        poll.leaders()
            .find(|&(_, lineage)| !own.supersedes(lineage))
            .map(|(ordinal, _)| Rival::Leader(ordinal))
    }
}

/// Whether a pod that has seen a rival may start again. The rival's silence is no reason.
pub(crate) fn has_no_rival(own: Lineage, sizes: Sizes, poll: &Poll) -> bool {
    // Even a superseded lineage counts: under version 0.2.0, it could displace the recovered one
    // and serve ever since.
    has_leader(own, poll)
        || poll.silent(sizes).next().is_none()
            && poll.lineages().all(|(_, lineage, _)| lineage.is_compatible(own))
}

fn has_leader(own: Lineage, poll: &Poll) -> bool {
    poll.leaders().any(|(_, lineage)| lineage.is_compatible(own))
}
