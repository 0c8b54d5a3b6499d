//! From facts to a verdict.

mod availability;
mod backup;
mod forgotten;
mod lockout;
mod membership;
mod network;
mod quorum;
mod resources;
#[cfg(test)]
mod tests;

pub use network::round_trip_limit;

use crate::{ClusterFacts, Kind, LinkFacts, Member, MemberFacts, Problem, Product, Severity};
use serde::{Deserialize, Serialize};

/// The state of a cluster. Texts contain member names, and are not escaped.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Verdict {
    /// The highest severity of the problems.
    pub severity: Severity,
    /// The state, the first cause and the fault tolerance.
    pub headline: String,
    /// Number of further voters that may fail, whichever they are. A lower bound if the state of a
    /// voter is unknown, and `None` unless a quorum is known to exist.
    pub tolerates: Option<usize>,
    /// Causes precede their symptoms, and notices come last.
    pub problems: Vec<Problem>,
    /// In the order of [`ClusterFacts::members`].
    pub members: Vec<MemberVerdict>,
    /// The checks that lacked facts.
    pub unknown: Vec<String>,
    /// The age of the newest write in the archive of the continuous backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup_age_ms: Option<u64>,
}

/// The state of a member, and its main measurements.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct MemberVerdict {
    pub id: String,
    /// Unique, and never empty.
    pub name: String,
    pub state: MemberState,
    pub is_leader: bool,
    pub is_voter: bool,
    /// The highest severity of this member's problems.
    pub severity: Severity,
    pub version: Option<String>,
    /// Entries that the most advanced member has applied and this member has not.
    pub lag: Option<u64>,
    pub fsync_us: Option<u64>,
    /// The round-trip time to the most distant peer.
    pub round_trip_us: Option<u64>,
    pub size_bytes: Option<u64>,
    pub quota_bytes: Option<u64>,
    pub disk_free_bytes: Option<u64>,
    /// Time until the first certificate expires. Negative afterwards.
    pub certificate_seconds: Option<i64>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum MemberState {
    Up,
    /// Votes, but may be unable to lead.
    Repairing,
    /// Has lost synced data, and does not vote until it has caught up.
    Forgot,
    /// Takes no part, because it has committed writes that the leader lacks.
    Diverged,
    /// Its disk does not complete a sync.
    Stalled,
    /// Serves no clients, because its disk is full or it is catching up.
    Suspended,
    /// Runs, but does not follow the leader.
    Isolated,
    Down,
    #[default]
    Unknown,
}

/// Judges a cluster.
pub fn judge(cluster: &ClusterFacts) -> Verdict {
    let mut judgement =
        Judgement { cluster, leader: availability::leader(cluster), problems: Vec::new() };
    judgement.check_availability();
    judgement.check_forgotten();
    judgement.check_membership();
    judgement.check_network();
    judgement.check_resources();
    judgement.check_lockouts();
    judgement.check_backup();
    judgement.finish()
}

/// A verdict in progress.
struct Judgement<'a> {
    cluster: &'a ClusterFacts,
    /// The leader's id. Empty if a leader exists, but its id is unknown.
    leader: Option<&'a str>,
    problems: Vec<Problem>,
}

