//! The leader's choice of the next membership change.

use crate::{Admission, Lineage, Member, PodNames, Poll, ServerState, Volume};
use alloc::string::String;

/// How a product lets a new server catch up before it votes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Joining {
    /// etcd: the server is added as a learner whose ID is its ticket, and is promoted automatically (DESIGN 24).
    AsLearner,
    /// ZooKeeper: the server follows the leader from outside the membership, and is then added under its fixed ID.
    AsFollower,
}

/// A membership change. It applies only to the membership version that it was decided on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Change {
    Add {
        id: u64,
        host: String,
    },
    Remove {
        id: u64,
    },
    /// Removes the leader itself. A product that needs to first transfers leadership to `successor`.
    Leave {
        successor: u64,
    },
}

/// The inputs of a leader whose membership was confirmed, and unchanged, both before and after the poll.
///
/// The confirmation before shows that an empty pod lost its volume after its member was added. The one after shows that no earlier
/// process of an empty pod can still be added.
pub(crate) struct Leader<'a> {
    pub(crate) names: &'a PodNames,
    pub(crate) joining: Joining,
    pub(crate) size: u8,
    pub(crate) lineage: Lineage,
    pub(crate) server: &'a ServerState,
    pub(crate) poll: &'a Poll,
}

impl Leader<'_> {
    /// Restores redundancy first, and shrinks last.
    pub(crate) fn change(&self) -> Option<Change> {
        self.remove_lost().or_else(|| self.add()).or_else(|| self.remove_surplus())
    }

    /// The empty pod that may start its server.
    pub(crate) fn admission(&self) -> Option<Admission> {
        self.wanted().find_map(|ordinal| {
            let (ticket, member) = (self.poll.ticket(ordinal)?, self.server.member_of(self.names, ordinal));
            let is_admitted = match self.joining {
                Joining::AsLearner => member.is_some_and(|member| member.id == ticket),
                Joining::AsFollower => member.is_none(),
            };
            is_admitted.then_some(Admission { ordinal, ticket })
        })
    }

    fn remove_lost(&self) -> Option<Change> {
        self.poll.reports().find_map(|(ordinal, _)| {
            let (ticket, member) = (self.poll.ticket(ordinal)?, self.server.member_of(self.names, ordinal)?);
            // An active member has its data: the report came from an abandoned pod of the same name.
            let is_lost = member.id != ticket && !member.is_active;
            (is_lost && self.has_quorum(|other| other != member)).then_some(Change::Remove { id: member.id })
        })
    }

    fn add(&self) -> Option<Change> {
        let is_catching_up = |member: &Member| !member.is_voter && self.names.ordinal(&member.host).is_some();
        if self.joining == Joining::AsLearner && self.server.members.iter().any(is_catching_up) {
            return None;
        }
        self.wanted().filter(|&ordinal| self.server.member_of(self.names, ordinal).is_none()).find_map(|ordinal| {
            let report = self.poll.report(ordinal)?;
            let id = match (self.joining, report.volume) {
                (Joining::AsLearner, Volume::Empty { ticket }) => ticket,
                (Joining::AsFollower, Volume::Data(lineage)) if lineage.is_compatible(self.lineage) => {
                    report.server.as_ref().filter(|server| server.is_serving)?.id
                }
                _ => return None,
            };
            Some(Change::Add { id, host: self.names.host(ordinal) })
        })
    }

    fn remove_surplus(&self) -> Option<Change> {
        let size = self.sizes().fold(self.size, u8::max);
        let (_, member) = self.server.surplus(self.names, size).max_by_key(|&(ordinal, member)| (!member.is_active, ordinal))?;
        let stays = |member: &Member| self.names.ordinal(&member.host).is_none_or(|ordinal| ordinal < size);
        // Removing an active voter costs redundancy, so the members that stay must be able to continue alone.
        if member.is_voter && !(self.has_quorum(|other| other != member) && (!member.is_active || self.has_quorum(stays))) {
            return None;
        }
        if member.id != self.server.id {
            return Some(Change::Remove { id: member.id });
        }
        Some(Change::Leave { successor: self.server.voters().find(|member| member.is_active && stays(member))?.id })
    }

    /// The ordinals that all pods want. While the pods disagree about a member, it is neither added nor removed.
    fn wanted(&self) -> impl Iterator<Item = u8> {
        0..self.sizes().fold(self.size, u8::min)
    }

    fn sizes(&self) -> impl Iterator<Item = u8> {
        self.poll.reports().map(|(_, report)| report.size)
    }

    /// Whether a majority of the selected voters is active.
    fn has_quorum(&self, is_selected: impl Fn(&Member) -> bool) -> bool {
        let voters = || self.server.voters().filter(|member| is_selected(member));
        2 * voters().filter(|member| member.is_active).count() > voters().count()
    }
}
