//! Diagnoses leader changes caused by the network, or indistinguishable from a network failure.

use super::super::direction::{self, Direction};
use super::super::interruption::{Interruption, PROBE_DELAY_MAX, PROBE_DURATION, Probe, TOLERANCE};
use super::super::{faults, format_list, format_time, leader_period};
use super::LeadershipLossCause;
use super::evidence::LeadershipEndEvidence;
use jiff::{SignedDuration, Timestamp};
use journal::{Event, ProbeResult};
use std::collections::{BTreeMap, BTreeSet};

/// Time before and after the onset in which link losses are counted.
const FLAP_WINDOW: SignedDuration = SignedDuration::from_secs(60);
/// Time within which followers that have lost their leader exchange votes, if they can reach each
/// other.
const VOTE_DELAY_MAX: SignedDuration = SignedDuration::from_secs(2);
/// A peer that failed a probe within this time is considered still unresponsive.
const RECENT_PROBE_WINDOW: SignedDuration = SignedDuration::from_secs(5);
/// Time before the onset to search for high-latency warnings, which are logged only once.
const LATENCY_LOOKBACK: SignedDuration = SignedDuration::from_secs(60);
/// Time after the onset to search for high-latency warnings.
const LATENCY_LOOKAHEAD: SignedDuration = SignedDuration::from_secs(15);

