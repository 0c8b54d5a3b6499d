//! The sequence of leaders.

use super::entry::Entry;
use super::journals::Journals;
use jiff::Timestamp;
use journal::Event;
use std::collections::BTreeMap;

/// A period with one leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct LeaderPeriod {
    pub(super) is_zookeeper: bool,
    /// The term or epoch. It orders the periods even if clocks differ.
    pub(super) term: u64,
    pub(super) leader: String,
    pub(super) at: Timestamp,
    /// The strongest evidence for this period.
    pub(super) evidence: LeaderEvidence,
}

/// The evidence for a leader period, from weakest to strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum LeaderEvidence {
    /// A member voted for the leader, which may still have lost the election.
    Voter,
    /// A member followed the leader.
    Follower,
    /// The leader recorded its own election.
    Leader,
}

/// Returns all leader periods in the journals, ordered by term.
pub(super) fn all(journals: &Journals) -> Vec<LeaderPeriod> {
    let mut periods = BTreeMap::<u64, LeaderPeriod>::new();
    for period in journals.all().filter_map(period_from_entry) {
        // A candidate does not record a lost election, so use other members' entries only if the
        // leader's own journal is missing.
        if period.evidence == LeaderEvidence::Leader || !journals.has(&period.leader) {
            let known = periods.entry(period.term).or_insert_with(|| period.clone());
            if period.evidence > known.evidence {
                *known = period;
            }
        }
    }
    // Earlier versions did not record which leader a member followed. If the journals do record it,
    // a vote alone means a failed election.
    let has_following_events = periods
        .values()
        .any(|period| !period.is_zookeeper && period.evidence == LeaderEvidence::Follower);
    periods
        .into_values()
        .filter(|period| period.evidence != LeaderEvidence::Voter || !has_following_events)
        .collect()
}

fn period_from_entry(entry: &Entry) -> Option<LeaderPeriod> {
    let (leader, term, evidence) = match &entry.event {
        Event::Leading { term, .. } => (&entry.member, term, LeaderEvidence::Leader),
        Event::Following { leader, term } => (leader, term, LeaderEvidence::Follower),
        Event::VoteGranted { candidate, term, pre_vote: false } => {
            (candidate, term, LeaderEvidence::Voter)
        }
        _ => return None,
    };
    Some(LeaderPeriod {
        is_zookeeper: entry.is_zookeeper,
        term: *term,
        leader: leader.clone(),
        at: entry.at,
        evidence,
    })
}
