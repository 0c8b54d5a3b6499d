//! Records the last steps of a run, which `quorate sim --film` shows in a browser.
//!
//! Runs are deterministic, so the recording is made in a second run, once the end is known. The first run has no recording
//! overhead.

use crate::invariant::Violation;
use crate::options::SimOptions;
use crate::run::{Outcome, run};
use crate::system_under_test::{Message, SystemUnderTest};
use crate::trace::TraceLine;
use crate::world::World;
use consensus::{Instant, Role};
use script::{MemberState, Protocol, RecordedEvent, RecordedStep, SentMessage, ShownEntry, ShownRole};
use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

/// Number of final events to observe.
const EVENTS: u64 = 30_000;
/// Maximum number of recorded steps.
const SCENES: usize = 400;
/// Maximum number of entries shown per log, and of in-flight messages shown.
const SHOWN: usize = 12;

/// Runs a seed, then reruns it to record its final steps. The last step names the violation, if any.
pub fn film(options: &SimOptions) -> (Outcome, Vec<RecordedStep>) {
    let outcome = run(options);
    let film_after = Some(outcome.events.saturating_sub(EVENTS));
    let again = run(&SimOptions { film_after, trace: false, ..options.clone() });
    assert_eq!(again.hash, outcome.hash, "rerun of the same seed diverged");
    (outcome, again.scenes)
}

/// The steps recorded so far.
pub(crate) struct Recording {
    /// Number of events after which recording starts.
    after: u64,
    scenes: VecDeque<RecordedStep>,
    /// The message that has just arrived.
    arrived: Option<SentMessage>,
    /// Member states in the last recorded step.
    shown: Vec<VisibleState>,
}

/// The visible state of a member: role, term, last position, `[synced, commit, applied, vote]`, alive and paused.
#[derive(Clone, Copy, PartialEq, Eq)]
struct VisibleState(Role, u64, consensus::Position, [u64; 4], bool, bool);

impl Recording {
    pub(crate) fn after(events: u64) -> Recording {
        Recording { after: events, scenes: VecDeque::new(), arrived: None, shown: Vec::new() }
    }
}

impl<P: SystemUnderTest> World<P> {
    /// Records a step if the event count has reached the start of the recording.
    pub(crate) fn film_event(&mut self, events: u64) {
        if self.film.as_ref().is_some_and(|film| events >= film.after) {
            self.trace.write_text();
            self.cut_film(None);
        }
    }

    /// Records the arrival of the message that was just traced.
    pub(crate) fn film_arrival(&mut self, from: u64, to: u64, message: &Message<P>) {
        if !self.trace.is_text() {
            return;
        }
        if self.film.as_ref().is_some_and(|film| film.arrived.is_some()) {
            self.cut_film(None);
        }
        let Some(film) = &mut self.film else { return };
        film.arrived = Some(sent::<P>(from, to, message, Some(true)));
    }

    /// Records the final step and returns the recording.
    pub(crate) fn end_film(&mut self, violation: Option<&Violation>) -> Vec<RecordedStep> {
        if self.film.is_some() {
            self.trace.write_text();
            self.cut_film(Some(
                violation.map_or("no violations".into(), |violation| format!("{} is violated", violation.invariant)),
            ));
        }
        self.film.take().map_or(Vec::new(), |film| film.scenes.into())
    }

    /// Captures the cluster state if anything visible has changed.
    fn cut_film(&mut self, last: Option<String>) {
        let mut lines = self.trace.take_lines();
        let Some(mut film) = self.film.take() else { return };
        let arrived = film.arrived.take();
        let looks = self.looks();
        let happened = lines.iter().any(|line| !matches!(line, TraceLine::Plain(_) | TraceLine::Traffic(_)));
        if happened || looks != film.shown || last.is_some() {
            // Client traffic and sent messages are shown only through their effects.
            lines.retain(|line| !matches!(line, TraceLine::Traffic(_)));
            lines.extend(last.map(TraceLine::Plain));
            film.shown = looks;
            let scene = self.scene(lines, arrived);
            film.scenes.push_back(scene);
            if film.scenes.len() > SCENES {
                film.scenes.pop_front();
            }
        }
        self.film = Some(film);
    }

