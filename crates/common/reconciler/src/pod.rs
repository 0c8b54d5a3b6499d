//! The state and the decisions of one pod's process.

use crate::leader::Leader;
use crate::recovery::best_survivor;
use crate::{
    Admission, Change, Joining, Lineage, PodNames, Poll, RecoveryRejection, Report, SIZE_MAX, ServerState, Sizes, Volume, Wait,
};
use alloc::string::String;
use alloc::vec::Vec;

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

/// One process of a pod.
#[derive(Clone, Debug)]
pub struct Pod {
    names: PodNames,
    ordinal: u8,
    joining: Joining,
    sizes: Sizes,
    volume: Volume,
    is_started: bool,
    is_forming: bool,
    server: Option<ServerState>,
    poll: Poll,
    admission: Option<Admission>,
}

impl Pod {
    pub fn new(names: PodNames, ordinal: u8, joining: Joining, sizes: Sizes, volume: Volume) -> Pod {
        let poll = Poll::default();
        Pod { names, ordinal, joining, sizes, volume, is_started: false, is_forming: false, server: None, poll, admission: None }
    }

    /// Whether the next round needs the pods' reports, and a leader's confirmation. A settled cluster causes no traffic.
    pub fn needs_poll(&self) -> bool {
        let Some(server) = &self.server else { return true };
        let is_settled =
            |ordinal| server.member_of(&self.names, ordinal).is_some_and(|member| member.is_voter && member.is_active);
        let has_work =
            !(0..self.sizes.desired).all(is_settled) || server.surplus(&self.names, self.sizes.desired).next().is_some();
        self.wait().is_some() || server.is_leader && has_work
    }

    /// Completes a round. `server` must have been observed after `poll`, which includes this pod's own report.
    pub fn step(&mut self, sizes: Sizes, poll: Poll, server: Option<ServerState>) -> Option<Action> {
        let earlier_poll = core::mem::replace(&mut self.poll, poll);
        let earlier_server = core::mem::replace(&mut self.server, server);
        (self.sizes, self.admission) = (sizes, None);
        if self.server.as_ref().is_some_and(|server| server.voters().count() >= usize::from(sizes.desired)) {
            self.is_forming = false;
        }
        match self.volume {
            Volume::Empty { ticket } => self.on_empty(ticket, &earlier_poll).map(Action::Start),
            Volume::Data(lineage) => self.on_data(lineage, earlier_server.as_ref()),
        }
    }

    pub fn report(&self) -> Report {
        Report {
            host: self.names.host(self.ordinal),
            size: self.sizes.desired,
            volume: self.volume,
            server: self.server.clone(),
            admission: self.admission,
            is_forming: self.is_forming,
            problem: self.wait().map(|wait| wait.describe(&self.names)),
        }
    }

    /// Why the pod is not ready.
    pub fn wait(&self) -> Option<Wait> {
        if self.ordinal >= self.sizes.desired && !self.is_serving_voter() {
            return Some(Wait::Surplus { size: self.sizes.desired });
        }
        if let Volume::Data(lineage) = self.volume {
            if self.is_serving_voter() {
                return self.is_forming.then_some(Wait::Forming { size: self.sizes.desired });
            }
            if let Some((leader, _)) = self.foreign_leader(lineage) {
                return Some(Wait::ForeignData { leader });
            }
            match &self.server {
                None => return Some(Wait::Starting),
                Some(server) if server.is_serving => return Some(Wait::CatchingUp),
                Some(_) => {}
            }
        }
        let is_empty = matches!(self.volume, Volume::Empty { .. });
        let has_data = self.poll.reports().any(|(_, report)| matches!(report.volume, Volume::Data(_)));
        let leader = self.poll.servers().find(|(_, _, server)| server.is_leader && server.is_serving);
        Some(match (leader, best_survivor(&self.names, self.sizes, &self.poll, &self.poll)) {
            (Some((leader, ..)), _) if is_empty => Wait::Admission { leader },
            (Some(_), _) => Wait::CatchingUp,
            (None, Ok(survivor)) => Wait::MajorityLost { survivor },
            (None, Err(_)) if is_empty && !has_data => Wait::Bootstrap { silent: self.poll.silent(self.sizes).collect() },
            (None, Err(RecoveryRejection::NoSurvivor)) => Wait::NoMemberLeft,
            (None, Err(_)) => Wait::NoLeader { silent: self.poll.silent(self.sizes).collect() },
        })
    }

