//! The sequence of leaders.

use super::entry::Entry;
use super::journals::Journals;
use jiff::Timestamp;
use journal::{Event, Reason};
use std::collections::BTreeMap;

/// A period with one leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct LeaderPeriod {
    pub(super) is_zookeeper: bool,
    /// The term or epoch. It orders the periods even if clocks differ.
    pub(super) number: u64,
    pub(super) leader: String,
    pub(super) at: Timestamp,
    /// The strongest evidence for this period.
    pub(super) by: LeadershipWitnessRole,
}

/// The evidence for a leader period, from weakest to strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum LeadershipWitnessRole {
    /// A member voted for the leader, which may still have lost the election.
    Voter,
    /// A member followed the leader.
    Follower,
    /// The leader recorded its own election.
    Leader,
}

/// Returns all leader periods in the journals, ordered by term.
pub(super) fn all(journals: &Journals) -> Vec<LeaderPeriod> {
    let mut reigns = BTreeMap::<u64, LeaderPeriod>::new();
    for reign in journals.all().filter_map(told) {
        // A candidate does not record a lost election, so use other members' entries only if the leader's own journal is missing.
        if reign.by == LeadershipWitnessRole::Leader || !journals.has(&reign.leader) {
            let known = reigns.entry(reign.number).or_insert_with(|| reign.clone());
            if reign.by > known.by {
                *known = reign;
            }
        }
    }
    // Earlier versions did not record which leader a member followed. If the journals do record it, a vote alone means a failed election.
    let tell_whom_they_follow = reigns.values().any(|reign| !reign.is_zookeeper && reign.by == LeadershipWitnessRole::Follower);
    reigns.into_values().filter(|reign| reign.by != LeadershipWitnessRole::Voter || !tell_whom_they_follow).collect()
}

/// Number of voters in the most recent election.
pub(super) fn voters(journals: &Journals) -> Option<usize> {
    let votes = |entry: &Entry| match entry.event {
        Event::Leading { voters, .. }
        | Event::ElectionEnded { voters, .. }
        | Event::Campaigned { reason: Reason::PreVoteWon { voters, .. }, .. } => Some(voters),
        _ => None,
    };
    journals.all().rev().find_map(votes).filter(|voters| *voters > 0)
}

fn told(entry: &Entry) -> Option<LeaderPeriod> {
    let (leader, term, by) = match &entry.event {
        Event::Leading { term, .. } => (&entry.member, term, LeadershipWitnessRole::Leader),
        Event::Following { leader, term } => (leader, term, LeadershipWitnessRole::Follower),
        Event::VoteGranted { candidate, term, pre_vote: false } => (candidate, term, LeadershipWitnessRole::Voter),
        _ => return None,
    };
    Some(LeaderPeriod { is_zookeeper: entry.is_zookeeper, number: *term, leader: leader.clone(), at: entry.at, by })
}
