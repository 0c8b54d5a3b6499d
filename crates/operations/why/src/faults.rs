//! Describes the faults that changed no leader.

use super::direction::{self, Direction};
use super::entry::Entry;
use super::interruption::{self, Interruption, TOLERANCE};
use super::journals::Journals;
use super::leader_period::LeaderPeriod;
use super::{format_duration, format_list, format_time};
use jiff::{SignedDuration, Timestamp};
use journal::Event;
use std::collections::BTreeSet;

/// Minimum duration of a silence that is reported without further evidence of a fault.
const SILENCE_MIN: SignedDuration = SignedDuration::from_secs(1);
/// Minimum number of link losses that counts as flapping.
const FLAP_COUNT_MIN: usize = 3;
/// Maximum time between two losses of a flapping link.
const FLAP_GAP_MAX: SignedDuration = SignedDuration::from_secs(15);

/// Interruptions that began together.
pub(super) struct Fault<'a> {
    journals: &'a Journals,
    period: &'a LeaderPeriod,
    links: Vec<Interruption<'a>>,
}

/// Returns the faults that began during `period`, oldest first. `until` is the time of the next
/// election.
pub(super) fn during<'a>(
    journals: &'a Journals,
    period: &'a LeaderPeriod,
    until: Timestamp,
) -> Vec<Fault<'a>> {
    let mut faults: Vec<Fault<'a>> = Vec::new();
    for link in interruption::during(journals, period, until) {
        let is_long = link
            .restored_at
            .is_none_or(|restored_at| restored_at.duration_since(link.since) >= SILENCE_MIN);
        let is_significant = is_long || link.suspected_at.is_some() || link.lost_packets(journals);
        if !is_significant || !had_joined(journals, period, &link) || was_removed(journals, &link) {
            continue;
        }
        match faults.last_mut().filter(|fault| link.since <= fault.since() + SILENCE_MIN) {
            Some(fault) => fault.links.push(link),
            None => faults.push(Fault { journals, period, links: vec![link] }),
        }
    }
    faults
}

/// A member that has yet to join the leader still suffers from the fault that caused the election.
fn had_joined(journals: &Journals, period: &LeaderPeriod, link: &Interruption<'_>) -> bool {
    let mut entries = journals.between(period.at - TOLERANCE, link.noticed_at);
    link.since > period.at
        && (!journals.has(link.follower)
            || entries.any(|entry| entry.member == link.follower && entry.follows(link.leader)))
}

fn was_removed(journals: &Journals, link: &Interruption<'_>) -> bool {
    journals.between(link.since - FLAP_GAP_MAX, link.noticed_at).any(|entry| {
        matches!(&entry.event, Event::MembershipChanged { voters, learners, .. }
            if link.restored_at.is_none() && !voters.iter().chain(learners).any(|member| member == link.follower))
    })
}

/// If the link loss at `at` is one of a series in `times`: describes the series.
pub(super) fn flapping(mut times: Vec<Timestamp>, at: Timestamp) -> Option<String> {
    times.push(at);
    times.sort();
    times.dedup_by(|later, earlier| later.duration_since(*earlier) <= SILENCE_MIN);
    let mut all_series =
        times.chunk_by(|earlier, later| later.duration_since(*earlier) <= FLAP_GAP_MAX);
    let series = all_series
        .rfind(|series| series[0] <= at)
        .filter(|series| series.len() >= FLAP_COUNT_MIN)?;
    let within = format_duration(series.last()?.duration_since(series[0]));
    Some(format!(
        "was flapping or losing packets: contact was lost {} times within {within}",
        series.len()
    ))
}

