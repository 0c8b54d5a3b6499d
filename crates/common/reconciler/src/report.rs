//! The inputs of a decision. Pods of different releases exchange a [`Report`] as JSON, so a new
//! field needs a default.

use crate::{Lineage, PodNames, SIZE_MAX};
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

/// A pod's description of itself.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Report {
    /// The pod's DNS name. A stale DNS record can lead to any other pod.
    pub host: String,
    /// The desired size as this pod knows it. Kubernetes updates each pod's copy at a different
    /// time.
    pub size: u8,
    pub volume: Volume,
    /// `None` until the server runs, and while it does not respond.
    pub server: Option<ServerState>,
    /// The ticket that this leader lets join.
    pub admission: Option<Admission>,
    /// Whether the cluster is new and has not reached its size yet.
    pub is_forming: bool,
    /// Whether the pod keeps its server stopped, because another history has replaced its data.
    pub is_excluded: bool,
    /// Whether the Service may still send clients to this pod, so that its member must not be
    /// removed.
    #[serde(default)]
    pub is_in_service: bool,
    /// What delays this leader's next membership change, for operators.
    #[serde(default)]
    pub obstacle: Option<String>,
    /// Why the pod is not ready, for operators. `None` if it is ready.
    pub problem: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Volume {
    Empty { ticket: u64 },
    Data(Lineage),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Admission {
    pub ordinal: u8,
    pub ticket: u64,
}

/// A server's view of its cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ServerState {
    pub id: u64,
    /// etcd's cluster ID, or zero.
    #[serde(default)]
    pub cluster: u64,
    pub members: Vec<Member>,
    /// Uncommitted memberships whose quorums the server also needs.
    pub pending: Vec<Vec<Member>>,
    /// Rises with each addition and removal.
    pub version: u64,
    /// The epoch and index at the end of the log.
    pub position: (u64, u64),
    /// Whether the server has a leader, and serves clients.
    pub is_serving: bool,
    pub is_leader: bool,
    /// Whether a quorum has confirmed, during this observation, that this server leads and that
    /// `members` is committed.
    pub is_confirmed: bool,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Member {
    pub id: u64,
    /// The host in the member's peer address.
    pub host: String,
    pub is_voter: bool,
    /// Whether the member is the reporting server, or replicates from it. Meaningful only on a
    /// leader.
    pub is_active: bool,
}

impl ServerState {
    pub fn voters(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.is_voter)
    }

    pub(crate) fn member_of(&self, names: &PodNames, ordinal: u8) -> Option<&Member> {
        self.members.iter().find(|member| names.ordinal(&member.host) == Some(ordinal))
    }

    /// The members of the pods from `size` on.
    pub(crate) fn surplus<'a>(
        &'a self,
        names: &'a PodNames,
        size: u8,
    ) -> impl Iterator<Item = (u8, &'a Member)> {
        let pods =
            self.members.iter().filter_map(|member| Some((names.ordinal(&member.host)?, member)));
        pods.filter(move |&(ordinal, _)| ordinal >= size)
    }
}

/// The number of members, and of pods.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sizes {
    /// The desired number of members.
    pub desired: u8,
    /// The StatefulSet's replica count. It is higher during a scale-down.
    pub replicas: u8,
}

/// The result of polling one pod.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(clippy::large_enum_variant, reason = "a poll has nine, and most have a report")]
pub enum Probe {
    /// The name does not resolve, or was not polled.
    Absent,
    /// The name resolves, but the pod did not respond. Holds the reason.
    Unreachable(String),
    Responded(Report),
}

/// The results of one round, by ordinal.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Poll(Vec<Probe>);

impl Poll {
    /// Discards the reports that came from another pod than the polled one.
    pub fn new(names: &PodNames, probes: impl IntoIterator<Item = Probe>) -> Poll {
        let verify = |(ordinal, probe)| match probe {
            Probe::Responded(report) if report.host != names.host(ordinal) => {
                Probe::Unreachable(alloc::format!("{:?} responds at its address", report.host))
            }
            probe => probe,
        };
        Poll((0..SIZE_MAX).zip(probes).map(verify).collect())
    }

    /// Takes an operator's word that a silent pod has lost its volume. A pod that responds speaks
    /// for itself.
    pub fn assume_lost(&mut self, names: &PodNames, ordinal: u8) {
        if let Some(probe @ (Probe::Absent | Probe::Unreachable(_))) =
            self.0.get_mut(usize::from(ordinal))
        {
            *probe = Probe::Responded(Report {
                host: names.host(ordinal),
                size: 0,
                volume: Volume::Empty { ticket: 0 },
                server: None,
                admission: None,
                is_forming: false,
                is_excluded: false,
                is_in_service: false,
                obstacle: None,
                problem: None,
            });
        }
    }

    pub fn probe(&self, ordinal: u8) -> &Probe {
        self.0.get(usize::from(ordinal)).unwrap_or(&Probe::Absent)
    }

    pub fn report(&self, ordinal: u8) -> Option<&Report> {
        match self.probe(ordinal) {
            Probe::Responded(report) => Some(report),
            _ => None,
        }
    }

    pub(crate) fn reports(&self) -> impl Iterator<Item = (u8, &Report)> {
        (0..SIZE_MAX).filter_map(|ordinal| Some((ordinal, self.report(ordinal)?)))
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn lineages(&self) -> impl Iterator<Item = (u8, Lineage, &Report)> {
        self.reports().filter_map(|(ordinal, report)| match report.volume {
            Volume::Data(lineage) => Some((ordinal, lineage, report)),
            Volume::Empty { .. } => None,
        })
    }

    pub(crate) fn leaders(&self) -> impl Iterator<Item = (u8, Lineage)> {
        let leaders = self.servers().filter(|(_, _, server)| server.is_leader && server.is_serving);
        leaders.map(|(ordinal, lineage, _)| (ordinal, lineage))
    }

    /// What delays the leader's next membership change.
    pub(crate) fn obstacle(&self) -> Option<String> {
        self.leaders().find_map(|(ordinal, _)| self.report(ordinal)?.obstacle.clone())
    }

    /// The pods that have data and a running server.
    pub(crate) fn servers(&self) -> impl Iterator<Item = (u8, Lineage, &ServerState)> {
        self.lineages().filter_map(|(ordinal, lineage, report)| {
            Some((ordinal, lineage, report.server.as_ref()?))
        })
    }

    pub(crate) fn ticket(&self, ordinal: u8) -> Option<u64> {
        match self.report(ordinal)?.volume {
            Volume::Empty { ticket } => Some(ticket),
            Volume::Data(_) => None,
        }
    }

    /// Whether a pod was empty from `earlier` until this poll. A poll is not atomic, but all such
    /// pods were empty at one instant.
    pub(crate) fn stayed_empty(&self, earlier: &Poll, ordinal: u8) -> bool {
        self.ticket(ordinal).is_some() && self.ticket(ordinal) == earlier.ticket(ordinal)
    }

    /// The pods that may exist but did not respond. DNS can be stale, so a missing name excuses
    /// only a pod beyond all sizes.
    pub(crate) fn silent(&self, sizes: Sizes) -> impl Iterator<Item = u8> {
        let expected = self
            .reports()
            .map(|(_, report)| report.size)
            .fold(sizes.desired.max(sizes.replicas), u8::max);
        (0..SIZE_MAX).filter(move |&ordinal| match self.probe(ordinal) {
            Probe::Absent => ordinal < expected,
            Probe::Unreachable(_) => true,
            Probe::Responded(_) => false,
        })
    }
}