impl Judgement<'_> {
    fn finish(mut self) -> Verdict {
        self.problems.sort_by_key(|problem| (problem.severity == Severity::Notice, problem.kind));
        let severity =
            self.problems.iter().map(|problem| problem.severity).max().unwrap_or_default();
        let tolerates = self.tolerated_failures();
        Verdict {
            severity,
            headline: self.headline(severity, tolerates),
            tolerates,
            members: self.cluster.members.iter().map(|member| self.summarize(member)).collect(),
            unknown: self.unknown(),
            backup_age_ms: self.backup_age_ms(),
            problems: self.problems,
        }
    }

    fn headline(&self, severity: Severity, tolerates: Option<usize>) -> String {
        let state = match (severity, self.problems.first()) {
            (Severity::Critical, Some(cause)) => format!("Critical: {}", cause.text),
            (Severity::Warning, Some(cause)) => format!("Degraded: {}", cause.text),
            _ if self.has_unknown_voters() => "No problem found".to_owned(),
            _ => "Healthy".to_owned(),
        };
        let tolerance = match (tolerates, self.has_unknown_voters()) {
            _ if self.problems.iter().any(|problem| problem.kind == Kind::NoQuorum) => {
                "No quorum".to_owned()
            }
            _ if self.leader.is_none() && self.may_hide_leader() => {
                "The other members may still have a quorum".to_owned()
            }
            _ if self.leader.is_none() => "No leader".to_owned(),
            (None, _) | (Some(0), true) => "Fault tolerance unknown".to_owned(),
            (Some(0), false) => "Tolerates no more failures".to_owned(),
            (Some(count), true) => {
                format!("Tolerates at least {}", plural(count as u64, "more failure"))
            }
            (Some(count), false) => format!("Tolerates {}", plural(count as u64, "more failure")),
        };
        let backup = self.backup_age_ms().map(|age_ms| {
            format!(" The newest archived write is {} old.", backup::duration(age_ms))
        });
        format!("{state}. {tolerance}.{}", backup.unwrap_or_default())
    }

    fn summarize(&self, member: &Member) -> MemberVerdict {
        let facts = member.facts.clone().unwrap_or_default();
        let problems = self.problems.iter().filter(|problem| problem.members.contains(&member.id));
        let links = facts.links.iter().chain(links_to(self.cluster, member).map(|(_, link)| link));
        let expiry =
            facts.certificates.iter().map(|certificate| certificate.expires_unix_seconds).min();
        MemberVerdict {
            id: member.id.clone(),
            name: self.name(member),
            state: self.state(member),
            is_leader: self.leader == Some(&member.id),
            is_voter: member.is_voter,
            severity: problems.map(|problem| problem.severity).max().unwrap_or_default(),
            version: member.version.clone(),
            lag: self.lag(member),
            fsync_us: facts
                .sync
                .map(|sync| sync.median_us.max(sync.pending_us))
                .filter(|micros| *micros > 0),
            round_trip_us: links
                .filter(|link| link.is_up)
                .filter_map(|link| link.round_trip_us)
                .max(),
            size_bytes: facts.size_bytes,
            quota_bytes: facts.quota_bytes,
            disk_free_bytes: facts.disk.map(|disk| disk.free_bytes),
            certificate_seconds: expiry
                .map(|expiry| expiry.saturating_sub(self.cluster.unix_seconds)),
        }
    }

    fn unknown(&self) -> Vec<String> {
        let missing = |member: &Member| {
            let facts = member.facts.clone().unwrap_or_default();
            let checks = [
                ("state", self.state(member) == MemberState::Unknown),
                ("lag", self.position(member).is_none()),
                ("size", self.cluster.product == Product::Etcd && facts.size_bytes.is_none()),
                ("fsync latency", facts.sync.is_none()),
                ("free disk space", facts.disk.is_none()),
                // A member that reports its syncs also reports its certificates, if it has any.
                ("certificates", facts.sync.is_none() && facts.certificates.is_empty()),
            ];
            let names: Vec<_> = checks
                .into_iter()
                .filter_map(|(name, is_missing)| is_missing.then_some(name))
                .collect();
            (!names.is_empty() && self.state(member) != MemberState::Down).then(|| names.join(", "))
        };
        let groups = group_by(
            self.cluster.members.iter().filter_map(|member| Some((missing(member)?, member))),
        );
        let membership = self
            .cluster
            .is_partial
            .then(|| "the membership, so only the given endpoints were checked".to_owned());
        membership
            .into_iter()
            .chain(
                groups
                    .iter()
                    .map(|(checks, members)| format!("{checks} of {}", self.names(members))),
            )
            .collect()
    }

    fn report(&mut self, kind: Kind, severity: Severity, members: &[&Member], text: String) {
        let members = members.iter().map(|member| member.id.clone()).collect();
        self.problems.push(Problem { kind, severity, members, text, manual: kind.manual() });
    }

    fn name(&self, member: &Member) -> String {
        match self.cluster.members.iter().filter(|other| other.name == member.name).count() {
            _ if member.name.is_empty() => member.id.clone(),
            0 | 1 => member.name.clone(),
            _ => format!("{} {}", member.name, member.id),
        }
    }

    fn names(&self, members: &[&Member]) -> String {
        let names: Vec<_> = members.iter().map(|member| self.name(member)).collect();
        match names.split_last() {
            Some((last, others @ [_, ..])) => format!("{} and {last}", others.join(", ")),
            _ => names.concat(),
        }
    }
}

/// The members that reported facts.
fn reports(cluster: &ClusterFacts) -> impl Iterator<Item = (&Member, &MemberFacts)> {
    cluster.members.iter().filter_map(|member| Some((member, member.facts.as_ref()?)))
}

/// The other members' views of `member`.
fn links_to<'a>(
    cluster: &'a ClusterFacts,
    member: &'a Member,
) -> impl Iterator<Item = (&'a Member, &'a LinkFacts)> {
    reports(cluster).filter_map(|(from, facts)| {
        Some((from, facts.links.iter().find(|link| link.peer == member.id)?))
    })
}

/// Groups members by a key, in the order of first appearance.
fn group_by<'a, K: PartialEq>(
    members: impl Iterator<Item = (K, &'a Member)>,
) -> Vec<(K, Vec<&'a Member>)> {
    let mut groups: Vec<(K, Vec<&Member>)> = Vec::new();
    for (key, member) in members {
        match groups.iter_mut().find(|group| group.0 == key) {
            Some((_, group)) if group.iter().any(|other| other.id == member.id) => {}
            Some((_, group)) => group.push(member),
            None => groups.push((key, vec![member])),
        }
    }
    groups
}

fn percent(part: u64, total: u64) -> u128 {
    (u128::from(part) * 100).checked_div(total.into()).unwrap_or(0)
}

fn plural(count: u64, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

pub(crate) fn latency(micros: u64) -> String {
    match micros {
        ..10_000 => format!("{:.1} ms", micros as f64 / 1e3),
        10_000..1_000_000 => format!("{} ms", micros / 1000),
        _ => format!("{:.1} s", micros as f64 / 1e6),
    }
}

/// Rounds to minutes, hours or days.
pub(crate) fn period(seconds: u64) -> String {
    match seconds {
        ..7_200 => plural(seconds.div_ceil(60), "minute"),
        7_200..169_200 => plural((seconds + 1_800) / 3_600, "hour"),
        _ => plural(seconds.saturating_add(43_200) / 86_400, "day"),
    }
}
