//! Collects the journal entries about the end of a leader period.

use super::super::entry::{Entry, QuorumLoss};
use super::super::interruption::{self, Interruption, TOLERANCE};
use super::super::journals::Journals;
use super::super::leader_period::LeaderPeriod;
use super::LeadershipLossCause;
use jiff::{SignedDuration, Timestamp};
use journal::{Event, Reason};
use std::collections::BTreeSet;

/// Maximum gap between symptoms of the same incident, such as repeated election attempts.
const INCIDENT_GAP_MAX: SignedDuration = SignedDuration::from_secs(15);
/// Maximum difference between the times at which one fault breaks several links.
const FAULT_SPREAD_MAX: SignedDuration = SignedDuration::from_secs(1);
/// Maximum time for which delayed heartbeats can postpone an election.
const STALE_LEADER_MAX: SignedDuration = SignedDuration::from_secs(2);

pub(super) struct LeadershipEndEvidence<'a> {
    pub(super) journals: &'a Journals,
    pub(super) ended: &'a LeaderPeriod,
    pub(super) next: Option<&'a LeaderPeriod>,
    /// Time of the first symptom.
    pub(super) onset: Timestamp,
    /// Time of the next leader's election, or `Timestamp::MAX`.
    pub(super) until: Timestamp,
    /// The leader's entries from the onset. `peer_entries` has those of the other members, up to
    /// the next election.
    pub(super) leader_entries: Vec<&'a Entry>,
    pub(super) peer_entries: Vec<&'a Entry>,
    /// The leader's links that were broken at the end, in the order in which they broke.
    pub(super) links: Vec<Interruption<'a>>,
    /// The last evidence of a leader with a quorum.
    pub(super) outage_start: Option<Timestamp>,
}

