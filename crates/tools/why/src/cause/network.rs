//! Leader changes that the network caused, or that look like it from outside.
//!
//! A leader gives up when it has heard no majority for an election timeout, and the others stand a little later. So the two sides show which way was
//! closed:
//!
//! ```text
//!                          the leader writes                  the others write
//!   nothing came through   "heard from 1 of 3", and …         … "no heartbeat" since the same moment
//!   it was not heard       the same, and whom they elect      the same: nobody answers what he does not hear
//!   it heard nothing       "heard from 1 of 3", and …         … "no heartbeat" since then, or that its link is gone
//!   the others were gone   "heard from 1 of 3"                nothing, or that they begin anew
//! ```

use super::super::{exact, shown};
use super::LeadershipLossCause;
use super::ending::{LeadershipEndEvidence, SOON};
use jiff::SignedDuration;
use journal::{Event, ProbeResult, Reason};
use std::collections::{BTreeMap, BTreeSet};

/// A link that is lost so often …
const OFTEN: usize = 3;
/// … within this time comes and goes.
const FLAPPING: SignedDuration = SignedDuration::from_secs(60);
/// Looking for a silent leader takes so long at most.
const LOOK: SignedDuration = SignedDuration::from_secs(20);
/// A member that failed to answer within this time counts as still absent.
const JUST_NOW: SignedDuration = SignedDuration::from_secs(5);
/// A slow network is reported only once. The report may come this long before the leader is lost …
const BORNE: SignedDuration = SignedDuration::from_secs(60);
/// … or this long after.
const MEASURED: SignedDuration = SignedDuration::from_secs(15);

impl LeadershipEndEvidence<'_> {
    /// Words take longer than elections bear: between several members, for one that is busy is no slow network. Nor is a link that is cut.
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
            "the election timeout of {timeout} ms is too short for this network: a word to another member and back took {took} ms"
        );
        let advice = "give all members the same --election-timeout, ten times as long as a word and its answer take, and see why the network is slow";
        Some(self.cause(sentence, Some(advice.to_owned())))
    }

    /// The leader lost sight of the others again and again.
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
                format!("the network link of {leader} came and went: it was lost {} times within {within}", times.len());
            self.cause(
                sentence,
                Some(format!("see what happened to the network of {leader}: a loose cable, a port that resets, a full queue")),
            )
        })
    }

    pub(super) fn was_silent(&self) -> Option<LeadershipLossCause> {
        let leader = &self.ended.leader;
        let see = |what: &str| Some(format!("see what happened to the network of {leader}: {what}"));
        let silent = self.silent_since();
        if let Some(loss) = self.quorum_loss() {
            let heard = &format!("{} of {}", loss.reachable, loss.voters);
            let heard_until = loss.at - loss.elapsed;
            // They heard it until it gave up: they say so, or none of them missed it.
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
                    "the network of {leader} failed in one direction: what the others sent did not reach it, so it gave up, and they heard it until then"
                )
            } else if self.hears_of_the_election() {
                return Some(self.was_mute());
            } else {
                format!(
                    "{leader} was cut off: it heard from {heard} members, itself included, while the others were there and heard nothing of it"
                )
            };
            // No write can succeed that the others' answers do not reach.
            return Some(LeadershipLossCause {
                from: Some(heard_until),
                ..self.cause(sentence, see("a cable, a switch, a firewall's rule"))
            });
        }
        silent?;
        if self.lived() {
            return Some(self.was_mute());
        }
        let then =
            self.back().map_or_else(String::new, |back| format!(". Its process ended later, and was back at {}", shown(back)));
        // A look takes longer than an election.
        let mut entries = self.journals.between(self.begun, self.until.saturating_add(LOOK).unwrap_or(self.until));
        let found = entries.find_map(|entry| entry.probe_of(leader));
        let (what, advice) = if found == Some(ProbeResult::Connected) {
            let what = "stood still, as far as the others could see: its machine took connections, and it said nothing";
            (
                format!("{leader} {what}"),
                "look for a paused process, virtual machine or container, swapping, or a disk that hangs",
            )
        } else if found == Some(ProbeResult::Unreachable) {
            (
                format!("the machine of {leader} could not be reached: it or its network was gone"),
                "look at that machine and its network",
            )
        } else {
            let what = "it was paused, or its machine or the network was gone";
            (format!("the others heard nothing of {leader}: {what}"), "look at its machine and its network at that time")
        };
        Some(self.cause(format!("{what}{then}"), Some(advice.to_owned())))
    }

    fn was_mute(&self) -> LeadershipLossCause {
        let leader = &self.ended.leader;
        let sentence = format!(
            "the network of {leader} failed in one direction: what it sent did not reach the others, though it was running and heard them"
        );
        let advice = format!(
            "see what happened to the network of {leader}: a firewall's rule, a full queue, a route that works in one direction only"
        );
        self.cause(sentence, Some(advice))
    }

    /// Whether the leader that had given up was asked for its vote, say, while the others looked for another.
    fn hears_of_the_election(&self) -> bool {
        let is_contact = |event: &Event| event.is_reaction() || matches!(event, Event::PeerReachable { .. });
        let until = self.until.saturating_add(SOON).unwrap_or(self.until);
        self.own.iter().any(|entry| entry.at <= until && is_contact(&entry.event))
    }

    /// The other members' journals are absent. If the old leader returns to find a new leader that it did not vote for, it was the one cut off.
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
            "{leader} was cut off, in one direction or in both: it heard from {heard} members, itself included, while the others elected {next}"
        );
        let advice = format!("see what happened to the network of {leader}: a cable, a switch, a firewall's rule");
        self.cause(sentence, Some(advice))
    }

    /// Other members that had just been found not to answer, and that wrote nothing since.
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
        // It sees them go before it gives up.
        let own = self.journals.between(from - SOON * 5, self.until).filter(|entry| entry.member == *leader);
        let ended = own.filter_map(|entry| if let Event::PeerDown { peer } = &entry.event { Some(peer.as_str()) } else { None });
        let ended: BTreeSet<&str> = ended.chain(self.others_back()).collect();
        // A member that runs without a leader writes that to its journal.
        let wrote: BTreeSet<&str> = self.journals.between(loss.at, self.until).map(|entry| entry.member.as_str()).collect();
        let silent = self.unanswering();
        if ended.is_empty() && silent.is_empty() && self.journals.members().all(|member| wrote.contains(member)) {
            let sentence = format!(
                "{leader} heard from {heard} members, itself included, and gave up: the others were gone, or the network between them failed"
            );
            let advice = "give the journals of all members: they say which";
            return Some(LeadershipLossCause { from: Some(from), ..self.cause(sentence, Some(advice.to_owned())) });
        }
        let who = match &ended.iter().copied().collect::<Vec<_>>()[..] {
            [] if silent.is_empty() => String::new(),
            [] => format!(". No answer came from {}", silent.into_iter().collect::<Vec<_>>().join(" and ")),
            [one] => format!(". The process of {one} had ended"),
            more => format!(". The processes of {} had ended", more.join(" and ")),
        };
        let sentence = format!(
            "the majority was lost: {leader} heard from {heard} members, itself included, and nobody can lead without a majority{who}"
        );
        let advice = "see in the others' journals and logs why they were away";
        Some(LeadershipLossCause { from: Some(from), ..self.cause(sentence, Some(advice.to_owned())) })
    }
}
