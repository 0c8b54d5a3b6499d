//! Who led, one after the other.

use super::journals::{Entry, Journals};
use jiff::Timestamp;
use std::collections::BTreeMap;

/// A time with one leader.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct LeaderPeriod {
    /// A Raft term, or an epoch of ZooKeeper …
    pub(super) era: &'static str,
    /// … and which. They are counted, and clocks differ.
    pub(super) number: u64,
    pub(super) leader: String,
    pub(super) at: Timestamp,
    /// Who says so.
    pub(super) by: LeaderEvidence,
}

/// How a reign is known, the best last.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum LeaderEvidence {
    /// Somebody voted for the leader, who may have lost.
    Voter,
    /// Somebody followed it.
    Follower,
    /// It says so itself.
    Leader,
}

/// All that the journals tell of, by their numbers.
pub(super) fn all(journals: &Journals) -> Vec<LeaderPeriod> {
    let mut reigns = BTreeMap::<u64, LeaderPeriod>::new();
    for reign in journals.all().filter_map(told) {
        // Whoever stood for election and did not win does not say so; only where the journal is missing others have the word.
        if reign.by == LeaderEvidence::Leader || !journals.has(&reign.leader) {
            let known = reigns.entry(reign.number).or_insert_with(|| reign.clone());
            if reign.by > known.by {
                *known = reign;
            }
        }
    }
    // Members of earlier versions did not write whom they followed. Where they do, a vote alone shows that nobody won.
    let tell_whom_they_follow = reigns.values().any(|reign| reign.era == "term" && reign.by == LeaderEvidence::Follower);
    reigns.into_values().filter(|reign| reign.by != LeaderEvidence::Voter || !tell_whom_they_follow).collect()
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
        return reign("term", number, &entry.member, LeaderEvidence::Leader);
    }
    if let Some(number) = text.strip_prefix("leads epoch ") {
        return reign("epoch", number, &entry.member, LeaderEvidence::Leader);
    }
    if let Some((leader, number)) = text.strip_prefix("voted for ").and_then(|rest| rest.split_once(" in term ")) {
        return reign("term", number, leader, LeaderEvidence::Voter);
    }
    let follows = text.strip_prefix("follows ")?;
    if let Some((leader, number)) = follows.split_once(" in term ") {
        return reign("term", number, leader, LeaderEvidence::Follower);
    }
    let (leader, number) = follows.split_once(" in epoch ")?;
    reign("epoch", number, &format!("server {leader}"), LeaderEvidence::Follower)
}
