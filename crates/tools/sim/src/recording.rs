//! Records the last steps of a run, to show how it ended. `quorate sim --film` shows them in a browser.
//!
//! The same seed gives the same run. So a run is filmed the second time, when it is known where it ends: the first time it costs nothing.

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

/// So many events before the end are looked at.
const EVENTS: u64 = 30_000;
/// So many scenes are kept of them.
const SCENES: usize = 400;
/// So many entries of a log are shown, and so many messages under way.
const SHOWN: usize = 12;

/// Runs a seed, and once more to see its end. The last scene names the violation, if there was one.
pub fn film(options: &SimOptions) -> (Outcome, Vec<RecordedStep>) {
    let outcome = run(options);
    let film_after = Some(outcome.events.saturating_sub(EVENTS));
    let again = run(&SimOptions { film_after, trace: false, ..options.clone() });
    assert_eq!(again.hash, outcome.hash, "the same seed gives the same run");
    (outcome, again.scenes)
}

/// The steps recorded so far.
pub(crate) struct Recording {
    /// After so many events it begins.
    after: u64,
    scenes: VecDeque<RecordedStep>,
    /// The message that has just arrived.
    arrived: Option<SentMessage>,
    /// The members as they were last shown.
    shown: Vec<VisibleState>,
}

/// The visible state of a member: role and term, log and promise, and how much of it is synced, committed and applied.
#[derive(Clone, Copy, PartialEq, Eq)]
struct VisibleState(Role, u64, consensus::Position, [u64; 4], bool, bool);

impl Recording {
    pub(crate) fn after(events: u64) -> Recording {
        Recording { after: events, scenes: VecDeque::new(), arrived: None, shown: Vec::new() }
    }
}

impl<P: SystemUnderTest> World<P> {
    /// So many events were handled: the film may begin.
    pub(crate) fn film_event(&mut self, events: u64) {
        if self.film.as_ref().is_some_and(|film| events >= film.after) {
            self.trace.write_text();
            self.cut_film(None);
        }
    }

    /// A message arrives, as the trace has just said.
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

    /// The run has ended.
    pub(crate) fn end_film(&mut self, violation: Option<&Violation>) -> Vec<RecordedStep> {
        if self.film.is_some() {
            self.trace.write_text();
            self.cut_film(Some(
                violation.map_or("nothing was violated".into(), |violation| format!("{} is violated", violation.invariant)),
            ));
        }
        self.film.take().map_or(Vec::new(), |film| film.scenes.into())
    }

    /// Keeps how things stand, if anything has changed that can be seen.
    fn cut_film(&mut self, last: Option<String>) {
        let mut lines = self.trace.take_lines();
        let Some(mut film) = self.film.take() else { return };
        let arrived = film.arrived.take();
        let looks = self.looks();
        let happened = lines.iter().any(|line| !matches!(line, TraceLine::Plain(_) | TraceLine::Traffic(_)));
        if happened || looks != film.shown || last.is_some() {
            // What clients do, and what is sent, is seen by what follows from it.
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