impl LeadershipEndEvidence<'_> {
    /// Detects round-trip times too high for the election timeout. Requires several slow links, to
    /// rule out one busy member, and no partition.
    pub(super) fn high_latency(&self) -> Option<LeadershipLossCause> {
        let nearby_entries =
            || self.journals.between(self.onset - LATENCY_LOOKBACK, self.onset + LATENCY_LOOKAHEAD);
        if nearby_entries()
            .any(|entry| entry.probe_of(self.leader_name()) == Some(ProbeResult::Unreachable))
        {
            return None;
        }
        let slow_links = nearby_entries().filter_map(|entry| {
            let Event::PeerSlow { peer, round_trip_ms, timeout_ms } = &entry.event else {
                return None;
            };
            Some(((&entry.member, peer), (round_trip_ms, timeout_ms)))
        });
        let slow_links: BTreeMap<_, _> = slow_links.collect();
        if slow_links.len() < 2 {
            return None;
        }
        let (rtt_ms, timeout) = slow_links.values().next()?;
        let description = format!(
            "the election timeout of {timeout} ms is too short for this network: the round-trip \
             time to a peer was {rtt_ms} ms"
        );
        let advice = "set --election-timeout to ten times the round-trip time on all members, and \
             investigate the network latency";
        Some(self.cause(description, Some(advice.to_owned())))
    }

    /// Detects a leader that repeatedly lost and regained contact with its peers, before or after
    /// it was replaced.
    pub(super) fn flapping_link(&self) -> Option<LeadershipLossCause> {
        let leader = self.leader_name();
        let lost_at = self.outage_start?;
        let periods = leader_period::all(self.journals);
        let ends = periods.iter().skip(1).map(|next| next.at).chain([Timestamp::MAX]);
        let nearby = periods.iter().zip(ends).filter(|(period, end)| {
            period.at <= lost_at + FLAP_WINDOW && *end >= lost_at - FLAP_WINDOW
        });
        let faults = nearby.flat_map(|(period, end)| faults::during(self.journals, period, end));
        // One follower's losses are not blamed on the leader, nor the leader's on one follower.
        let losses = faults.filter(|fault| {
            let followers = fault.followers();
            fault.restored_at().is_some()
                && fault.is_link_loss_of(leader)
                && followers.contains(leader) == (followers.len() == 1)
        });
        let flapping = faults::flapping(losses.map(|fault| fault.since()).collect(), lost_at)?;
        let advice = format!(
            "check the network of {leader} for a loose cable, a resetting port or a full queue"
        );
        Some(self.cause(format!("the network link of {leader} {flapping}"), Some(advice)))
    }

    /// The leader and its peers were running, but could not communicate.
    pub(super) fn partition(&self) -> Option<LeadershipLossCause> {
        let leader = self.leader_name();
        let lost_at = self.outage_start?;
        // The other links fell silent only because the leader stepped down.
        let is_cut = |link: &&Interruption<'_>| {
            link.since <= lost_at + TOLERANCE * 2 || link.lost_packets(self.journals)
        };
        let cut: Vec<_> = self.links.iter().filter(is_cut).collect();
        let direction = direction::of_links(self.journals, &cut);
        let peers_ran = cut.iter().any(|link| link.by_follower.is_some_and(|seen| !seen.is_closed))
            || (self.quorum_loss().is_some() && self.was_replaced_in_absence());
        if direction.is_none()
            && !(self.leader_survived() && peers_ran && self.unresponsive_peers().is_empty())
        {
            return None;
        }
        // A proxy on the leader's side of the partition accepts its connections.
        let is_informative =
            |probe: &Probe| !probe.by_leader || probe.result != ProbeResult::Connected;
        let first_probes =
            self.links.iter().filter_map(|link| link.probes(self.journals).find(is_informative));
        let results: Vec<ProbeResult> = first_probes.map(|probe| probe.result).collect();
        let was_answered = results.contains(&ProbeResult::Intermittent)
            || !(results.is_empty() || results.contains(&ProbeResult::Unreachable));
        let peers = self.describe_peers(&cut);
        let mut description = match direction {
            Some(Direction::Inbound) => format!(
                "the network of {leader} failed in one direction: its inbound messages were lost, \
                 while its own packets still reached {peers}"
            ),
            Some(Direction::Outbound) => format!(
                "the network of {leader} failed in one direction: its outbound messages were lost, \
                 while it still received packets from {peers}"
            ),
            Some(Direction::Both) => format!(
                "{leader} was partitioned from {peers}: packets were lost in both directions"
            ),
            None if was_answered => format!(
                "{leader} was running but lost contact with {peers}. The journals cannot tell \
                 whether the network was down briefly, lossy or slow"
            ),
            None => format!(
                "{leader} was partitioned from {peers} while it kept running. The journals cannot \
                 tell whether packets were lost to it, from it, or both"
            ),
        };
        if let Some(loss) =
            self.quorum_loss().filter(|loss| loss.reachable > 1 && cut.len() + 1 < loss.voters)
        {
            description += &format!(
                ". It reached only {} of {} members, including itself",
                loss.reachable, loss.voters
            );
        }
        Some(self.network_cause(
            description,
            format!("check the network of {leader}: cables, switches, routes and firewall rules"),
        ))
    }

    /// Names the peers if all of them are known.
    fn describe_peers(&self, cut: &[&Interruption<'_>]) -> String {
        let loss = self.quorum_loss();
        let lost = loss.map_or(self.journals.blocking_minority(self.until), |loss| {
            loss.voters.saturating_sub(loss.reachable)
        });
        match loss {
            _ if cut.len() >= lost => format_list(cut.iter().map(|link| link.follower).collect()),
            Some(loss) if loss.reachable > 1 => "some of its peers".to_owned(),
            _ => "its peers".to_owned(),
        }
    }

    /// Whether a quorum elected the next leader without the old one, so that the old one was the
    /// partitioned side.
    fn was_replaced_in_absence(&self) -> bool {
        let Some(next) = self.next else { return false };
        let took_part = self.leader_entries_until_successor().any(|entry| match &entry.event {
            Event::VoteGranted { term, pre_vote: false, .. }
            | Event::Campaigned { term, pre_vote: false, .. } => *term == next.term,
            Event::PeerDown { .. } | Event::ElectionEnded { .. } => true,
            _ => entry.is_first,
        });
        let peers_failed =
            !self.restarted_peers().is_empty() || !self.unresponsive_peers().is_empty();
        next.leader != self.ended.leader && !took_part && !peers_failed
    }

    /// The peers stopped receiving from a leader whose journal is missing or ends before the fault.
    pub(super) fn fell_silent(&self) -> Option<LeadershipLossCause> {
        let leader = self.leader_name();
        self.recent_links().find(|link| {
            link.by_follower.is_some() && !link.is_closed() && !self.leader_survived()
        })?;
        let lost_packets = self.recent_links().any(|link| link.lost_packets(self.journals));
        // A late probe may reach a host that has recovered. And to a minority, a leader that lost
        // the others looks paused too.
        let accepts = |link: &&Interruption<'_>| {
            let probe = link.probes(self.journals).next();
            probe.is_some_and(|probe| {
                probe.result == ProbeResult::Connected && probe.at <= link.since + PROBE_DELAY_MAX
            })
        };
        let accepted = self.recent_links().filter(accepts).count()
            >= self.journals.blocking_minority(self.until);
        let restart = self.restarted_at().map(format_time);
        let restart_note = restart
            .as_ref()
            .map(|restart| format!(". Its process exited and restarted at {restart}"))
            .unwrap_or_default();
        let (description, advice) = match restart {
            Some(restart) if lost_packets => (
                format!(
                    "the host of {leader} was unreachable and probably lost power or rebooted: the \
                     process recorded nothing until it restarted at {restart}"
                ),
                "check the uptime and the kernel log of that host",
            ),
            None if lost_packets => (
                format!(
                    "the host of {leader} was unreachable. The journals cannot tell whether the \
                     host or the network failed"
                ),
                "check that host and its network",
            ),
            _ if accepted => (
                format!(
                    "{leader} appears to have been paused: its host accepted connections, but the \
                     process did not respond{restart_note}"
                ),
                "check for a paused process, VM or container, swapping, or a stalled disk",
            ),
            _ => (
                format!(
                    "{leader} stopped responding to its peers. The journals cannot tell whether \
                     its process, its host or the network failed{restart_note}"
                ),
                "check the state of its host and network at that time",
            ),
        };
        Some(self.network_cause(description, advice.to_owned()))
    }

    /// Widens the diagnosis if all followers lost the leader, and then received no votes from each
    /// other.
    fn network_cause(&self, description: String, advice: String) -> LeadershipLossCause {
        let suspicions: Vec<Timestamp> =
            self.links.iter().filter_map(|link| link.suspected_at).collect();
        let first_exchange = self.peer_entries.iter().find(|entry| {
            entry.event.is_reaction()
                || matches!(
                    entry.event,
                    Event::VoteDeferred { .. }
                        | Event::VoteChanged { .. }
                        | Event::ElectionEnded { .. }
                        | Event::Leading { .. }
                )
        });
        let silent_until =
            first_exchange.or(self.peer_entries.last()).map_or(self.onset, |entry| entry.at);
        let all_suspect = suspicions.len() >= 2
            && suspicions.len() + 1 >= self.journals.voters(self.until).unwrap_or(usize::MAX);
        if !all_suspect
            || suspicions.iter().any(|&at| silent_until.duration_since(at) < VOTE_DELAY_MAX)
        {
            return self.cause(description, Some(advice));
        }
        let description = format!(
            "{description}. The other members exchanged no votes either, so some or all of the \
             links between them appear to have failed too"
        );
        self.cause(
            description,
            Some("check the switches, routes and firewall rules that all members share".to_owned()),
        )
    }

    /// Peers that recently failed a probe and have shown no activity since it began.
    fn unresponsive_peers(&self) -> BTreeSet<&str> {
        let was_active = |member: &str, probed_at: Timestamp| {
            self.journals.between(probed_at - PROBE_DURATION, self.onset + TOLERANCE).any(|entry| {
                entry.member == member
                    || matches!(&entry.event, Event::ContactRestored { peer, .. } if peer == member)
            })
        };
        let silent = self
            .journals
            .between(self.onset - RECENT_PROBE_WINDOW, self.onset)
            .filter_map(|entry| {
                let Event::PeerProbed { peer, result, .. } = &entry.event else { return None };
                let is_silent = peer != self.leader_name()
                    && entry.member != self.ended.leader
                    && *result != ProbeResult::Responded
                    && !was_active(peer, entry.at);
                is_silent.then_some(peer.as_str())
            });
        silent.collect()
    }

    pub(super) fn lost_quorum(&self) -> Option<LeadershipLossCause> {
        let leader = &self.ended.leader;
        let loss = self.quorum_loss()?;
        let reached = format!("{} of {}", loss.reachable, loss.voters);
        // The leader detects peer failures before it steps down.
        let from = self.outage_start.unwrap_or(self.onset) - TOLERANCE * 5;
        let leader_entries =
            self.journals.between(from, loss.at).filter(|entry| entry.member == *leader);
        let refused: BTreeSet<&str> = leader_entries
            .filter_map(|entry| {
                if let Event::PeerDown { peer } = &entry.event { Some(peer.as_str()) } else { None }
            })
            .collect();
        let restarted: BTreeSet<&str> = self.restarted_peers().into_iter().collect();
        let silent = self.unresponsive_peers();
        let peers_note = if !restarted.is_empty() {
            format!(". {} had exited", format_list(restarted))
        } else if !refused.is_empty() {
            format!(". {} refused connections", format_list(refused))
        } else if !silent.is_empty() {
            format!(". No response from {}", format_list(silent))
        } else {
            // A running member logs the absence of a leader.
            let wrote: BTreeSet<&str> = self
                .journals
                .between(self.onset, self.until)
                .map(|entry| entry.member.as_str())
                .collect();
            let unknown = ". The journals cannot tell whether its peers or the network failed";
            if self.journals.members().all(|member| wrote.contains(member)) {
                let description = format!(
                    "{leader} stepped down because it reached only {reached} members, including \
                     itself{unknown}"
                );
                return Some(self.cause(
                    description,
                    Some("check the other members and the network".to_owned()),
                ));
            }
            unknown.to_owned()
        };
        let description = format!(
            "quorum was lost: {leader} reached only {reached} members, including itself, and a \
             leader requires a majority{peers_note}"
        );
        let advice =
            "check the journals and logs of the other members to see why they were unavailable";
        Some(self.cause(description, Some(advice.to_owned())))
    }
}
