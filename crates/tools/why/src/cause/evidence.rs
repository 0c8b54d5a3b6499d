//! Collects the journal entries about the end of a leader period.

use super::super::entry::{Entry, QuorumLoss};
use super::super::journals::Journals;
use super::super::leader_period::LeaderPeriod;
use super::LeadershipLossCause;
use jiff::{SignedDuration, Timestamp};
use journal::Event;
use std::collections::BTreeSet;

/// Maximum gap between symptoms of the same incident, such as repeated election attempts.
const INCIDENT_GAP_MAX: SignedDuration = SignedDuration::from_secs(15);
/// Tolerance for members observing the same event at slightly different times.
pub(super) const TOLERANCE: SignedDuration = SignedDuration::from_millis(300);

pub(super) struct LeadershipEndEvidence<'a> {
    pub(super) journals: &'a Journals,
    pub(super) ended: &'a LeaderPeriod,
    pub(super) next: Option<&'a LeaderPeriod>,
    /// Time of the first symptom.
    pub(super) onset: Timestamp,
    /// Time of the next leader's election, or `Timestamp::MAX`.
    pub(super) until: Timestamp,
    /// The leader's entries from the onset. `peer_entries` has those of the other members, up to the next election.
    pub(super) leader_entries: Vec<&'a Entry>,
    pub(super) peer_entries: Vec<&'a Entry>,
}

impl<'a> LeadershipEndEvidence<'a> {
    pub(super) fn find(
        journals: &'a Journals,
        ended: &'a LeaderPeriod,
        next: Option<&'a LeaderPeriod>,
    ) -> Option<LeadershipEndEvidence<'a>> {
        let until = next.map_or(Timestamp::MAX, |next| next.at);
        let entries = || journals.between(ended.at, until).rev();
        let earliest = |later: Timestamp, earlier: Timestamp| {
            if later.duration_since(earlier) <= INCIDENT_GAP_MAX { earlier } else { later }
        };
        let first_symptom = entries().filter(|entry| is_symptom(entry, ended)).map(|entry| entry.at).reduce(earliest);
        // Without symptoms, fall back to member restarts, and then to the next election.
        let onset = first_symptom.or_else(|| entries().filter(|entry| entry.is_first).map(|entry| entry.at).reduce(earliest));
        let onset = onset.or(next.map(|next| next.at))?;
        let (leader_entries, peer_entries) = journals
            .between(ended.at.max(onset - TOLERANCE), Timestamp::MAX)
            .partition::<Vec<_>, _>(|entry| entry.member == ended.leader);
        let peer_entries = peer_entries.into_iter().filter(|entry| entry.at <= until).collect();
        Some(LeadershipEndEvidence { journals, ended, next, onset, until, leader_entries, peer_entries })
    }

    /// Whether leadership was certainly lost, even without a successor. One member briefly losing contact is not enough.
    pub(super) fn is_conclusive(&self) -> bool {
        let leader_name = self.leader_name();
        let rejoins = |entry: &&Entry| {
            entry.follows(leader_name) || matches!(&entry.event, Event::LeaderFound { leader, .. } if leader == leader_name)
        };
        let last = self.peer_entries.iter().rposition(rejoins);
        let since: Vec<&&Entry> = self.peer_entries.iter().skip(last.map_or(0, |last| last + 1)).collect();
        self.leader_entries.iter().any(|entry| is_symptom(entry, self.ended))
            || since.iter().any(|entry| entry.lost_connection_to(leader_name))
            || since.iter().filter_map(|entry| entry.silence_of(leader_name)).count() > 2
    }

    pub(super) fn leader_name(&self) -> &'a str {
        &self.ended.leader
    }

    pub(super) fn cause(&self, description: String, advice: Option<String>) -> LeadershipLossCause {
        LeadershipLossCause {
            description,
            advice,
            outage_start: Some(self.silent_since().unwrap_or(self.onset)),
            onset: self.onset,
        }
    }

    /// The leader's entries until the next leader took over.
    pub(super) fn leader_entries_until_successor(&self) -> impl Iterator<Item = &'a Entry> {
        self.leader_entries.iter().copied().take_while(|entry| entry.at <= self.until)
    }

    /// The leader's first report of a quorum loss.
    pub(super) fn quorum_loss(&self) -> Option<QuorumLoss> {
        self.leader_entries_until_successor().find_map(Entry::quorum_loss)
    }

    /// The time at which another member first lost its connection to the leader.
    pub(super) fn disconnected_at(&self) -> Option<Timestamp> {
        self.peer_entries.iter().find(|entry| entry.lost_connection_to(self.leader_name())).map(|entry| entry.at)
    }

    /// The time of the leader's last message, according to the first member that timed out.
    pub(super) fn silent_since(&self) -> Option<Timestamp> {
        self.peer_entries.iter().find_map(|entry| Some(entry.at - entry.silence_of(self.leader_name())?))
    }

    /// Time of the leader's restart, if any.
    pub(super) fn restarted_at(&self) -> Option<Timestamp> {
        self.leader_entries.iter().find(|entry| entry.is_first).map(|entry| entry.at)
    }

    /// Whether the leader's process wrote another entry after the onset.
    pub(super) fn leader_survived(&self) -> bool {
        let next_entry = self.leader_entries.iter().find(|entry| entry.at > self.onset);
        next_entry.is_some_and(|entry| entry.continues_process())
    }

    /// Peers that restarted before the next election, excluding those that had already rejoined the old leader.
    pub(super) fn restarted_peers(&self) -> Vec<&'a str> {
        let followed = |first: &Entry| {
            let after_restart = self.peer_entries.iter().filter(|entry| entry.member == first.member && entry.at >= first.at);
            after_restart.take_while(|entry| entry.at <= self.onset).any(|entry| entry.follows(self.leader_name()))
        };
        let restarted =
            self.peer_entries.iter().filter(|entry| entry.is_first && !followed(entry)).map(|entry| entry.member.as_str());
        restarted.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Peers that kept running through the leadership loss.
    pub(super) fn running_peers(&self) -> BTreeSet<&'a str> {
        let mut seen = BTreeSet::new();
        let first = self.peer_entries.iter().filter(|entry| entry.at >= self.onset && seen.insert(entry.member.as_str()));
        first.filter(|entry| entry.continues_process()).map(|entry| entry.member.as_str()).collect()
    }
}

/// Whether this entry is a sign that the leader was about to lose leadership.
fn is_symptom(entry: &Entry, ended: &LeaderPeriod) -> bool {
    if entry.member == ended.leader {
        return entry.starts_transfer()
            || matches!(
                entry.event,
                Event::SteppedDown { .. } | Event::StopRequested | Event::TransferRequested { .. } | Event::Failed { .. }
            );
    }
    let leader_name = &ended.leader;
    entry.lost_connection_to(leader_name) || entry.silence_of(leader_name).is_some() || entry.receives_transfer_from(leader_name)
}
