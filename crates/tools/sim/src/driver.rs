//! Feeds inputs and timers to a member's protocol and replica, and executes the replica's effects.

use crate::member::{DiskEvent, LogJob, LogThreadState, Member};
use crate::protocol_io::{Exited, PeerEvent, run_protocol};
use crate::system_under_test::{FIRST_CLIENT_TOKEN, Machine, Message, ResponseOf, SystemUnderTest};
use crate::trace::TraceLine;
use crate::world::{SimEvent, World};
use crate::{client_calls, recording};
use checker::Invariant;
use consensus::{Input, Instant, StateMachine, WallTime};
use replica::{Effect, Event, RequestResult};
use std::time::Duration;

/// An event for a simulated replica.
pub(crate) type ReplicaEvent<P> =
    Event<Machine<P>, <Machine<P> as StateMachine>::Request, <Machine<P> as StateMachine>::Query>;
pub(crate) type ReplicaEffect<P> = Effect<ResponseOf<P>, <Machine<P> as StateMachine>::Event>;

/// Maximum number of back-to-back timeouts before a member is considered to be busy-looping.
const SPINS_MAX: u32 = 10_000;

impl<P: SystemUnderTest> World<P> {
    /// Feeds an input to a member's protocol.
    pub(crate) fn step(&mut self, member: usize, input: Input<Message<P>>) {
        if self.recording.is_some()
            && let Input::Receive { from, message } | Input::SnapshotArrived { from, message } =
                &input
        {
            recording::record_arrival(self, from.0, member as u64 + 1, message);
        }
        run_protocol(self, member, |batch| match input {
            Input::Persisted { .. } => batch.disk.push(input),
            _ => batch.peers.push(PeerEvent::Input(input)),
        });
        self.exchange(member, false);
    }

    /// Feeds an event to a member's replica.
    pub(crate) fn feed(&mut self, member: usize, event: ReplicaEvent<P>) {
        self.run_replica(member, event);
        self.exchange(member, true);
    }

    /// Runs one iteration of the replica. Commands for the protocol are queued.
    pub(crate) fn run_replica(&mut self, member: usize, event: ReplicaEvent<P>) {
        if self.members[member].process.is_some() {
            let mut effects = std::mem::take(&mut self.driver.effects);
            let _ = P::run_replica(self, member, event, &mut effects);
            effects.clear();
            self.driver.effects = effects;
        }
    }

    /// Passes an event to the replica of a running process.
    pub(crate) fn step_replica(
        &mut self,
        member: usize,
        event: ReplicaEvent<P>,
        effects: &mut Vec<ReplicaEffect<P>>,
    ) {
        let now = self.members[member].clock.read(self.time.now());
        let replica = &mut self.process(member).replica;
        let before = replica.resubmissions();
        replica.handle(now, WallTime(now.since(Instant::ZERO)), event, effects);
        let resubmissions = replica.resubmissions() - before;
        self.driver.resubmissions += resubmissions;
    }

    pub(crate) fn execute_effects(
        &mut self,
        member: usize,
        effects: impl Iterator<Item = ReplicaEffect<P>>,
    ) -> Result<(), Exited> {
        for effect in effects {
            self.members[member].process.as_ref().ok_or(Exited)?;
            self.execute_effect(member, effect);
        }
        self.members[member].process.as_ref().map(drop).ok_or(Exited)
    }

    fn execute_effect(&mut self, member: usize, effect: ReplicaEffect<P>) {
        match effect {
            Effect::Command(command) => self.process(member).queues.commands.push_back(command),
            Effect::Respond { token, result: response } => {
                self.on_replica_response(member, token.0, response)
            }
            Effect::Notify { position, events } => {
                P::on_machine_events(self, member, position, &events)
            }
            Effect::SessionMessage(note) => P::on_session_note(self, member, note),
            Effect::Serving(serving) => P::on_serving(self, member, serving),
            Effect::Reconfigured(_) => {}
            Effect::Stop(reason) => {
                self.violate(Invariant::NoCrash, format!("member {} stopped: {reason}", member + 1))
            }
        }
    }

    fn on_replica_response(
        &mut self,
        member: usize,
        token: u64,
        response: RequestResult<ResponseOf<P>>,
    ) {
        let operator = self.operator_tokens.was_issued(token);
        self.trace.record(self.time.now(), token << 8 | 3, || {
            let recipient =
                if operator { "the operator".to_owned() } else { format!("operation {token}") };
            let text = format!(
                "m{} responds to {recipient}: {}",
                member + 1,
                crate::describe::describe_response::<Machine<P>>(&response)
            );
            if operator { TraceLine::Plain(text) } else { TraceLine::Traffic(text) }
        });
        if operator {
            return;
        }
        if token >= FIRST_CLIENT_TOKEN {
            return P::respond_to_client(self, member, token, response);
        }
        let idle_client = self.workload.on_response::<P>(
            member,
            self.time.now(),
            token,
            &response,
            &mut self.checker.borrow_mut(),
        );
        if let Some(client) = idle_client {
            let think_time = client_calls::think_time(self);
            self.schedule_after(think_time, SimEvent::ClientActs { client });
        }
    }

    /// Fires a process's timer, unless a newer timer has replaced it.
    pub(crate) fn on_wake(&mut self, member: usize, incarnation: u64) {
        if !self.is_running(member, incarnation) || self.members[member].wake_at > self.time.now() {
            return;
        }
        self.members[member].wake_at = Instant::NEVER;
        let now = self.members[member].clock.read(self.time.now());
        let process = self.members[member].process.as_ref().expect("process is running");
        let protocol_due = process.protocol.deadline() <= now;
        if protocol_due || process.replica.deadline() <= now {
            self.members[member].spins += 1;
            if self.members[member].spins > SPINS_MAX {
                return self.violate(
                    Invariant::NoCrash,
                    format!("member {} is busy-looping: its deadline never advances", member + 1),
                );
            }
            if protocol_due {
                run_protocol(self, member, |batch| batch.timeout = true);
                self.exchange(member, false);
            } else {
                self.feed(member, Event::Timeout);
            }
        } else {
            self.schedule_wake(member);
        }
    }

    /// Schedules a wakeup at the process's deadline.
    pub(crate) fn schedule_wake(&mut self, member: usize) {
        let Member { process, clock, wake_at, incarnation, spins, .. } = &mut self.members[member];
        let Some(process) = process else { return };
        let deadline = process.deadline();
        if deadline > clock.read(self.time.now()) {
            *spins = 0;
        }
        let Some(when) = clock.sim_time_at(deadline) else { return };
        let when = when.max(self.time.now() + Duration::from_nanos(1));
        if when < *wake_at {
            *wake_at = when;
            let event = SimEvent::Wake { member, incarnation: *incarnation };
            self.time.schedule_at(when, event);
        }
    }

    /// Schedules the completion of a disk operation.
    pub(crate) fn schedule_disk_event(&mut self, member: usize, delay: Duration, event: DiskEvent) {
        let incarnation = self.members[member].incarnation;
        self.schedule_after(delay, SimEvent::Disk { member, incarnation, event });
    }

    pub(crate) fn submit_log_job(&mut self, member: usize, job: LogJob<P>) {
        let process =
            self.members[member].process.as_mut().expect("only a running process has log jobs");
        process.log_jobs.push_back(job);
        if process.log_thread == LogThreadState::Idle {
            process.log_thread = LogThreadState::Waking;
            self.schedule_disk_event(member, Duration::from_micros(5), DiskEvent::Wake);
        }
    }
}
