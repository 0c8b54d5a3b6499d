//! Diagnoses leader changes caused by the network, or indistinguishable from a network failure.
//!
//! A leader steps down after an election timeout without contact to a quorum, and its peers campaign shortly afterwards.
//! Comparing the journals of both sides shows which direction failed:
//!
//! ```text
//!   failure            leader's journal                        peers' journals
//!   full partition     quorum lost                             leader silent since the same time
//!   outbound blocked   quorum lost, then sees the election     leader silent since the same time
//!   inbound blocked    quorum lost                             leader silent since it stepped down, or disconnected
//!   peers down         quorum lost                             nothing, or restarts
//! ```

use super::super::{format_seconds, format_time};
use super::LeadershipLossCause;
use super::evidence::{LeadershipEndEvidence, TOLERANCE};
use jiff::SignedDuration;
use journal::{Event, ProbeResult, Reason};
use std::collections::{BTreeMap, BTreeSet};

/// Minimum number of link losses that counts as flapping.
const FLAP_COUNT_MIN: usize = 3;
/// Time before and after the onset in which link losses are counted.
const FLAP_WINDOW: SignedDuration = SignedDuration::from_secs(60);
/// Maximum duration of a probe of an unresponsive leader.
const PROBE_DURATION_MAX: SignedDuration = SignedDuration::from_secs(20);
/// A peer that failed a probe within this time is considered still unresponsive.
const RECENT_PROBE_WINDOW: SignedDuration = SignedDuration::from_secs(5);
/// Time before the onset to search for high-latency warnings, which are logged only once.
const LATENCY_LOOKBACK: SignedDuration = SignedDuration::from_secs(60);
/// Time after the onset to search for high-latency warnings.
const LATENCY_LOOKAHEAD: SignedDuration = SignedDuration::from_secs(15);

