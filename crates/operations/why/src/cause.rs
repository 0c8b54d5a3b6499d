//! Finds why a leader lost leadership, from its own journal and those of the other members.

mod evidence;
mod network;
mod process;
mod rejection;

use super::journals::Journals;
use super::leader_period::LeaderPeriod;
use evidence::LeadershipEndEvidence;
use jiff::Timestamp;

/// The cause of a leadership loss. `outage_start` is the time when writes became unavailable, if
/// known.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct LeadershipLossCause {
    pub(super) description: String,
    pub(super) advice: Option<String>,
    pub(super) outage_start: Option<Timestamp>,
    /// Time of the first symptom.
    pub(super) onset: Timestamp,
    /// Whether the cause is a pause of the leader.
    pub(super) is_pause: bool,
}

/// Tries each diagnosis in priority order: the leader's own records before its peers' observations,
/// and specific causes before general ones.
fn find(evidence: &LeadershipEndEvidence<'_>) -> Option<LeadershipLossCause> {
    let self_reported = evidence
        .was_removed()
        .or_else(|| evidence.all_were_down())
        .or_else(|| evidence.disk_stalled())
        .or_else(|| Some(LeadershipLossCause { is_pause: true, ..evidence.was_paused()? }));
    let self_reported = self_reported
        .or_else(|| evidence.was_stopped())
        .or_else(|| evidence.fatal_error())
        .or_else(|| evidence.transferred_leadership());
    let found = self_reported
        .or_else(|| evidence.connections_failed())
        .or_else(|| evidence.high_latency())
        .or_else(|| evidence.flapping_link());
    found
        .or_else(|| evidence.partition())
        .or_else(|| evidence.lost_quorum())
        .or_else(|| evidence.fell_silent())
        .or_else(|| evidence.restarted())
}

impl LeadershipLossCause {
    /// Diagnoses why `ended` was succeeded by `next`. With no successor, returns `None` unless
    /// there is evidence that leadership was lost.
    pub(super) fn diagnose(
        journals: &Journals,
        ended: &LeaderPeriod,
        next: Option<&LeaderPeriod>,
    ) -> Option<LeadershipLossCause> {
        let evidence = LeadershipEndEvidence::find(journals, ended, next)
            .filter(|evidence| next.is_some() || evidence.is_conclusive())?;
        find(&evidence).or_else(|| {
            next?;
            let description =
                format!("the journals cannot tell why {} lost leadership", ended.leader);
            Some(
                evidence.cause(description, Some("provide the journals of all members".to_owned())),
            )
        })
    }
}

#[cfg(test)]
mod tests;