    fn on_empty(&mut self, ticket: u64, earlier: &Poll) -> Option<Start> {
        let admission = Some(Admission { ordinal: self.ordinal, ticket });
        let leader = self.poll.reports().map(|(_, report)| report).find(|report| report.admission == admission);
        let (start, lineage) = if let Some(Report { host, volume: Volume::Data(lineage), server, is_forming, .. }) = leader {
            let others = server.iter().flat_map(|server| &server.members).map(|member| &member.host);
            let is_other = |other: &&String| {
                self.names.ordinal(other).is_none_or(|ordinal| ordinal != self.ordinal && self.names.host(ordinal) != *host)
            };
            self.is_forming = *is_forming;
            (
                Start::Join { lineage: *lineage, hosts: [host].into_iter().chain(others.filter(is_other)).cloned().collect() },
                *lineage,
            )
        } else if self.may_bootstrap(earlier) {
            let lineage = Lineage { id: ticket, parent: None };
            self.is_forming = true;
            (Start::Bootstrap(lineage), lineage)
        } else {
            return None;
        };
        (self.volume, self.is_started) = (Volume::Data(lineage), true);
        Some(start)
    }

    /// Only pod 0 bootstraps, and only if all pods were empty at one instant.
    fn may_bootstrap(&self, earlier: &Poll) -> bool {
        self.ordinal == 0
            && self.poll.silent(self.sizes).next().is_none()
            && (0..SIZE_MAX).all(|ordinal| self.poll.report(ordinal).is_none() || self.poll.stayed_empty(earlier, ordinal))
    }

    fn on_data(&mut self, lineage: Lineage, earlier: Option<&ServerState>) -> Option<Action> {
        if let Some((_, theirs)) = self.foreign_leader(lineage).filter(|_| !self.is_serving_voter()) {
            // The operator has recovered the cluster without this member. Any other data may be the only copy of a cluster.
            let is_superseded = theirs.parent == Some(lineage.id);
            return if self.is_started { Some(Action::Restart) } else { is_superseded.then_some(Action::SetDataAside) };
        }
        if !core::mem::replace(&mut self.is_started, true) {
            return Some(Action::Start(Start::Resume));
        }
        let server = self.server.as_ref().filter(|server| server.is_confirmed)?;
        let identities = |server: &ServerState| server.members.iter().map(|member| member.id).collect::<Vec<_>>();
        earlier.filter(|earlier| {
            earlier.is_confirmed && (earlier.version, identities(earlier)) == (server.version, identities(server))
        })?;
        let leader =
            Leader { names: &self.names, joining: self.joining, size: self.sizes.desired, lineage, server, poll: &self.poll };
        self.admission = leader.admission();
        leader.change().map(|change| Action::Change { change, version: server.version })
    }

    /// A pod that leads another history than this volume's, unless a recovery has replaced that history.
    fn foreign_leader(&self, own: Lineage) -> Option<(u8, Lineage)> {
        let leaders = self.poll.servers().filter(|(_, _, server)| server.is_leader && server.is_serving);
        let mut lineages = leaders.map(|(ordinal, lineage, _)| (ordinal, lineage));
        lineages.find(|(_, lineage)| !lineage.is_compatible(own) && own.parent != Some(lineage.id))
    }

    fn is_serving_voter(&self) -> bool {
        self.server.as_ref().is_some_and(|server| server.is_serving && server.voters().any(|member| member.id == server.id))
    }
}
