//! Decides whether one member may continue alone after a majority has lost its volumes.

use crate::{Lineage, Member, PodNames, Poll, Report, ServerState, Sizes};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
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
    /// The running servers have different histories, whose positions cannot be compared.
    MixedHistories,
    /// Too few pods report an empty volume to rule out a quorum.
    QuorumPossible,
    /// The same, and a member's pod does not exist.
    DeletedPod(u8),
    /// Another pod has later data.
    BetterSurvivor(u8),
}

/// Checks a recovery on the pod `ordinal` against two consecutive polls. Returns the history that
/// the recovery continues.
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

pub(crate) fn best_survivor(
    names: &PodNames,
    sizes: Sizes,
    earlier: &Poll,
    poll: &Poll,
) -> Result<u8, RecoveryRejection> {
    if let Some((ordinal, ..)) = poll.servers().find(|(_, _, server)| server.is_serving) {
        return Err(RecoveryRejection::HasLeader(ordinal));
    }
    let is_starting = |server: &ServerState| server.members.is_empty() && server.position != (0, 0);
    let starting = poll.lineages().filter(|(_, _, report)| {
        !report.is_excluded && report.server.as_ref().is_none_or(is_starting)
    });
    if let Some(ordinal) = poll.silent(sizes).chain(starting.map(|(ordinal, ..)| ordinal)).next() {
        return Err(RecoveryRejection::Silent(ordinal));
    }
    // A server that has just joined knows no member. One that follows from outside the membership
    // may have the latest data.
    let candidates = poll.servers().filter(|(_, _, server)| !server.members.is_empty());
    let best = candidates.max_by_key(|&(ordinal, _, server)| (server.position, Reverse(ordinal)));
    let (survivor, lineage, server) = best.ok_or(RecoveryRejection::NoSurvivor)?;
    if poll.servers().any(|(_, other, _)| !other.is_compatible(lineage)) {
        return Err(RecoveryRejection::MixedHistories);
    }
    let is_lost = |ordinal| {
        let is_foreign = |(other, theirs, report): (u8, Lineage, &Report)| {
            other == ordinal && report.is_excluded && !theirs.is_compatible(lineage)
        };
        poll.stayed_empty(earlier, ordinal) || poll.lineages().any(is_foreign)
    };
    let can_have_quorum = |members: &Vec<Member>| {
        let voters = || members.iter().filter(|member| member.is_voter);
        2 * voters().filter(|member| names.ordinal(&member.host).is_some_and(is_lost)).count()
            < voters().count()
    };
    // A pending membership differs by one member, so if it has no quorum, the current one has none
    // without this survivor.
    if [&server.members].into_iter().chain(&server.pending).all(can_have_quorum) {
        let deleted = server
            .surplus(names, 0)
            .map(|(ordinal, _)| ordinal)
            .filter(|&ordinal| poll.report(ordinal).is_none());
        return Err(deleted
            .max()
            .map_or(RecoveryRejection::QuorumPossible, RecoveryRejection::DeletedPod));
    }
    Ok(survivor)
}

impl RecoveryRejection {
    pub fn describe(self, names: &PodNames) -> String {
        match self {
            RecoveryRejection::HasLeader(ordinal) => {
                format!(
                    "{} has a leader, so the cluster has a quorum and replaces lost members \
                     automatically",
                    names.pod(ordinal)
                )
            }
            RecoveryRejection::NoSurvivor => {
                "no running member has data. Start one, or restore a backup".into()
            }
            RecoveryRejection::Silent(ordinal) => format!(
                "{} does not report its data, which may be the latest. Start it. If its volume is \
                 lost, name the pod with --lost",
                names.pod(ordinal)
            ),
            RecoveryRejection::QuorumPossible => {
                "too few pods report an empty volume, so the others may still form a quorum. Start \
                 them, or delete the volume claim and the pod of each lost member"
                    .into()
            }
            RecoveryRejection::MixedHistories => {
                "the pods have the data of different clusters. Decide which to keep, and delete \
                 the volume claims and pods that have the other"
                    .into()
            }
            RecoveryRejection::DeletedPod(ordinal) => format!(
                "{} is a member, but its pod does not exist. Scale to {} replicas, and scale down \
                 only through `quorate pod wait`",
                names.pod(ordinal),
                ordinal + 1
            ),
            RecoveryRejection::BetterSurvivor(ordinal) => {
                format!("{} has the latest data. Run the command there", names.pod(ordinal))
            }
        }
    }
}
