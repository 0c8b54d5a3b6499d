//! Delivery and timeouts of the register clients' calls.

use crate::pacing::PACED_THINK_TIME_MAX;
use crate::registers::RegisterMachine;
use crate::system_under_test::{Machine, SystemUnderTest};
use crate::workload::ClientCall;
use crate::world::{SimEvent, World};
use replica::{Event, RequestToken};
use std::time::Duration;

/// The tokens of leadership transfers and membership changes. They count down from `u64::MAX`, and so never meet a client's.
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

impl<P: SystemUnderTest> World<P> {
    /// Sends a client's next burst of calls to its member.
    pub(crate) fn on_client(&mut self, client: usize) {
        if self.workload.is_stopped {
            return;
        }
        let member = self.workload.member[client];
        if self.members[member].process.is_none() {
            // The connection is refused: the client tries another member.
            self.workload.choose_other_member(client, self.members.len());
            let delay = self.rng.between(Duration::from_millis(1), Duration::from_millis(50));
            return self.schedule_after(delay, SimEvent::ClientActs { client });
        }
        let calls = self.workload.burst(client, self.time.now());
        self.workload.pacer.on_operations(calls.len(), self.checker.borrow().leader_changes);
        self.call(member, calls);
    }

    /// Draws the time between a client's last response and its next call.
    pub(crate) fn think_time(&mut self) -> Duration {
        let think_time = self.workload.think_time(self.time.now());
        match self.workload.pacer.idle_time_max(self.time.now()).filter(|_| P::HAS_DATA_FILE) {
            Some(idle_time_max) => think_time.max(self.rng.between(Duration::ZERO, PACED_THINK_TIME_MAX).min(idle_time_max)),
            None => think_time,
        }
    }

    /// Sends calls to a member and schedules a timeout for each.
    pub(crate) fn call(&mut self, member: usize, calls: Vec<ClientCall>) {
        let request_timeout = self.workload.request_timeout();
        for call in &calls {
            let op = call.op();
            self.schedule_after(request_timeout, SimEvent::ClientTimeout { op });
        }
        let incarnation = self.members[member].incarnation;
        let latency = self.rng.between(Duration::from_micros(50), Duration::from_micros(400));
        self.schedule_after(latency, SimEvent::CallsArrive { member, incarnation, calls });
    }

    pub(crate) fn on_calls_arrive(&mut self, member: usize, incarnation: u64, calls: Vec<ClientCall>) {
        if !self.is_running(member, incarnation) {
            return;
        }
        if P::SESSIONS && !self.accepts_calls(member, &calls) {
            return self.reject_calls(calls);
        }
        let committed_before = self.checker.borrow().committed.len() as u64;
        let (mut requests, mut queries, mut local_queries) = (Vec::new(), Vec::new(), Vec::new());
        for call in calls {
            self.workload.on_arrival(call.op(), committed_before);
            self.trace.record(self.time.now(), call.op() << 8 | 15, || {
                format!("m{} receives request: {}", member + 1, crate::describe::describe_call(&call))
            });
            match call {
                ClientCall::Write(op, command) => requests.push((RequestToken(op), Machine::<P>::request(member, command))),
                ClientCall::Read(op, key) => queries.push((RequestToken(op), Machine::<P>::query(member, key))),
                ClientCall::LocalRead(op, key) => local_queries.push((RequestToken(op), Machine::<P>::query(member, key))),
            }
        }
        if !requests.is_empty() {
            self.feed(member, Event::Requests(requests));
        }
        if !queries.is_empty() && self.is_running(member, incarnation) {
            self.feed(member, Event::Queries(queries));
        }
        for (token, key) in local_queries {
            if self.is_running(member, incarnation) {
                self.feed(member, Event::LocalQuery(token, key));
            }
        }
    }

    /// A server rejects calls while it is not serving, or if the client has seen more than the server has applied (ZooKeeper:
    /// `lastZxidSeen`).
    fn accepts_calls(&self, member: usize, calls: &[ClientCall]) -> bool {
        let seen = calls.first().map_or(0, |call| self.workload.seen_by(call.op()));
        let applied = self.checker.borrow().members[member].applied;
        self.members[member].process.as_ref().is_some_and(|process| process.replica.serving()) && applied >= seen
    }

    /// Rejects the calls and moves their clients to other members.
    fn reject_calls(&mut self, calls: Vec<ClientCall>) {
        let clients: Vec<usize> = calls.iter().filter_map(|call| self.workload.time_out(call.op())).collect();
        for client in clients {
            self.workload.choose_other_member(client, self.members.len());
            let delay = self.rng.between(Duration::from_millis(5), Duration::from_millis(50));
            self.schedule_after(delay, SimEvent::ClientActs { client });
        }
    }

    pub(crate) fn on_client_timeout(&mut self, op: u64) {
        if let Some(client) = self.workload.time_out(op) {
            self.workload.choose_other_member(client, self.members.len());
            let think_time = self.workload.think_time(self.time.now());
            self.schedule_after(think_time, SimEvent::ClientActs { client });
        }
    }
}
