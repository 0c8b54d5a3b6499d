//! Simulates the server's driver: feeds inputs to the protocol and the replica, and executes their effects in order.

use crate::checked_core::CheckedCore;
use crate::invariant::Invariant;
use crate::member::{DiskEvent, LogJob, LogThreadState, Member};
use crate::system_under_test::{Decision, FIRST_CLIENT_TOKEN, Machine, Message, ResponseOf, Store, SystemUnderTest};
use crate::trace::TraceLine;
use crate::world::{SimEvent, World, member_index};
use crate::{client_calls, hosts, log_thread, priority, recording};
use consensus::{Input, Instant, StateMachine, WallTime};
use replica::{Effect, Event, ProtocolEffect, ProtocolEffects, ProtocolRunner, RequestResult};
use std::time::Duration;

/// An event for a simulated replica.
pub(crate) type ReplicaEvent<P> = Event<Machine<P>, <Machine<P> as StateMachine>::Request, <Machine<P> as StateMachine>::Query>;
type ReplicaEffect<P> = Effect<ResponseOf<P>, <Machine<P> as StateMachine>::Event>;

/// Maximum number of back-to-back timeouts before a member is considered to be busy-looping.
const SPINS_MAX: u32 = 10_000;

impl<P: SystemUnderTest> World<P> {
    /// Feeds an input to a member's protocol.
    pub(crate) fn step(&mut self, member: usize, input: Input<Message<P>>) {
        if self.recording.is_some()
            && let Input::Receive { from, message } | Input::SnapshotArrived { from, message } = &input
        {
            recording::record_arrival(self, from.0, member as u64 + 1, message);
        }
        self.run_protocol(member, |protocol, now, effects| P::pass_to_protocol(protocol, now, input, effects));
        self.exchange(member, false);
    }

    /// Feeds an event to a member's replica.
    pub(crate) fn feed(&mut self, member: usize, event: ReplicaEvent<P>) {
        self.run_replica(member, event);
        self.exchange(member, true);
    }

    /// Runs `work` on the protocol and executes the effects. Reports for the replica are queued.
    pub(crate) fn run_protocol(
        &mut self,
        member: usize,
        work: impl FnOnce(&mut ProtocolRunner<CheckedCore<P>>, Instant, &mut ProtocolEffects<CheckedCore<P>>),
    ) {
        let Member { process: Some(process), clock, .. } = &mut self.members[member] else { return };
        work(&mut process.protocol, clock.read(self.time.now()), &mut self.driver.protocol_effects);
        priority::poll_priority(self, member);
        P::after_protocol(self, member);
        if !self.driver.protocol_effects.is_empty() {
            self.execute_protocol_effects(member);
        }
    }

    /// Passes an event to the replica and executes the effects. Commands for the protocol are queued.
    pub(crate) fn run_replica(&mut self, member: usize, event: ReplicaEvent<P>) {
        P::before_event(self, member, &event);
        let now = self.members[member].clock.read(self.time.now());
        let Some(process) = &mut self.members[member].process else { return };
        let mut effects = std::mem::take(&mut self.driver.effects);
        let wall = WallTime(now.since(Instant::ZERO));
        process.replica.handle(now, wall, event, &mut effects);
        if !P::is_intact(self, member) {
            effects.clear();
        }
        for effect in effects.drain(..) {
            if self.members[member].process.is_none() {
                break;
            }
            self.execute_effect(member, effect);
        }
        self.driver.effects = effects;
    }

    fn execute_effect(&mut self, member: usize, effect: ReplicaEffect<P>) {
        match effect {
            Effect::Command(command) => self.process(member).queues.commands.push_back(command),
            Effect::Respond { token, result: response } => self.on_replica_response(member, token.0, response),
            Effect::Notify { position, events } => P::on_machine_events(self, member, position, &events),
            Effect::SessionMessage(note) => P::on_session_note(self, member, note),
            Effect::Serving(serving) => P::on_serving(self, member, serving),
            Effect::Reconfigured(_) => {}
            Effect::Stop(reason) => self.violate(Invariant::NoCrash, format!("member {} stopped: {reason}", member + 1)),
        }
    }

    fn execute_protocol_effects(&mut self, member: usize) {
        let mut effects = std::mem::take(&mut self.driver.protocol_effects);
        for effect in effects.drain(..) {
            if self.members[member].process.is_none() {
                break;
            }
            self.execute_protocol_effect(member, effect);
        }
        self.driver.protocol_effects = effects;
    }

