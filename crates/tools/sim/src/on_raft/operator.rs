//! A simulated operator that adds, promotes, removes and replaces members during the chaos phase.
//!
//! ```text
//!   Add ──▶ committed: the new member starts empty ──▶ caught up: Promote ──▶ Remove ──▶ decommissioned
//! ```
//!
//! The operator never causes quorum loss: running members with intact data form a quorum of every configuration that may be
//! active. A removed member keeps running until it is certainly no longer needed, whether or not it has learned of its removal.

use crate::chaos::Phase;
use crate::fault::Fault;
use crate::invariant::Invariant;
use crate::member::RestartPolicy;
use crate::member_change::MemberChange;
use crate::on_raft::links::RaftWorldEvent;
use crate::on_raft::recreated_cluster;
use crate::on_raft::{Raft, Stack};
use crate::options::SimOptions;
use crate::plan::Plan;
use crate::registers::{Change, Command, RegisterMachine};
use crate::trace::TraceLine;
use crate::world::{SimEvent, World, id, member_index};
use consensus::{Configuration, NodeId, Position, Rng, StateMachine};
use replica::Event;
use std::time::Duration;

/// Maximum number of members added in a run.
const JOINS_MAX: usize = 12;
/// Maximum number of pending voter changes.
const PENDING_MAX: usize = 2;
/// Percentage of the log that a learner needs for promotion, as in etcd.
const READY_PERCENT: u64 = 90;
/// Maximum time, in election timeouts, for a healed cluster to complete all changes.
const SETTLE_TIMEOUTS_MAX: u32 = 200;
/// Duration of the additional chaos phase after the membership has settled.
const FINAL_CHAOS_DURATION: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Operator {
    rng: Rng,
    /// Typical interval between changes.
    interval: Duration,
    /// Proposed voter changes, retried until they take effect.
    pending: Vec<MemberChange>,
    /// Initial members not yet registered in the state machine, each with the operation number of the last attempt.
    unregistered: Vec<(NodeId, u64)>,
    /// Set once the operator stops making changes.
    is_done: bool,
}

/// Maximum number of members that may join in this run. A run in which none may join can re-bootstrap the cluster instead.
pub(super) fn joins_max(options: &SimOptions) -> usize {
    let drawn = !recreated_cluster::is_enabled(options.seed) && Rng::new(options.seed ^ 0x3e3b_e125).one_in(1, 3);
    let enabled = options.member_changes.unwrap_or(drawn);
    if enabled { JOINS_MAX.min(64 - options.members - options.observers) } else { 0 }
}

impl Operator {
    pub(super) fn new<S: Stack>(plan: &Plan<Raft<S>>) -> Operator {
        let mut rng = Rng::new(plan.seed ^ 0x09e2_a702);
        let interval = Duration::from_millis([300, 700, 2_000][rng.below(3) as usize]);
        let initial_members = plan.configuration().voters.into_iter().filter(|_| S::REGISTERS_INITIAL_MEMBERS);
        Operator { rng, interval, pending: Vec::new(), unregistered: initial_members.map(|id| (id, 0)).collect(), is_done: false }
    }
}

impl<S: Stack> World<Raft<S>> {
    pub(super) fn schedule_operator(&mut self) {
        let Operator { rng, interval, .. } = &mut self.links.operator;
        let after = rng.between(*interval / 10, *interval * 2);
        self.schedule_after(after, SimEvent::Link(RaftWorldEvent::OperatorActs));
    }

    pub(super) fn on_operator(&mut self) {
        if !self.faults.is_active() || self.links.operator.is_done {
            return;
        }
        self.schedule_operator();
        if !self.register_initial_members() {
            return;
        }
        self.reconcile_members();
        for _ in 0..=self.links.operator.rng.below(2) {
            if let Some(change) = self.choose_change() {
                self.propose_change(change);
            }
        }
    }

    /// See [`crate::system_under_test::SystemUnderTest::request_change`].
    pub(super) fn request_change(&mut self, leader: usize) {
        let Operator { is_done, unregistered, .. } = &self.links.operator;
        if self.plan.joins_max == 0 || *is_done || !unregistered.is_empty() {
            return;
        }
        if let Some(change) = self.choose_change() {
            self.propose_change_through(leader, change);
        }
    }

    /// Registers the initial members in the state machine, whose membership takes effect only once it has all of them. Returns
    /// true when done.
    fn register_initial_members(&mut self) -> bool {
        let mut unregistered = std::mem::take(&mut self.links.operator.unregistered);
        unregistered.retain(|&(_, op)| self.checker.borrow().committed_at(op).is_none());
        for (member_id, op) in &mut unregistered {
            *op = self.propose_change(MemberChange::RegisterInitial(*member_id));
        }
        self.links.operator.unregistered = unregistered;
        self.links.operator.unregistered.is_empty()
    }

