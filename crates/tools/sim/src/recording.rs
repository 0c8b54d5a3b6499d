//! Records the last steps of a run, which `cargo xtask sim --film` shows in a browser.
//!
//! Runs are deterministic, so the recording is made in a second run, once the end is known. The
//! first run has no recording overhead.

use crate::members::Members;
use crate::options::SimOptions;
use crate::run::{Outcome, run};
use crate::system_under_test::{Message, SystemUnderTest};
use crate::trace::TraceLine;
use crate::world::World;
use checker::{SharedChecker, Violation};
use consensus::{Instant, Role};
use script::{
    DisplayEntry, DisplayRole, MemberState, Protocol, RecordedEvent, RecordedStep, SentMessage,
};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// Number of final events to observe.
const RECORDED_EVENTS: u64 = 30_000;
/// Maximum number of recorded steps.
const STEPS_MAX: usize = 400;
/// Maximum number of entries shown per log, and of in-flight messages shown.
const SHOWN_MAX: usize = 12;

/// Runs a seed, then reruns it to record its final steps. The last step names the violation, if
/// any.
pub fn record(options: &SimOptions) -> (Outcome, Vec<RecordedStep>) {
    let outcome = run(options);
    let record_after = Some(outcome.events.saturating_sub(RECORDED_EVENTS));
    let rerun = run(&SimOptions { record_after, trace: false, ..options.clone() });
    assert_eq!(rerun.hash, outcome.hash, "rerun of the same seed diverged");
    (outcome, rerun.recorded_steps)
}

/// The steps recorded so far.
pub(crate) struct Recording {
    /// Number of events after which recording starts.
    after: u64,
    steps: VecDeque<RecordedStep>,
    /// The message that has just arrived.
    arrived: Option<SentMessage>,
    /// Member states in the last recorded step.
    shown: Vec<VisibleState>,
}

/// The visible state of a member: role, term, last position, `[synced, commit, applied, vote]`,
/// alive and paused.
#[derive(Clone, Copy, PartialEq, Eq)]
struct VisibleState(Role, u64, consensus::Position, [u64; 4], bool, bool);

impl Recording {
    pub(crate) fn after(events: u64) -> Recording {
        Recording { after: events, steps: VecDeque::new(), arrived: None, shown: Vec::new() }
    }
}

/// Records a step if the event count has reached the start of the recording.
pub(crate) fn record_event<P: SystemUnderTest>(world: &mut World<P>, events: u64) {
    if world.recording.as_ref().is_some_and(|recording| events >= recording.after) {
        world.trace.enable_text();
        capture_step(world, None);
    }
}

/// Records the arrival of the message that was just traced.
pub(crate) fn record_arrival<P: SystemUnderTest>(
    world: &mut World<P>,
    from: u64,
    to: u64,
    message: &Message<P>,
) {
    if !world.trace.is_text_enabled() {
        return;
    }
    if world.recording.as_ref().is_some_and(|recording| recording.arrived.is_some()) {
        capture_step(world, None);
    }
    let Some(recording) = &mut world.recording else { return };
    recording.arrived = Some(sent_message::<P>(from, to, message, Some(true)));
}

/// Records the final step and returns the recording.
pub(crate) fn finish_recording<P: SystemUnderTest>(
    world: &mut World<P>,
    violation: Option<&Violation>,
) -> Vec<RecordedStep> {
    if world.recording.is_some() {
        world.trace.enable_text();
        capture_step(
            world,
            Some(violation.map_or("no violations".into(), |violation| {
                format!("{} is violated", violation.invariant)
            })),
        );
    }
    world.recording.take().map_or(Vec::new(), |recording| recording.steps.into())
}

/// Captures the cluster state if anything visible has changed.
fn capture_step<P: SystemUnderTest>(world: &mut World<P>, last: Option<String>) {
    let mut lines = world.trace.take_lines();
    let Some(mut recording) = world.recording.take() else { return };
    let arrived = recording.arrived.take();
    let visible_states = visible_states(&world.members, &world.checker);
    let notable =
        lines.iter().any(|line| !matches!(line, TraceLine::Plain(_) | TraceLine::Traffic(_)));
    if notable || visible_states != recording.shown || last.is_some() {
        // Client traffic and sent messages are shown only through their effects.
        lines.retain(|line| !matches!(line, TraceLine::Traffic(_)));
        lines.extend(last.map(TraceLine::Plain));
        recording.shown = visible_states;
        let recorded_step = recorded_step(world, lines, arrived);
        recording.steps.push_back(recorded_step);
        if recording.steps.len() > STEPS_MAX {
            recording.steps.pop_front();
        }
    }
    world.recording = Some(recording);
}

