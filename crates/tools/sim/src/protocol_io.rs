//! The simulated I/O of the [event loop](replica::event_loop::run_iteration) that the servers run.

use crate::member::{DiskEvent, LogJob};
use crate::system_under_test::{Decision, Message, Store, SystemUnderTest};
use crate::trace::TraceLine;
use crate::world::{World, member_index};
use crate::{hosts, log_thread, priority};
use checker::{CheckedCore, RareState, Rules};
use consensus::{HostProbe, Input, ProbeOutcome, Role};
use replica::{
    Diagnostic, InputBatch, NetworkOp, Notice, ProtocolCommand, ProtocolIo, ProtocolLoop,
    ProtocolReport, StorageOp,
};
use std::time::Duration;

/// The process has exited.
pub(crate) struct Exited;

/// An event from the network.
pub(crate) enum PeerEvent<M> {
    Input(Input<M>),
    HostProbed(HostProbe, ProbeOutcome),
}

pub(crate) type ProtocolBatch<P> =
    InputBatch<PeerEvent<Message<P>>, Input<Message<P>>, ProtocolCommand>;

/// Runs one iteration of a member's protocol on the inputs that `fill` adds. Reports for the
/// replica are queued.
pub(crate) fn run_protocol<P: SystemUnderTest>(
    world: &mut World<P>,
    member: usize,
    fill: impl FnOnce(&mut ProtocolBatch<P>),
) {
    if world.members[member].process.is_none() {
        return;
    }
    let now = world.members[member].clock.read(world.time.now());
    let mut batch = std::mem::take(&mut world.driver.batch);
    batch.timeout = false;
    fill(&mut batch);
    let result =
        replica::event_loop::run_iteration(&mut SimProtocolIo { world, member }, now, &mut batch);
    world.driver.batch = batch;
    if result.is_ok() {
        let process = world.process(member);
        let has_backpressure = !process.protocol.reads_peers();
        if std::mem::replace(&mut process.has_backpressure, has_backpressure) != has_backpressure {
            world.checker.borrow_mut().set_state(member, RareState::Backpressure, has_backpressure);
        }
    }
}

struct SimProtocolIo<'a, P: SystemUnderTest> {
    world: &'a mut World<P>,
    member: usize,
}

impl<P: SystemUnderTest> SimProtocolIo<'_, P> {
    fn check_running(&self) -> Result<(), Exited> {
        self.world.members[self.member].process.as_ref().map(drop).ok_or(Exited)
    }

    fn pass(&mut self, input: Input<Message<P>>) {
        self.protocol()
            .step(|protocol, now, effects| P::pass_to_protocol(protocol, now, input, effects));
    }
}

