//! Reconstructs when the link between a leader and each follower did not work, from the journals of
//! both ends.

use super::entry::{Entry, duration};
use super::journals::Journals;
use super::leader_period::LeaderPeriod;
use jiff::{SignedDuration, Timestamp};
use journal::{Event, ProbeResult, Reason};

/// Tolerance for members observing the same event at slightly different times.
pub(super) const TOLERANCE: SignedDuration = SignedDuration::from_millis(300);
/// Duration of a probe. The journal records its end.
pub(super) const PROBE_DURATION: SignedDuration = SignedDuration::from_secs(1);
/// Maximum time from noticing a silence to the end of its probe.
pub(super) const PROBE_DELAY_MAX: SignedDuration = SignedDuration::from_secs(3);

/// A time in which a leader and one follower had no contact.
#[derive(Clone, Debug)]
pub(super) struct Interruption<'a> {
    pub(super) leader: &'a str,
    pub(super) follower: &'a str,
    /// The last evidence that the link worked in both directions.
    pub(super) since: Timestamp,
    pub(super) noticed_at: Timestamp,
    pub(super) restored_at: Option<Timestamp>,
    /// The first observation at each end.
    pub(super) by_leader: Option<Observation>,
    pub(super) by_follower: Option<Observation>,
    /// When the follower first concluded that the leader had failed.
    pub(super) suspected_at: Option<Timestamp>,
    /// Whether the failure detector's probes went unanswered.
    unanswered: bool,
    ends_with: Recovery,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Observation {
    pub(super) at: Timestamp,
    /// Time of the last message. For a closed connection, it may have been earlier.
    pub(super) since: Timestamp,
    /// Whether a connection was closed or refused, as opposed to silent.
    pub(super) is_closed: bool,
}

/// Evidence that a link works again, from weakest to strongest.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
enum Recovery {
    LeaderReceives,
    FollowerReceives,
    FollowerRejoins,
}

/// A probe of one end of a link by the other.
#[derive(Clone, Copy)]
pub(super) struct Probe {
    pub(super) at: Timestamp,
    pub(super) by_leader: bool,
    pub(super) result: ProbeResult,
    pub(super) inbound: Option<bool>,
}

/// Returns the interruptions during `period`, ordered by their start. `until` is the time of the
/// next election.
pub(super) fn during<'a>(
    journals: &'a Journals,
    period: &'a LeaderPeriod,
    until: Timestamp,
) -> Vec<Interruption<'a>> {
    let leader = period.leader.as_str();
    let mut all: Vec<Interruption<'a>> = Vec::new();
    // A partitioned leader may outlast the election of its successor.
    let mut leads = journals.has(leader);
    let mut has_stepped_down = false;
    for entry in journals.between(period.at, Timestamp::MAX) {
        let is_leader = entry.member == leader;
        if is_leader
            && entry.at > period.at
            && (entry.is_first || matches!(entry.event, Event::SteppedDown { .. }))
        {
            leads = false;
            has_stepped_down = true;
        }
        if !leads && entry.at > until {
            break;
        }
        if if is_leader { !leads } else { entry.at > until } {
            continue;
        }
        if let Some((follower, mut observation)) = observation(entry, leader) {
            observation.since = observation.since.max(period.at);
            let latest = all.iter().rposition(|known| known.follower == follower);
            let index = latest
                .filter(|&index| all[index].continues_with(observation, period))
                .unwrap_or_else(|| {
                    all.push(Interruption::new(leader, follower, observation));
                    all.len() - 1
                });
            all[index].add(entry, observation);
        } else if let Some((follower, recovery)) = recovery(entry, period)
            // After a repair, TCP delivers the heartbeats of a leader that has long stepped down.
            && !has_stepped_down
            && entry.at <= until
            && let Some(open) = all.iter_mut().rfind(|known| known.follower == follower)
            && open.restored_at.is_none()
            && recovery >= open.ends_with
        {
            open.restored_at = Some(entry.at);
            open.ends_with = Recovery::LeaderReceives;
        }
    }
    all.sort_by_key(|interruption| interruption.since);
    all
}

