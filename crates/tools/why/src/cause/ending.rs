//! The end of a leader period, and the journal entries about it.

use super::super::entry::{Entry, QuorumLoss};
use super::super::journals::Journals;
use super::super::leader_period::LeaderPeriod;
use super::LeadershipLossCause;
use jiff::{SignedDuration, Timestamp};
use journal::Event;
use std::collections::BTreeSet;

/// Attempts to replace a leader that follow each other so closely belong together.
const PAUSE: SignedDuration = SignedDuration::from_secs(15);
/// Members notice the same thing one after the other.
pub(super) const SOON: SignedDuration = SignedDuration::from_millis(300);

/// The end of a leader period.
pub(super) struct LeadershipEndEvidence<'a> {
    pub(super) journals: &'a Journals,
    pub(super) ended: &'a LeaderPeriod,
    pub(super) next: Option<&'a LeaderPeriod>,
    /// The first sign of it …
    pub(super) begun: Timestamp,
    /// … and when the cluster had a leader again.
    pub(super) until: Timestamp,
    /// The leader's entries from then on, and the other members' entries until there was a leader again.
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
        // Members that begin anew may be the first that is known of it, and the next leader's election the last.
        let begun = signs.or_else(|| entries().filter(|entry| entry.is_first).map(|entry| entry.at).reduce(earliest));
        let begun = begun.or(next.map(|next| next.at))?;
        let (own, others) = journals
            .between(ended.at.max(begun - SOON), Timestamp::MAX)
            .partition::<Vec<_>, _>(|entry| entry.member == ended.leader);
        let others = others.into_iter().filter(|entry| entry.at <= until).collect();
        Some(LeadershipEndEvidence { journals, ended, next, begun, until, own, others })
    }

    /// Whether the leader is gone though nobody followed it. One member that lost sight of it for a moment proves nothing.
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

    /// The leader's name.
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

    /// When the leader's process began anew, if it did.
    pub(super) fn back(&self) -> Option<Timestamp> {
        self.own.iter().find(|entry| entry.is_first).map(|entry| entry.at)
    }

    /// Whether that process wrote anything more.
    pub(super) fn lived(&self) -> bool {
        let more = self.own.iter().find(|entry| entry.at > self.begun);
        more.is_some_and(|entry| entry.continues_process())
    }

    /// Members that restarted before there was a new leader. One that followed the old leader after its restart was back earlier, and is left out.
    pub(super) fn others_back(&self) -> Vec<&'a str> {
        let followed = |first: &Entry| {
            let then = self.others.iter().filter(|entry| entry.member == first.member && entry.at >= first.at);
            then.take_while(|entry| entry.at <= self.begun).any(|entry| entry.follows(self.name()))
        };
        let back = self.others.iter().filter(|entry| entry.is_first && !followed(entry)).map(|entry| entry.member.as_str());
        back.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Members that went on while the leader lost its place.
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
