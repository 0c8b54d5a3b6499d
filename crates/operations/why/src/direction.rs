//! Determines in which direction a link lost packets.
//!
//! Loss in either direction soon silences both ends of a TCP connection, and after a repair the two
//! directions resume at different times. Neither a silence nor a late message therefore shows a
//! direction. Only this evidence does:
//!
//! ```text
//!   lost packets        evidence
//!   from the leader     while probes fail, the leader receives the follower's connection attempts or its vote request
//!   to the leader       while probes fail, the follower receives the leader's connection attempts;
//!                       or it received heartbeats, or the leader's FIN, long after its responses had stopped arriving
//!   both                both ends probe at the same time, and neither receives the other's connection attempts
//! ```

use super::interruption::{Interruption, PROBE_DURATION, Probe, TOLERANCE};
use super::journals::Journals;
use jiff::SignedDuration;
use journal::{Event, ProbeResult};

/// Minimum time for which heartbeats must outlast their responses. Smaller clock offsets are not
/// corrected.
const HEARTBEAT_LEAD_MIN: SignedDuration = SignedDuration::from_millis(600);

/// The direction of the lost packets, as seen from the leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Direction {
    Inbound,
    Outbound,
    Both,
}

/// Returns the direction if some of the links show it and none contradicts it.
pub(super) fn of_links(journals: &Journals, links: &[&Interruption<'_>]) -> Option<Direction> {
    // Random loss can imitate any direction.
    if links.iter().any(|link| {
        link.probes(journals).next().is_some_and(|probe| probe.result == ProbeResult::Intermittent)
    }) {
        return None;
    }
    let mut directions = links.iter().filter_map(|link| of_link(journals, link));
    let first = directions.next()?;
    directions.all(|direction| direction == first).then_some(first)
}

fn of_link(journals: &Journals, link: &Interruption<'_>) -> Option<Direction> {
    let failed: Vec<Probe> =
        link.probes(journals).filter(|probe| probe.result == ProbeResult::Unreachable).collect();
    let last_probe_start = failed.last()?.at - PROBE_DURATION;
    let probes = |by_leader, inbound| {
        failed
            .iter()
            .filter(move |probe| (probe.by_leader, probe.inbound) == (by_leader, Some(inbound)))
    };

    // A later request may have arrived after a repair, even if the link then failed again before
    // the probe.
    let requested_at = link.suspected_at.unwrap_or(link.noticed_at);
    let mut before_repair = journals
        .between(link.noticed_at, (requested_at + TOLERANCE).min(last_probe_start + TOLERANCE / 3));
    let received_request = before_repair.any(|entry| {
        entry.member == link.leader
            && matches!(&entry.event,
                Event::VoteGranted { candidate: peer, .. } | Event::VoteRejected { candidate: peer, .. } | Event::PeerReachable { peer }
                if peer == link.follower)
    });
    let received_heartbeats = link
        .by_follower
        .zip(link.by_leader)
        .is_some_and(|(follower, leader)| follower.since >= leader.since + HEARTBEAT_LEAD_MIN);
    let saw_step_down = link.by_follower.filter(|seen| seen.is_closed).is_some_and(|closed| {
        journals
            .between(closed.at - TOLERANCE, closed.at)
            .any(|entry| entry.member == link.leader && entry.quorum_loss().is_some())
    });
    let leader_receives = received_request || probes(true, true).next().is_some();
    let follower_receives =
        received_heartbeats || saw_step_down || probes(false, true).next().is_some();
    match (leader_receives, follower_receives) {
        (true, false) => Some(Direction::Outbound),
        (false, true) => Some(Direction::Inbound),
        (true, true) => None,
        (false, false) => {
            let overlaps = |one: &Probe| {
                probes(false, false).any(|other| one.at.duration_since(other.at).abs() <= TOLERANCE)
            };
            probes(true, false).any(overlaps).then_some(Direction::Both)
        }
    }
}
