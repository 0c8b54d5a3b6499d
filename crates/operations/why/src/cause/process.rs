//! Leader changes caused by the leader's own process, machine or disk, or by an operator.

use super::super::entry::duration;
use super::super::interruption::{PROBE_DURATION, TOLERANCE};
use super::super::{disks, format_duration, format_time};
use super::LeadershipLossCause;
use super::evidence::LeadershipEndEvidence;
use jiff::{SignedDuration, Timestamp};
use journal::{Event, Reason};

/// FROZEN: the operating system's message for `ENOSPC`.
const ENOSPC_MESSAGE: &str = "No space left";

impl LeadershipEndEvidence<'_> {
    pub(super) fn was_removed(&self) -> Option<LeadershipLossCause> {
        let resigned = self.leader_entries_until_successor().any(|entry| {
            matches!(
                entry.event,
                Event::SteppedDown { reason: Reason::NotVoter, .. }
                    | Event::TransferNeeded { reason: Reason::NotVoter }
            )
        });
        let voters = self.peer_entries.iter().find_map(|entry| match &entry.event {
            Event::MembershipChanged { voters, .. } => Some(voters),
            _ => None,
        });
        let was_removed =
            resigned || voters.is_some_and(|voters| !voters.contains(&self.ended.leader));
        was_removed.then(|| {
            self.cause(format!("{} was removed from the cluster", self.ended.leader), None)
        })
    }

    pub(super) fn all_were_down(&self) -> Option<LeadershipLossCause> {
        let leader_restart = self.restarted_at().filter(|restart| *restart <= self.until);
        let mut restarted = self.restarted_peers();
        restarted.extend(leader_restart.map(|_| self.leader_name()));

        // A majority elects a leader without waiting for the other members to start.
        let all = self.journals.members().count();
        let was_down =
            |member: &str| restarted.contains(&member) || self.returned_late(member, &restarted);
        (self.next.is_some()
            && all > 1
            && restarted.len() > all / 2
            && self.journals.members().all(was_down))
        .then(|| {
            let description = "all members stopped and were restarted".to_owned();
            LeadershipLossCause { outage_start: None, ..self.cause(description, None) }
        })
    }

    pub(super) fn disk_stalled(&self) -> Option<LeadershipLossCause> {
        let mut as_leader = self
            .leader_entries_until_successor()
            .filter(|entry| !matches!(entry.event, Event::LeaderLeft { .. }));
        let elapsed = as_leader.find_map(|entry| match entry.event.reason()? {
            Reason::DiskStalled { elapsed_ms } => Some(format_duration(duration(*elapsed_ms))),
            _ => None,
        })?;
        let description = format!(
            "{}'s disk stalled: a log write was still pending after {elapsed}, so it gave up \
             leadership",
            self.ended.leader
        );
        let advice = "check for a backup, a noisy neighbor or a failing device, and consider a dedicated \
             disk for the log";
        Some(self.cause(description, Some(advice.to_owned())))
    }

    /// Explains a transfer that was not requested.
    fn disk_was_full(&self) -> Option<LeadershipLossCause> {
        if self
            .leader_entries_until_successor()
            .any(|entry| matches!(entry.event, Event::StopRequested))
        {
            return None;
        }
        let leader = self.leader_name();
        let advice =
            disks::advice(self.journals, disks::full_at(self.journals, self.until).get(leader)?);
        Some(self.cause(
            format!("{leader}'s disk was full, so it gave up leadership"),
            Some(advice.to_owned()),
        ))
    }

    pub(super) fn was_paused(&self) -> Option<LeadershipLossCause> {
        let this_process = || self.leader_entries.iter().take_while(|entry| !entry.is_first);
        let leader = &self.ended.leader;
        let advice =
            "check for a paused VM or container, swapping, or an overloaded host at that time";
        let forward_jump = this_process().find_map(|entry| {
            Some((*entry, entry.clock_jump().filter(SignedDuration::is_positive)?))
        });
        if let Some((entry, jump)) = forward_jump
            && let Some(silent) = self.silent_since()
            && (entry.at - jump).duration_since(silent).abs() < TOLERANCE * 10
        {
            // The monotonic clock stopped as well, so the wall clock jump is the only evidence.
            let description = format!(
                "{leader} was paused for {:.3} s: its entire host was frozen or suspended",
                jump.as_secs_f64()
            );
            return Some(self.cause(description, Some(advice.to_owned())));
        }
        // Busy hosts stall occasionally. Ignore pauses too short for peers to notice, and those
        // that began after the onset.
        let quorum_silence = || Some(self.quorum_loss()?.elapsed);
        let silence = self
            .peer_entries
            .iter()
            .find_map(|entry| entry.silence_of(leader))
            .or_else(quorum_silence)
            .unwrap_or(TOLERANCE);
        let leader_entries = self
            .journals
            .between(self.ended.at, Timestamp::MAX)
            .filter(|entry| entry.member == *leader);
        let leader_entries = leader_entries
            .skip_while(|entry| entry.at < self.onset - silence - TOLERANCE)
            .take_while(|entry| !entry.is_first);
        // A short pause explains neither a refused connection nor an unanswered one.
        let network_failed =
            self.recent_links().any(|link| link.is_closed() || link.lost_packets(self.journals));
        let stalls = leader_entries.filter_map(|entry| Some((entry.at, entry.pause()?)));
        let mut stalls =
            stalls.filter(|&(_, elapsed)| !network_failed || elapsed >= PROBE_DURATION);
        // Another fault may have shown the first symptom, and left the leader its quorum.
        let latest_start = self.onset.max(self.outage_start.unwrap_or(self.onset)) + TOLERANCE;
        let stall = stalls.find(|&(at, elapsed)| {
            elapsed * 2 >= silence
                && at - elapsed / 2 >= self.onset - silence
                && at - elapsed <= latest_start
        });
        let elapsed =
            stall.map(|(_, elapsed)| format_duration(elapsed)).or_else(|| self.infer_pause())?;
        let description = format!(
            "{leader} was paused for {elapsed}: its process or host was suspended or starved of CPU"
        );
        Some(self.cause(description, Some(advice.to_owned())))
    }

    /// Infers a pause from a step-down that came much later than one election timeout after the
    /// last quorum contact. A member logs its pauses, unless it has not yet recovered from the
    /// previous one.
    fn infer_pause(&self) -> Option<String> {
        // The step-down may be logged after the next leader's election.
        let mut this_process = self.leader_entries.iter().take_while(|entry| !entry.is_first);
        let loss = this_process.find_map(|entry| entry.quorum_loss());
        let elapsed = loss.filter(|loss| loss.at - loss.elapsed <= self.onset + TOLERANCE)?.elapsed;
        let mut leader_entries =
            self.journals.all().rev().filter(|entry| entry.member == self.ended.leader);
        let election_timeout = leader_entries.find_map(|entry| match entry.event {
            Event::Started { timeout_ms, .. } => Some(duration(timeout_ms)),
            _ => None,
        })?;
        (elapsed > election_timeout * 3)
            .then(|| format!("about {}", format_duration(elapsed - election_timeout)))
    }

    /// The leader's process was shut down gracefully.
    pub(super) fn was_stopped(&self) -> Option<LeadershipLossCause> {
        let stopped = self
            .leader_entries_until_successor()
            .find(|entry| entry.event == Event::StopRequested)?;
        // The shutdown is not the cause if symptoms began well before it.
        (stopped.at <= self.onset + TOLERANCE).then(|| {
            let leader = &self.ended.leader;
            let description =
                match self.leader_entries_until_successor().find(|entry| entry.starts_transfer()) {
                    Some(_) => format!("{leader} was shut down and transferred leadership first"),
                    None => format!("{leader} was shut down with no member available to take over"),
                };
            self.cause(description, None)
        })
    }

    pub(super) fn fatal_error(&self) -> Option<LeadershipLossCause> {
        let error_message =
            self.leader_entries_until_successor().find_map(|entry| match &entry.event {
                Event::Failed { error } => Some(error),
                _ => None,
            })?;
        let leader = &self.ended.leader;
        let advice = if error_message.contains(ENOSPC_MESSAGE) {
            format!("free disk space on {leader} and restart it")
        } else {
            format!("check the end of {leader}'s log")
        };
        Some(
            self.cause(
                format!("{leader} exited with a fatal error: {error_message}"),
                Some(advice),
            ),
        )
    }

    pub(super) fn transferred_leadership(&self) -> Option<LeadershipLossCause> {
        let leader_entries = self
            .leader_entries
            .iter()
            .take_while(|entry| entry.at <= self.until && !entry.is_first);
        let transfers = leader_entries.filter_map(|entry| match entry.event {
            Event::TransferRequested { .. } => Some(true),
            Event::TransferFailed { .. } => Some(false),
            _ => entry.starts_transfer().then_some(true),
        });
        if !transfers.last().unwrap_or_else(|| {
            self.peer_entries.iter().any(|entry| entry.receives_transfer_from(self.leader_name()))
        }) {
            return None;
        }
        let leader = &self.ended.leader;
        let hung_seconds =
            self.leader_entries_until_successor().find_map(|entry| match &entry.event {
                Event::StateMachineHung { elapsed_ms } => Some(elapsed_ms / 1_000),
                _ => None,
            });
        if let Some(seconds) = hung_seconds {
            let machine = if self.ended.is_zookeeper { "tree" } else { "state machine" };
            let description = format!(
                "{leader} transferred leadership: its {machine} was unresponsive for {seconds} s"
            );
            let advice = format!("check {leader}'s log, and restart it if it has not recovered");
            return Some(self.cause(description, Some(advice)));
        }
        let mut events = self.leader_entries_until_successor().map(|entry| &entry.event);
        if events.any(|event| {
            matches!(event, Event::TransferNeeded { reason: Reason::QuorumLost { .. } })
        }) {
            let description = format!(
                "{leader} gave up leadership: a quorum responded only to its heartbeats or only to \
                 its appends"
            );
            let advice = format!(
                "check firewalls, NAT and the MTU between {leader} and its peers, and the peers' \
                 disks"
            );
            return Some(self.cause(description, Some(advice)));
        }
        let priorities =
            self.leader_entries_until_successor().find_map(|entry| match entry.event.reason()? {
                Reason::HigherPriority { peer, peer_priority, priority } => {
                    Some((peer, peer_priority, priority))
                }
                _ => None,
            });
        if let Some((peer, peer_priority, priority)) = priorities {
            let description = format!(
                "{leader} transferred leadership to {peer}, whose leader priority of \
                 {peer_priority} is higher than its own of {priority}"
            );
            return Some(self.cause(description, None));
        }
        let target = self.leader_entries_until_successor().find_map(|entry| match &entry.event {
            Event::TransferRequested { to } => Some(to),
            _ => None,
        });
        if let (None, Some(cause)) = (target, self.disk_was_full()) {
            return Some(cause);
        }
        let description = match target {
            Some(to) if self.journals.is_raft_node() => {
                format!("leadership was transferred from {leader} to {to} on request")
            }
            Some(to) => format!(
                "leadership was transferred from {leader} to {to} on request, such as by `etcdctl \
                 move-leader`"
            ),
            None if self.journals.has(leader) => {
                format!(
                    "{leader} transferred leadership: it was shut down, or a transfer was requested"
                )
            }
            None => {
                format!(
                    "{leader} transferred leadership: the journals cannot tell whether it was shut \
                     down, a transfer was requested, another member had a higher priority, or its \
                     disk was too slow or full"
                )
            }
        };
        Some(self.cause(description, None))
    }

    /// Fallback for when the only evidence is a restart in the leader's own journal.
    pub(super) fn restarted(&self) -> Option<LeadershipLossCause> {
        let restart = format_time(self.restarted_at()?);
        if self.outage_start.is_some() && self.leader_survived() {
            return None;
        }
        let leader = self.leader_name();
        let description = format!(
            "{leader}'s process died: it was killed or crashed, or its host went down; it \
             restarted at {restart}"
        );
        let advice = format!("check the log, the uptime and the kernel log of {leader}");
        Some(LeadershipLossCause { outage_start: None, ..self.cause(description, Some(advice)) })
    }

    pub(super) fn unclean_exit(&self, quorum_note: &str) -> LeadershipLossCause {
        let leader = &self.ended.leader;
        let restart = self.restarted_at().map_or_else(String::new, |restart| {
            format!("; it restarted at {}", format_time(restart))
        });
        let advice = format!(
            "check the log of {leader} and the kernel log for a crash, an OOM kill or kill -9. A \
             leader stopped with SIGTERM transfers leadership first"
        );
        self.cause(
            format!("{leader}'s process died: it was killed or crashed{restart}{quorum_note}"),
            Some(advice),
        )
    }
}