fn visible_states<P: SystemUnderTest>(
    members: &Members<P>,
    checker: &SharedChecker<P::Rules>,
) -> Vec<VisibleState> {
    let checker = checker.borrow();
    let visible_states =
        |(member, record): (&crate::member::Member<P>, &checker::MemberRecord<P::Rules>)| {
            let counts = [
                record.synced,
                record.commit,
                record.applied,
                record.hard_state.vote.map_or(0, |vote| vote.0),
            ];
            VisibleState(
                record.role,
                record.term,
                record.last(),
                counts,
                record.alive,
                member.paused,
            )
        };
    members.iter().zip(&checker.members).map(visible_states).collect()
}

fn recorded_step<P: SystemUnderTest>(
    world: &World<P>,
    trace: Vec<TraceLine>,
    delivered: Option<SentMessage>,
) -> RecordedStep {
    let lines = trace.iter().map(TraceLine::to_string).collect();
    let mut events = Vec::new();
    let mut fault = None;
    for (line, traced) in trace.into_iter().enumerate() {
        match traced {
            TraceLine::Decision { member, event, text } => {
                events.push(RecordedEvent { member, event: *event, text, line })
            }
            TraceLine::Fault(text) => fault = fault.or(Some(text)),
            _ => {}
        }
    }
    let count = world.members.len();
    let pairs = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
    let blocked = pairs.filter(|&(from, to)| from != to && !world.network.can_send(from, to));
    let in_flight = P::messages_in_flight(world).into_iter().take(SHOWN_MAX);
    let in_flight = in_flight.map(|(from, to, message)| {
        sent_message::<P>(from as u64 + 1, to as u64 + 1, message, None)
    });
    RecordedStep {
        at: milliseconds(world.time.now().since(Instant::ZERO)),
        lines,
        events,
        progress: Vec::new(),
        fault,
        moved: delivered,
        flying: in_flight.collect(),
        members: (0..count)
            .map(|member| member_state(&world.members, &world.checker, world.time.now(), member))
            .collect(),
        cut: blocked.map(|(from, to)| (from as u64 + 1, to as u64 + 1)).collect(),
        lost: BTreeSet::new(),
    }
}

fn member_state<P: SystemUnderTest>(
    members: &Members<P>,
    checker: &SharedChecker<P::Rules>,
    now: Instant,
    member: usize,
) -> MemberState {
    let checker = checker.borrow();
    let node = &members[member];
    let record = &checker.members[member];
    let index = |ordinal: u64| {
        ordinal
            .checked_sub(1)
            .and_then(|offset| record.log.get(offset as usize))
            .map_or(0, |logged| logged.position.index)
    };
    let log = record.log.iter().enumerate().skip(record.log.len().saturating_sub(SHOWN_MAX)).map(
        |(offset, logged)| DisplayEntry {
            era: logged.position.epoch,
            index: logged.position.index,
            text: if logged.op == 0 { String::new() } else { format!("#{}", logged.op) },
            synced: (offset as u64) < record.synced,
            committed: (offset as u64) < record.commit,
        },
    );
    let deadline = node.process.as_ref().filter(|_| !node.paused).map(|process| process.deadline());
    let timer = deadline
        .filter(|deadline| *deadline < Instant::NEVER)
        .map(|deadline| milliseconds(deadline.since(node.clock.read(now))));
    MemberState {
        id: record.id.0,
        role: match record.role {
            _ if !record.alive => DisplayRole::Down,
            _ if node.paused => DisplayRole::Paused,
            Role::Leader => DisplayRole::Leader,
            Role::Follower { .. } => DisplayRole::Follower,
            Role::Learner { .. } => DisplayRole::Learner,
            Role::PreCandidate => DisplayRole::Precandidate,
            Role::Candidate => DisplayRole::Candidate,
        },
        era: record.term,
        follows: record
            .role
            .leader(record.id)
            .filter(|leader| *leader != record.id)
            .map(|leader| leader.0),
        vote: record.hard_state.vote.map(|vote| vote.0),
        log: log.collect(),
        committed: index(record.commit),
        applied: index(record.applied),
        timer,
        voter: checker
            .configurations
            .last()
            .is_some_and(|members| members.voters.contains(&record.id)),
    }
}

fn sent_message<P: SystemUnderTest>(
    from: u64,
    to: u64,
    message: &Message<P>,
    arrived: Option<bool>,
) -> SentMessage {
    let name = P::Script::name(message);
    SentMessage {
        from,
        to,
        name: name.into(),
        text: format!("{name}: {}", P::describe_message(message)),
        arrived,
    }
}

fn milliseconds(duration: Duration) -> f64 {
    duration.as_micros() as f64 / 1e3
}
