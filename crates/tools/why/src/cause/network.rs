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

use super::super::{exact, shown};
use super::LeadershipLossCause;
use super::ending::{LeadershipEndEvidence, SOON};
use jiff::SignedDuration;
use journal::{Event, ProbeResult, Reason};
use std::collections::{BTreeMap, BTreeSet};

/// Minimum number of link losses that counts as flapping.
const OFTEN: usize = 3;
/// Time before and after the onset in which link losses are counted.
const FLAPPING: SignedDuration = SignedDuration::from_secs(60);
/// Maximum duration of a probe of an unresponsive leader.
const LOOK: SignedDuration = SignedDuration::from_secs(20);
/// A peer that failed a probe within this time is considered still unresponsive.
const JUST_NOW: SignedDuration = SignedDuration::from_secs(5);
/// Time before the onset to search for high-latency warnings, which are logged only once.
const BORNE: SignedDuration = SignedDuration::from_secs(60);
/// Time after the onset to search for high-latency warnings.
const MEASURED: SignedDuration = SignedDuration::from_secs(15);

impl LeadershipEndEvidence<'_> {
    /// Detects round-trip times too high for the election timeout. Requires several slow links, to rule out one busy member, and
    /// no partition.
    pub(super) fn too_far_apart(&self) -> Option<LeadershipLossCause> {
        let around = || self.journals.between(self.begun - BORNE, self.begun + MEASURED);
        if around().any(|entry| entry.probe_of(self.name()) == Some(ProbeResult::Unreachable)) {
            return None;
        }
        let far = around().filter_map(|entry| {
            let Event::PeerSlow { peer, round_trip_ms, timeout_ms } = &entry.event else { return None };
            Some(((&entry.member, peer), (round_trip_ms, timeout_ms)))
        });
        let far: BTreeMap<_, _> = far.collect();
        let (took, timeout) = far.values().next().filter(|_| far.len() > 1)?;
        let sentence = format!(
            "the election timeout of {timeout} ms is too short for this network: the round-trip time to a peer was {took} ms"
        );
        let advice = "set --election-timeout to ten times the round-trip time on all members, and investigate the network latency";
        Some(self.cause(sentence, Some(advice.to_owned())))
    }

    /// Detects a leader that repeatedly lost and regained contact with its peers.
    pub(super) fn came_and_went(&self) -> Option<LeadershipLossCause> {
        let name = self.name();
        let mut times = Vec::new();
        let mut is_lost = false;
        for entry in self.journals.between(self.begun - FLAPPING, self.begun + FLAPPING) {
            let is_own = entry.member == self.ended.leader;
            let loses = if is_own {
                matches!(
                    entry.event.reason(),
                    Some(Reason::LeaderSilent { .. } | Reason::PeerSilent { .. } | Reason::QuorumLost { .. })
                )
            } else {
                entry.silence_of(name).is_some()
            };
            let finds = is_own && matches!(entry.event, Event::Following { .. } | Event::Leading { .. });
            if loses && !is_lost {
                times.push(entry.at);
            }
            is_lost = (is_lost || loses) && !finds;
        }
        let (first, last) = (times.first()?, times.last()?);
        (times.len() >= OFTEN).then(|| {
            let leader = &self.ended.leader;
            let within = exact(last.duration_since(*first));
            let sentence =
                format!("the network link of {leader} was flapping: it went down {} times within {within}", times.len());
            self.cause(
                sentence,
                Some(format!("check the network of {leader} for a loose cable, a resetting port or a full queue")),
            )
        })
    }

    pub(super) fn was_silent(&self) -> Option<LeadershipLossCause> {
        let leader = &self.ended.leader;
        let see = |what: &str| Some(format!("check the network of {leader}: {what}"));
        let silent = self.silent_since();
        if let Some(loss) = self.quorum_loss() {
            let heard = &format!("{} of {}", loss.reachable, loss.voters);
            let heard_until = loss.at - loss.elapsed;
            // Outbound traffic worked until the step-down if the peers' journals show that, or if no peer timed out.
            let was_heard = match silent {
                Some(silent) => silent.duration_since(heard_until) * 2 > loss.elapsed,
                None => self.disconnected_at().is_some() || loss.voters == self.journals.members().count(),
            };
            if (was_heard || silent.is_none()) && self.others_there().is_empty() {
                return self.elected_without_it(heard);
            }
            if was_heard && !self.unanswering().is_empty() {
                return None;
            }
            if !was_heard && silent.is_none() && !self.hears_of_the_election() {
                return self.next.map(|next| self.cut_in_some_way(heard, &next.leader));
            }
            let sentence = if was_heard {
                format!(
                    "the network of {leader} failed in one direction: its inbound messages were lost, so it stepped down, \
                     although its peers could still receive from it"
                )
            } else if self.hears_of_the_election() {
                return Some(self.was_mute());
            } else {
                format!(
                    "{leader} was partitioned: it reached only {heard} members, including itself, while its peers were \
                     running but received nothing from it"
                )
            };
            // Writes stopped committing when acknowledgments stopped arriving.
            return Some(LeadershipLossCause {
                from: Some(heard_until),
                ..self.cause(sentence, see("cables, switches and firewall rules"))
            });
        }
        silent?;
        if self.lived() {
            return Some(self.was_mute());
        }
        let then =
            self.back().map_or_else(String::new, |back| format!(". Its process exited later and restarted at {}", shown(back)));
        // A probe may finish after the election.
        let mut entries = self.journals.between(self.begun, self.until.saturating_add(LOOK).unwrap_or(self.until));
        let found = entries.find_map(|entry| entry.probe_of(leader));
        let (what, advice) = if found == Some(ProbeResult::Connected) {
            let what = "appears to have been paused: its host accepted connections, but the process did not respond";
            (
                format!("{leader} {what}"),
                "check for a paused process, VM or container, swapping, or a stalled disk",
            )
        } else if found == Some(ProbeResult::Unreachable) {
            (
                format!("the host of {leader} was unreachable: the host or its network was down"),
                "check that host and its network",
            )
        } else {
            let what = "it was paused, or its host or the network was down";
            (format!("{leader} stopped responding to its peers: {what}"), "check the state of its host and network at that time")
        };
        Some(self.cause(format!("{what}{then}"), Some(advice.to_owned())))
    }

    fn was_mute(&self) -> LeadershipLossCause {
        let leader = &self.ended.leader;
        let sentence = format!(
            "the network of {leader} failed in one direction: its outbound messages were lost, although it was running and \
             still receiving"
        );
        let advice = format!(
            "check the network of {leader} for a firewall rule, a full queue or a route that works in only one direction"
        );
        self.cause(sentence, Some(advice))
    }

    /// Whether the former leader received any message, such as a vote request, during the election.
    fn hears_of_the_election(&self) -> bool {
        let is_contact = |event: &Event| event.is_reaction() || matches!(event, Event::PeerReachable { .. });
        let until = self.until.saturating_add(SOON).unwrap_or(self.until);
        self.own.iter().any(|entry| entry.at <= until && is_contact(&entry.event))
    }

    /// Used when the peers' journals are missing. If a new leader was elected without the old leader's vote, the old leader was
    /// the partitioned side.
    fn elected_without_it(&self, heard: &str) -> Option<LeadershipLossCause> {
        let (next, leader) = (self.next?, &self.ended.leader);
        let took_part = |event: &Event| match event {
            Event::VoteGranted { candidate, term, pre_vote: false } => *candidate == next.leader && *term == next.number,
            Event::Campaigned { term, pre_vote: false, .. } => *term == next.number,
            Event::PeerDown { .. } => true,
            _ => false,
        };
        let took_part = next.leader == *leader || self.own.iter().any(|entry| took_part(&entry.event));
        (!next.is_zookeeper && !took_part && !self.journals.has(&next.leader)).then(|| self.cut_in_some_way(heard, &next.leader))
    }

    fn cut_in_some_way(&self, heard: &str, next: &str) -> LeadershipLossCause {
        let leader = &self.ended.leader;
        let sentence = format!(
            "{leader} was partitioned in one direction or both: it reached only {heard} members, including itself, while \
             its peers elected {next}"
        );
        let advice = format!("check the network of {leader}: cables, switches and firewall rules");
        self.cause(sentence, Some(advice))
    }

    /// Peers that recently failed a probe and have logged nothing since.
    fn unanswering(&self) -> BTreeSet<&str> {
        let just_now = || self.journals.between(self.begun - JUST_NOW, self.begun);
        let wrote_since = |member: &str, at| just_now().any(|entry| entry.at > at && entry.member == member);
        let silent = just_now().filter_map(|entry| {
            let Event::PeerProbed { peer, result } = &entry.event else { return None };
            let is_silent = peer != self.name() && *result != ProbeResult::Responded && !wrote_since(peer, entry.at);
            is_silent.then_some(peer.as_str())
        });
        silent.collect()
    }

    pub(super) fn heard_too_few(&self) -> Option<LeadershipLossCause> {
        let leader = &self.ended.leader;
        let loss = self.quorum_loss()?;
        let heard = format!("{} of {}", loss.reachable, loss.voters);
        let from = loss.at - loss.elapsed;
        // The leader detects peer failures before it steps down.
        let own = self.journals.between(from - SOON * 5, self.until).filter(|entry| entry.member == *leader);
        let ended = own.filter_map(|entry| if let Event::PeerDown { peer } = &entry.event { Some(peer.as_str()) } else { None });
        let ended: BTreeSet<&str> = ended.chain(self.others_back()).collect();
        // A running member logs the absence of a leader.
        let wrote: BTreeSet<&str> = self.journals.between(loss.at, self.until).map(|entry| entry.member.as_str()).collect();
        let silent = self.unanswering();
        if ended.is_empty() && silent.is_empty() && self.journals.members().all(|member| wrote.contains(member)) {
            let sentence = format!(
                "{leader} stepped down because it reached only {heard} members, including itself: its peers were down, or \
                 the network failed"
            );
            let advice = "provide the journals of all members to distinguish these cases";
            return Some(LeadershipLossCause { from: Some(from), ..self.cause(sentence, Some(advice.to_owned())) });
        }
        let who = match &ended.iter().copied().collect::<Vec<_>>()[..] {
            [] if silent.is_empty() => String::new(),
            [] => format!(". No response from {}", silent.into_iter().collect::<Vec<_>>().join(" and ")),
            [one] => format!(". The process of {one} had exited"),
            more => format!(". The processes of {} had exited", more.join(" and ")),
        };
        let sentence = format!(
            "quorum was lost: {leader} reached only {heard} members, including itself, and a leader requires a majority{who}"
        );
        let advice = "check the journals and logs of the other members to see why they were unavailable";
        Some(LeadershipLossCause { from: Some(from), ..self.cause(sentence, Some(advice.to_owned())) })
    }
}
