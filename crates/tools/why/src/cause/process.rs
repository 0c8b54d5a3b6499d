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
            let sentence = "all members stopped and were restarted".to_owned();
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
            "{}'s disk stalled: a log write was still pending after {lasted}, so it gave up leadership",
            self.ended.leader
        );
        let advice = "check for a backup, a noisy neighbor or a failing device, and consider a dedicated disk for the log";
        Some(self.cause(sentence, Some(advice.to_owned())))
    }

    pub(super) fn stood_still(&self) -> Option<LeadershipLossCause> {
        let this_process = || self.own.iter().take_while(|entry| !entry.is_first);
        let leader = &self.ended.leader;
        let advice = "check for a paused VM or container, swapping, or an overloaded host at that time";
        let slept = this_process().find_map(|entry| Some((*entry, entry.clock_jump().filter(SignedDuration::is_positive)?)));
        if let Some((entry, jump)) = slept
            && let Some(silent) = self.silent_since()
            && (entry.at - jump).duration_since(silent).abs() < SOON * 10
        {
            // The monotonic clock stopped as well, so the wall clock jump is the only evidence.
            let sentence =
                format!("{leader} was paused for {:.3} s: its entire host was frozen or suspended", jump.as_secs_f64());
            return Some(self.cause(sentence, Some(advice.to_owned())));
        }
        // Busy hosts stall occasionally. Ignore pauses too short for peers to notice, and those that began after the onset.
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
            format!("{leader} was paused for {lasted}: its process or host was suspended or starved of CPU");
        Some(self.cause(sentence, Some(advice.to_owned())))
    }

    /// Infers a pause from a step-down that came much later than one election timeout after the last quorum contact. A member
    /// logs its pauses, unless it has not yet recovered from the previous one.
    fn gave_up_late(&self) -> Option<String> {
        // The step-down may be logged after the next leader's election.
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
        // The shutdown is not the cause if symptoms began well before it.
        (stopped.at <= self.begun + SOON).then(|| {
            let leader = &self.ended.leader;
            let sentence = match self.own_until_successor().find(|entry| entry.starts_transfer()) {
                Some(_) => format!("{leader} was shut down and transferred leadership first"),
                None => format!("{leader} was shut down with no member available to take over"),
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
            format!("free disk space on {leader} and restart it")
        } else {
            format!("check the end of {leader}'s log")
        };
        Some(self.cause(format!("{leader} exited with a fatal error: {why}"), Some(advice)))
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
            let sentence = format!("{leader} transferred leadership: its {machine} was unresponsive for {seconds} s");
            let advice = format!("check {leader}'s log, and restart it if it has not recovered");
            return Some(self.cause(sentence, Some(advice)));
        }
        let target = self.own_until_successor().find_map(|entry| match &entry.event {
            Event::TransferRequested { to } => Some(to),
            _ => None,
        });
        let sentence = match target {
            Some(to) => format!("leadership was transferred from {leader} to {to} on request, such as by `etcdctl move-leader`"),
            None if self.journals.has(leader) => {
                format!("{leader} transferred leadership: it was shut down, or a transfer was requested")
            }
            None => format!("{leader} transferred leadership: it was shut down, a transfer was requested, or its disk was too slow"),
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
            format!(". There was no quorum until {} restarted", others.join(", "))
        };
        Some(LeadershipLossCause { from: Some(disconnected_at), ..self.without_a_word(&too) })
    }

    /// A ZooKeeper leader does not announce a shutdown or step-down. Peers see only that its connections close, and whether its
    /// process is up for the next election.
    fn closed_its_links(&self) -> LeadershipLossCause {
        let leader = &self.ended.leader;
        let is_gone = self.others.iter().any(|entry| match &entry.event {
            Event::LeaderLeft { leader: peer, reason: Reason::ConnectionRefused }
            | Event::PeerProbed { peer, result: ProbeResult::Refused } => peer == leader,
            Event::ElectionEnded { down: Some(1..), .. } => true,
            _ => false,
        });
        let what = if is_gone {
            "process exited: it was killed, crashed or was shut down"
        } else {
            "connections closed: its process exited, or it stepped down because of a disk or network problem"
        };
        self.cause(format!("{leader}'s {what}"), Some(format!("check the log of {leader}")))
    }

    /// Fallback for when the only evidence is a restart in the leader's own journal.
    pub(super) fn began_anew(&self) -> Option<LeadershipLossCause> {
        self.back()?;
        Some(LeadershipLossCause { from: None, ..self.without_a_word("") })
    }

    fn without_a_word(&self, too: &str) -> LeadershipLossCause {
        let leader = &self.ended.leader;
        let back = self.back().map_or_else(String::new, |back| format!("; it restarted at {}", shown(back)));
        let advice = format!(
            "check the log of {leader} and the kernel log for a crash, an OOM kill or kill -9. A leader stopped with \
             SIGTERM transfers leadership first"
        );
        self.cause(format!("{leader}'s process died: it was killed or crashed{back}{too}"), Some(advice))
    }
}