    fn execute_protocol_effect(&mut self, member: usize, effect: ProtocolEffect<Message<P>, Decision<P>>) {
        match effect {
            ProtocolEffect::Report(report) => self.process(member).queues.reports.push_back(report),
            ProtocolEffect::Persist(persist) => self.submit_log_job(member, LogJob::Persist(persist)),
            ProtocolEffect::Send { to, message } => P::send(self, member, member_index(to), message),
            ProtocolEffect::Fetch(fetch) => self.fetch(member, &fetch),
            ProtocolEffect::SaveSnapshot { snapshot, chunks } => log_thread::write_snapshot_chunk(self, member, snapshot, chunks),
            ProtocolEffect::CompactLog { upto } => self.submit_log_job(member, LogJob::Compact(upto)),
            ProtocolEffect::SendSnapshot { to, message } => P::send_snapshot(self, member, member_index(to), message),
            ProtocolEffect::InstallSnapshot { entries, .. } => {
                self.process(member).saving = None;
                log_thread::install(self, member, entries);
            }
            ProtocolEffect::DiscardSnapshot => P::discard_received_snapshot(self, member),
            ProtocolEffect::ChangeRole { epoch, role } => {
                if role == consensus::Role::Leader {
                    P::on_leadership(self, member, epoch);
                }
                let hash_input = (member as u64) << 8 | role_number(role);
                self.trace.record(self.time.now(), hash_input ^ epoch << 16, || {
                    format!("m{} is {role} in {} {epoch}{}", member + 1, P::EPOCH, leader_suffix(role))
                });
            }
            ProtocolEffect::Explain(decision) => {
                self.trace.record(self.time.now(), 7, || TraceLine::Decision {
                    member: member as u64 + 1,
                    event: Box::new(<P::Script as script::Protocol>::event(&decision)),
                    text: decision.to_string(),
                });
            }
            ProtocolEffect::AnnouncePriority(announcement) => self.members.announce_priority(&self.network, member, announcement),
            ProtocolEffect::PriorityTransfer(transfer) => {
                self.priorities.transfers += 1;
                self.trace.record(self.time.now(), 8, || format!("m{} {transfer}", member + 1));
            }
            ProtocolEffect::ReplicaUnresponsive(elapsed) => {
                self.trace.record(self.time.now(), 8, || {
                    format!("m{} transfers leadership: replica unresponsive for {elapsed:?}", member + 1)
                });
            }
            ProtocolEffect::ProbeHost(probe) => hosts::probe_host(self, member, probe),
            ProtocolEffect::LeaderSuspected(suspicion) => {
                self.trace.record(self.time.now(), 41, || TraceLine::Disconnect(format!("m{} {suspicion}", member + 1)));
            }
            ProtocolEffect::ApplyStalled(waited) => {
                self.trace.record(self.time.now(), 8, || format!("m{} has applied nothing for {waited:?}", member + 1));
            }
            ProtocolEffect::Connect { peer, link } => P::connect(self, member, member_index(peer), link),
            ProtocolEffect::Disconnect { peer, link } => P::disconnect(self, member, member_index(peer), link),
        }
    }

    fn fetch(&mut self, member: usize, fetch: &consensus::Fetch) {
        match self.process(member).store.fetch(fetch) {
            Ok(entries) => {
                self.checker.borrow_mut().check_fetched(member, &entries);
                let latency = self.rng.between(Duration::from_micros(20), self.plan.read_latency_max)
                    + std::mem::take(&mut self.members[member].next_read_delay);
                self.schedule_disk_event(member, latency, DiskEvent::Fetched(fetch.reader, entries));
            }
            Err(error) => log_thread::disk_failed(self, member, &error),
        }
    }

    fn on_replica_response(&mut self, member: usize, token: u64, response: RequestResult<ResponseOf<P>>) {
        let operator = self.operator_tokens.was_issued(token);
        self.trace.record(self.time.now(), token << 8 | 3, || {
            let recipient = if operator { "the operator".to_owned() } else { format!("operation {token}") };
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
        let idle_client = self.workload.on_response(member, self.time.now(), token, &response, &mut self.checker.borrow_mut());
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
                return self
                    .violate(Invariant::NoCrash, format!("member {} is busy-looping: its deadline never advances", member + 1));
            }
            if protocol_due { self.step(member, Input::Timeout) } else { self.feed(member, Event::Timeout) }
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

fn leader_suffix(role: consensus::Role) -> String {
    match role {
        consensus::Role::Follower { leader: Some(leader) } | consensus::Role::Learner { leader: Some(leader) } => {
            format!(" of m{leader}")
        }
        _ => String::new(),
    }
}
