//! The state and the decisions of one pod's process.

use crate::attempts::Attempts;
use crate::leader::Leader;
use crate::outdated::{Comparison, Freshness};
use crate::recovery::best_survivor;
use crate::rivals::{Rival, has_no_rival};
use crate::traffic::{Drain, Gate};
use crate::{
    Admission, Change, Joining, Lineage, Member, PodNames, Poll, RecoveryRejection, Report,
    SIZE_MAX, ServerState, Sizes, Volume, Wait,
};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::time::Duration;

/// What the process must do next.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Action {
    /// Start the server. A new lineage must be durable first.
    Start(Start),
    /// Propose a change to this membership version, and wait for the outcome before the next round.
    Change { change: Change, version: u64 },
    /// Stop the server, and start a new process, which decides again.
    Restart,
    /// Move the data out of the way, and start a new process.
    SetDataAside,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Start {
    /// Create a cluster of this member alone.
    Bootstrap(Lineage),
    /// Join the members at `hosts`, of which the first leads.
    Join { lineage: Lineage, hosts: Vec<String> },
    /// Continue with the volume's data.
    Resume,
}

/// What a pod remembers about its volume's data. Store a change before the round's action.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Marks {
    /// The cluster is new, and has not reached its size yet.
    pub is_forming: bool,
    /// Another cluster has been seen with a leader, or a recovery has replaced this one.
    pub is_foreign: bool,
    /// The pod that has shown this volume to be an old copy.
    pub outdated_by: Option<u8>,
}

/// One process of a pod.
#[derive(Clone, Debug)]
pub struct Pod {
    names: PodNames,
    ordinal: u8,
    joining: Joining,
    sizes: Sizes,
    volume: Volume,
    marks: Marks,
    is_started: bool,
    /// The latest observation.
    server: Option<ServerState>,
    /// The observation that ended the last round, if a quorum confirmed it.
    confirmed: Option<ServerState>,
    poll: Poll,
    freshness: Freshness,
    admission: Option<Admission>,
    attempts: Attempts,
    obstacle: Option<String>,
    /// Why the previous round's change failed.
    failure: Option<String>,
    gate: Gate,
    drain: Drain,
}

impl Pod {
    /// `marks` apply only to a volume with data.
    pub fn new(
        names: PodNames,
        ordinal: u8,
        joining: Joining,
        sizes: Sizes,
        volume: Volume,
        marks: Marks,
    ) -> Pod {
        let marks = if matches!(volume, Volume::Data(_)) { marks } else { Marks::default() };
        let poll = Poll::default();
        let is_new = matches!(volume, Volume::Empty { .. });
        Pod {
            names,
            ordinal,
            joining,
            sizes,
            volume,
            marks,
            is_started: false,
            server: None,
            confirmed: None,
            poll,
            freshness: Freshness::default(),
            admission: None,
            attempts: Attempts::default(),
            obstacle: None,
            failure: None,
            gate: if is_new {
                Gate::Open
            } else {
                Gate::Closed { wait: Wait::Starting, since: None, newer_pod_seen: None }
            },
            drain: Drain::NotStarted,
        }
    }

    pub fn marks(&self) -> Marks {
        self.marks
    }

    /// Updates the readiness during a poll, which takes seconds if a pod is unreachable.
    pub fn observe(&mut self, now: Duration, server: Option<ServerState>) {
        self.server = server;
        if let (Volume::Data(lineage), Some(server)) = (self.volume, &self.server) {
            let comparison = Comparison {
                names: &self.names,
                lineage,
                server,
                poll: &self.poll,
                freshness: &self.freshness,
            };
            self.gate.update(now, self.sizes, &comparison);
        }
    }

    /// Whether the server may open its client ports.
    pub fn admits_clients(&self) -> bool {
        matches!(self.gate, Gate::Open) && !self.must_stop()
    }

    /// Whether the server must send its clients to other pods, because its member is about to be
    /// removed.
    pub fn dismisses_clients(&self) -> bool {
        matches!(self.drain, Drain::Disconnecting(_) | Drain::Complete)
    }

    /// Records why an [`Action::Change`] failed, for the pods that wait for it.
    pub fn on_change_failed(&mut self, reason: String) {
        self.failure = Some(reason);
    }

    /// Whether the next round needs the pods' reports, and a leader's confirmation. A settled
    /// cluster causes no traffic.
    pub fn needs_poll(&self) -> bool {
        let Some(server) = &self.server else { return true };
        let is_settled = |ordinal| {
            server
                .member_of(&self.names, ordinal)
                .is_some_and(|member| member.is_voter && member.is_active)
        };
        let has_work = !(0..self.sizes.desired).all(is_settled)
            || server.surplus(&self.names, self.sizes.desired).next().is_some();
        self.wait().is_some() || self.ordinal >= self.sizes.desired || server.is_leader && has_work
    }

