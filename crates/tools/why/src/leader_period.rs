//! The sequence of leaders.

use super::journals::{Entry, Journals};
use jiff::Timestamp;
use std::collections::BTreeMap;

/// A period with one leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct LeaderPeriod {
    /// A Raft term, or an epoch of ZooKeeper …
    pub(super) era: &'static str,
    /// … and which. They are counted, and clocks differ.
    pub(super) number: u64,
    pub(super) leader: String,
    pub(super) at: Timestamp,
    /// Who says so.
    pub(super) by: LeadershipWitnessRole,
}

/// The evidence for a leader period, from weakest to strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum LeadershipWitnessRole {
    /// A member voted for the leader, which may still have lost the election.
    Voter,
    /// A member followed the leader.
    Follower,
    /// It says so itself.
    Leader,
}

/// All that the journals tell of, by their numbers.
pub(super) fn all(journals: &Journals) -> Vec<LeaderPeriod> {
    let mut reigns = BTreeMap::<u64, LeaderPeriod>::new();
    for reign in journals.all().filter_map(told) {
        // A candidate that lost does not record that. So other members' entries count only if the leader's own journal is missing.
        if reign.by == LeadershipWitnessRole::Leader || !journals.has(&reign.leader) {
            let known = reigns.entry(reign.number).or_insert_with(|| reign.clone());
            if reign.by > known.by {
                *known = reign;
            }
        }
    }
    // Earlier versions did not record which leader a member followed. If the journals do record it, a vote alone means a failed election.
    let tell_whom_they_follow = reigns.values().any(|reign| reign.era == "term" && reign.by == LeadershipWitnessRole::Follower);
    reigns.into_values().filter(|reign| reign.by != LeadershipWitnessRole::Voter || !tell_whom_they_follow).collect()
}

/// How many members vote, as the last election tells.
pub(super) fn voters(journals: &Journals) -> Option<usize> {
    let elections = ["won the election of ", "stood for election in ", "leads epoch "];
    let is_election =
        |text: &str| elections.iter().any(|words| text.starts_with(words)) || text.contains(" is elected in round ");
    let votes = |entry: &Entry| {
        let (_, votes) = entry.text.split_once(": ").filter(|_| is_election(&entry.text))?;
        votes.split_once(" of ")?.1.split(' ').next()?.parse().ok()
    };
    journals.all().rev().find_map(votes).filter(|voters| *voters > 0)
}

fn told(entry: &Entry) -> Option<LeaderPeriod> {
    let reign = |era, number: &str, leader: &str, by| {
        let number = number.split([':', ' ']).next()?.parse().ok()?;
        Some(LeaderPeriod { era, number, leader: leader.to_owned(), at: entry.at, by })
    };
    let text = entry.text.as_str();
    if let Some(number) = text.strip_prefix("won the election of term ") {
        return reign("term", number, &entry.member, LeadershipWitnessRole::Leader);
    }
    if let Some(number) = text.strip_prefix("leads epoch ") {
        return reign("epoch", number, &entry.member, LeadershipWitnessRole::Leader);
    }
    if let Some((leader, number)) = text.strip_prefix("voted for ").and_then(|rest| rest.split_once(" in term ")) {
        return reign("term", number, leader, LeadershipWitnessRole::Voter);
    }
    let follows = text.strip_prefix("follows ")?;
    if let Some((leader, number)) = follows.split_once(" in term ") {
        return reign("term", number, leader, LeadershipWitnessRole::Follower);
    }
    let (leader, number) = follows.split_once(" in epoch ")?;
    reign("epoch", number, &format!("server {leader}"), LeadershipWitnessRole::Follower)
}