/// Describes the last of `faults`.
pub(super) fn describe_latest(faults: &[Fault<'_>]) -> Option<String> {
    let fault = faults.last()?;
    let leader = &fault.period.leader;
    let followers = format_list(fault.followers());
    let length = fault.restored_at().map_or_else(
        || "and the journals show no recovery".to_owned(),
        |restored_at| format!("for {}", format_duration(restored_at.duration_since(fault.since()))),
    );
    let repeats = faults
        .iter()
        .filter(|other| fault.followers().iter().any(|member| other.is_link_loss_of(member)));
    let cause = match flapping(repeats.map(Fault::since).collect(), fault.since()) {
        Some(flapping) if fault.is_link_loss_of(leader) => {
            format!("the network between them {flapping}")
        }
        _ => fault.cause(),
    };
    let mut report = format!(
        "Latest fault: {leader} and its {} {followers} lost contact at {}, {length}. The leader \
         did not change.\nCause: {cause}.\n",
        if fault.followers().len() == 1 { "follower" } else { "followers" },
        format_time(fault.since())
    );
    if let Some(outage) = fault.outage() {
        report += &format!(
            "Writes were unavailable for {}, while {leader} had no quorum.\n",
            format_duration(outage)
        );
    }
    Some(report)
}

impl Fault<'_> {
    pub(super) fn since(&self) -> Timestamp {
        self.links[0].since
    }

    pub(super) fn restored_at(&self) -> Option<Timestamp> {
        self.links.iter().try_fold(self.since(), |latest, link| Some(latest.max(link.restored_at?)))
    }

    /// Whether a link of `member` was silent although no process was stopped or paused.
    pub(super) fn is_link_loss_of(&self, member: &str) -> bool {
        let is_link_loss = |link: &Interruption<'_>| {
            let both_ran = link.by_follower.is_some() && self.journals.has(link.leader);
            [link.leader, link.follower].contains(&member)
                && !link.is_closed()
                && (both_ran || link.lost_packets(self.journals))
        };
        self.links.iter().any(is_link_loss) && self.process_cause().is_none()
    }

    pub(super) fn followers(&self) -> BTreeSet<&str> {
        self.links.iter().map(|link| link.follower).collect()
    }

    fn cause(&self) -> String {
        if let Some(cause) = self.process_cause() {
            return cause;
        }
        let leader = &self.period.leader;
        if self.links.iter().any(Interruption::is_closed) {
            return format!(
                "connections to {leader} were closed or refused; the journals cannot tell whether \
                 by a firewall, a proxy or a member"
            );
        }
        let lost_packets = self.links.iter().any(|link| link.lost_packets(self.journals));
        let followers_ran = self.links.iter().all(|link| link.by_follower.is_some());
        match direction::of_links(self.journals, &self.links.iter().collect::<Vec<_>>()) {
            Some(Direction::Both) => {
                "they were partitioned from each other, in both directions".to_owned()
            }
            Some(Direction::Inbound) => {
                format!("the network failed in one direction: packets to {leader} were lost")
            }
            Some(Direction::Outbound) => {
                format!("the network failed in one direction: packets from {leader} were lost")
            }
            None if lost_packets && followers_ran => {
                "packets between them were lost; the journals cannot tell in which direction"
                    .to_owned()
            }
            None if lost_packets => {
                "the journals cannot tell whether a host or the network was down".to_owned()
            }
            None => "the journals cannot tell whether a process or the network failed".to_owned(),
        }
    }

    /// Whether the cause that is named is a pause of the leader.
    pub(super) fn is_pause_of_leader(&self) -> bool {
        self.process_evidence()
            .is_some_and(|(entry, _)| entry.member == self.period.leader && entry.pause().is_some())
    }

    fn process_cause(&self) -> Option<String> {
        self.process_evidence().map(|(_, cause)| cause)
    }

    fn process_evidence(&self) -> Option<(&Entry, String)> {
        let since = self.since();
        let until = self.restored_at();
        let entries = self.journals.between(
            since - SILENCE_MIN * 2,
            until.map_or(Timestamp::MAX, |until| until + TOLERANCE),
        );
        let followers = self.followers();
        entries
            .filter(|entry| {
                entry.member == self.period.leader || followers.contains(entry.member.as_str())
            })
            .find_map(|entry| {
                let member = &entry.member;
                // A follower that noticed the fault itself was still running then.
                let noticed = self
                    .links
                    .iter()
                    .any(|link| link.follower == member && link.by_follower.is_some());
                let cause = match &entry.event {
                    Event::StopRequested if !noticed => Some(format!("{member} was shut down")),
                    Event::Failed { error } if !noticed => {
                        Some(format!("{member} exited with a fatal error: {error}"))
                    }
                    _ if entry.at < since => None,
                    _ if entry.is_first && !noticed => {
                        Some(format!("the process or the host of {member} went down and restarted"))
                    }
                    _ => {
                        let pause = entry.pause()?;
                        (pause * 2 >= until?.duration_since(since))
                            .then(|| format!("{member} was paused for {}", format_duration(pause)))
                    }
                };
                Some((entry, cause?))
            })
    }

    /// The time for which link failures left the leader without a quorum.
    fn outage(&self) -> Option<SignedDuration> {
        if self.journals.voters(self.since()) == Some(1) {
            return None;
        }
        let blocking = self.journals.blocking_minority(self.since());
        let mut ends: Vec<Timestamp> =
            self.links.iter().map(|link| link.restored_at.unwrap_or(Timestamp::MAX)).collect();
        ends.sort();
        let outage =
            ends.iter().nth_back(blocking - 1)?.duration_since(self.links.get(blocking - 1)?.since);
        // If the leader lasted longer, some of these followers were not voters.
        (outage.is_positive() && outage <= self.journals.step_down_delay_max(self.since()))
            .then_some(outage)
    }
}