impl LeadershipEndEvidence<'_> {
    /// Detects round-trip times too high for the election timeout. Requires several slow links, to rule out one busy member, and
    /// no partition.
    pub(super) fn high_latency(&self) -> Option<LeadershipLossCause> {
        let nearby_entries = || self.journals.between(self.onset - LATENCY_LOOKBACK, self.onset + LATENCY_LOOKAHEAD);
        if nearby_entries().any(|entry| entry.probe_of(self.leader_name()) == Some(ProbeResult::Unreachable)) {
            return None;
        }
        let slow_links = nearby_entries().filter_map(|entry| {
            let Event::PeerSlow { peer, round_trip_ms, timeout_ms } = &entry.event else { return None };
            Some(((&entry.member, peer), (round_trip_ms, timeout_ms)))
        });
        let slow_links: BTreeMap<_, _> = slow_links.collect();
        let (rtt_ms, timeout) = slow_links.values().next().filter(|_| slow_links.len() > 1)?;
        let description = format!(
            "the election timeout of {timeout} ms is too short for this network: the round-trip time to a peer was {rtt_ms} ms"
        );
        let advice =
            "set --election-timeout to ten times the round-trip time on all members, and investigate the network latency";
        Some(self.cause(description, Some(advice.to_owned())))
    }

    /// Detects a leader that repeatedly lost and regained contact with its peers.
    pub(super) fn flapping_link(&self) -> Option<LeadershipLossCause> {
        let name = self.leader_name();
        let mut times = Vec::new();
        let mut is_lost = false;
        for entry in self.journals.between(self.onset - FLAP_WINDOW, self.onset + FLAP_WINDOW) {
            let is_leader_entry = entry.member == self.ended.leader;
            let lost_contact = if is_leader_entry {
                matches!(
                    entry.event.reason(),
                    Some(Reason::LeaderSilent { .. } | Reason::PeerSilent { .. } | Reason::QuorumLost { .. })
                )
            } else {
                entry.silence_of(name).is_some()
            };
            let regained_contact = is_leader_entry && matches!(entry.event, Event::Following { .. } | Event::Leading { .. });
            if lost_contact && !is_lost {
                times.push(entry.at);
            }
            is_lost = (is_lost || lost_contact) && !regained_contact;
        }
        let (first, last) = (times.first()?, times.last()?);
        (times.len() >= FLAP_COUNT_MIN).then(|| {
            let leader = &self.ended.leader;
            let within = format_seconds(last.duration_since(*first));
            let description =
                format!("the network link of {leader} was flapping: it went down {} times within {within}", times.len());
            self.cause(
                description,
                Some(format!("check the network of {leader} for a loose cable, a resetting port or a full queue")),
            )
        })
    }

    pub(super) fn leader_unreachable(&self) -> Option<LeadershipLossCause> {
        let leader = &self.ended.leader;
        let network_advice = |detail: &str| Some(format!("check the network of {leader}: {detail}"));
        let silent = self.silent_since();
        if let Some(loss) = self.quorum_loss() {
            let reached = &format!("{} of {}", loss.reachable, loss.voters);
            let last_quorum_contact = loss.at - loss.elapsed;
            // Outbound traffic worked until the step-down if the peers' journals show that, or if no peer timed out.
            let outbound_worked = match silent {
                Some(silent) => silent.duration_since(last_quorum_contact) * 2 > loss.elapsed,
                None => self.disconnected_at().is_some() || loss.voters == self.journals.members().count(),
            };
            if (outbound_worked || silent.is_none()) && self.running_peers().is_empty() {
                return self.elected_without_old_leader(reached);
            }
            if outbound_worked && !self.unresponsive_peers().is_empty() {
                return None;
            }
            if !outbound_worked && silent.is_none() && !self.observed_election() {
                return self.next.map(|next| self.partition_of_unknown_direction(reached, &next.leader));
            }
            let description = if outbound_worked {
                format!(
                    "the network of {leader} failed in one direction: its inbound messages were lost, so it stepped down, \
                     although its peers could still receive from it"
                )
            } else if self.observed_election() {
                return Some(self.outbound_partition());
            } else {
                format!(
                    "{leader} was partitioned: it reached only {reached} members, including itself, while its peers were \
                     running but received nothing from it"
                )
            };
            // Writes stopped committing when acknowledgments stopped arriving.
            return Some(LeadershipLossCause {
                outage_start: Some(last_quorum_contact),
                ..self.cause(description, network_advice("cables, switches and firewall rules"))
            });
        }
        silent?;
        if self.leader_survived() {
            return Some(self.outbound_partition());
        }
        let restart_note = self.restarted_at().map_or_else(String::new, |restarted_at| {
            format!(". Its process exited later and restarted at {}", format_time(restarted_at))
        });
        // A probe may finish after the election.
        let mut entries = self.journals.between(self.onset, self.until.saturating_add(PROBE_DURATION_MAX).unwrap_or(self.until));
        let probe = entries.find_map(|entry| entry.probe_of(leader));
        let (detail, advice) = if probe == Some(ProbeResult::Connected) {
            let detail = "appears to have been paused: its host accepted connections, but the process did not respond";
            (format!("{leader} {detail}"), "check for a paused process, VM or container, swapping, or a stalled disk")
        } else if probe == Some(ProbeResult::Unreachable) {
            (format!("the host of {leader} was unreachable: the host or its network was down"), "check that host and its network")
        } else {
            let detail = "it was paused, or its host or the network was down";
            (
                format!("{leader} stopped responding to its peers: {detail}"),
                "check the state of its host and network at that time",
            )
        };
        Some(self.cause(format!("{detail}{restart_note}"), Some(advice.to_owned())))
    }

    fn outbound_partition(&self) -> LeadershipLossCause {
        let leader = &self.ended.leader;
        let description = format!(
            "the network of {leader} failed in one direction: its outbound messages were lost, although it was running and \
             still receiving"
        );
        let advice = format!(
            "check the network of {leader} for a firewall rule, a full queue or a route that works in only one direction"
        );
        self.cause(description, Some(advice))
    }

    /// Whether the former leader received any message, such as a vote request, during the election.
    fn observed_election(&self) -> bool {
        let is_contact = |event: &Event| event.is_reaction() || matches!(event, Event::PeerReachable { .. });
        let until = self.until.saturating_add(TOLERANCE).unwrap_or(self.until);
        self.leader_entries.iter().any(|entry| entry.at <= until && is_contact(&entry.event))
    }

    /// Used when the peers' journals are missing. If a new leader was elected without the old leader's vote, the old leader was
    /// the partitioned side.
    fn elected_without_old_leader(&self, reached: &str) -> Option<LeadershipLossCause> {
        let (next, leader) = (self.next?, &self.ended.leader);
        let took_part = |event: &Event| match event {
            Event::VoteGranted { candidate, term, pre_vote: false } => *candidate == next.leader && *term == next.term,
            Event::Campaigned { term, pre_vote: false, .. } => *term == next.term,
            Event::PeerDown { .. } => true,
            _ => false,
        };
        let took_part = next.leader == *leader || self.leader_entries.iter().any(|entry| took_part(&entry.event));
        (!next.is_zookeeper && !took_part && !self.journals.has(&next.leader))
            .then(|| self.partition_of_unknown_direction(reached, &next.leader))
    }

    fn partition_of_unknown_direction(&self, reached: &str, next: &str) -> LeadershipLossCause {
        let leader = &self.ended.leader;
        let description = format!(
            "{leader} was partitioned in one direction or both: it reached only {reached} members, including itself, while \
             its peers elected {next}"
        );
        let advice = format!("check the network of {leader}: cables, switches and firewall rules");
        self.cause(description, Some(advice))
    }

    /// Peers that recently failed a probe and have logged nothing since.
    fn unresponsive_peers(&self) -> BTreeSet<&str> {
        let recent_entries = || self.journals.between(self.onset - RECENT_PROBE_WINDOW, self.onset);
        let wrote_since = |member: &str, at| recent_entries().any(|entry| entry.at > at && entry.member == member);
        let silent = recent_entries().filter_map(|entry| {
            let Event::PeerProbed { peer, result, .. } = &entry.event else { return None };
            let is_silent = peer != self.leader_name() && *result != ProbeResult::Responded && !wrote_since(peer, entry.at);
            is_silent.then_some(peer.as_str())
        });
        silent.collect()
    }

    pub(super) fn lost_quorum(&self) -> Option<LeadershipLossCause> {
        let leader = &self.ended.leader;
        let loss = self.quorum_loss()?;
        let reached = format!("{} of {}", loss.reachable, loss.voters);
        let from = loss.at - loss.elapsed;
        // The leader detects peer failures before it steps down.
        let leader_entries = self.journals.between(from - TOLERANCE * 5, self.until).filter(|entry| entry.member == *leader);
        let exited = leader_entries
            .filter_map(|entry| if let Event::PeerDown { peer } = &entry.event { Some(peer.as_str()) } else { None });
        let exited: BTreeSet<&str> = exited.chain(self.restarted_peers()).collect();
        // A running member logs the absence of a leader.
        let wrote: BTreeSet<&str> = self.journals.between(loss.at, self.until).map(|entry| entry.member.as_str()).collect();
        let silent = self.unresponsive_peers();
        if exited.is_empty() && silent.is_empty() && self.journals.members().all(|member| wrote.contains(member)) {
            let description = format!(
                "{leader} stepped down because it reached only {reached} members, including itself: its peers were down, or \
                 the network failed"
            );
            let advice = "provide the journals of all members to distinguish these cases";
            return Some(LeadershipLossCause { outage_start: Some(from), ..self.cause(description, Some(advice.to_owned())) });
        }
        let peers_note = match &exited.iter().copied().collect::<Vec<_>>()[..] {
            [] if silent.is_empty() => String::new(),
            [] => format!(". No response from {}", silent.into_iter().collect::<Vec<_>>().join(" and ")),
            [one] => format!(". The process of {one} had exited"),
            more => format!(". The processes of {} had exited", more.join(" and ")),
        };
        let description = format!(
            "quorum was lost: {leader} reached only {reached} members, including itself, and a leader requires a majority{peers_note}"
        );
        let advice = "check the journals and logs of the other members to see why they were unavailable";
        Some(LeadershipLossCause { outage_start: Some(from), ..self.cause(description, Some(advice.to_owned())) })
    }
}
