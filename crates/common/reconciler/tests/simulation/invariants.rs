//! Compares the pods' decisions with the true state of the model.
//!
//! Two clusters may admit clients at once only in these cases:
//!
//! - The stale leader has not yet completed a poll that reached a recovered pod, or a majority of
//!   the later membership.
//! - Their lineages are unrelated: separate bootstraps, separate recoveries of one cluster, or more
//!   than four recoveries apart.
//! - A fork has changed its own membership, so that the versions no longer order the two. Either
//!   side may then be stopped.
//!
//! The member of a pod in the Service may be removed only during faults, and only if the leader saw
//! it as disconnected or as a learner, got no report from it, or got one from before the pod
//! returned to the Service.

use super::cluster::{History, Seat, voters};
use super::world::World;
use reconciler::{Action, Change, Probe, ServerState};
use std::collections::BTreeMap;
use std::time::Duration;

/// Number of recoveries that a lineage remembers.
const ANCESTORS_MAX: usize = 4;
/// Minimum time for which a restarted sole member waits for the membership of a pod that has
/// responded.
const GATE_PERIOD: Duration = Duration::from_secs(10);

/// The facts behind the reports that a process has received.
#[derive(Debug, Default)]
pub struct Knowledge {
    started_at: Duration,
    has_admitted: bool,
    polling: BTreeMap<u8, Sighting>,
    /// The last complete poll.
    polled: BTreeMap<u8, Sighting>,
}

#[derive(Debug)]
struct Sighting {
    history: usize,
    /// `None` without a running server.
    version: Option<u64>,
    is_excluded: bool,
    is_endpoint: bool,
}

impl Knowledge {
    pub fn new(started_at: Duration) -> Knowledge {
        Knowledge { started_at, ..Knowledge::default() }
    }

    pub fn history_of(&self, ordinal: u8) -> usize {
        self.polled[&ordinal].history
    }
}

impl World {
    /// A restore changes a volume after its pod has reported, which no decision can foresee.
    pub fn check_unless_restored(&self, holds: bool, violation: &str) {
        self.check(holds || self.has_restored, violation);
    }

    pub fn record_probe(&mut self, ordinal: u8, target: u8, probe: &Probe) {
        let slot = self.slot(target);
        if let (Probe::Responded(report), Some(data)) = (probe, &slot.data)
            && report.host == self.names.host(target)
        {
            let sighting = Sighting {
                history: data.history,
                version: report.server.as_ref().map(|server| server.version),
                is_excluded: report.is_excluded,
                is_endpoint: self.now < slot.endpoint_until,
            };
            self.knowledge(ordinal).polling.insert(target, sighting);
        }
    }

    pub fn check_round(
        &mut self,
        ordinal: u8,
        server: Option<&ServerState>,
        action: Option<&Action>,
    ) {
        let knowledge = self.knowledge(ordinal);
        knowledge.polled = std::mem::take(&mut knowledge.polling);
        self.check_gate(ordinal, server);

        let slot = self.slot(ordinal);
        let (Some(data), Some(process), Some(server)) = (&slot.data, &slot.process, server) else {
            return;
        };
        let polled = &process.knowledge.polled;
        let saw_recovery = polled
            .values()
            .any(|other| !other.is_excluded && self.supersedes(other.history, data.history));
        let saw_later = server.is_confirmed && self.saw_later_quorum(ordinal, server);
        let stops = action == Some(&Action::Restart) && !process.pod.admits_clients();
        self.check(!saw_recovery || stops, "a superseded server continues");
        self.check(!saw_later || stops, "an old volume serves a second cluster");

        if slot.marks.outdated_by.is_some() {
            let is_fork = self.histories[data.history].forked_at.is_some();
            self.check(
                is_fork || self.has_diverged(data.history),
                "the current cluster was marked outdated",
            );
        } else if stops && server.is_confirmed {
            self.check(
                self.is_superseded(data.history),
                "the leader of the current cluster was stopped",
            );
        }

        let removed = match action {
            Some(Action::Change { change: Change::Remove { id }, .. }) => Some(*id),
            Some(Action::Change { change: Change::Leave { .. }, .. }) => Some(server.id),
            _ => None,
        };
        let removed = server.voters().find(|member| Some(member.id) == removed && member.is_active);
        let sighting = removed.and_then(|member| polled.get(&self.names.ordinal(&member.host)?));
        self.check(
            sighting.is_none_or(|pod| !pod.is_endpoint),
            "the leader chose to remove a pod in the Service",
        );

        self.events.extend(saw_recovery.then_some("superseded"));
        self.events.extend(saw_later.then_some("outdated"));
    }

