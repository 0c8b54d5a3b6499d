//! Finds why a leader lost leadership, from its own journal and those of the other members.

mod ending;
mod network;
mod process;

use super::journals::Journals;
use super::leader_period::LeaderPeriod;
use ending::LeadershipEndEvidence;
use jiff::Timestamp;

/// The cause of a leadership loss. `outage_start` is the time when writes became unavailable, if known.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct LeadershipLossCause {
    pub(super) sentence: String,
    pub(super) advice: Option<String>,
    pub(super) from: Option<Timestamp>,
    /// Time of the first symptom.
    pub(super) begun: Timestamp,
}

/// Tries each diagnosis in priority order: the leader's own records before its peers' observations, and specific causes before
/// general ones.
fn find(end: &LeadershipEndEvidence<'_>) -> Option<LeadershipLossCause> {
    let own = end.was_removed().or_else(|| end.all_were_down()).or_else(|| end.hung_disk()).or_else(|| end.stood_still());
    let own = own.or_else(|| end.was_stopped()).or_else(|| end.ended_by_itself()).or_else(|| end.handed_over());
    let found = own.or_else(|| end.died()).or_else(|| end.too_far_apart()).or_else(|| end.came_and_went());
    found.or_else(|| end.was_silent()).or_else(|| end.heard_too_few()).or_else(|| end.began_anew())
}

impl LeadershipLossCause {
    /// Diagnoses why `ended` was succeeded by `next`. With no successor, returns `None` unless there is evidence that leadership
    /// was lost.
    pub(super) fn of(journals: &Journals, ended: &LeaderPeriod, next: Option<&LeaderPeriod>) -> Option<LeadershipLossCause> {
        let end = LeadershipEndEvidence::find(journals, ended, next).filter(|end| next.is_some() || end.is_sure())?;
        find(&end).or_else(|| {
            next?;
            let sentence = format!("the journals do not show why {} lost leadership", ended.leader);
            Some(end.cause(sentence, Some("provide the journals of all members".to_owned())))
        })
    }
}

#[cfg(test)]
mod tests;
