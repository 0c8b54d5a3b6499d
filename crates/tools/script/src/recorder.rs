//! Records the steps of a running script, if recording is on.

use crate::disk::PromiseAndLog;
use crate::member::Member;
use crate::network::InFlight;
use crate::player::{LimitExceeded, ScriptLimits};
use crate::protocol::Protocol;
use crate::recorded_step::{MemberState, RecordedEvent, RecordedStep, SentMessage, ShownEntry, ShownRole};
use crate::transcript::LineKind;
use crate::words;
use crate::world::World;
use consensus::{Consensus, Entry, EntryKind, Instant, NodeId, Position, Role, SmallMap};
use core::time::Duration;
use std::collections::BTreeSet;
use std::rc::Rc;

/// Maximum number of log entries per member in a frame.
const ENTRIES_SHOWN: usize = 50;
/// Maximum number of in-flight messages in a frame.
const FLIGHTS_SHOWN: usize = 60;
/// Maximum number of frames per command for messages with no effect that share a type and link.
const SAME_SHOWN: u32 = 3;

/// The frames recorded so far and the resource limits.
pub(crate) struct Recorder {
    bounds: ScriptLimits,
    scenes: Vec<RecordedStep>,
    /// Number of messages delivered and timers fired so far.
    steps: u64,
    /// Estimated size of the recording, in bytes.
    size: usize,
    /// Nesting depth of `begin_frame` calls.
    depth: u32,
    /// Number of transcript lines already assigned to a frame.
    told: usize,
    /// Messages dropped since the last frame.
    lost: Vec<SentMessage>,
    /// Counts of messages with no effect in the current command, keyed by sender, receiver, type and outcome.
    shown: SmallMap<(u64, u64, &'static str, bool), u32>,
}

impl Recorder {
    pub(crate) fn new(bounds: ScriptLimits) -> Recorder {
        let (scenes, lost, shown) = Default::default();
        Recorder { bounds, scenes, steps: 0, size: 0, depth: 0, told: 0, lost, shown }
    }

    /// Counts a repeated message and returns whether it exceeds `REPEATS_MAX`.
    fn tires_of(&mut self, from: NodeId, to: NodeId, name: &'static str, arrived: bool) -> bool {
        let shown = self.shown.get_or_default((from.0, to.0, name, arrived));
        *shown += 1;
        *shown > SAME_SHOWN
    }
}

impl<P: Protocol> World<P> {
    /// Checks the resource limits, if recording is on.
    pub(crate) fn may_go_on(&self) -> Result<(), LimitExceeded> {
        self.recorder.as_ref().map_or(Ok(()), |recorder| recorder.bounds.check(self.now, recorder.steps, recorder.size))
    }

    /// The text of a message, if recording is on. It uses a copy of the names, so recording does not change the order in which names are assigned.
    pub(crate) fn scene_text(&self, message: &P::Message) -> Option<Rc<str>> {
        self.recorder.as_ref().map(|_| P::tell(&mut self.names.clone(), message).into())
    }

    /// Starts a frame. Any earlier output of the command is recorded as a separate frame.
    pub(crate) fn scene_begins(&mut self) -> Result<(), LimitExceeded> {
        self.may_go_on()?;
        let Some(recorder) = &mut self.recorder else { return Ok(()) };
        recorder.steps += 1;
        recorder.depth += 1;
        if recorder.depth == 1 && (self.transcript.len() > recorder.told || !recorder.lost.is_empty()) {
            self.keep_scene(None);
        }
        Ok(())
    }