    fn looks(&self) -> Vec<VisibleState> {
        let checker = self.checker.borrow();
        let looks = |(member, record): (&crate::member::Member<P>, &crate::checker::MemberRecord<P>)| {
            let counts = [record.synced, record.commit, record.applied, record.promise.vote.map_or(0, |vote| vote.0)];
            VisibleState(record.role, record.term, record.last(), counts, record.alive, member.paused)
        };
        self.members.iter().zip(&checker.members).map(looks).collect()
    }

    fn scene(&self, trace: Vec<TraceLine>, moved: Option<SentMessage>) -> RecordedStep {
        let lines = trace.iter().map(TraceLine::to_string).collect();
        let (mut events, mut fault) = (Vec::new(), None);
        for (line, traced) in trace.into_iter().enumerate() {
            match traced {
                TraceLine::Decision { member, event, text } => events.push(RecordedEvent { member, event: *event, text, line }),
                TraceLine::Fault(text) => fault = fault.or(Some(text)),
                _ => {}
            }
        }
        let count = self.members.len();
        let pairs = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
        let cut = pairs.filter(|&(from, to)| from != to && !self.network.passes(from, to));
        let flying = P::messages_under_way(self).into_iter().take(SHOWN);
        let flying = flying.map(|(from, to, message)| sent::<P>(from as u64 + 1, to as u64 + 1, message, None));
        RecordedStep {
            at: milliseconds(self.now.since(Instant::ZERO)),
            lines,
            events,
            progress: Vec::new(),
            fault,
            moved,
            flying: flying.collect(),
            members: (0..count).map(|member| self.standing(member)).collect(),
            cut: cut.map(|(from, to)| (from as u64 + 1, to as u64 + 1)).collect(),
            lost: BTreeSet::new(),
        }
    }

    fn standing(&self, member: usize) -> MemberState {
        let checker = self.checker.borrow();
        let (it, record) = (&self.members[member], &checker.members[member]);
        let index = |place: u64| {
            place.checked_sub(1).and_then(|at| record.log.get(at as usize)).map_or(0, |logged| logged.position.index)
        };
        let log = record.log.iter().enumerate().skip(record.log.len().saturating_sub(SHOWN)).map(|(at, logged)| ShownEntry {
            era: logged.position.epoch,
            index: logged.position.index,
            text: if logged.op == 0 { String::new() } else { format!("#{}", logged.op) },
            synced: (at as u64) < record.synced,
            committed: (at as u64) < record.commit,
        });
        let deadline = it.process.as_ref().filter(|_| !it.paused).map(|process| process.deadline());
        let timer = deadline
            .filter(|deadline| *deadline < Instant::NEVER)
            .map(|deadline| milliseconds(deadline.since(it.clock.read(self.now))));
        MemberState {
            id: record.id.0,
            role: match record.role {
                _ if !record.alive => ShownRole::Down,
                _ if it.paused => ShownRole::Paused,
                Role::Leader => ShownRole::Leader,
                Role::Follower { .. } => ShownRole::Follower,
                Role::Learner { .. } => ShownRole::Learner,
                Role::PreCandidate => ShownRole::Precandidate,
                Role::Candidate => ShownRole::Candidate,
            },
            era: record.term,
            follows: record.role.leader(record.id).filter(|leader| *leader != record.id).map(|leader| leader.0),
            vote: record.promise.vote.map(|vote| vote.0),
            log: log.collect(),
            committed: index(record.commit),
            applied: index(record.applied),
            timer,
            voter: checker.configurations.last().is_some_and(|members| members.voters.contains(&record.id)),
        }
    }
}

fn sent<P: SystemUnderTest>(from: u64, to: u64, message: &Message<P>, arrived: Option<bool>) -> SentMessage {
    let name = P::Script::name(message);
    SentMessage { from, to, name: name.into(), text: format!("{name}: {}", P::describe_message(message)), arrived }
}

fn milliseconds(span: Duration) -> f64 {
    span.as_micros() as f64 / 1e3
}
