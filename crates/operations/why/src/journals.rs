//! Merges the members' journals into one timeline.

use super::clocks;
use super::entry::{Entry, duration};
use jiff::{SignedDuration, Timestamp};
use journal::{Event, RAFT_NODE_PREFIX, Reason};
use std::collections::BTreeSet;

/// Assumed if no journal records a start: the default sync timeout of ZooKeeper.
const DEFAULT_TIMEOUT_MS: u64 = 10_000;

/// All entries of one cluster, sorted by time.
pub(super) struct Journals {
    entries: Vec<Entry>,
    members: BTreeSet<String>,
    /// Clock skew warnings, printed before the report.
    pub(super) warnings: Vec<String>,
}

impl Journals {
    pub(super) fn merge(mut entries: Vec<Entry>) -> Journals {
        let warnings = clocks::align(&mut entries);
        entries.sort_by(|one, other| (one.at, &one.member).cmp(&(other.at, &other.member)));
        // The same journal may have been loaded from a data directory, a URL and a copy.
        entries.dedup_by(|one, other| {
            (one.at, &one.member, &one.event, &one.text)
                == (other.at, &other.member, &other.event, &other.text)
        });
        let members = entries.iter().map(|entry| entry.member.clone()).collect();
        Journals { entries, members, warnings }
    }

    /// Names of the members whose journals were loaded.
    pub(super) fn members(&self) -> impl Iterator<Item = &str> {
        self.members.iter().map(String::as_str)
    }

    /// Whether this member's journal was loaded.
    pub(super) fn has(&self, member: &str) -> bool {
        self.members.contains(member)
    }

    /// Whether the members run a `raft-node` service, to which etcd's commands do not apply.
    pub(super) fn is_raft_node(&self) -> bool {
        self.all()
            .any(|entry| matches!(&entry.event, Event::Started { cluster: Some(id), .. } if id.starts_with(RAFT_NODE_PREFIX)))
    }

    pub(super) fn all(&self) -> impl DoubleEndedIterator<Item = &Entry> {
        self.entries.iter()
    }

    pub(super) fn between(
        &self,
        from: Timestamp,
        to: Timestamp,
    ) -> impl DoubleEndedIterator<Item = &Entry> {
        let later = &self.entries[self.entries.partition_point(|entry| entry.at < from)..];
        later[..later.partition_point(|entry| entry.at <= to)].iter()
    }

    /// Number of voters, as last recorded before `at`.
    pub(super) fn voters(&self, at: Timestamp) -> Option<usize> {
        let voters = self.between(Timestamp::MIN, at).rev().find_map(|entry| match entry.event {
            Event::Leading { voters, .. }
            | Event::Reconfigured { voters, .. }
            | Event::ElectionEnded { voters, .. }
            | Event::Campaigned { reason: Reason::PreVoteWon { voters, .. }, .. } => Some(voters),
            Event::MembershipChanged { ref voters, .. } => Some(voters.len()),
            _ => None,
        });
        voters.filter(|voters| *voters > 0)
    }

    /// Number of followers whose loss leaves a leader without a quorum.
    pub(super) fn blocking_minority(&self, at: Timestamp) -> usize {
        self.voters(at).unwrap_or(self.members.len().max(3)).div_ceil(2)
    }

    /// Maximum time for which a running leader keeps its role without a quorum.
    pub(super) fn step_down_delay_max(&self, at: Timestamp) -> SignedDuration {
        let timeout_ms =
            self.between(Timestamp::MIN, at).rev().find_map(|entry| match entry.event {
                Event::Started { timeout_ms, .. } => Some(timeout_ms),
                _ => None,
            });
        duration(timeout_ms.unwrap_or(DEFAULT_TIMEOUT_MS)) * 2
    }
}

/// Parses a journal, skipping lines torn by a power failure.
pub(super) fn parse(journal: &str) -> Vec<Entry> {
    let mut entries = Vec::new();
    for record in journal::parse(journal) {
        if let Ok(at) = record.time.parse() {
            Entry::push(
                &mut entries,
                at,
                &record.source,
                record.event,
                record.text,
                record.is_first,
            );
        }
    }
    // Before it joins and after its removal, a member logs its hex id instead of its name.
    let is_name = |entry: &&Entry| !entry.member.chars().all(|ch| ch.is_ascii_hexdigit());
    if let Some(name) = entries.iter().find(is_name).map(|entry| entry.member.clone()) {
        entries.iter_mut().for_each(|entry| entry.member.clone_from(&name));
    }
    entries
}

// FROZEN: the journal lines below are in the legacy format. Do not reword them.
#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parse_normalizes_names_and_skips_torn_lines() {
        let journal = "2026-12-22T04:57:03.639Z m1 (c16d at http://127.0.0.1:2380) refused an append of m3 \
             (ac04 at http://a:1): has no (3, 52)\r\n2026-12-22T04:57:0\n\n2026-12-22T04:58:00Z \
             c16d is removed\n\n2026-12-22T04:59:00Z m1 did not start: its log is damaged\n";
        let zookeeper = "2026-12-22T04:58:00Z server 2 left 3: its quorum link is gone\n";
        let entries = [parse(journal), parse(zookeeper)].concat();
        let actual: Vec<(&str, &str, bool)> = entries
            .iter()
            .map(|entry| (entry.member.as_str(), entry.text.as_str(), entry.is_first))
            .collect();
        let expected = [
            ("m1", "refused an append of m3: has no (3, 52)", true),
            ("m1", "is removed", true),
            ("m1", "did not start: its log is damaged", false),
            ("server 2", "left 3: its quorum link is gone", true),
        ];
        assert_eq!(actual, expected);
    }

    #[test]
    fn header_repeated_after_rotation_is_not_a_restart() {
        let header =
            "2026-12-22T04:00:00Z m1 began in cluster 7, with an election timeout of 1000 ms\n";
        let old = format!(
            "2026-12-21T04:00:00Z m1 voted for m2 in term 2\n\n{header}2026-12-22T05:00:00Z m1 \
             follows m2 in term 3\n"
        );
        let entries =
            parse(&format!("{old}{header}2026-12-22T06:00:00Z m1 follows m3 in term 4\n"));
        assert_eq!(
            entries.iter().map(|entry| entry.is_first).collect::<Vec<_>>(),
            [true, true, false, false]
        );
        assert_eq!(entries.iter().map(|entry| entry.clock).collect::<Vec<_>>(), [1, 2, 2, 2]);
    }
}