impl<P: SystemUnderTest> ProtocolIo for SimProtocolIo<'_, P> {
    type Core = CheckedCore<P::Rules>;
    type PeerEvent = PeerEvent<Message<P>>;
    type DiskEvent = Input<Message<P>>;
    type ReplicaMessage = ProtocolCommand;
    type Error = Exited;

    fn protocol(&mut self) -> &mut ProtocolLoop<CheckedCore<P::Rules>> {
        &mut self.world.process(self.member).protocol
    }

    fn on_disk(&mut self, input: Input<Message<P>>) -> Result<(), Exited> {
        self.pass(input);
        Ok(())
    }

    fn on_peer(&mut self, event: Self::PeerEvent) {
        match event {
            PeerEvent::Input(input) => self.pass(input),
            PeerEvent::HostProbed(probe, outcome) => self.protocol().on_host_probed(probe, outcome),
        }
    }

    fn on_replica(&mut self, command: ProtocolCommand) {
        self.protocol().on_command(command);
    }

    fn poll_priority(&mut self) {
        priority::poll_priority(self.world, self.member);
    }

    fn before_effects(&mut self) -> Result<(), Exited> {
        P::after_protocol(self.world, self.member);
        self.check_running()
    }

    fn report(&mut self, report: ProtocolReport) {
        self.world.process(self.member).queues.reports.push_back(report);
    }

    fn storage(&mut self, op: StorageOp) -> Result<(), Exited> {
        let world = &mut *self.world;
        let member = self.member;
        match op {
            StorageOp::Write(writes) => writes
                .into_iter()
                .for_each(|write| world.submit_log_job(member, LogJob::Persist(write))),
            StorageOp::Fetch(request) => fetch(world, member, &request),
            StorageOp::SaveSnapshot { snapshot, chunks } => {
                world.checker.borrow_mut().check_stored_state(member, snapshot.position);
                log_thread::write_snapshot_chunk(world, member, snapshot, chunks);
            }
            StorageOp::CompactLog { upto } => world.submit_log_job(member, LogJob::Compact(upto)),
            StorageOp::InstallSnapshot { entries, .. } => {
                world.process(member).saving = None;
                log_thread::install(world, member, entries);
            }
            StorageOp::DiscardSnapshot => P::discard_received_snapshot(world, member),
        }
        self.check_running()
    }

    fn network(&mut self, op: NetworkOp<Message<P>>) -> Result<(), Exited> {
        let world = &mut *self.world;
        let member = self.member;
        match op {
            NetworkOp::Send { to, message } => P::send(world, member, member_index(to), message),
            NetworkOp::SendSnapshot { to, message } => {
                P::send_snapshot(world, member, member_index(to), message)
            }
            NetworkOp::Connect { peer, link } => {
                P::connect(world, member, member_index(peer), link)
            }
            NetworkOp::Disconnect { peer, link } => {
                P::disconnect(world, member, member_index(peer), link)
            }
            NetworkOp::ProbeHost(probe) => hosts::probe_host(world, member, probe),
            NetworkOp::AnnouncePriority(announcement) => {
                world.members.announce_priority(&world.network, member, announcement)
            }
        }
        self.check_running()
    }

    fn diagnose(&mut self, diagnostic: Diagnostic<Decision<P>>) {
        let world = &mut *self.world;
        let member = self.member;
        let now = world.time.now();
        match diagnostic {
            Diagnostic::Role { epoch, role } => {
                if role == Role::Leader {
                    P::on_leadership(world, member, epoch);
                }
                let hash_input = (member as u64) << 8 | role_number(role);
                world.trace.record(now, hash_input ^ epoch << 16, || {
                    format!(
                        "m{} is {role} in {} {epoch}{}",
                        member + 1,
                        P::Rules::EPOCH,
                        leader_suffix(role)
                    )
                });
            }
            Diagnostic::Decision(decision) => world.trace.record(now, 7, || TraceLine::Decision {
                member: member as u64 + 1,
                event: Box::new(<P::Script as script::Protocol>::event(&decision)),
                text: decision.to_string(),
            }),
            Diagnostic::Notice(notice @ Notice::LeaderSuspected(_)) => {
                world
                    .trace
                    .record(now, 41, || TraceLine::Disconnect(format!("m{} {notice}", member + 1)));
            }
            Diagnostic::Notice(notice) => {
                world.priorities.transfers +=
                    u64::from(matches!(notice, Notice::PriorityTransfer(_)));
                world.trace.record(now, 8, || format!("m{} {notice}", member + 1));
            }
        }
    }
}

fn fetch<P: SystemUnderTest>(world: &mut World<P>, member: usize, fetch: &consensus::Fetch) {
    match world.process(member).store.fetch(fetch) {
        Ok(entries) => {
            world.checker.borrow_mut().check_fetched(member, &entries);
            let latency = world.rng.between(Duration::from_micros(20), world.plan.read_latency_max)
                + std::mem::take(&mut world.members[member].next_read_delay);
            world.schedule_disk_event(member, latency, DiskEvent::Fetched(fetch.reader, entries));
        }
        Err(error) => log_thread::disk_failed(world, member, &error),
    }
}

fn role_number(role: Role) -> u64 {
    match role {
        Role::Follower { leader } => leader.map_or(1, |leader| leader.0 << 3 | 1),
        Role::PreCandidate => 2,
        Role::Candidate => 3,
        Role::Leader => 4,
        Role::Learner { .. } => 5,
    }
}

fn leader_suffix(role: Role) -> String {
    match role {
        Role::Follower { leader: Some(leader) } | Role::Learner { leader: Some(leader) } => {
            format!(" of m{leader}")
        }
        _ => String::new(),
    }
}
