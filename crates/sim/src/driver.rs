//! Does the work of the server's driver in simulated time: feeds events to the replica, and carries out its effects in order.

use crate::checked_core::CheckedCore;
use crate::invariant::Invariant;
use crate::member::{DiskEvent, LogJob, LogThreadState, Member};
use crate::system_under_test::{Decision, FIRST_CLIENT_TOKEN, Machine, Message, ResponseOf, Store, SystemUnderTest};
use crate::world::{SimEvent, World, member_index};
use consensus::{Instant, StateMachine, WallTime};
use replica::{Answer, Effect, Event};
use std::time::Duration;

/// The effects of a simulated replica.
pub(crate) type Effects<P> = replica::Effects<CheckedCore<P>, Machine<P>>;
/// An event for a simulated replica.
pub(crate) type ReplicaEvent<P> =
    Event<Message<P>, Machine<P>, <Machine<P> as StateMachine>::Request, <Machine<P> as StateMachine>::Query>;
type ReplicaEffect<P> = Effect<Message<P>, Decision<P>, ResponseOf<P>, <Machine<P> as StateMachine>::Event>;

/// So many timeouts at the same time mean that the replica is in an endless loop.
const SPINS_MAX: u32 = 10_000;

impl<P: SystemUnderTest> World<P> {
    /// Feeds an event to a replica, and carries out its effects.
    pub(crate) fn feed(&mut self, member: usize, event: ReplicaEvent<P>) {
        P::before_event(self, member, &event);
        if self.film.is_some()
            && let Event::Receive { from, message } | Event::SnapshotArrived { from, message } = &event
        {
            self.film_arrival(from.0, member as u64 + 1, message);
        }
        let now = self.members[member].clock.read(self.now);
        let Some(process) = &mut self.members[member].process else { return };
        let mut effects = std::mem::take(&mut self.effects);
        let wall = WallTime(now.since(Instant::ZERO));
        process.replica.handle(now, wall, event, &mut effects);
        let incarnation = self.members[member].incarnation;
        if !P::is_intact(self, member) {
            effects.clear();
        }
        for effect in effects.drain(..) {
            if !self.is_running(member, incarnation) {
                break;
            }
            self.carry_out(member, effect);
        }
        self.effects = effects;
        self.schedule_wake(member);
        if self.is_running(member, incarnation) {
            P::after_event(self, member);
        }
    }

    fn carry_out(&mut self, member: usize, effect: ReplicaEffect<P>) {
        match effect {
            Effect::Persist(persist) => self.give_job(member, LogJob::Persist(persist)),
            Effect::Send { to, message } => P::send(self, member, member_index(to), message),
            Effect::Fetch(fetch) => self.fetch(member, &fetch),
            Effect::Answer { token, answer } => self.on_answer(member, token.0, answer),
            Effect::WriteSnapshot { snapshot, chunk } => self.write_snapshot(member, &snapshot, &chunk),
            Effect::FinishSnapshot(snapshot) => {
                let latency = self.sync_latency(member);
                self.schedule_disk_event(member, latency, DiskEvent::Publish(snapshot));
            }
            Effect::CutLog { upto } => self.give_job(member, LogJob::Cut(upto)),
            Effect::SendSnapshot { to, message } => P::send_snapshot(self, member, member_index(to), message),
            Effect::InstallSnapshot { entries, .. } => self.install(member, entries),
            Effect::Happened { position, events } => P::on_machine_events(self, member, position, &events),
            Effect::HeardOfSession(note) => P::on_session_note(self, member, note),
            Effect::DiscardSnapshot => P::discard_arrived(self, member),
            Effect::Reconfigured(_) => {}
            Effect::ChangeRole { epoch, role } => {
                if role == consensus::Role::Leader {
                    P::on_leadership(self, member, epoch);
                }
                let word = (member as u64) << 8 | role_number(role);
                self.trace.note(self.now, word ^ epoch << 16, || {
                    format!("m{} is {role} in {} {epoch}{}", member + 1, P::EPOCH, led_by(role))
                });
            }
            Effect::Explain(decision) => {
                self.trace.note(self.now, 7, || format!("m{}: {decision}", member + 1));
            }
            Effect::Stop(why) => self.violate(Invariant::NoCrash, format!("member {} stopped: {why}", member + 1)),
            Effect::Connect { peer, link } => P::connect(self, member, member_index(peer), link),
            Effect::Disconnect { peer, link } => P::disconnect(self, member, member_index(peer), link),
        }
    }

