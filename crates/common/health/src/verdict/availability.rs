//! The leader, the quorum, and the members that are down or behind.

use super::quorum::failures_to_lose;
use super::{Judgement, MemberState, group_by, links_to, reports};
use crate::{ClusterFacts, Contact, Kind, Member, MemberFacts, Product, Severity};

/// Age of a pending sync from which its member no longer counts toward the quorum.
pub(super) const STALLED_SYNC_US: u64 = 3_000_000;
/// Maximum lag in entries, if no member reports when entries were committed.
const LAG_ENTRIES_MAX: u64 = 5_000;

/// Returns the leader of the highest term, unless it is down or denies that it leads.
pub(super) fn leader(cluster: &ClusterFacts) -> Option<&str> {
    let has_left = |member: &Member| {
        is_running(cluster, member) == Some(false)
            || member.facts.as_ref().is_some_and(|facts| facts.leader.as_ref() != Some(&member.id))
    };
    let claims =
        reports(cluster).filter_map(|(_, facts)| Some((facts.term, facts.leader.as_deref()?)));
    let valid = claims.filter(|(_, id)| {
        !cluster.members.iter().any(|member| member.id == *id && has_left(member))
    });
    valid.max().map(|(_, id)| id)
}

fn is_running(cluster: &ClusterFacts, member: &Member) -> Option<bool> {
    if member.facts.is_some() || member.contact == Contact::Responded {
        return Some(true);
    }
    if has_tls_failure(cluster, member) {
        return Some(true);
    }
    // A leader exchanges heartbeats with every member, so it notices a frozen member first.
    let leads = |from: &Member| {
        from.facts.as_ref().is_some_and(|facts| facts.leader.as_ref() == Some(&from.id))
    };
    let best_view = links_to(cluster, member).map(|(from, link)| (leads(from), link.is_up)).max();
    best_view.map(|(_, is_up)| is_up).or((member.contact != Contact::Unknown).then_some(false))
}

fn has_tls_failure(cluster: &ClusterFacts, member: &Member) -> bool {
    links_to(cluster, member).any(|(_, link)| link.tls_failure.is_some())
}

/// The reports whose positions are comparable.
fn same_history(cluster: &ClusterFacts) -> impl Iterator<Item = (&Member, &MemberFacts)> {
    reports(cluster).filter(|(_, facts)| !facts.has_diverged)
}

