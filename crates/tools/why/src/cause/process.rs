//! Leader changes caused by the leader's own process, machine or disk, or by an operator.

use super::super::entry::duration;
use super::super::{shown, span};
use super::LeadershipLossCause;
use super::ending::{LeadershipEndEvidence, SOON};
use jiff::{SignedDuration, Timestamp};
use journal::{Event, ProbeResult, Reason};

/// FROZEN: the operating system's message for `ENOSPC`.
const ENOSPC_MESSAGE: &str = "No space left";

impl LeadershipEndEvidence<'_> {
    pub(super) fn was_removed(&self) -> Option<LeadershipLossCause> {
        let resigned = self.own_until_successor().any(|entry| {
            matches!(
                entry.event,
                Event::SteppedDown { reason: Reason::NotVoter, .. } | Event::TransferNeeded { reason: Reason::NotVoter }
            )
        });
        let voters = self.others.iter().find_map(|entry| match &entry.event {
            Event::MembershipChanged { voters, .. } => Some(voters),
            _ => None,
        });
        let was_removed = resigned || voters.is_some_and(|voters| !voters.contains(&self.ended.leader));
        was_removed.then(|| self.cause(format!("{} was removed from the cluster", self.ended.leader), None))
    }

    pub(super) fn all_were_down(&self) -> Option<LeadershipLossCause> {
        let leader_back = self.back().filter(|back| *back <= self.until);
        let others = self.others_back();
        let all = self.journals.members().count();
        (self.next.is_some() && all > 1 && leader_back.is_some() && others.len() == all - 1).then(|| {
            let sentence = "all members had stopped, and were started again".to_owned();
            LeadershipLossCause { from: None, ..self.cause(sentence, None) }
        })
    }

    pub(super) fn hung_disk(&self) -> Option<LeadershipLossCause> {
        let mut as_leader = self.own_until_successor().filter(|entry| !matches!(entry.event, Event::LeaderLeft { .. }));
        let lasted = as_leader.find_map(|entry| match entry.event.reason()? {
            Reason::DiskStalled { elapsed_ms } => Some(span(duration(*elapsed_ms))),
            _ => None,
        })?;
        let sentence = format!(
            "{}'s disk hung: a write to its log had not ended after {lasted}, so it gave up leadership",
            self.ended.leader
        );
        let advice = "see what kept the disk busy: a backup, a neighbour, a failing device. A disk for the log alone helps";
        Some(self.cause(sentence, Some(advice.to_owned())))
    }

    pub(super) fn stood_still(&self) -> Option<LeadershipLossCause> {
        let this_process = || self.own.iter().take_while(|entry| !entry.is_first);
        let leader = &self.ended.leader;
        let advice = "look for a paused virtual machine or container, swapping, or a machine that is too busy at that time";
        let slept = this_process().find_map(|entry| Some((*entry, entry.clock_jump().filter(SignedDuration::is_positive)?)));
        if let Some((entry, jump)) = slept
            && let Some(silent) = self.silent_since()
            && (entry.at - jump).duration_since(silent).abs() < SOON * 10
        {
            // Its own clock stood, too, so it noticed nothing else.
            let sentence =
                format!("{leader} stood still for {:.3} s: its whole machine was paused, or slept", jump.as_secs_f64());
            return Some(self.cause(sentence, Some(advice.to_owned())));
        }
        // A busy machine stalls now and then. What nobody could have noticed was not the end, and what came later is another story.
        let missed = || Some(self.quorum_loss()?.elapsed);
        let silence = self.others.iter().find_map(|entry| entry.silence_of(leader)).or_else(missed).unwrap_or(SOON);
        let own = self.journals.between(self.ended.at, Timestamp::MAX).filter(|entry| entry.member == *leader);
        let own = own.skip_while(|entry| entry.at < self.begun - silence - SOON).take_while(|entry| !entry.is_first);
        let mut stalls = own.filter_map(|entry| match entry.event {
            Event::Paused { elapsed_ms } => Some((entry.at, duration(elapsed_ms))),
            _ => None,
        });
        let stall = stalls.find(|&(at, lasted)| {
            lasted * 2 >= silence && at - lasted / 2 >= self.begun - silence && at - lasted <= self.begun + SOON
        });
        let lasted = stall.map(|(_, lasted)| span(lasted)).or_else(|| self.gave_up_late())?;
        let sentence =
            format!("{leader} stood still for {lasted}: its process or the whole machine was paused, or got no processor time");
        Some(self.cause(sentence, Some(advice.to_owned())))
    }

    /// A leader gives up when it has heard nothing for an election timeout, or soon after. One that took much longer did not run meanwhile. It
    /// says so itself unless it had no time to recover from the pause before.
    fn gave_up_late(&self) -> Option<String> {
        // By then another member may be the leader.
        let mut this_process = self.own.iter().take_while(|entry| !entry.is_first);
        let loss = this_process.find_map(|entry| entry.quorum_loss());
        let lasted = loss.filter(|loss| loss.at - loss.elapsed <= self.begun + SOON)?.elapsed;
        let mut own = self.journals.all().rev().filter(|entry| entry.member == self.ended.leader);
        let limit = own.find_map(|entry| match entry.event {
            Event::Started { timeout_ms, .. } => Some(duration(timeout_ms)),
            _ => None,
        })?;
        (lasted > limit * 3).then(|| format!("about {}", span(lasted - limit)))
    }

    /// The leader's process was shut down gracefully.
    pub(super) fn was_stopped(&self) -> Option<LeadershipLossCause> {
        let stopped = self.own_until_successor().find(|entry| entry.event == Event::StopRequested)?;
        // If the member had been in trouble long before it was stopped, the stop is not the cause.
        (stopped.at <= self.begun + SOON).then(|| {
            let leader = &self.ended.leader;
            let sentence = match self.own_until_successor().find(|entry| entry.starts_transfer()) {
                Some(_) => format!("{leader} was told to stop, and handed leadership over first"),
                None => format!("{leader} was told to stop, and nobody was there to take over"),
            };
            self.cause(sentence, None)
        })
    }

    pub(super) fn ended_by_itself(&self) -> Option<LeadershipLossCause> {
        let why = self.own_until_successor().find_map(|entry| match &entry.event {
            Event::Failed { error } => Some(error),
            _ => None,
        })?;
        let leader = &self.ended.leader;
        let advice = if why.contains(ENOSPC_MESSAGE) {
            format!("make room on the disk of {leader}, and start it again")
        } else {
            format!("see the last lines of {leader}'s log")
        };
        Some(self.cause(format!("{leader} could not go on, and ended: {why}"), Some(advice)))
    }

    pub(super) fn handed_over(&self) -> Option<LeadershipLossCause> {
        let own = self.own.iter().take_while(|entry| entry.at <= self.until && !entry.is_first);
        let transfers = own.filter_map(|entry| match entry.event {
            Event::TransferRequested { .. } => Some(true),
            Event::TransferFailed { .. } => Some(false),
            _ => entry.starts_transfer().then_some(true),
        });
        if !transfers.last().unwrap_or_else(|| self.others.iter().any(|entry| entry.receives_transfer_from(self.name()))) {
            return None;
        }
        let leader = &self.ended.leader;
        let hung_seconds = self.own_until_successor().find_map(|entry| match &entry.event {
            Event::StateMachineHung { elapsed_ms } => Some(elapsed_ms / 1_000),
            _ => None,
        });
        if let Some(seconds) = hung_seconds {
            let machine = if self.ended.is_zookeeper { "tree" } else { "state machine" };
            let sentence = format!("{leader} handed leadership over: its {machine} has not answered for {seconds} s");
            let advice = format!("see {leader}'s log, and restart it if it has not recovered");
            return Some(self.cause(sentence, Some(advice)));
        }
        let target = self.own_until_successor().find_map(|entry| match &entry.event {
            Event::TransferRequested { to } => Some(to),
            _ => None,
        });
        let sentence = match target {
            Some(to) => format!("somebody moved leadership from {leader} to {to}, as with `etcdctl move-leader`"),
            None if self.journals.has(leader) => {
                format!("{leader} handed leadership over: it was stopped, or somebody asked for it")
            }
            None => format!("{leader} handed leadership over: it was stopped, somebody asked for it, or its disk was too slow"),
        };
        Some(self.cause(sentence, None))
    }

    pub(super) fn died(&self) -> Option<LeadershipLossCause> {
        let disconnected_at = self.disconnected_at()?;
        if self.lived() {
            return None;
        }
        if self.ended.is_zookeeper && !self.journals.has(&self.ended.leader) {
            return Some(LeadershipLossCause { from: Some(disconnected_at), ..self.closed_its_links() });
        }
        let others = self.others_back();
        let too = if others.is_empty() {
            String::new()
        } else {
            format!(". There was no majority until {} was back, too", others.join(", "))
        };
        Some(LeadershipLossCause { from: Some(disconnected_at), ..self.without_a_word(&too) })
    }

    /// A ZooKeeper server that is stopped, or that gives up, does not say so to the others. They see that its links end, and whether its process
    /// is there for the next election.
    fn closed_its_links(&self) -> LeadershipLossCause {
        let leader = &self.ended.leader;
        let is_gone = self.others.iter().any(|entry| match &entry.event {
            Event::LeaderLeft { leader: peer, reason: Reason::ConnectionRefused }
            | Event::PeerProbed { peer, result: ProbeResult::Refused } => peer == leader,
            Event::ElectionEnded { down: Some(1..), .. } => true,
            _ => false,
        });
        let what = if is_gone {
            "process ended: it was killed, it crashed, or it was stopped"
        } else {
            "links ended: its process ended, or it gave up because of its disk or its network"
        };
        self.cause(format!("{leader}'s {what}"), Some(format!("see the log of {leader}")))
    }

    /// Only the leader's own journal is there, and all that it shows is that its process began anew.
    pub(super) fn began_anew(&self) -> Option<LeadershipLossCause> {
        self.back()?;
        Some(LeadershipLossCause { from: None, ..self.without_a_word("") })
    }

    fn without_a_word(&self, too: &str) -> LeadershipLossCause {
        let leader = &self.ended.leader;
        let back = self.back().map_or_else(String::new, |back| format!("; it was back at {}", shown(back)));
        let advice = format!(
            "look for the reason in the log of {leader} and in the kernel's: a crash, no memory left, kill -9. A leader that is stopped with SIGTERM hands over first"
        );
        self.cause(format!("{leader}'s process died: it was killed, or it crashed{back}{too}"), Some(advice))
    }
}
