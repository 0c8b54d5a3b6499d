//! Decides whether one member may continue alone after a majority has lost its volumes.

use crate::{Lineage, Member, PodNames, Poll, Sizes, Volume};
use alloc::format;
use alloc::string::String;
use core::cmp::Reverse;

/// Why a recovery is unsafe or unnecessary. Each value is an ordinal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RecoveryRejection {
    /// A pod serves clients.
    HasLeader(u8),
    /// No running server has data.
    NoSurvivor,
    /// A pod may have later data, or know a later membership.
    Silent(u8),
    /// Too few pods report an empty volume to rule out a quorum.
    QuorumPossible,
    /// Another pod has later data.
    BetterSurvivor(u8),
}

/// Checks a recovery on the pod `ordinal` against two consecutive polls. Returns the history that the recovery continues.
pub fn check_recovery(
    names: &PodNames,
    ordinal: u8,
    sizes: Sizes,
    [earlier, poll]: [&Poll; 2],
) -> Result<Lineage, RecoveryRejection> {
    let survivor = best_survivor(names, sizes, earlier, poll)?;
    let own = poll.servers().find(|&(other, ..)| other == ordinal && other == survivor);
    own.map(|(_, lineage, _)| lineage).ok_or(RecoveryRejection::BetterSurvivor(survivor))
}

pub(crate) fn best_survivor(names: &PodNames, sizes: Sizes, earlier: &Poll, poll: &Poll) -> Result<u8, RecoveryRejection> {
    if let Some((ordinal, ..)) = poll.servers().find(|(_, _, server)| server.is_serving) {
        return Err(RecoveryRejection::HasLeader(ordinal));
    }
    let starting = poll.reports().filter(|(_, report)| matches!(report.volume, Volume::Data(_)) && report.server.is_none());
    if let Some(ordinal) = poll.silent(sizes).chain(starting.map(|(ordinal, _)| ordinal)).next() {
        return Err(RecoveryRejection::Silent(ordinal));
    }
    // A server that has just joined knows no member. One that follows from outside the membership may have the latest data.
    let candidates = poll.servers().filter(|(_, _, server)| !server.members.is_empty());
    let best = candidates.max_by_key(|&(ordinal, _, server)| (server.position, Reverse(ordinal)));
    let (survivor, _, server) = best.ok_or(RecoveryRejection::NoSurvivor)?;
    let is_lost = |member: &&Member| names.ordinal(&member.host).is_some_and(|ordinal| poll.stayed_empty(earlier, ordinal));
    if 2 * server.voters().filter(is_lost).count() < server.voters().count() {
        return Err(RecoveryRejection::QuorumPossible);
    }
    Ok(survivor)
}

impl RecoveryRejection {
    pub fn describe(self, names: &PodNames) -> String {
        match self {
            RecoveryRejection::HasLeader(ordinal) => {
                format!(
                    "{} has a leader, so the cluster has a quorum and replaces lost members automatically",
                    names.pod(ordinal)
                )
            }
            RecoveryRejection::NoSurvivor => "no running member has data. Start one, or restore a backup".into(),
            RecoveryRejection::Silent(ordinal) => format!(
                "{} does not report its data, which may be the latest. Start it, or delete its volume claim and the pod if the \
                 volume is lost",
                names.pod(ordinal)
            ),
            RecoveryRejection::QuorumPossible => {
                "too few pods report an empty volume, so the others may still form a quorum. Start \
                 them, or delete the volume claim and the pod of each lost member"
                    .into()
            }
            RecoveryRejection::BetterSurvivor(ordinal) => {
                format!("{} has the latest data. Run the command there", names.pod(ordinal))
            }
        }
    }
}