    /// Checks the moment at which a process opens its client ports.
    pub fn check_gate(&mut self, ordinal: u8, server: Option<&ServerState>) {
        let slot = self.slot(ordinal);
        let process = slot.process.as_ref().unwrap();
        let admits = process.pod.admits_clients();

        if let (Some(data), Some(server), false) =
            (&slot.data, server, process.knowledge.has_admitted)
        {
            let is_stale = data.is_rolled_back || self.histories[data.history].forked_at.is_some();
            let is_early =
                server.members.len() == 1 && self.now < process.knowledge.started_at + GATE_PERIOD;
            let is_later = |other: u8| {
                let is_older_process =
                    self.slot(other).process.as_ref().is_some_and(|other| {
                        other.knowledge.started_at < process.knowledge.started_at
                    });
                is_older_process
                    && self.running(other).is_some_and(|theirs| {
                        process
                            .knowledge
                            .polled
                            .get(&other)
                            .is_some_and(|sighting| sighting.history == theirs.history)
                            && theirs.lineage == data.lineage
                            && theirs.known_version > server.version
                            && self.leader(theirs.history) == Some(other)
                    })
            };
            let is_sole = server.voters().any(|member| member.id == server.id);
            let must_wait = is_stale
                && (self.saw_later_quorum(ordinal, server)
                    || is_early && is_sole && (0..process.pod.report().size).any(is_later));
            self.check(!(must_wait && admits), "an old volume serves a second cluster");
            self.events.extend(must_wait.then_some("gate holds"));
        }
        self.knowledge(ordinal).has_admitted |= admits;
    }

    pub fn check_removal(&mut self, leader: u8, seat: &Seat, is_intact: bool, size: u8) {
        // The learner may have been promoted since the decision.
        let observed = self.slot(leader).process.as_ref().unwrap().pod.report().server.unwrap();
        let was_learner =
            observed.members.iter().any(|member| member.id == seat.id && !member.is_voter);
        self.check_unless_restored(
            !is_intact || was_learner || seat.ordinal >= size,
            "a voter with its data was removed below the desired size",
        );
        self.check(
            !self.is_calm || self.now >= self.slot(seat.ordinal).endpoint_until,
            "a pod in the Service was removed",
        );

        self.events.push(match is_intact {
            false => "replace",
            true if was_learner => "displace",
            true if self.is_calm => "drained",
            true => "remove surplus",
        });
    }

    /// Applies once the pods have had time to poll each other.
    pub fn check_single_cluster(&self) {
        let admits = |leader| {
            self.slot(leader).process.as_ref().is_some_and(|process| process.pod.admits_clients())
        };
        let serving: Vec<usize> = (0..self.histories.len())
            .filter(|&history| self.leader(history).is_some_and(admits))
            .collect();
        for &one in &serving {
            for &other in serving.iter().filter(|&&other| other != one) {
                self.check(!self.supersedes(one, other), "a superseded server continues");
                let is_fork = self.histories[one].lineage == self.histories[other].lineage;
                self.check(
                    !is_fork || self.has_diverged(one),
                    "an old volume serves a second cluster",
                );
            }
        }
    }

    pub fn is_superseded(&self, history: usize) -> bool {
        (0..self.histories.len()).any(|other| self.supersedes(other, history))
    }

    fn supersedes(&self, one: usize, other: usize) -> bool {
        self.histories[one]
            .abandoned
            .iter()
            .rev()
            .take(ANCESTORS_MAX)
            .any(|&id| id == self.histories[other].lineage.id)
    }

    fn has_diverged(&self, history: usize) -> bool {
        self.relatives(history)
            .any(|(_, other)| other.forked_at.is_some_and(|version| version != other.version))
    }

    /// Whether a majority of a later membership, with other voters, reported it in the last poll.
    fn saw_later_quorum(&self, ordinal: u8, server: &ServerState) -> bool {
        let slot = self.slot(ordinal);
        let polled = &slot.process.as_ref().unwrap().knowledge.polled;
        self.relatives(slot.data.as_ref().unwrap().history).any(
            |(index, History { seats, version, .. })| {
                let has_reported = |seat: &&Seat| {
                    polled
                        .get(&seat.ordinal)
                        .is_some_and(|pod| (pod.history, pod.version) == (index, Some(*version)))
                };
                let is_own = |seat: &&Seat| server.voters().any(|member| member.id == seat.id);
                // The last seat may have been a learner's at the time of the reports.
                let differs = voters(&seats[..seats.len() - 1]).any(|seat| !is_own(&seat))
                    || voters(seats).filter(is_own).count() < server.voters().count();
                *version > server.version
                    && differs
                    && 2 * voters(seats).filter(has_reported).count() > voters(seats).count()
            },
        )
    }

    fn relatives(&self, history: usize) -> impl Iterator<Item = (usize, &History)> {
        self.histories
            .iter()
            .enumerate()
            .filter(move |(_, other)| other.lineage == self.histories[history].lineage)
    }

    fn knowledge(&mut self, ordinal: u8) -> &mut Knowledge {
        &mut self.slots[usize::from(ordinal)].process.as_mut().unwrap().knowledge
    }
}