impl<'a> LeadershipEndEvidence<'a> {
    pub(super) fn find(
        journals: &'a Journals,
        ended: &'a LeaderPeriod,
        next: Option<&'a LeaderPeriod>,
    ) -> Option<LeadershipEndEvidence<'a>> {
        let until = next.map_or(Timestamp::MAX, |next| next.at);
        let resignation = resignation(journals, ended, until);
        let end = resignation
            .map(|entry| entry.at)
            .or(next.map(|next| next.at))
            .or_else(|| Some(journals.all().next_back()?.at))?;
        let links = broken_links(journals, ended, until);
        let lost_at = quorum_lost_at(journals, &links, resignation, end);
        let noticed = links
            .iter()
            .filter(|link| lost_at.is_some_and(|lost_at| link.since >= lost_at - FAULT_SPREAD_MAX));
        let first_symptom = noticed
            .map(|link| link.noticed_at.min(until))
            .chain(resignation.map(|entry| entry.at))
            .min();
        let outage_start = lost_at
            .into_iter()
            .chain(resignation.filter(|entry| !is_deposed(entry)).map(|entry| entry.at))
            .min();
        // Without symptoms, fall back to member restarts, and then to the next election.
        let restarts = journals
            .between(ended.at, until)
            .rev()
            .filter(|entry| entry.is_first)
            .map(|entry| entry.at);
        let earliest = |later: Timestamp, earlier| {
            if later.duration_since(earlier) <= INCIDENT_GAP_MAX { earlier } else { later }
        };
        let onset =
            first_symptom.or_else(|| restarts.reduce(earliest)).or(next.map(|next| next.at))?;
        let (leader_entries, peer_entries) = journals
            .between(ended.at.max(onset - TOLERANCE), Timestamp::MAX)
            .partition::<Vec<_>, _>(|entry| entry.member == ended.leader);
        let peer_entries = peer_entries.into_iter().filter(|entry| entry.at <= until).collect();
        Some(LeadershipEndEvidence {
            journals,
            ended,
            next,
            onset,
            until,
            leader_entries,
            peer_entries,
            links,
            outage_start,
        })
    }

    /// Whether leadership was certainly lost, even without a successor. One member briefly losing
    /// contact is not enough.
    pub(super) fn is_conclusive(&self) -> bool {
        if resignation(self.journals, self.ended, self.until).is_some() {
            return true;
        }
        let suspects = |member: &str| {
            self.links.iter().any(|link| link.follower == member && link.suspected_at.is_some())
        };
        let suspecting = self.journals.members().filter(|member| suspects(member)).count();
        // Any other running member is either the leader or still follows it.
        let leader_remains = self.leader_survived()
            || self.running_peers().into_iter().any(|peer| !suspects(peer))
            || self
                .peer_entries
                .iter()
                .any(|entry| matches!(entry.event, Event::LeaderFound { .. }));
        suspecting >= self.journals.blocking_minority(self.until)
            || (suspecting > 0 && !leader_remains)
    }

    /// The links that broke with this incident, rather than long before it.
    pub(super) fn recent_links(&self) -> impl Iterator<Item = &Interruption<'a>> {
        self.links.iter().filter(|link| link.noticed_at >= self.onset)
    }

    pub(super) fn leader_name(&self) -> &'a str {
        &self.ended.leader
    }

    pub(super) fn cause(&self, description: String, advice: Option<String>) -> LeadershipLossCause {
        LeadershipLossCause {
            description,
            advice,
            outage_start: self.outage_start,
            onset: self.onset,
            is_pause: false,
        }
    }

    /// The leader's entries until the next leader took over.
    pub(super) fn leader_entries_until_successor(&self) -> impl Iterator<Item = &'a Entry> {
        self.leader_entries.iter().copied().take_while(|entry| entry.at <= self.until)
    }

    /// The quorum loss for which the leader stepped down, if any.
    pub(super) fn quorum_loss(&self) -> Option<QuorumLoss> {
        // The peers may elect a successor before the leader's own timeout.
        let step_down = self
            .leader_entries
            .iter()
            .find(|entry| entry.is_first || matches!(entry.event, Event::SteppedDown { .. }));
        step_down?.quorum_loss()
    }

    /// The time of the leader's last message, according to the first member that timed out.
    pub(super) fn silent_since(&self) -> Option<Timestamp> {
        self.peer_entries
            .iter()
            .find_map(|entry| Some(entry.at - entry.silence_of(self.leader_name())?))
    }

    /// Time of the leader's restart, if any.
    pub(super) fn restarted_at(&self) -> Option<Timestamp> {
        let mut entries = self
            .journals
            .between(self.ended.at, Timestamp::MAX)
            .filter(|entry| entry.at > self.ended.at);
        entries
            .find(|entry| entry.is_first && entry.member == self.ended.leader)
            .map(|entry| entry.at)
    }

    /// Whether the leader's process wrote another entry after the onset.
    pub(super) fn leader_survived(&self) -> bool {
        let restart = self.restarted_at().unwrap_or(Timestamp::MAX);
        let is_later = |entry: &Entry| {
            entry.at > self.onset || matches!(entry.event, Event::SteppedDown { .. })
        };
        self.leader_entries
            .iter()
            .any(|entry| is_later(entry) && entry.at < restart && entry.continues_process())
    }

    /// Peers that restarted before the next election, excluding those that had already rejoined the
    /// old leader.
    pub(super) fn restarted_peers(&self) -> Vec<&'a str> {
        let followed = |first: &Entry| {
            let after_restart = self
                .peer_entries
                .iter()
                .filter(|entry| entry.member == first.member && entry.at >= first.at);
            after_restart
                .take_while(|entry| entry.at <= self.onset)
                .any(|entry| entry.follows(self.leader_name()))
        };
        let restarted = self
            .peer_entries
            .iter()
            .filter(|entry| entry.is_first && !followed(entry))
            .map(|entry| entry.member.as_str());
        restarted.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Whether `member` fell silent with the incident, before any of `restarted` returned, and then
    /// started after the next election.
    pub(super) fn returned_late(&self, member: &str, restarted: &[&str]) -> bool {
        let last_start = |other: &&str| {
            let mut entries = self.journals.between(self.ended.at, self.until);
            entries.rfind(|entry| entry.is_first && entry.member == *other).map(|entry| entry.at)
        };
        let down_since = restarted
            .iter()
            .filter_map(last_start)
            .fold(self.onset + FAULT_SPREAD_MAX, Timestamp::min);

        let next_entry =
            self.journals.between(down_since, Timestamp::MAX).find(|entry| entry.member == member);
        next_entry.is_some_and(|entry| entry.is_first && entry.at > self.until)
    }

    /// Peers that kept running through the leadership loss.
    pub(super) fn running_peers(&self) -> BTreeSet<&'a str> {
        let mut seen = BTreeSet::new();
        let first = self
            .peer_entries
            .iter()
            .filter(|entry| entry.at >= self.onset && seen.insert(entry.member.as_str()));
        first.filter(|entry| entry.continues_process()).map(|entry| entry.member.as_str()).collect()
    }
}