    /// Starts added members and decommissions those that are no longer needed.
    fn reconcile_members(&mut self) {
        let live = self.live_configurations();
        let newest = self.checker.borrow().protocol.newest().clone();
        self.links.operator.pending.retain(|change| change.applied_to(&newest) != newest);
        for member in 0..self.members.len() {
            let node = &mut self.members[member];
            let contains_member = |configuration: &Configuration| configuration.contains(id(member));
            if node.out_of_service && !node.has_started && contains_member(&newest) {
                (node.out_of_service, node.restart_policy) = (false, RestartPolicy::Restart);
                let millis_max = [100, 100, 2_000, 10_000][self.links.operator.rng.below(4) as usize];
                let after = self.links.operator.rng.between(Duration::ZERO, Duration::from_millis(millis_max));
                self.schedule_after(after, SimEvent::Start { member });
            } else if !node.out_of_service && !live.iter().any(contains_member) && self.links.operator.rng.one_in(1, 3) {
                self.decommission(member);
            }
        }
    }

    fn decommission(&mut self, member: usize) {
        self.trace.record(self.time.now(), 28, || TraceLine::Fault(format!("m{} was removed and is decommissioned", member + 1)));
        let node = &mut self.members[member];
        (node.out_of_service, node.restart_policy) = (true, RestartPolicy::StayDown);
        if node.process.is_some() {
            self.crash(member, false);
        }
    }

    /// The configurations that may be active now or soon. A member with a change in its log knows that the preceding change is
    /// committed, so the previous configuration stays live until all members know of the latest, but older ones do not.
    fn live_configurations(&self) -> Vec<Configuration> {
        let checker = self.checker.borrow();
        let mut live = vec![checker.protocol.newest().clone()];
        for change in &self.links.operator.pending {
            let after: Vec<Configuration> = live.iter().map(|configuration| change.applied_to(configuration)).collect();
            live.extend(after);
        }
        if !self.is_settled() {
            live.extend(checker.protocol.previous().cloned());
        }
        live
    }

    /// Whether every intact voter has durably recorded that the last change is committed.
    fn is_settled(&self) -> bool {
        let checker = self.checker.borrow();
        let changed_at = checker.protocol.changed_at();
        checker
            .protocol
            .newest()
            .voters
            .iter()
            .map(|&voter| member_index(voter))
            .filter(|&voter| self.is_intact_member(voter))
            .all(|voter| {
                let record = &checker.members[voter];
                record.hard_state_synced.committed.max(record.snapshot) >= changed_at
            })
    }

    /// Whether a member's data is intact and its process is running or will restart.
    fn is_intact_member(&self, member: usize) -> bool {
        self.members[member].is_healthy() && !self.faults.corrupted_members.contains(&member)
    }

    /// Whether the intact members, excluding `lost`, form a quorum of each configuration.
    fn has_quorum(&self, configurations: &[Configuration], lost: Option<usize>) -> bool {
        let survives = |id: NodeId| Some(member_index(id)) != lost && self.is_intact_member(member_index(id));
        configurations.iter().all(|configuration| configuration.is_quorum(survives))
    }

    /// See [`crate::system_under_test::SystemUnderTest::can_lose`].
    pub(super) fn can_lose_one(&self, member: usize) -> bool {
        self.has_quorum(&self.live_configurations(), Some(member))
    }

    fn choose_change(&mut self) -> Option<MemberChange> {
        let newest = self.checker.borrow().protocol.newest().clone();
        let pending = self.links.operator.pending.len() as u64;
        let rng = &mut self.links.operator.rng;
        if pending > 0 && (pending >= PENDING_MAX as u64 || rng.one_in(1, 2)) {
            // Retry: the proposal may have been lost.
            return Some(self.links.operator.pending[rng.below(pending) as usize]);
        }
        let lost = newest.members().find(|&member| !self.is_intact_member(member_index(member)));
        let ready = newest.learners.iter().copied().find(|&learner| self.has_caught_up(member_index(learner)));
        let leader = self.checker.leader().map(id).filter(|leader| newest.contains(*leader));
        let is_ready = self.checker.leader().is_some_and(|leader| {
            let checker = self.checker.borrow();
            checker.changes_after(leader, checker.members[leader].applied).count() == 0
        });
        let rng = &mut self.links.operator.rng;
        let change = match (lost, ready) {
            (Some(lost), _) if rng.one_in(1, 2) => MemberChange::Remove(lost),
            (_, Some(ready)) if rng.one_in(2, 3) => MemberChange::Promote(ready),
            _ if newest.learners.is_empty() && rng.one_in(1, if newest.voters.len() > self.plan.members { 4 } else { 2 }) => {
                // The number of ids is limited, so spend few on requests that will probably fail.
                return if is_ready || rng.one_in(1, 8) { self.create_learner() } else { None };
            }
            // Most bugs need several voters.
            _ if newest.voters.len() <= self.plan.members.min(3) + pending as usize && (!is_ready || rng.one_in(5, 6)) => {
                return None;
            }
            _ => {
                let members: Vec<NodeId> = newest.members().collect();
                let random_member = members[rng.below(members.len() as u64) as usize];
                MemberChange::Remove(leader.filter(|_| rng.one_in(1, 3)).unwrap_or(random_member))
            }
        };
        self.try_add_pending(change).then_some(change)
    }

