//! Records the steps of a running script, if recording is on.

use crate::disk::DiskImage;
use crate::display;
use crate::member::Member;
use crate::network::InFlight;
use crate::player::{LimitExceeded, ScriptLimits};
use crate::protocol::Protocol;
use crate::recorded_step::{
    DisplayEntry, DisplayRole, MemberState, RecordedEvent, RecordedStep, SentMessage,
};
use crate::transcript::LineKind;
use crate::world::World;
use consensus::{Consensus, Entry, EntryKind, Instant, NodeId, Position, Role, SmallMap};
use core::time::Duration;
use std::collections::BTreeSet;
use std::rc::Rc;

/// Maximum number of log entries per member in a frame.
const ENTRIES_MAX: usize = 50;
/// Maximum number of in-flight messages in a frame.
const IN_FLIGHT_MAX: usize = 60;
/// Maximum number of frames per command for messages with no effect that share a type and link.
const REPEATS_MAX: u32 = 3;

/// The frames recorded so far and the resource limits.
#[derive(Clone)]
pub(crate) struct Recorder {
    limits: ScriptLimits,
    frames: Vec<RecordedStep>,
    /// Number of messages delivered and timers fired so far.
    steps: u64,
    /// Estimated size of the recording, in bytes.
    size: usize,
    /// Nesting depth of `begin_frame` calls.
    depth: u32,
    /// Number of transcript lines already assigned to a frame.
    recorded_lines: usize,
    /// Messages dropped since the last frame.
    lost: Vec<SentMessage>,
    /// Counts of messages with no effect in the current command, keyed by sender, receiver, type
    /// and outcome.
    repeats: SmallMap<(u64, u64, &'static str, bool), u32>,
}

impl Recorder {
    pub(crate) fn new(limits: ScriptLimits) -> Recorder {
        let (frames, lost, repeats) = Default::default();
        Recorder { limits, frames, steps: 0, size: 0, depth: 0, recorded_lines: 0, lost, repeats }
    }

    /// Counts a repeated message and returns whether it exceeds `REPEATS_MAX`.
    fn exceeds_repeat_limit(
        &mut self,
        from: NodeId,
        to: NodeId,
        name: &'static str,
        arrived: bool,
    ) -> bool {
        let repeats = self.repeats.get_or_default((from.0, to.0, name, arrived));
        *repeats += 1;
        *repeats > REPEATS_MAX
    }
}

impl<P: Protocol> World<P> {
    /// Checks the resource limits, if recording is on.
    pub(crate) fn check_limits(&self) -> Result<(), LimitExceeded> {
        self.recorder.as_ref().map_or(Ok(()), |recorder| {
            recorder.limits.check(self.now, recorder.steps, recorder.size)
        })
    }

    /// The text of a message, if recording is on. It uses a copy of the names, so recording does
    /// not change the order in which names are assigned.
    pub(crate) fn text_for_recording(&self, message: &P::Message) -> Option<Rc<str>> {
        self.recorder.as_ref().map(|_| P::describe(&mut self.names.clone(), message).into())
    }

    /// Starts a frame. Any earlier output of the command is recorded as a separate frame.
    pub(crate) fn begin_frame(&mut self) -> Result<(), LimitExceeded> {
        self.check_limits()?;
        let Some(recorder) = &mut self.recorder else { return Ok(()) };
        recorder.steps += 1;
        recorder.depth += 1;
        if recorder.depth == 1
            && (self.transcript.len() > recorder.recorded_lines || !recorder.lost.is_empty())
        {
            self.record_frame(None);
        }
        Ok(())
    }