    /// Completes a round. `server` must have been observed after `poll`, which includes this pod's
    /// own report. `now` is monotonic.
    pub fn step(
        &mut self,
        now: Duration,
        sizes: Sizes,
        poll: Poll,
        server: Option<ServerState>,
    ) -> Option<Action> {
        let earlier_poll = core::mem::replace(&mut self.poll, poll);
        let earlier_server = core::mem::replace(
            &mut self.confirmed,
            server.clone().filter(|server| server.is_confirmed),
        );
        self.sizes = sizes;
        self.admission = None;
        self.obstacle = None;
        self.freshness.record(&self.poll);
        self.observe(now, server);
        self.drain.update(now, self.ordinal, sizes, &self.poll);

        if self.poll.is_empty() {
            self.attempts = Attempts::default();
        }
        if self
            .server
            .as_ref()
            .is_some_and(|server| server.voters().count() >= usize::from(sizes.desired))
        {
            self.marks.is_forming = false;
        }

        match self.volume {
            Volume::Empty { ticket } => self.on_empty(ticket, &earlier_poll).map(Action::Start),
            Volume::Data(lineage) => self.on_data(now, lineage, earlier_server.as_ref()),
        }
    }

    pub fn report(&self) -> Report {
        Report {
            host: self.names.host(self.ordinal),
            size: self.sizes.desired,
            volume: self.volume,
            server: self.server.clone(),
            admission: self.admission,
            is_forming: self.marks.is_forming,
            is_excluded: self.is_excluded(),
            // An unready pod counts too: the Service notices an election or a restart late, and the
            // pod may be ready again by then.
            is_in_service: matches!(self.volume, Volume::Data(_)) && self.drain != Drain::Complete,
            obstacle: self.obstacle.clone(),
            problem: self.problem(),
        }
    }

    /// Describes [`Pod::wait`], and what the leader waits for if this pod waits for the leader.
    pub fn problem(&self) -> Option<String> {
        let wait = self.wait()?;
        let text = wait.describe(&self.names);
        Some(match (wait, self.poll.obstacle()) {
            (Wait::Admission { .. } | Wait::CatchingUp | Wait::Forming { .. }, Some(obstacle)) => {
                format!("{text}; {obstacle}")
            }
            _ => text,
        })
    }

    /// Why the pod is not ready.
    pub fn wait(&self) -> Option<Wait> {
        if self.ordinal >= self.sizes.desired && !self.is_serving_voter() {
            return Some(Wait::Surplus { size: self.sizes.desired });
        }
        if let Some(newer_pod) = self.marks.outdated_by {
            return Some(Wait::Outdated { newer_pod });
        }
        if self.is_serving_voter() && !self.marks.is_foreign {
            return match &self.gate {
                Gate::Closed { wait, .. } => Some(wait.clone()),
                Gate::Open if self.drain != Drain::NotStarted => {
                    Some(Wait::Draining { size: self.sizes.desired })
                }
                Gate::Open => {
                    self.marks.is_forming.then_some(Wait::Forming { size: self.sizes.desired })
                }
            };
        }
        if let Volume::Data(lineage) = self.volume {
            let is_pod = |member: &Member| self.names.ordinal(&member.host).is_some();
            match (&self.server, Rival::find(lineage, &self.poll)) {
                (_, Some(Rival::Recovered(survivor) | Rival::RecoveredLeader(survivor))) => {
                    return Some(Wait::Superseded { survivor });
                }
                _ if self.marks.is_foreign => return Some(Wait::ForeignData),
                (None, _) => return Some(Wait::Starting),
                (Some(server), _) if server.is_serving => return Some(Wait::CatchingUp),
                (Some(server), _)
                    if !server.members.is_empty() && !server.members.iter().any(is_pod) =>
                {
                    return Some(Wait::Relocated { host: server.members[0].host.clone() });
                }
                _ if self.poll.is_empty() => return Some(Wait::NoLeader { silent: Vec::new() }),
                _ => {}
            }
        }
        let is_empty = matches!(self.volume, Volume::Empty { .. });
        let has_data = self.poll.lineages().next().is_some();
        Some(
            match (
                self.poll.leaders().next(),
                best_survivor(&self.names, self.sizes, &self.poll, &self.poll),
            ) {
                (Some((leader, ..)), _) if is_empty => Wait::Admission { leader },
                (Some(_), _) => Wait::CatchingUp,
                (None, Ok(survivor)) => Wait::MajorityLost { survivor },
                (None, Err(_)) if is_empty && !has_data => {
                    Wait::Bootstrap { silent: self.poll.silent(self.sizes).collect() }
                }
                (None, Err(RecoveryRejection::DeletedPod(ordinal))) => Wait::DeletedPod { ordinal },
                (None, Err(RecoveryRejection::MixedHistories)) if !is_empty => Wait::ForeignData,
                (None, Err(RecoveryRejection::MixedHistories)) if self.has_only_joiners() => {
                    Wait::NoMemberLeft
                }
                (None, Err(RecoveryRejection::NoSurvivor)) => Wait::NoMemberLeft,
                (None, Err(_)) => Wait::NoLeader { silent: self.poll.silent(self.sizes).collect() },
            },
        )
    }