    /// Returns false if the change could cause quorum loss.
    fn try_add_pending(&mut self, change: MemberChange) -> bool {
        if self.links.operator.pending.contains(&change) {
            return true;
        }
        self.links.operator.pending.push(change);
        let is_safe = self.has_quorum(&self.live_configurations(), None);
        if !is_safe {
            self.links.operator.pending.pop();
        }
        is_safe
    }

    fn has_caught_up(&self, learner: usize) -> bool {
        let checker = self.checker.borrow();
        self.is_intact_member(learner) && checker.members[learner].synced * 100 >= checker.committed.len() as u64 * READY_PERCENT
    }

    /// Creates a member with a fresh id, which starts once it is in the configuration.
    fn create_learner(&mut self) -> Option<MemberChange> {
        if self.members.len() >= self.plan.members_max() {
            return None;
        }
        let mut rng = self.links.operator.rng.fork();
        let new_member = self.add_member(&mut rng);
        for peer in 0..new_member {
            if self.members[peer].process.is_some() {
                self.schedule_dial(peer, new_member, 1, 400);
            }
        }
        Some(MemberChange::Add(id(new_member)))
    }

    /// Proposes a change through a random member. Returns the operation number, or 0 if no member accepts it.
    fn propose_change(&mut self, change: MemberChange) -> u64 {
        let available: Vec<usize> =
            (0..self.members.len()).filter(|&node| self.members[node].process.is_some() && !self.members[node].paused).collect();
        if available.is_empty() {
            return 0;
        }
        let rng = &mut self.links.operator.rng;
        let random_member = available[rng.below(available.len() as u64) as usize];
        let prefer_leader = rng.one_in(1, 2);
        let member = self.checker.leader().filter(|leader| prefer_leader && available.contains(leader)).unwrap_or(random_member);
        self.propose_change_through(member, change)
    }

    fn propose_change_through(&mut self, member: usize, change: MemberChange) -> u64 {
        let (op, mut request) = self.change_request(member, change);
        if !S::admit_change(self, member, change, &mut request) {
            return 0;
        }
        self.submit_change(member, change, op, request);
        op
    }

    /// Proposes a change that `member` has decided on. It is lost if it conflicts with the operator's guarantees.
    pub(super) fn propose_automatic_change(&mut self, member: usize, change: MemberChange) {
        if !self.links.operator.is_done && self.try_add_pending(change) {
            let (op, request) = self.change_request(member, change);
            self.submit_change(member, change, op, request);
        }
    }

    fn change_request(&mut self, member: usize, change: MemberChange) -> (u64, <S::Machine as StateMachine>::Request) {
        let op = self.workload.operator_op_id();
        let command = Command { op, key: 0, change: Change::Members(change), padding: 0, position: Position::ZERO };
        (op, S::Machine::request(member, command))
    }

    fn submit_change(&mut self, member: usize, change: MemberChange, op: u64, request: <S::Machine as StateMachine>::Request) {
        self.checker.borrow_mut().protocol.changes.insert(op, change);
        let token = self.operator_tokens.issue();
        self.fault(Fault::ServerListChange, || format!("{change}, proposed through m{} (operation {op})", member + 1));
        self.feed(member, Event::Requests(vec![(token, request)]));
    }

    /// Fixes the membership for the liveness check: heals all members until every change is committed and known, then briefly
    /// resumes the other faults. Returns false if an invariant was violated.
    pub(super) fn settle_members(&mut self) -> bool {
        if self.plan.joins_max == 0 {
            return true;
        }
        self.links.operator.is_done = true;
        self.heal_all();
        let timeout = self.liveness_timeout();
        for round in 0.. {
            if !self.run_until(self.time.now() + timeout) {
                return false;
            }
            self.reconcile_members();
            if self.links.operator.pending.is_empty() && self.is_settled() {
                break;
            }
            // Continuous writes may prevent a member from ever catching up.
            self.workload.is_stopped |= round == SETTLE_TIMEOUTS_MAX / 10;
            if round == SETTLE_TIMEOUTS_MAX {
                let detail = format!("healed cluster did not complete its membership changes: {:?}", self.links.operator.pending);
                self.violate(Invariant::Liveness, detail);
                return false;
            }
            if let Some(&change) = self.links.operator.pending.first() {
                self.propose_change(change);
            }
            // The commit index is persisted only with the next entry.
            if let Some(leader) = self.checker.leader() {
                let call = self.workload.probe_write(self.time.now());
                self.call(leader, vec![call]);
            }
        }
        let newest = self.checker.borrow().protocol.newest().clone();
        for member in (0..self.members.len()).filter(|&member| !newest.contains(id(member))) {
            if !self.members[member].out_of_service {
                self.decommission(member);
            }
        }
        self.faults.phase = Phase::Chaos;
        self.schedule_chaos();
        self.run_until(self.time.now() + FINAL_CHAOS_DURATION)
    }
}
