//! Finds why a leader lost leadership, from its own journal and those of the other members.

mod ending;
mod network;
mod process;

use super::journals::Journals;
use super::leader_period::LeaderPeriod;
use ending::LeadershipEndEvidence;
use jiff::Timestamp;

/// Why a member lost leadership, and since when no write could succeed, if that is known.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct LeadershipLossCause {
    pub(super) sentence: String,
    pub(super) advice: Option<String>,
    pub(super) from: Option<Timestamp>,
    /// The first sign of the end.
    pub(super) begun: Timestamp,
}

/// What the leader itself wrote down comes before what others made of it, and what explains more before what explains less.
fn find(end: &LeadershipEndEvidence<'_>) -> Option<LeadershipLossCause> {
    let own = end.was_removed().or_else(|| end.all_were_down()).or_else(|| end.hung_disk()).or_else(|| end.stood_still());
    let own = own.or_else(|| end.was_stopped()).or_else(|| end.ended_by_itself()).or_else(|| end.handed_over());
    let found = own.or_else(|| end.died()).or_else(|| end.too_far_apart()).or_else(|| end.came_and_went());
    found.or_else(|| end.was_silent()).or_else(|| end.heard_too_few()).or_else(|| end.began_anew())
}

impl LeadershipLossCause {
    /// Why `ended` gave way to `next`; without a next one, `None` means that there is no sign of an end.
    pub(super) fn of(journals: &Journals, ended: &LeaderPeriod, next: Option<&LeaderPeriod>) -> Option<LeadershipLossCause> {
        let end = LeadershipEndEvidence::find(journals, ended, next).filter(|end| next.is_some() || end.is_sure())?;
        find(&end).or_else(|| {
            next?;
            let sentence = format!("these journals do not say what became of {}", ended.leader);
            Some(end.cause(sentence, Some("give the journals of all members".to_owned())))
        })
    }
}

#[cfg(test)]
mod tests;
