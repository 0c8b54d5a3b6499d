//! A journal entry, and the evidence that it gives about a leader.

use jiff::{SignedDuration, Timestamp};
use journal::{Event, ProbeResult, Reason, Source};

/// Maximum duration taken from a journal: 100 years. A corrupt value must not overflow timestamp
/// arithmetic.
const DURATION_MAX_MS: u64 = 100 * 365 * 86_400_000;

/// One entry of a member's journal.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Entry {
    /// The time on the clock that most members share.
    pub(super) at: Timestamp,
    /// "m1" or "server 1". The event refers to members in the same form.
    pub(super) member: String,
    pub(super) is_zookeeper: bool,
    pub(super) event: Event,
    /// For display only.
    pub(super) text: String,
    /// Whether this is the first entry of a process that started successfully.
    pub(super) is_first: bool,
    /// The clock that timed this entry. Each process start and each clock jump counts as a new
    /// clock.
    pub(super) clock: usize,
}

/// A leader's report that it could not reach a quorum.
#[derive(Clone, Copy)]
pub(super) struct QuorumLoss {
    pub(super) at: Timestamp,
    pub(super) reachable: usize,
    pub(super) voters: usize,
    pub(super) elapsed: SignedDuration,
}

impl Entry {
    /// Appends an entry to those of the same member. `is_first` marks the first entry of a process.
    pub(super) fn push(
        entries: &mut Vec<Entry>,
        at: Timestamp,
        source: &Source,
        event: Event,
        text: String,
        is_first: bool,
    ) {
        let is_zookeeper = matches!(source, Source::Server(_));
        let event = if is_zookeeper {
            event.map_members(&|id| Source::Server(id.to_owned()).to_string())
        } else {
            event
        };
        let is_new_clock = is_first || matches!(event, Event::ClockJumped { .. });
        let clock = entries.last().map_or(1, |last| last.clock + usize::from(is_new_clock));
        let is_first = is_first && !matches!(event, Event::StartFailed { .. });
        entries.push(Entry {
            at,
            member: source.to_string(),
            is_zookeeper,
            event,
            text,
            is_first,
            clock,
        });
    }

    /// Whether the process that wrote the previous entry also wrote this one.
    pub(super) fn continues_process(&self) -> bool {
        !self.is_first && !matches!(self.event, Event::StartFailed { .. })
    }

    /// The time since the member last received a message from its leader `name`.
    pub(super) fn silence_of(&self, name: &str) -> Option<SignedDuration> {
        match &self.event {
            Event::Campaigned { reason: Reason::LeaderSilent { leader, elapsed_ms }, .. }
            | Event::LeaderSuspected { leader, elapsed_ms, .. }
            | Event::LeaderLeft { leader, reason: Reason::PeerSilent { elapsed_ms } } => {
                (leader == name).then(|| duration(*elapsed_ms))
            }
            _ => None,
        }
    }

    /// Whether a connection to `name` was closed or refused.
    pub(super) fn lost_connection_to(&self, name: &str) -> bool {
        match &self.event {
            Event::Campaigned { reason: Reason::LeaderDown { leader }, .. }
            | Event::LeaderLeft {
                leader,
                reason: Reason::ConnectionLost | Reason::ConnectionRefused,
            }
            | Event::LeaderSuspected { leader, unanswered: 0, refused: 1.., .. }
            | Event::LeaderSuspected { leader, unanswered: 0, disconnected: true, .. }
            | Event::PeerDown { peer: leader } => leader == name,
            _ => false,
        }
    }

    pub(super) fn probe_of(&self, name: &str) -> Option<ProbeResult> {
        match &self.event {
            Event::PeerProbed { peer, result, .. } if peer == name => Some(*result),
            _ => None,
        }
    }

    pub(super) fn follows(&self, name: &str) -> bool {
        matches!(&self.event, Event::Following { leader, .. } if leader == name)
    }

    pub(super) fn receives_transfer_from(&self, name: &str) -> bool {
        matches!(self.event.reason(), Some(Reason::TransferReceived { leader }) if leader == name)
    }

    pub(super) fn starts_transfer(&self) -> bool {
        matches!(
            self.event,
            Event::TransferStarted { .. }
                | Event::TransferNeeded { .. }
                | Event::SteppedDown { reason: Reason::Transfer, .. }
        )
    }

    pub(super) fn quorum_loss(&self) -> Option<QuorumLoss> {
        let Reason::QuorumLost { reachable, voters, elapsed_ms } = *self.event.reason()? else {
            return None;
        };
        Some(QuorumLoss { at: self.at, reachable, voters, elapsed: duration(elapsed_ms) })
    }

    pub(super) fn pause(&self) -> Option<SignedDuration> {
        let Event::Paused { elapsed_ms } = self.event else { return None };
        Some(duration(elapsed_ms))
    }

    /// The size of a clock jump; negative if the clock was set back.
    pub(super) fn clock_jump(&self) -> Option<SignedDuration> {
        let Event::ClockJumped { forward, by_ms } = self.event else { return None };
        Some(if forward { duration(by_ms) } else { -duration(by_ms) })
    }
}

/// Converts an event's `_ms` field.
pub(super) fn duration(millis: u64) -> SignedDuration {
    SignedDuration::from_millis(millis.min(DURATION_MAX_MS).cast_signed())
}