impl Judgement<'_> {
    pub(super) fn check_availability(&mut self) {
        let cluster = self.cluster;
        self.check_peer_tls();
        let members: Vec<_> = cluster
            .members
            .iter()
            .filter(|member| self.state(member) == MemberState::Down)
            .collect();
        if !members.is_empty() {
            let timed_out = members.iter().any(|member| member.contact == Contact::TimedOut);
            let verb = if members.len() == 1 { "is" } else { "are" };
            let detail = if timed_out { ", frozen or unreachable" } else { "" };
            self.report(
                Kind::MemberDown,
                Severity::Warning,
                &members,
                format!("{} {verb} down{detail}", self.names(&members)),
            );
        }
        for member in &cluster.members {
            self.check_member(member);
        }
        let is_unlisted =
            |id: &&str| !id.is_empty() && cluster.members.iter().all(|member| member.id != *id);
        if cluster.product == Product::ZooKeeper
            && !cluster.is_partial
            && let Some(id) = self.leader.filter(is_unlisted)
        {
            self.report(
                Kind::LeaderUnlisted,
                Severity::Warning,
                &[],
                format!("server {id} leads, but the membership omits it"),
            );
        }
        let read_only: Vec<_> = reports(cluster)
            .filter(|(_, facts)| facts.is_read_only)
            .map(|(member, _)| member)
            .collect();
        let mode = if read_only.is_empty() {
            String::new()
        } else {
            format!("; read-only mode on {}", self.names(&read_only))
        };
        let may_vote = |member: &Member| {
            !matches!(self.state(member), MemberState::Down | MemberState::Stalled)
        };
        if !cluster.is_partial && failures_to_lose(&cluster.members, may_vote) == 0 {
            let voters = cluster.members.iter().filter(|member| member.is_voter);
            let available = voters.clone().filter(|voter| may_vote(voter)).count();
            let all = voters.count();
            let text = format!("no quorum with {available} of {all} voters, so writes fail{mode}");
            self.report(Kind::NoQuorum, Severity::Critical, &[], text);
        } else if self.leader.is_none() && !self.may_hide_leader() {
            self.report(
                Kind::NoLeader,
                Severity::Critical,
                &[],
                format!("no leader is elected, so writes fail{mode}"),
            );
        }
    }

    fn check_peer_tls(&mut self) {
        let cluster = self.cluster;
        let failures = cluster.members.iter().flat_map(|member| {
            links_to(cluster, member)
                .filter_map(move |(from, link)| Some((link.tls_failure.as_deref()?, from, member)))
        });
        let severity = if self.leader.is_some() { Severity::Warning } else { Severity::Critical };
        let failures: Vec<_> = failures.collect();
        for (reason, reporters) in
            group_by(failures.iter().map(|&(reason, from, _)| (reason, from)))
        {
            let peers = group_by(
                failures
                    .iter()
                    .filter(|failure| failure.0 == reason)
                    .map(|failure| ((), failure.2)),
            )
            .remove(0)
            .1;
            let text = format!(
                "{} cannot establish TLS with {}: {reason}",
                self.names(&reporters),
                self.names(&peers)
            );
            // The smaller side has the wrong files.
            self.report(
                Kind::PeerRejected,
                severity,
                if peers.len() <= reporters.len() { &peers } else { &reporters },
                text,
            );
        }
    }

    /// Whether the members that TLS failures keep from reporting could have a leader of their own.
    pub(super) fn may_hide_leader(&self) -> bool {
        failures_to_lose(&self.cluster.members, |member| {
            member.facts.is_none() && has_tls_failure(self.cluster, member)
        }) > 0
    }

    fn check_member(&mut self, member: &Member) {
        let name = self.name(member);
        let (kind, text) = match self.state(member) {
            MemberState::Isolated => {
                let mode = if member.facts.as_ref().is_some_and(|facts| facts.is_read_only) {
                    " in read-only mode"
                } else {
                    ""
                };
                (
                    Kind::MemberIsolated,
                    format!("{name} is running{mode}, but does not follow the leader"),
                )
            }
            // A full disk is reported with the other resources.
            MemberState::Suspended
                if member.facts.as_ref().is_some_and(|facts| !facts.is_suspended) =>
            {
                (Kind::MemberLagging, format!("{name} serves no clients until it has caught up"))
            }
            MemberState::Up if self.is_lagging(member) => {
                let distance = match self.lag(member) {
                    Some(1) => " 1 entry".to_owned(),
                    Some(entries @ 2..) => format!(" {entries} entries"),
                    _ => String::new(),
                };
                (Kind::MemberLagging, format!("{name} is lagging{distance} behind"))
            }
            MemberState::Up
                if self.leader.is_some()
                    && member.facts.as_ref().is_some_and(|facts| facts.has_stalled_writes) =>
            {
                (Kind::WritesStalled, format!("writes time out at {name}"))
            }
            _ => return,
        };
        self.report(kind, Severity::Warning, &[member], text);
    }

    pub(super) fn state(&self, member: &Member) -> MemberState {
        let lost_by_leader = || {
            links_to(self.cluster, member)
                .any(|(from, link)| self.leader == Some(&from.id) && !link.is_up)
        };
        match (is_running(self.cluster, member), &member.facts) {
            (None, _) => MemberState::Unknown,
            (Some(false), _) => MemberState::Down,
            (_, None) if self.leader.is_none() && has_tls_failure(self.cluster, member) => {
                MemberState::Unknown
            }
            (_, Some(facts))
                if facts.sync.is_some_and(|sync| sync.pending_us >= STALLED_SYNC_US) =>
            {
                MemberState::Stalled
            }
            (_, Some(facts)) if facts.has_diverged => MemberState::Diverged,
            (_, Some(facts)) if facts.is_repairing => MemberState::Repairing,
            (_, Some(facts)) if facts.forgotten.is_some() => MemberState::Forgot,
            (_, Some(facts)) if facts.is_suspended => MemberState::Suspended,
            (_, Some(facts)) if facts.leader.is_none() && self.leader.is_some() => {
                MemberState::Isolated
            }
            // A ZooKeeper observer may be connected to a follower instead.
            _ if (member.is_voter || self.cluster.product == Product::Etcd) && lost_by_leader() => {
                MemberState::Isolated
            }
            (_, Some(facts)) if facts.is_withdrawn => MemberState::Suspended,
            _ => MemberState::Up,
        }
    }

    /// A repairing or suspended member keeps a quorum alive, but adds no tolerance: the next
    /// election may need a member that can lead.
    pub(super) fn tolerated_failures(&self) -> Option<usize> {
        let failures = |states: &[MemberState]| {
            failures_to_lose(&self.cluster.members, |member| states.contains(&self.state(member)))
        };
        let has_quorum = !self.cluster.is_partial
            && failures(&[
                MemberState::Up,
                MemberState::Repairing,
                MemberState::Forgot,
                MemberState::Suspended,
            ]) > 0;
        (has_quorum && self.leader.is_some())
            .then(|| failures(&[MemberState::Up]).saturating_sub(1))
    }

    pub(super) fn has_unknown_voters(&self) -> bool {
        self.cluster.is_partial
            || self
                .cluster
                .members
                .iter()
                .any(|member| member.is_voter && self.state(member) == MemberState::Unknown)
    }

    /// Lag is judged by time, because a busy cluster commits thousands of entries while the facts
    /// are collected.
    fn is_lagging(&self, member: &Member) -> bool {
        match same_history(self.cluster).filter_map(|(_, facts)| facts.committed_earlier).max() {
            _ if self.leader.is_none() => false,
            // The first zxid of an epoch is not a transaction.
            Some(zxid) if self.cluster.product == Product::ZooKeeper && zxid as u32 == 0 => false,
            Some(committed)
                if self.position(member).is_some_and(|position| position < committed) =>
            {
                true
            }
            _ if same_history(self.cluster).any(|(other, facts)| {
                other.id != member.id && facts.committed_earlier.is_some()
            }) =>
            {
                false
            }
            _ => self.lag(member).is_some_and(|lag| lag > LAG_ENTRIES_MAX),
        }
    }

    pub(super) fn lag(&self, member: &Member) -> Option<u64> {
        let latest = same_history(self.cluster).filter_map(|(_, facts)| facts.applied).max()?;
        let position = self.position(member)?;
        let is_comparable = self.cluster.product == Product::Etcd || latest >> 32 == position >> 32;
        (is_comparable && self.state(member) != MemberState::Diverged)
            .then(|| latest.saturating_sub(position))
    }

    pub(super) fn position(&self, member: &Member) -> Option<u64> {
        let acknowledged =
            links_to(self.cluster, member).filter_map(|(_, link)| link.acknowledged).max();
        member.facts.as_ref().and_then(|facts| facts.applied).or(acknowledged)
    }
}
