//! Recognizes a volume that was restored from a snapshot of an earlier membership, whose quorum can
//! run beside the current one.
//!
//! A *newer pod* has a later membership of the same cluster, in which this server's voters have no
//! majority. A server that only lags sees newer pods too, until it catches up. But a leader has the
//! latest committed membership (Raft §5.4, Zab's primary integrity), so one that a quorum confirms
//! after a newer pod has reported leads a second cluster.

use crate::{Lineage, Member, PodNames, Poll, SIZE_MAX, ServerState, Sizes, Volume};

pub(crate) struct Comparison<'a> {
    pub(crate) names: &'a PodNames,
    pub(crate) lineage: Lineage,
    /// Observed after the poll.
    pub(crate) server: &'a ServerState,
    pub(crate) poll: &'a Poll,
    pub(crate) freshness: &'a Freshness,
}

impl Comparison<'_> {
    pub(crate) fn newer_pod(&self) -> Option<u8> {
        let is_own = |member: &&Member| {
            let ordinal = self.names.ordinal(&member.host);
            self.server.voters().any(|own| own.id == member.id)
                && !self.later().any(|(later, _)| Some(later) == ordinal)
        };
        let newer_pod = self
            .later()
            .find(|(_, later)| 2 * later.voters().filter(is_own).count() <= later.voters().count());
        newer_pod.map(|(ordinal, _)| ordinal)
    }

    /// Whether the pods with a later membership serve, or are enough to do so.
    pub(crate) fn has_later_quorum(&self) -> bool {
        self.later()
            .any(|(_, later)| later.is_serving || 2 * self.later().count() > later.voters().count())
    }

    /// A pod outside the membership that reports data of this cluster and may be a newer pod, if
    /// such pods are at least as many as the voters. A silent pod may not exist, so it counts only
    /// if it was already `awaited`.
    pub(crate) fn unheard(&self, sizes: Sizes, awaited: Option<u8>) -> Option<u8> {
        let is_unheard = |&ordinal: &u8| {
            self.poll.report(ordinal).map_or(awaited == Some(ordinal), |report| {
                matches!(report.volume, Volume::Data(lineage) if lineage.is_compatible(self.lineage))
                    && report.server.as_ref().is_none_or(|other| !self.has_caught_up(ordinal, other))
            })
        };
        let outside = || {
            (0..sizes.desired.max(sizes.replicas))
                .filter(|&pod| self.server.member_of(self.names, pod).is_none())
        };
        if outside().count() < self.server.voters().count() {
            return None;
        }
        outside().find(is_unheard)
    }

    /// Whether a server has found a leader since this process started, and has not learned of a
    /// later membership from it. A joining server learns of its own addition late, so no other
    /// report shows that it is still outside the membership.
    fn has_caught_up(&self, ordinal: u8, other: &ServerState) -> bool {
        other.is_serving
            && self.freshness.is_fresh(ordinal)
            && !other.members.is_empty()
            && other.version <= self.server.version
    }

    fn later(&self) -> impl Iterator<Item = (u8, &ServerState)> {
        self.poll.servers().filter_map(|(ordinal, lineage, other)| {
            let is_same_cluster =
                lineage.is_compatible(self.lineage) && other.cluster == self.server.cluster;
            let has_other_voters = !other
                .voters()
                .map(|voter| voter.id)
                .eq(self.server.voters().map(|voter| voter.id));
            (is_same_cluster && has_other_voters && other.version > self.server.version)
                .then_some((ordinal, other))
        })
    }
}

/// Tracks which pods' reports of a leader are newer than this process.
///
/// A server notices the loss of its leader late, and a stalled pod repeats its last report. So a
/// pod that has served in the same epoch in all its reports may refer to the process that ran here
/// before the restore.
#[derive(Clone, Debug, Default)]
pub(crate) struct Freshness([Sighting; SIZE_MAX as usize]);

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Sighting {
    #[default]
    Unseen,
    AlwaysServing {
        epoch: u64,
    },
    Fresh,
}

impl Freshness {
    pub(crate) fn record(&mut self, poll: &Poll) {
        for (ordinal, report) in poll.reports() {
            let sighting = &mut self.0[usize::from(ordinal)];
            let latest = match &report.server {
                Some(server) if server.is_serving => {
                    Sighting::AlwaysServing { epoch: server.position.0 }
                }
                _ => Sighting::Fresh,
            };
            *sighting = if [Sighting::Unseen, latest].contains(sighting) {
                latest
            } else {
                Sighting::Fresh
            };
        }
    }

    fn is_fresh(&self, ordinal: u8) -> bool {
        self.0.get(usize::from(ordinal)) == Some(&Sighting::Fresh)
    }
}