    fn on_empty(&mut self, ticket: u64, earlier: &Poll) -> Option<Start> {
        let admission = Some(Admission { ordinal: self.ordinal, ticket });
        let leader = self
            .poll
            .reports()
            .map(|(_, report)| report)
            .find(|report| report.admission == admission);
        let (start, lineage) =
            if let Some(Report {
                host, volume: Volume::Data(lineage), server, is_forming, ..
            }) = leader
            {
                let others =
                    server.iter().flat_map(|server| &server.members).map(|member| &member.host);
                let is_other = |other: &&String| {
                    self.names.ordinal(other).is_none_or(|ordinal| {
                        ordinal != self.ordinal && self.names.host(ordinal) != *host
                    })
                };
                self.marks.is_forming = *is_forming;
                (
                    Start::Join {
                        lineage: *lineage,
                        hosts: [host].into_iter().chain(others.filter(is_other)).cloned().collect(),
                    },
                    *lineage,
                )
            } else if self.may_bootstrap(earlier) {
                let lineage = Lineage::new(ticket);
                self.marks.is_forming = true;
                (Start::Bootstrap(lineage), lineage)
            } else {
                return None;
            };
        self.volume = Volume::Data(lineage);
        self.is_started = true;
        Some(start)
    }

    /// Only pod 0 bootstraps, and only if all pods were empty at one instant.
    fn may_bootstrap(&self, earlier: &Poll) -> bool {
        self.ordinal == 0
            && self.poll.silent(self.sizes).next().is_none()
            && (0..SIZE_MAX).all(|ordinal| {
                self.poll.report(ordinal).is_none() || self.poll.stayed_empty(earlier, ordinal)
            })
    }

    fn on_data(
        &mut self,
        now: Duration,
        lineage: Lineage,
        earlier: Option<&ServerState>,
    ) -> Option<Action> {
        match Rival::find(lineage, &self.poll) {
            Some(Rival::RecoveredLeader(_)) if !self.is_started => {
                return Some(Action::SetDataAside);
            }
            // This stops even a quorum: the operator has chosen the other history.
            Some(Rival::RecoveredLeader(_) | Rival::Recovered(_)) => self.marks.is_foreign = true,
            Some(Rival::Leader(_)) if !self.is_serving_voter() => self.marks.is_foreign = true,
            _ if has_no_rival(lineage, self.sizes, &self.poll) => self.marks.is_foreign = false,
            _ => {}
        }
        self.marks.outdated_by = self.outdated_by(lineage);

        if self.must_stop() {
            return self.is_started.then_some(Action::Restart);
        }
        if !core::mem::replace(&mut self.is_started, true) {
            return Some(Action::Start(Start::Resume));
        }

        let server = self.confirmed.as_ref()?;
        if !self.admits_clients() {
            return None;
        }
        let identity = |server: &ServerState| {
            (server.version, server.members.iter().map(|member| member.id).collect::<Vec<_>>())
        };
        earlier.filter(|earlier| identity(earlier) == identity(server))?;
        let leader = Leader {
            names: &self.names,
            joining: self.joining,
            size: self.sizes.desired,
            lineage,
            server,
            poll: &self.poll,
        };
        self.admission = leader.admission(now);
        self.obstacle = self.failure.take().or_else(|| leader.obstacle());
        leader
            .change(now, &mut self.attempts)
            .map(|change| Action::Change { change, version: server.version })
    }

    fn outdated_by(&self, lineage: Lineage) -> Option<u8> {
        if let Some(server) = &self.confirmed {
            // A cluster that was rolled back on purpose must survive a scale-up onto one retained
            // volume.
            let comparison = Comparison {
                names: &self.names,
                lineage,
                server,
                poll: &self.poll,
                freshness: &self.freshness,
            };
            let newer = comparison.newer_pod()?;
            let is_outdated = !matches!(self.gate, Gate::Open) || comparison.has_later_quorum();
            return is_outdated.then_some(newer);
        }
        // The server starts again, behind its closed ports, once the operator has deleted the newer
        // pod or its volume.
        let mut remaining =
            self.poll.silent(self.sizes).chain(self.poll.lineages().map(|(ordinal, ..)| ordinal));
        remaining.find(|&ordinal| Some(ordinal) == self.marks.outdated_by)
    }

    /// Whether all pods respond, and each one with data is outside its own membership.
    fn has_only_joiners(&self) -> bool {
        let is_joiner = |server: &ServerState| {
            !server.members.is_empty()
                && server.pending.is_empty()
                && server.voters().all(|voter| voter.id != server.id)
        };
        self.poll.silent(self.sizes).next().is_none()
            && self
                .poll
                .lineages()
                .all(|(_, _, report)| report.server.as_ref().is_some_and(is_joiner))
    }

    fn must_stop(&self) -> bool {
        self.marks.is_foreign || self.marks.outdated_by.is_some()
    }

    fn is_excluded(&self) -> bool {
        !self.is_started && self.must_stop()
    }

    fn is_serving_voter(&self) -> bool {
        self.server.as_ref().is_some_and(|server| {
            server.is_serving && server.voters().any(|member| member.id == server.id)
        })
    }
}