    /// Ends the current frame. `quiet` means that the step had no visible effect.
    pub(crate) fn end_frame(
        &mut self,
        message: Option<(NodeId, NodeId, &'static str, String)>,
        quiet: bool,
    ) {
        let Some(recorder) = &mut self.recorder else { return };
        recorder.depth -= 1;
        if recorder.depth > 0 {
            return;
        }
        let skip = match &message {
            Some((from, to, name, _)) => {
                quiet && recorder.exceeds_repeat_limit(*from, *to, name, true)
            }
            None => quiet,
        };
        if !skip {
            let sent = message.map(|(from, to, name, text)| sent(from, to, name, text, Some(true)));
            self.record_frame(sent);
        } else if !recorder.lost.is_empty() {
            self.flush_drops();
        }
    }

    /// Queues a separate frame for a dropped message.
    pub(crate) fn record_drop(&mut self, envelope: &InFlight<P>, quiet: bool) {
        let from = envelope.from;
        let to = envelope.to;
        let name = P::name(&envelope.message);
        let Some(recorder) = &mut self.recorder else { return };
        if quiet && recorder.exceeds_repeat_limit(from, to, name, false) {
            return;
        }
        recorder.lost.push(sent(from, to, name, message_text(envelope), Some(false)));
    }

    /// Prints and records a lost packet that is not a protocol message.
    pub(crate) fn emit_lost(&mut self, from: NodeId, to: NodeId, name: &str) {
        let lost = sent(from, to, name, name.to_owned(), Some(false));
        self.emit(lost_line(&lost));
        if let Some(recorder) = &mut self.recorder {
            recorder.lost.push(lost);
        }
    }

    /// Returns the frames of the command that just finished or failed. There is always at least
    /// one, with the current state.
    pub(crate) fn take_frames(&mut self) -> Vec<RecordedStep> {
        self.transcript.summarize();
        let Some(recorder) = &mut self.recorder else { return Vec::new() };
        recorder.depth = 0;
        let last = recorder.frames.last().map(|frame| frame.at);
        if self.transcript.len() > recorder.recorded_lines
            || !recorder.lost.is_empty()
            || last != Some(milliseconds(self.now.since(Instant::ZERO)))
        {
            self.record_frame(None);
        }
        let recorder = self.recorder.as_mut().expect("checked above");
        recorder.recorded_lines = 0;
        recorder.repeats.clear();
        core::mem::take(&mut recorder.frames)
    }

    /// Records the current state with the output since the last frame, followed by one frame per
    /// dropped message.
    fn record_frame(&mut self, message: Option<SentMessage>) {
        let Some(recorder) = &mut self.recorder else { return };
        let from = recorder.recorded_lines;
        recorder.recorded_lines = self.transcript.len();
        let lost =
            |line: &str| recorder.lost.iter().any(|sent| *line.trim_start() == lost_line(sent));
        let lines = self
            .transcript
            .since(from)
            .filter(|(line, _)| !lost(line))
            .cloned()
            .collect::<Vec<_>>();
        // Skip this frame if dropping messages was the only effect.
        if message.is_some() || !lines.is_empty() || recorder.lost.is_empty() {
            self.push_frame(lines, message);
        }
        self.flush_drops();
    }

    fn flush_drops(&mut self) {
        let Some(recorder) = &mut self.recorder else { return };
        for sent in core::mem::take(&mut recorder.lost) {
            self.push_frame(vec![(lost_line(&sent), LineKind::Plain)], Some(sent));
        }
    }

    fn push_frame(&mut self, lines: Vec<(String, LineKind)>, message: Option<SentMessage>) {
        let (lines, kinds): (Vec<_>, Vec<_>) = lines.into_iter().unzip();
        let mut events = Vec::new();
        let mut progress = Vec::new();
        for (line, kind) in kinds.into_iter().enumerate() {
            match kind {
                LineKind::Decision { member, event, text } => {
                    events.push(RecordedEvent { member, event, text, line })
                }
                LineKind::Progress(follower) => progress.push(follower),
                LineKind::Plain | LineKind::TimeHeading => {}
            }
        }
        let in_flight = self.network.in_flight().take(IN_FLIGHT_MAX);
        let in_flight = in_flight.map(|envelope| {
            sent(
                envelope.from,
                envelope.to,
                P::name(&envelope.message),
                message_text(envelope),
                None,
            )
        });
        let frame = RecordedStep {
            at: milliseconds(self.now.since(Instant::ZERO)),
            lines,
            events,
            progress,
            fault: None,
            moved: message,
            members: self.members.values().map(|member| member_state(member, self.now)).collect(),
            cut: self.network.cuts().map(|(from, to)| (from.0, to.0)).collect(),
            flying: in_flight.collect(),
            lost: BTreeSet::new(),
        };
        let Some(recorder) = &mut self.recorder else { return };
        recorder.size += size(&frame);
        recorder.frames.push(frame);
    }
}

fn message_text<P: Protocol>(envelope: &InFlight<P>) -> String {
    envelope.text.as_deref().unwrap_or_default().to_owned()
}

fn sent(from: NodeId, to: NodeId, name: &str, text: String, arrived: Option<bool>) -> SentMessage {
    SentMessage { from: from.0, to: to.0, name: name.to_owned(), text, arrived }
}

/// Must match the line printed by [`World::drop_message`].
fn lost_line(sent: &SentMessage) -> String {
    format!("{} ✗ {} {}", sent.from, sent.to, sent.text)
}

fn milliseconds(duration: Duration) -> f64 {
    duration.as_micros() as f64 / 1e3
}

/// Estimates the size of a frame as JSON.
fn size(frame: &RecordedStep) -> usize {
    let texts = |sent: &SentMessage| 60 + sent.name.len() + sent.text.len();
    let members = frame
        .members
        .iter()
        .map(|member| 120 + member.log.iter().map(|entry| 70 + entry.text.len()).sum::<usize>());
    let lines = frame.lines.iter().map(String::len).sum::<usize>();
    80 + lines
        + 200 * frame.events.len()
        + members.sum::<usize>()
        + frame.moved.iter().chain(&frame.flying).map(texts).sum::<usize>()
}

fn member_state<P: Protocol>(member: &Member<P>, now: Instant) -> MemberState {
    let DiskImage { hard_state, entries, .. } = &member.disk.written;
    let core = member.process.as_deref();
    let members = &member.machine.members;
    let has_weight = members
        .new
        .hierarchy
        .as_ref()
        .is_none_or(|hierarchy| hierarchy.weights.get(&member.id) != Some(&0));
    let deadline = core
        .filter(|_| !member.paused)
        .map(Consensus::deadline)
        .filter(|deadline| *deadline < Instant::NEVER);
    MemberState {
        id: member.id.0,
        role: match member.role {
            _ if core.is_none() => DisplayRole::Down,
            _ if member.paused => DisplayRole::Paused,
            Role::Leader => DisplayRole::Leader,
            Role::Follower { .. } => DisplayRole::Follower,
            Role::Learner { .. } => DisplayRole::Learner,
            Role::PreCandidate => DisplayRole::Precandidate,
            Role::Candidate => DisplayRole::Candidate,
        },
        era: member.epoch,
        follows: core
            .and(member.role.leader(member.id))
            .filter(|&leader| leader != member.id)
            .map(|leader| leader.0),
        vote: P::vote(core, hard_state).map(|vote| vote.0),
        log: entries[entries.len().saturating_sub(ENTRIES_MAX)..]
            .iter()
            .map(|entry| display_entry(member, entry))
            .collect(),
        committed: member.committed.index,
        applied: member.machine.applied.index,
        timer: deadline.map(|deadline| milliseconds(deadline.since(now))),
        voter: has_weight
            && (members.new.voters.contains(&member.id) || members.old.contains(&member.id)),
    }
}

fn display_entry<P: Protocol>(member: &Member<P>, entry: &Entry) -> DisplayEntry {
    let Position { epoch, index } = entry.position;
    let text = match entry.kind {
        EntryKind::Configuration => format!("change: {}", String::from_utf8_lossy(&entry.data)),
        EntryKind::Command if entry.data == display::FILLER => String::new(),
        EntryKind::Command if entry.data.is_empty() => "no-op".into(),
        EntryKind::Command => String::from_utf8_lossy(&entry.data).into_owned(),
    };
    DisplayEntry {
        era: epoch,
        index,
        text,
        synced: member.disk.synced.contains(entry.position),
        committed: entry.position <= member.committed,
    }
}