/// If `entry` reports a broken link of `leader`: the follower at its other end, and what was
/// observed.
fn observation<'a>(entry: &'a Entry, leader: &str) -> Option<(&'a str, Observation)> {
    let (follower, silence, is_closed) = match &entry.event {
        Event::ContactLost { peer, elapsed_ms }
        | Event::LearnerDropped { peer, reason: Reason::PeerSilent { elapsed_ms } }
            if entry.member == leader =>
        {
            (peer, duration(*elapsed_ms), false)
        }
        Event::ContactLost { peer, elapsed_ms } if peer == leader => {
            (&entry.member, duration(*elapsed_ms), false)
        }
        _ if entry.lost_connection_to(leader) => {
            (&entry.member, entry.silence_of(leader).unwrap_or_default(), true)
        }
        _ => (&entry.member, entry.silence_of(leader)?, false),
    };
    Some((follower, Observation { at: entry.at, since: entry.at - silence, is_closed }))
}

fn recovery<'a>(entry: &'a Entry, period: &LeaderPeriod) -> Option<(&'a str, Recovery)> {
    match &entry.event {
        Event::ContactRestored { peer, .. } | Event::SyncingLearner { peer, .. }
            if entry.member == period.leader =>
        {
            Some((peer, Recovery::LeaderReceives))
        }
        Event::ContactRestored { peer, .. } if *peer == period.leader => {
            Some((&entry.member, Recovery::FollowerReceives))
        }
        Event::Following { term, .. } if *term == period.term => {
            Some((&entry.member, Recovery::FollowerRejoins))
        }
        _ => None,
    }
}

impl<'a> Interruption<'a> {
    /// Whether the follower's first sign of the fault was a closed or refused connection.
    pub(super) fn is_closed(&self) -> bool {
        self.by_follower.is_some_and(|observation| observation.is_closed)
    }

    /// Whether connection attempts went unanswered. The kernel of a paused or dead process would
    /// have answered them.
    pub(super) fn lost_packets(&self, journals: &Journals) -> bool {
        self.unanswered
            || self.probes(journals).any(|probe| {
                matches!(probe.result, ProbeResult::Unreachable | ProbeResult::Intermittent)
            })
    }

    /// The probes that this interruption triggered.
    pub(super) fn probes(&self, journals: &Journals) -> impl Iterator<Item = Probe> {
        let until = self.suspected_at.unwrap_or(self.noticed_at) + PROBE_DELAY_MAX;
        journals.between(self.noticed_at, until).filter_map(|entry| {
            let Event::PeerProbed { ref peer, result, inbound } = entry.event else { return None };
            let by_leader = entry.member == self.leader && peer == self.follower;
            let by_follower = entry.member == self.follower && peer == self.leader;
            (by_leader || by_follower).then_some(Probe { at: entry.at, by_leader, result, inbound })
        })
    }

    fn new(leader: &'a str, follower: &'a str, first: Observation) -> Interruption<'a> {
        Interruption {
            leader,
            follower,
            since: first.since,
            noticed_at: first.at,
            restored_at: None,
            by_leader: None,
            by_follower: None,
            suspected_at: None,
            unanswered: false,
            ends_with: Recovery::LeaderReceives,
        }
    }

    /// A burst of delayed messages, followed by more silence or by a delayed FIN, is no recovery.
    fn continues_with(&self, observation: Observation, period: &LeaderPeriod) -> bool {
        let may_be_delayed =
            !observation.is_closed || (self.suspected_at.is_some() && self.since > period.at);
        self.restored_at.is_none_or(|restored_at| {
            may_be_delayed && observation.since <= restored_at + TOLERANCE / 3
        })
    }

    fn add(&mut self, entry: &Entry, observation: Observation) {
        self.restored_at = None;
        self.since = self.since.min(observation.since);
        if entry.member == self.leader {
            self.by_leader.get_or_insert(observation);
            return;
        }
        self.by_follower.get_or_insert(observation);
        if !matches!(entry.event, Event::ContactLost { .. }) {
            self.suspected_at.get_or_insert(entry.at);
        }
        self.unanswered |= matches!(entry.event, Event::LeaderSuspected { unanswered: 1.., .. });
        let has_left = matches!(entry.event, Event::Campaigned { .. } | Event::LeaderLeft { .. });
        self.ends_with = self.ends_with.max(if has_left {
            Recovery::FollowerRejoins
        } else {
            Recovery::FollowerReceives
        });
    }
}