    fn fetch(&mut self, member: usize, fetch: &consensus::Fetch) {
        match self.process(member).store.fetch(fetch) {
            Ok(entries) => {
                self.checker.borrow_mut().check_fetched(member, &entries);
                let latency = self.chance.between(Duration::from_micros(20), self.plan.read_latency_max);
                self.schedule_disk_event(member, latency, DiskEvent::Fetched(fetch.reader, entries));
            }
            Err(fault) => self.disk_failed(member, &fault),
        }
    }

    fn on_answer(&mut self, member: usize, token: u64, answer: Answer<ResponseOf<P>>) {
        let operator = token > self.next_transfer_token;
        self.trace.note(self.now, token << 8 | 3, || {
            let whom = if operator { "the operator".to_owned() } else { format!("operation {token}") };
            format!("m{} answers {whom}: {}", member + 1, crate::describe::describe_answer::<Machine<P>>(&answer))
        });
        if operator {
            return;
        }
        if token >= FIRST_CLIENT_TOKEN {
            return P::answer_client(self, member, token, answer);
        }
        let free = self.workload.answered(member, self.now, token, &answer, &mut self.checker.borrow_mut());
        if let Some(client) = free {
            let think_time = self.workload.think_time();
            self.after(think_time, SimEvent::ClientActs { client });
        }
    }

    /// A timer of a process fires, unless a newer timer has replaced it.
    pub(crate) fn on_wake(&mut self, member: usize, incarnation: u64) {
        if !self.is_running(member, incarnation) || self.members[member].wake_at > self.now {
            return;
        }
        self.members[member].wake_at = Instant::NEVER;
        let now = self.members[member].clock.read(self.now);
        let process = self.members[member].process.as_ref().expect("the process runs");
        if process.replica.deadline() <= now {
            self.members[member].spins += 1;
            if self.members[member].spins > SPINS_MAX {
                return self.violate(Invariant::NoCrash, format!("member {} spins: its deadline never passes", member + 1));
            }
            self.feed(member, Event::Timeout);
        } else {
            self.schedule_wake(member);
        }
    }

    /// Makes sure that the process wakes at its deadline.
    pub(crate) fn schedule_wake(&mut self, member: usize) {
        let Member { process, clock, wake_at, incarnation, spins, .. } = &mut self.members[member];
        let Some(process) = process else { return };
        let deadline = process.replica.deadline();
        if deadline > clock.read(self.now) {
            *spins = 0;
        }
        let Some(when) = clock.when(deadline) else { return };
        let when = when.max(self.now + Duration::from_nanos(1));
        if when < *wake_at {
            *wake_at = when;
            let event = SimEvent::Wake { member, incarnation: *incarnation };
            self.event_queue.push(when, event);
        }
    }

    /// Schedules the end of a disk operation.
    pub(crate) fn schedule_disk_event(&mut self, member: usize, after: Duration, event: DiskEvent) {
        let incarnation = self.members[member].incarnation;
        self.after(after, SimEvent::Disk { member, incarnation, event });
    }

    pub(crate) fn give_job(&mut self, member: usize, job: LogJob<P>) {
        let process = self.members[member].process.as_mut().expect("only a running process has log jobs");
        process.log_jobs.push_back(job);
        if process.log_thread == LogThreadState::Idle {
            process.log_thread = LogThreadState::Waking;
            self.schedule_disk_event(member, Duration::from_micros(5), DiskEvent::Wake);
        }
    }
}

fn role_number(role: consensus::Role) -> u64 {
    match role {
        consensus::Role::Follower { leader } => leader.map_or(1, |leader| leader.0 << 3 | 1),
        consensus::Role::PreCandidate => 2,
        consensus::Role::Candidate => 3,
        consensus::Role::Leader => 4,
        consensus::Role::Learner { .. } => 5,
    }
}

fn led_by(role: consensus::Role) -> String {
    match role {
        consensus::Role::Follower { leader: Some(leader) } | consensus::Role::Learner { leader: Some(leader) } => {
            format!(" of m{leader}")
        }
        _ => String::new(),
    }
}