    /// Ends the current frame. `quiet` means that the step had no visible effect.
    pub(crate) fn scene_ends(&mut self, moved: Option<(NodeId, NodeId, &'static str, String)>, quiet: bool) {
        let Some(recorder) = &mut self.recorder else { return };
        recorder.depth -= 1;
        if recorder.depth > 0 {
            return;
        }
        let dull = match &moved {
            Some((from, to, name, _)) => quiet && recorder.tires_of(*from, *to, name, true),
            None => quiet,
        };
        if !dull {
            let sent = moved.map(|(from, to, name, text)| sent(from, to, name, text, Some(true)));
            self.keep_scene(sent);
        } else if !recorder.lost.is_empty() {
            self.keep_lost();
        }
    }

    /// Queues a separate frame for a dropped message.
    pub(crate) fn scene_loses(&mut self, flight: &InFlight<P>, quiet: bool) {
        let (from, to, name) = (flight.from, flight.to, P::name(&flight.message));
        let Some(recorder) = &mut self.recorder else { return };
        if quiet && recorder.tires_of(from, to, name, false) {
            return;
        }
        recorder.lost.push(sent(from, to, name, said(flight), Some(false)));
    }

    /// Returns the frames of the command that just finished or failed. There is always at least one, with the current state.
    pub(crate) fn take_scenes(&mut self) -> Vec<RecordedStep> {
        self.transcript.summarize();
        let Some(recorder) = &mut self.recorder else { return Vec::new() };
        recorder.depth = 0;
        let last = recorder.scenes.last().map(|scene| scene.at);
        if self.transcript.len() > recorder.told
            || !recorder.lost.is_empty()
            || last != Some(milliseconds(self.now.since(Instant::ZERO)))
        {
            self.keep_scene(None);
        }
        let recorder = self.recorder.as_mut().expect("checked above");
        recorder.told = 0;
        recorder.shown.clear();
        core::mem::take(&mut recorder.scenes)
    }

    /// Records the current state with the output since the last frame, followed by one frame per dropped message.
    fn keep_scene(&mut self, moved: Option<SentMessage>) {
        let Some(recorder) = &mut self.recorder else { return };
        let from = recorder.told;
        recorder.told = self.transcript.len();
        let lost = |line: &str| recorder.lost.iter().any(|sent| *line.trim_start() == lost_line(sent));
        let lines = self.transcript.since(from).filter(|(line, _)| !lost(line)).cloned().collect::<Vec<_>>();
        // Skip this frame if dropping messages was the only effect.
        if moved.is_some() || !lines.is_empty() || recorder.lost.is_empty() {
            self.push_scene(lines, moved);
        }
        self.keep_lost();
    }

    fn keep_lost(&mut self) {
        let Some(recorder) = &mut self.recorder else { return };
        for sent in core::mem::take(&mut recorder.lost) {
            self.push_scene(vec![(lost_line(&sent), LineKind::Plain)], Some(sent));
        }
    }

    fn push_scene(&mut self, lines: Vec<(String, LineKind)>, moved: Option<SentMessage>) {
        let (lines, kinds): (Vec<_>, Vec<_>) = lines.into_iter().unzip();
        let (mut events, mut progress) = (Vec::new(), Vec::new());
        for (line, kind) in kinds.into_iter().enumerate() {
            match kind {
                LineKind::Decision { member, event, text } => events.push(RecordedEvent { member, event, text, line }),
                LineKind::Progress(follower) => progress.push(follower),
                LineKind::Plain | LineKind::TimeHeading => {}
            }
        }
        let flying = self.network.flights().take(FLIGHTS_SHOWN);
        let flying = flying.map(|flight| sent(flight.from, flight.to, P::name(&flight.message), said(flight), None));
        let scene = RecordedStep {
            at: milliseconds(self.now.since(Instant::ZERO)),
            lines,
            events,
            progress,
            fault: None,
            moved,
            members: self.members.values().map(|member| stands(member, self.now)).collect(),
            cut: self.network.cuts().map(|(from, to)| (from.0, to.0)).collect(),
            flying: flying.collect(),
            lost: BTreeSet::new(),
        };
        let Some(recorder) = &mut self.recorder else { return };
        recorder.size += size(&scene);
        recorder.scenes.push(scene);
    }
}

fn said<P: Protocol>(flight: &InFlight<P>) -> String {
    flight.text.as_deref().unwrap_or_default().to_owned()
}

fn sent(from: NodeId, to: NodeId, name: &str, text: String, arrived: Option<bool>) -> SentMessage {
    SentMessage { from: from.0, to: to.0, name: name.to_owned(), text, arrived }
}

/// Must match the line printed by [`World::drop_message`].
fn lost_line(sent: &SentMessage) -> String {
    format!("{} ✗ {} {}", sent.from, sent.to, sent.text)
}

fn milliseconds(span: Duration) -> f64 {
    span.as_micros() as f64 / 1e3
}

/// Estimates the size of a frame as JSON.
fn size(scene: &RecordedStep) -> usize {
    let texts = |sent: &SentMessage| 60 + sent.name.len() + sent.text.len();
    let members = scene.members.iter().map(|member| 120 + member.log.iter().map(|entry| 70 + entry.text.len()).sum::<usize>());
    let lines = scene.lines.iter().map(String::len).sum::<usize>();
    80 + lines
        + 200 * scene.events.len()
        + members.sum::<usize>()
        + scene.moved.iter().chain(&scene.flying).map(texts).sum::<usize>()
}

fn stands<P: Protocol>(member: &Member<P>, now: Instant) -> MemberState {
    let PromiseAndLog { promise, entries, .. } = &member.disk.written;
    let core = member.core.as_ref();
    let members = &member.machine.members;
    let weighs = members.new.hierarchy.as_ref().is_none_or(|hierarchy| hierarchy.weights.get(&member.id) != Some(&0));
    let deadline = core.filter(|_| !member.paused).map(Consensus::deadline).filter(|deadline| *deadline < Instant::NEVER);
    MemberState {
        id: member.id.0,
        role: match member.role {
            _ if core.is_none() => ShownRole::Down,
            _ if member.paused => ShownRole::Paused,
            Role::Leader => ShownRole::Leader,
            Role::Follower { .. } => ShownRole::Follower,
            Role::Learner { .. } => ShownRole::Learner,
            Role::PreCandidate => ShownRole::Precandidate,
            Role::Candidate => ShownRole::Candidate,
        },
        era: member.epoch,
        follows: core.and(member.role.leader(member.id)).filter(|&leader| leader != member.id).map(|leader| leader.0),
        vote: P::vote(core, promise).map(|vote| vote.0),
        log: entries[entries.len().saturating_sub(ENTRIES_SHOWN)..].iter().map(|entry| noted(member, entry)).collect(),
        committed: member.committed.index,
        applied: member.machine.applied.index,
        timer: deadline.map(|deadline| milliseconds(deadline.since(now))),
        voter: weighs && (members.new.voters.contains(&member.id) || members.old.contains(&member.id)),
    }
}

fn noted<P: Protocol>(member: &Member<P>, entry: &Entry) -> ShownEntry {
    let Position { epoch, index } = entry.position;
    let text = match entry.kind {
        EntryKind::Configuration => format!("change: {}", String::from_utf8_lossy(&entry.data)),
        EntryKind::Command if entry.data == words::FILLER => String::new(),
        EntryKind::Command if entry.data.is_empty() => "no-op".into(),
        EntryKind::Command => String::from_utf8_lossy(&entry.data).into_owned(),
    };
    ShownEntry {
        era: epoch,
        index,
        text,
        synced: member.disk.synced.holds(entry.position),
        committed: entry.position <= member.committed,
    }
}