/// The first entry which shows that the leader itself gave up leadership.
fn resignation<'a>(
    journals: &'a Journals,
    ended: &LeaderPeriod,
    until: Timestamp,
) -> Option<&'a Entry> {
    let mut transfer: Option<&Entry> = None;
    for entry in journals.between(ended.at, until) {
        transfer =
            transfer.filter(|transfer| entry.at.duration_since(transfer.at) <= INCIDENT_GAP_MAX);
        match entry.event {
            _ if entry.receives_transfer_from(&ended.leader) => return transfer.or(Some(entry)),
            _ if entry.member != ended.leader => {}
            _ if entry.is_first && entry.at > ended.at => break,
            Event::SteppedDown { .. } | Event::StopRequested | Event::Failed { .. } => {
                return transfer.or(Some(entry));
            }
            Event::TransferFailed { .. } => transfer = None,
            Event::TransferRequested { .. }
            | Event::TransferNeeded { .. }
            | Event::TransferStarted { .. } => {
                transfer = transfer.or(Some(entry));
            }
            _ => {}
        }
    }
    transfer
}

/// Whether a leader stepped down because its peers had already left it.
pub(super) fn is_deposed(entry: &Entry) -> bool {
    // `Unknown` stands for the same reasons in legacy journals.
    matches!(
        entry.event,
        Event::SteppedDown {
            reason: Reason::HigherTerm { .. } | Reason::QuorumNotFormed | Reason::Unknown,
            ..
        }
    )
}

/// Each follower's last interruption, unless the link had recovered.
fn broken_links<'a>(
    journals: &'a Journals,
    ended: &'a LeaderPeriod,
    until: Timestamp,
) -> Vec<Interruption<'a>> {
    let mut followers = BTreeSet::new();
    let latest = interruption::during(journals, ended, until)
        .into_iter()
        .rev()
        .filter(|link| followers.insert(link.follower));
    // A recovery just before the election may consist only of delayed messages.
    let lasted = |link: &Interruption<'_>, restored_at: Timestamp| {
        link.by_follower.is_none()
            || until.duration_since(restored_at)
                > restored_at.duration_since(link.since).min(STALE_LEADER_MAX)
    };
    let mut links: Vec<_> =
        latest.filter(|link| !link.restored_at.is_some_and(|at| lasted(link, at))).collect();
    links.reverse();
    links
}

/// The time at which the link broke that left the leader without a quorum. `end` is the end of its
/// leadership.
fn quorum_lost_at(
    journals: &Journals,
    links: &[Interruption<'_>],
    resignation: Option<&Entry>,
    end: Timestamp,
) -> Option<Timestamp> {
    // A leader that noticed the loss of a link and carried on still had a quorum.
    let step_down_delay = journals.step_down_delay_max(end);
    let was_fatal = |link: &&Interruption<'_>| {
        link.by_leader.is_none_or(|seen| end.duration_since(seen.at) <= step_down_delay)
    };
    let decisive = links.iter().skip(journals.blocking_minority(end) - 1).find(was_fatal);
    // With too few links on record, the latest one is the best evidence, unless the leader gave
    // another reason.
    let latest = links.last().filter(was_fatal).filter(|link| match resignation {
        None => link.by_follower.is_some(),
        // Raft reports the exact time itself. Zab may count from when it dropped its learners.
        Some(entry) if entry.quorum_loss().is_some() => entry.is_zookeeper,
        Some(entry) => is_deposed(entry),
    });
    let reported = resignation.and_then(Entry::quorum_loss).map(|loss| loss.at - loss.elapsed);
    decisive.or(latest).map(|link| link.since).into_iter().chain(reported).min()
}
