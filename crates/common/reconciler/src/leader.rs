//! The leader's choice of the next membership change.

use crate::attempts::Attempts;
use crate::{Admission, Lineage, Member, PodNames, Poll, ServerState, Volume};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

/// Time for which each of several pods is admitted in turn.
const ADMISSION_SECONDS: u64 = 5;

/// How a product lets a new server catch up before it votes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Joining {
    /// etcd: the server is added as a learner whose ID is its ticket, and is promoted automatically
    /// (DESIGN: learner first).
    AsLearner,
    /// ZooKeeper: the server follows the leader from outside the membership, and is then added
    /// under its fixed ID.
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
    /// Removes the leader itself. A product that needs to first transfers leadership to
    /// `successor`.
    Leave {
        successor: u64,
    },
}

/// The inputs of a leader whose membership was confirmed, and unchanged, both before and after the
/// poll.
///
/// The confirmation before shows that an empty pod lost its volume after its member was added. The
/// one after shows that no earlier process of an empty pod can still be added.
pub(crate) struct Leader<'a> {
    pub(crate) names: &'a PodNames,
    pub(crate) joining: Joining,
    pub(crate) size: u8,
    pub(crate) lineage: Lineage,
    pub(crate) server: &'a ServerState,
    pub(crate) poll: &'a Poll,
}

impl Leader<'_> {
    /// Restores redundancy first, and shrinks last. A change that has failed waits for the others.
    pub(crate) fn change(&self, now: Duration, attempts: &mut Attempts) -> Option<Change> {
        let learner = self.learner();
        let additions = self.additions().filter(|_| learner.is_none());
        // A learner has no vote, so removing it costs only its progress.
        let overdue = learner.filter(|learner| {
            attempts.is_overdue(now, learner) && self.additions().next().is_some()
        });
        let displacement = overdue.map(|learner| Change::Remove { id: learner.id });
        attempts.choose(
            self.removals_of_lost()
                .chain(additions)
                .chain(displacement)
                .chain(self.remove_surplus()),
        )
    }

    /// Names what the remaining changes wait for.
    pub(crate) fn obstacle(&self) -> Option<String> {
        if let Some((ordinal, report)) =
            self.poll.reports().find(|(_, report)| report.size != self.size)
        {
            return Some(format!(
                "{} has the size {}, and the leader has {}",
                self.names.pod(ordinal),
                report.size,
                self.size
            ));
        }
        if let Some(learner) = self.learner() {
            return Some(format!("{} must catch up first", learner.host));
        }
        if let Some((ordinal, _)) = self
            .server
            .surplus(self.names, self.size)
            .find(|&(ordinal, _)| self.is_in_service(ordinal))
        {
            return Some(format!(
                "{} must leave the Service first, which needs a ready pod that stays",
                self.names.pod(ordinal)
            ));
        }
        self.server
            .voters()
            .find(|member| !member.is_active)
            .map(|member| format!("{} is not connected", member.host))
    }

    /// The empty pod that may start its server.
    pub(crate) fn admission(&self, now: Duration) -> Option<Admission> {
        let admissions = self.wanted().filter_map(|ordinal| {
            let ticket = self.poll.ticket(ordinal)?;
            let member = self.server.member_of(self.names, ordinal);
            let is_admitted = match self.joining {
                Joining::AsLearner => member.is_some_and(|member| member.id == ticket),
                Joining::AsFollower => member.is_none(),
            };
            is_admitted.then_some(Admission { ordinal, ticket })
        });
        let admissions: Vec<Admission> = admissions.collect();
        let turn = (now.as_secs() / ADMISSION_SECONDS).checked_rem(admissions.len() as u64)?;
        Some(admissions[turn as usize])
    }

    fn removals_of_lost(&self) -> impl Iterator<Item = Change> {
        self.poll.reports().filter_map(|(ordinal, _)| {
            let ticket = self.poll.ticket(ordinal)?;
            let member = self.server.member_of(self.names, ordinal)?;
            // An active member has its data: the report came from an abandoned pod of the same
            // name.
            let is_lost = member.id != ticket && !member.is_active;
            (is_lost && self.has_quorum(|other| other != member))
                .then_some(Change::Remove { id: member.id })
        })
    }

    /// etcd has room for one learner.
    fn learner(&self) -> Option<&Member> {
        if self.joining != Joining::AsLearner {
            return None;
        }
        let is_catching_up =
            |member: &&Member| !member.is_voter && self.names.ordinal(&member.host).is_some();
        self.server.members.iter().find(is_catching_up)
    }

    fn additions(&self) -> impl Iterator<Item = Change> {
        self.wanted()
            .filter(|&ordinal| self.server.member_of(self.names, ordinal).is_none())
            .filter_map(|ordinal| {
                let report = self.poll.report(ordinal)?;
                let id = match (self.joining, report.volume) {
                    (Joining::AsLearner, Volume::Empty { ticket }) => ticket,
                    (Joining::AsFollower, Volume::Data(lineage))
                        if lineage.is_compatible(self.lineage) =>
                    {
                        report.server.as_ref().filter(|server| server.is_serving)?.id
                    }
                    _ => return None,
                };
                Some(Change::Add { id, host: self.names.host(ordinal) })
            })
    }

    fn remove_surplus(&self) -> Option<Change> {
        let size = self.sizes().fold(self.size, u8::max);
        let (ordinal, member) = self
            .server
            .surplus(self.names, size)
            .max_by_key(|&(ordinal, member)| (!member.is_active, ordinal))?;
        if member.is_active && self.is_in_service(ordinal) {
            return None;
        }

        let stays =
            |member: &Member| self.names.ordinal(&member.host).is_none_or(|ordinal| ordinal < size);
        // Removing an active voter costs redundancy, so the members that stay must be able to
        // continue alone.
        if member.is_voter
            && !(self.has_quorum(|other| other != member)
                && (!member.is_active || self.has_quorum(stays)))
        {
            return None;
        }
        if member.id != self.server.id {
            return Some(Change::Remove { id: member.id });
        }
        Some(Change::Leave {
            successor: self.server.voters().find(|member| member.is_active && stays(member))?.id,
        })
    }

    fn is_in_service(&self, ordinal: u8) -> bool {
        self.poll.report(ordinal).is_some_and(|report| report.is_in_service)
    }

    /// The ordinals that all pods want. While the pods disagree about a member, it is neither added
    /// nor removed.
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
