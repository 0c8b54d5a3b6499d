//! Collects the journal entries about the end of a leader period.

use super::super::entry::{Entry, QuorumLoss};
use super::super::journals::Journals;
use super::super::leader_period::LeaderPeriod;
use super::LeadershipLossCause;
use jiff::{SignedDuration, Timestamp};
use journal::Event;
use std::collections::BTreeSet;

/// Maximum gap between symptoms of the same incident, such as repeated election attempts.
const PAUSE: SignedDuration = SignedDuration::from_secs(15);
/// Tolerance for members observing the same event at slightly different times.
pub(super) const SOON: SignedDuration = SignedDuration::from_millis(300);

pub(super) struct LeadershipEndEvidence<'a> {
    pub(super) journals: &'a Journals,
    pub(super) ended: &'a LeaderPeriod,
    pub(super) next: Option<&'a LeaderPeriod>,
    /// Time of the first symptom.
    pub(super) begun: Timestamp,
    /// Time of the next leader's election, or `Timestamp::MAX`.
    pub(super) until: Timestamp,
    /// The leader's entries from the onset. `peer_entries` has those of the other members, up to the next election.
    pub(super) own: Vec<&'a Entry>,
    pub(super) others: Vec<&'a Entry>,
}

impl<'a> LeadershipEndEvidence<'a> {
    pub(super) fn find(
        journals: &'a Journals,
        ended: &'a LeaderPeriod,
        next: Option<&'a LeaderPeriod>,
    ) -> Option<LeadershipEndEvidence<'a>> {
        let until = next.map_or(Timestamp::MAX, |next| next.at);
        let entries = || journals.between(ended.at, until).rev();
        let earliest =
            |later: Timestamp, earlier: Timestamp| if later.duration_since(earlier) <= PAUSE { earlier } else { later };
        let signs = entries().filter(|entry| is_sign(entry, ended)).map(|entry| entry.at).reduce(earliest);
        // Without symptoms, fall back to member restarts, and then to the next election.
        let begun = signs.or_else(|| entries().filter(|entry| entry.is_first).map(|entry| entry.at).reduce(earliest));
        let begun = begun.or(next.map(|next| next.at))?;
        let (own, others) = journals
            .between(ended.at.max(begun - SOON), Timestamp::MAX)
            .partition::<Vec<_>, _>(|entry| entry.member == ended.leader);
        let others = others.into_iter().filter(|entry| entry.at <= until).collect();
        Some(LeadershipEndEvidence { journals, ended, next, begun, until, own, others })
    }

    /// Whether leadership was certainly lost, even without a successor. One member briefly losing contact is not enough.
    pub(super) fn is_sure(&self) -> bool {
        let name = self.name();
        let rejoins =
            |entry: &&Entry| entry.follows(name) || matches!(&entry.event, Event::LeaderFound { leader, .. } if leader == name);
        let last = self.others.iter().rposition(rejoins);
        let since: Vec<&&Entry> = self.others.iter().skip(last.map_or(0, |last| last + 1)).collect();
        self.own.iter().any(|entry| is_sign(entry, self.ended))
            || since.iter().any(|entry| entry.lost_connection_to(name))
            || since.iter().filter_map(|entry| entry.silence_of(name)).count() > 2
    }

    pub(super) fn name(&self) -> &'a str {
        &self.ended.leader
    }

    pub(super) fn cause(&self, sentence: String, advice: Option<String>) -> LeadershipLossCause {
        LeadershipLossCause { sentence, advice, from: Some(self.silent_since().unwrap_or(self.begun)), begun: self.begun }
    }

    /// The leader's entries until the next leader took over.
    pub(super) fn own_until_successor(&self) -> impl Iterator<Item = &'a Entry> {
        self.own.iter().copied().take_while(|entry| entry.at <= self.until)
    }

    /// The leader's first report of a quorum loss.
    pub(super) fn quorum_loss(&self) -> Option<QuorumLoss> {
        self.own_until_successor().find_map(Entry::quorum_loss)
    }

    /// The time at which another member first lost its connection to the leader.
    pub(super) fn disconnected_at(&self) -> Option<Timestamp> {
        self.others.iter().find(|entry| entry.lost_connection_to(self.name())).map(|entry| entry.at)
    }

    /// The time of the leader's last message, according to the first member that timed out.
    pub(super) fn silent_since(&self) -> Option<Timestamp> {
        self.others.iter().find_map(|entry| Some(entry.at - entry.silence_of(self.name())?))
    }

    /// Time of the leader's restart, if any.
    pub(super) fn back(&self) -> Option<Timestamp> {
        self.own.iter().find(|entry| entry.is_first).map(|entry| entry.at)
    }

    /// Whether the leader's process wrote another entry after the onset.
    pub(super) fn lived(&self) -> bool {
        let more = self.own.iter().find(|entry| entry.at > self.begun);
        more.is_some_and(|entry| entry.continues_process())
    }

    /// Peers that restarted before the next election, excluding those that had already rejoined the old leader.
    pub(super) fn others_back(&self) -> Vec<&'a str> {
        let followed = |first: &Entry| {
            let then = self.others.iter().filter(|entry| entry.member == first.member && entry.at >= first.at);
            then.take_while(|entry| entry.at <= self.begun).any(|entry| entry.follows(self.name()))
        };
        let back = self.others.iter().filter(|entry| entry.is_first && !followed(entry)).map(|entry| entry.member.as_str());
        back.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Peers that kept running through the leadership loss.
    pub(super) fn others_there(&self) -> BTreeSet<&'a str> {
        let mut seen = BTreeSet::new();
        let first = self.others.iter().filter(|entry| entry.at >= self.begun && seen.insert(entry.member.as_str()));
        first.filter(|entry| entry.continues_process()).map(|entry| entry.member.as_str()).collect()
    }
}

/// Whether this entry is a sign that the leader was about to lose leadership.
fn is_sign(entry: &Entry, ended: &LeaderPeriod) -> bool {
    if entry.member == ended.leader {
        return entry.starts_transfer()
            || matches!(
                entry.event,
                Event::SteppedDown { .. } | Event::StopRequested | Event::TransferRequested { .. } | Event::Failed { .. }
            );
    }
    let name = &ended.leader;
    entry.lost_connection_to(name) || entry.silence_of(name).is_some() || entry.receives_transfer_from(name)
}
