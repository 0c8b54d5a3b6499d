//! Delivery and timeouts of the register clients' calls.

use crate::members::Members;
use crate::pacing::PACED_THINK_TIME_MAX;
use crate::registers::RegisterMachine;
use crate::system_under_test::{Machine, SystemUnderTest};
use crate::timeline::Timeline;
use crate::workload::{ClientCall, Workload};
use crate::world::{SimEvent, World};
use checker::SharedChecker;
use consensus::Rng;
use replica::{CallGuard, CallHandle, Event, RequestToken};
use std::time::Duration;

/// The tokens of leadership transfers and membership changes. They count down from `u64::MAX`, and
/// so never meet a client's.
#[derive(Default)]
pub(crate) struct OperatorTokens {
    issued: u64,
}

impl OperatorTokens {
    pub(crate) fn issue(&mut self) -> RequestToken {
        let token = RequestToken(u64::MAX - self.issued);
        self.issued += 1;
        token
    }

    pub(crate) fn was_issued(&self, token: u64) -> bool {
        token > u64::MAX - self.issued
    }
}

/// Sends a client's next burst of calls to its member.
pub(crate) fn on_client<P: SystemUnderTest>(world: &mut World<P>, client: usize) {
    if world.workload.is_stopped {
        return;
    }
    let member = world.workload.member[client];
    if world.members[member].process.is_none() {
        // The connection is refused: the client tries another member.
        world.workload.choose_other_member(client, world.members.len());
        let delay = world.rng.between(Duration::from_millis(1), Duration::from_millis(50));
        return world.schedule_after(delay, SimEvent::ClientActs { client });
    }
    let calls = world.workload.burst(client, world.time.now());
    world.workload.pacer.on_operations(calls.len(), world.checker.borrow().leader_changes);
    world.workload.call(&world.members, &mut world.rng, &mut world.time, member, calls);
}

/// Draws the time between a client's last response and its next call.
pub(crate) fn think_time<P: SystemUnderTest>(world: &mut World<P>) -> Duration {
    let think_time = world.workload.think_time(world.time.now());
    match world.workload.pacer.idle_time_max(world.time.now()).filter(|_| P::HAS_DATA_FILE) {
        Some(idle_time_max) => think_time
            .max(world.rng.between(Duration::ZERO, PACED_THINK_TIME_MAX).min(idle_time_max)),
        None => think_time,
    }
}

pub(crate) fn on_calls_arrive<P: SystemUnderTest>(
    world: &mut World<P>,
    member: usize,
    incarnation: u64,
    calls: Vec<ClientCall>,
) {
    if !world.is_running(member, incarnation) || crate::shutdown::is_draining(world, member) {
        return;
    }
    if P::SESSIONS && !world.workload.accepts_calls(&world.members, &world.checker, member, &calls)
    {
        return reject_calls(world, calls);
    }
    let committed_before = world.checker.borrow().committed.len() as u64;
    let mut requests = Vec::new();
    let mut queries = Vec::new();
    let mut local_queries = Vec::new();
    for call in calls {
        world.workload.on_arrival(call.op(), committed_before);
        world.trace.record(world.time.now(), call.op() << 8 | 15, || {
            format!("m{} receives request: {}", member + 1, crate::describe::describe_call(&call))
        });
        match call {
            ClientCall::Write(op, command) => {
                requests.push((RequestToken(op), Machine::<P>::request(member, command)))
            }
            ClientCall::Read(op, key) => {
                queries.push((RequestToken(op), Machine::<P>::query(member, key)))
            }
            ClientCall::LocalRead(op, key) => {
                local_queries.push((RequestToken(op), Machine::<P>::query(member, key)))
            }
        }
    }
    if !requests.is_empty() {
        let event = if P::SESSIONS {
            Event::Requests(requests)
        } else {
            Event::CancelableRequests(begin_calls(world, member, requests))
        };
        world.feed(member, event);
    }
    if !queries.is_empty() && world.is_running(member, incarnation) {
        world.feed(member, Event::Queries(queries));
    }
    for (token, key) in local_queries {
        if world.is_running(member, incarnation) {
            world.feed(member, Event::LocalQuery(token, key));
        }
    }
}

fn begin_calls<P: SystemUnderTest, R>(
    world: &mut World<P>,
    member: usize,
    writes: Vec<(RequestToken, R)>,
) -> Vec<(RequestToken, R, CallHandle)> {
    let calls = &mut world.members[member].write_calls;
    writes
        .into_iter()
        .map(|(token, write)| {
            (token, write, calls.entry(token.0).or_insert_with(CallGuard::begin).handle())
        })
        .collect()
}

/// Ends a call. A client that was still waiting continues on another member.
pub(crate) fn on_client_timeout<P: SystemUnderTest>(world: &mut World<P>, op: u64) {
    for member in 0..world.members.len() {
        if world.members[member].write_calls.remove(&op).is_some() && !world.workload.succeeded(op)
        {
            world.checker.borrow_mut().on_write_abandoned(member, op);
        }
    }
    if let Some(client) = world.workload.time_out(op) {
        world.workload.choose_other_member(client, world.members.len());
        let think_time = world.workload.think_time(world.time.now());
        world.schedule_after(think_time, SimEvent::ClientActs { client });
    }
}

/// Rejects the calls and moves their clients to other members.
fn reject_calls<P: SystemUnderTest>(world: &mut World<P>, calls: Vec<ClientCall>) {
    let clients: Vec<usize> =
        calls.iter().filter_map(|call| world.workload.time_out(call.op())).collect();
    for client in clients {
        world.workload.choose_other_member(client, world.members.len());
        let delay = world.rng.between(Duration::from_millis(5), Duration::from_millis(50));
        world.schedule_after(delay, SimEvent::ClientActs { client });
    }
}

impl Workload {
    /// Sends calls to a member and schedules a timeout for each.
    pub(crate) fn call<P: SystemUnderTest>(
        &self,
        members: &Members<P>,
        rng: &mut Rng,
        time: &mut Timeline<P>,
        member: usize,
        calls: Vec<ClientCall>,
    ) {
        let request_timeout = self.request_timeout();
        for call in &calls {
            let op = call.op();
            time.schedule_after(request_timeout, SimEvent::ClientTimeout { op });
        }
        let incarnation = members[member].incarnation;
        let latency = rng.between(Duration::from_micros(50), Duration::from_micros(400));
        time.schedule_after(latency, SimEvent::CallsArrive { member, incarnation, calls });
    }

    /// A server rejects calls while it is not serving, or if the client has seen more than the
    /// server has applied (ZooKeeper: `lastZxidSeen`).
    fn accepts_calls<P: SystemUnderTest>(
        &self,
        members: &Members<P>,
        checker: &SharedChecker<P::Rules>,
        member: usize,
        calls: &[ClientCall],
    ) -> bool {
        let seen = calls.first().map_or(0, |call| self.seen_by(call.op()));
        let applied = checker.borrow().members[member].applied;
        members[member].process.as_ref().is_some_and(|process| process.replica.serving())
            && applied >= seen
    }
}
