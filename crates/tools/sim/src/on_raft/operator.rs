//! A simulated operator that adds, promotes, removes and replaces members during the chaos phase.
//!
//! ```text
//!   Add ──▶ committed: the new member starts empty ──▶ caught up: Promote ──▶ Remove ──▶ decommissioned
//! ```
//!
//! The operator never causes quorum loss: running members with intact data form a quorum of every
//! configuration that may be active. A removed member keeps running until it is certainly no longer
//! needed, whether or not it has learned of its removal.

use crate::chaos::{FaultInjector, Phase};
use crate::fault::Fault;
use crate::member::RestartPolicy;
use crate::members::Members;
use crate::on_raft::links::RaftWorldEvent;
use crate::on_raft::{Raft, Stack, links, recreated_cluster};
use crate::options::SimOptions;
use crate::plan::Plan;
use crate::registers::{Change, Command, RegisterMachine};
use crate::timeline::Timeline;
use crate::trace::TraceLine;
use crate::world::{SimEvent, World, id, member_index};
use crate::{chaos, liveness};
use checker::{Invariant, MemberChange, RaftRules, SharedChecker};
use consensus::{Configuration, NodeId, Position, Rng, StateMachine};
use replica::Event;
use std::time::Duration;

/// Maximum number of members added in a run.
const JOINS_MAX: usize = 12;
/// Maximum number of pending voter changes.
const PENDING_MAX: usize = 2;
/// Percentage of the log that a learner needs for promotion, as in etcd.
const READY_PERCENT: u64 = 90;
/// Maximum time, in election timeouts, for a healed cluster to complete all changes, apart from
/// committing its backlog.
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
    /// Initial members not yet registered in the state machine, each with the operation number of
    /// the last attempt.
    unregistered: Vec<(NodeId, u64)>,
    /// Set once the operator stops making changes.
    is_done: bool,
}

/// Maximum number of members that may join in this run. A run in which none may join can
/// re-bootstrap the cluster instead.
pub(super) fn joins_max(options: &SimOptions) -> usize {
    let drawn = !recreated_cluster::is_enabled(options.seed)
        && Rng::new(options.seed ^ 0x3e3b_e125).one_in(1, 3);
    let enabled = options.member_changes.unwrap_or(drawn);
    if enabled { JOINS_MAX.min(64 - options.members - options.observers) } else { 0 }
}

impl Operator {
    pub(super) fn new<S: Stack>(plan: &Plan<Raft<S>>) -> Operator {
        let mut rng = Rng::new(plan.seed ^ 0x09e2_a702);
        let interval = Duration::from_millis([300, 700, 2_000][rng.below(3) as usize]);
        let initial_members =
            plan.configuration().voters.into_iter().filter(|_| S::REGISTERS_INITIAL_MEMBERS);
        Operator {
            rng,
            interval,
            pending: Vec::new(),
            unregistered: initial_members.map(|id| (id, 0)).collect(),
            is_done: false,
        }
    }

    pub(super) fn schedule<S: Stack>(&mut self, time: &mut Timeline<Raft<S>>) {
        let after = self.rng.between(self.interval / 10, self.interval * 2);
        time.schedule_after(after, SimEvent::Link(RaftWorldEvent::OperatorActs));
    }

    /// The configurations that may be active now or soon. A member with a change in its log knows
    /// that the preceding change is committed, so the previous configuration stays live until all
    /// members know of the latest, but older ones do not.
    fn live_configurations<S: Stack>(
        &self,
        faults: &FaultInjector,
        members: &Members<Raft<S>>,
        shared_checker: &SharedChecker<RaftRules>,
    ) -> Vec<Configuration> {
        let checker = shared_checker.borrow();
        let mut live = vec![checker.protocol.newest().clone()];
        for change in &self.pending {
            let after: Vec<Configuration> =
                live.iter().map(|configuration| change.applied_to(configuration)).collect();
            live.extend(after);
        }
        if !is_settled(faults, members, shared_checker) {
            live.extend(checker.protocol.previous().cloned());
        }
        live
    }
}

pub(super) fn on_operator<S: Stack>(world: &mut World<Raft<S>>) {
    if !world.faults.is_active() || world.links.operator.is_done {
        return;
    }
    world.links.operator.schedule(&mut world.time);
    if !register_initial_members(world) {
        return;
    }
    reconcile_members(world);
    for _ in 0..=world.links.operator.rng.below(2) {
        if let Some(change) = choose_change(world) {
            propose_change(world, change);
        }
    }
}

/// See [`crate::system_under_test::SystemUnderTest::request_change`].
pub(super) fn request_change<S: Stack>(world: &mut World<Raft<S>>, leader: usize) {
    let Operator { is_done, unregistered, .. } = &world.links.operator;
    if world.plan.joins_max == 0 || *is_done || !unregistered.is_empty() {
        return;
    }
    if let Some(change) = choose_change(world) {
        propose_change_through(world, leader, change);
    }
}

/// Registers the initial members in the state machine, whose membership takes effect only once it
/// has all of them. Returns true when done.
fn register_initial_members<S: Stack>(world: &mut World<Raft<S>>) -> bool {
    let mut unregistered = std::mem::take(&mut world.links.operator.unregistered);
    unregistered.retain(|&(_, op)| world.checker.borrow().committed_at(op).is_none());
    for (member_id, op) in &mut unregistered {
        *op = propose_change(world, MemberChange::RegisterInitial(*member_id));
    }
    world.links.operator.unregistered = unregistered;
    world.links.operator.unregistered.is_empty()
}

/// Starts added members and decommissions those that are no longer needed.
fn reconcile_members<S: Stack>(world: &mut World<Raft<S>>) {
    let live =
        world.links.operator.live_configurations(&world.faults, &world.members, &world.checker);
    let newest = world.checker.borrow().protocol.newest().clone();
    world.links.operator.pending.retain(|change| change.applied_to(&newest) != newest);
    for member in 0..world.members.len() {
        let node = &mut world.members[member];
        let contains_member = |configuration: &Configuration| configuration.contains(id(member));
        if node.out_of_service && !node.has_started && contains_member(&newest) {
            node.out_of_service = false;
            node.restart_policy = RestartPolicy::Restart;
            let millis_max = [100, 100, 2_000, 10_000][world.links.operator.rng.below(4) as usize];
            let after =
                world.links.operator.rng.between(Duration::ZERO, Duration::from_millis(millis_max));
            world.schedule_after(after, SimEvent::Start { member });
        } else if !node.out_of_service
            && !live.iter().any(contains_member)
            && world.links.operator.rng.one_in(1, 3)
        {
            decommission(world, member);
        }
    }
}

fn decommission<S: Stack>(world: &mut World<Raft<S>>, member: usize) {
    world.trace.record(world.time.now(), 28, || {
        TraceLine::Fault(format!("m{} was removed and is decommissioned", member + 1))
    });
    let node = &mut world.members[member];
    node.out_of_service = true;
    node.restart_policy = RestartPolicy::StayDown;
    if node.process.is_some() {
        world.crash(member, false);
    }
}

/// Whether every intact voter has durably recorded that the last change is committed.
fn is_settled<S: Stack>(
    faults: &FaultInjector,
    members: &Members<Raft<S>>,
    checker: &SharedChecker<RaftRules>,
) -> bool {
    let checker = checker.borrow();
    let changed_at = checker.protocol.changed_at();
    checker
        .protocol
        .newest()
        .voters
        .iter()
        .map(|&voter| member_index(voter))
        .filter(|&voter| is_intact_member(faults, members, voter))
        .all(|voter| {
            let record = &checker.members[voter];
            record.hard_state_synced.committed.max(record.snapshot) >= changed_at
        })
}

/// Whether a member's data is intact and its process is running or will restart.
fn is_intact_member<S: Stack>(
    faults: &FaultInjector,
    members: &Members<Raft<S>>,
    member: usize,
) -> bool {
    members[member].is_healthy() && !faults.corrupted_members.contains(&member)
}

/// Whether the intact members, excluding `lost`, form a quorum of each configuration.
fn has_quorum<S: Stack>(
    faults: &FaultInjector,
    members: &Members<Raft<S>>,
    configurations: &[Configuration],
    lost: Option<usize>,
) -> bool {
    let survives = |id: NodeId| {
        Some(member_index(id)) != lost && is_intact_member(faults, members, member_index(id))
    };
    configurations.iter().all(|configuration| configuration.is_quorum(survives))
}

/// See [`crate::system_under_test::SystemUnderTest::can_lose`].
pub(super) fn can_lose_one<S: Stack>(world: &World<Raft<S>>, member: usize) -> bool {
    has_quorum(
        &world.faults,
        &world.members,
        &world.links.operator.live_configurations(&world.faults, &world.members, &world.checker),
        Some(member),
    )
}

fn choose_change<S: Stack>(world: &mut World<Raft<S>>) -> Option<MemberChange> {
    let newest = world.checker.borrow().protocol.newest().clone();
    let pending = world.links.operator.pending.len() as u64;
    let rng = &mut world.links.operator.rng;
    if pending > 0 && (pending >= PENDING_MAX as u64 || rng.one_in(1, 2)) {
        // Retry: the proposal may have been lost.
        return Some(world.links.operator.pending[rng.below(pending) as usize]);
    }
    let lost = newest
        .members()
        .find(|&member| !is_intact_member(&world.faults, &world.members, member_index(member)));
    let ready = newest.learners.iter().copied().find(|&learner| {
        has_caught_up(&world.faults, &world.members, &world.checker, member_index(learner))
    });
    let leader = world.checker.leader().map(id).filter(|leader| newest.contains(*leader));
    let is_ready = world.checker.leader().is_some_and(|leader| {
        let checker = world.checker.borrow();
        checker.changes_after(leader, checker.members[leader].applied).count() == 0
    });
    let rng = &mut world.links.operator.rng;
    let change = match (lost, ready) {
        (Some(lost), _) if rng.one_in(1, 2) => MemberChange::Remove(lost),
        (_, Some(ready)) if rng.one_in(2, 3) => MemberChange::Promote(ready),
        _ if newest.learners.is_empty()
            && rng.one_in(1, if newest.voters.len() > world.plan.members { 4 } else { 2 }) =>
        {
            // The number of ids is limited, so spend few on requests that will probably fail.
            return if is_ready || rng.one_in(1, 8) { create_learner(world) } else { None };
        }
        // Most bugs need several voters.
        _ if newest.voters.len() <= world.plan.members.min(3) + pending as usize
            && (!is_ready || rng.one_in(5, 6)) =>
        {
            return None;
        }
        _ => {
            let members: Vec<NodeId> = newest.members().collect();
            let random_member = members[rng.below(members.len() as u64) as usize];
            MemberChange::Remove(leader.filter(|_| rng.one_in(1, 3)).unwrap_or(random_member))
        }
    };
    try_add_pending(world, change).then_some(change)
}

/// Returns false if the change could cause quorum loss.
fn try_add_pending<S: Stack>(world: &mut World<Raft<S>>, change: MemberChange) -> bool {
    if world.links.operator.pending.contains(&change) {
        return true;
    }
    world.links.operator.pending.push(change);
    let is_safe = has_quorum(
        &world.faults,
        &world.members,
        &world.links.operator.live_configurations(&world.faults, &world.members, &world.checker),
        None,
    );
    if !is_safe {
        world.links.operator.pending.pop();
    }
    is_safe
}

fn has_caught_up<S: Stack>(
    faults: &FaultInjector,
    members: &Members<Raft<S>>,
    checker: &SharedChecker<RaftRules>,
    learner: usize,
) -> bool {
    let checker = checker.borrow();
    is_intact_member(faults, members, learner)
        && checker.members[learner].synced * 100 >= checker.committed.len() as u64 * READY_PERCENT
}

/// Creates a member with a fresh id, which starts once it is in the configuration.
fn create_learner<S: Stack>(world: &mut World<Raft<S>>) -> Option<MemberChange> {
    if world.members.len() >= world.plan.members_max() {
        return None;
    }
    let mut rng = world.links.operator.rng.fork();
    let new_member = world.add_member(&mut rng);
    for peer in 0..new_member {
        if world.members[peer].process.is_some() {
            links::schedule_dial(
                &world.members,
                &mut world.rng,
                &mut world.time,
                peer,
                new_member,
                1,
                400,
            );
        }
    }
    Some(MemberChange::Add(id(new_member)))
}

/// Proposes a change through a random member. Returns the operation number, or 0 if no member
/// accepts it.
fn propose_change<S: Stack>(world: &mut World<Raft<S>>, change: MemberChange) -> u64 {
    let available: Vec<usize> = (0..world.members.len())
        .filter(|&node| world.members[node].process.is_some() && !world.members[node].paused)
        .collect();
    if available.is_empty() {
        return 0;
    }
    let rng = &mut world.links.operator.rng;
    let random_member = available[rng.below(available.len() as u64) as usize];
    let prefer_leader = rng.one_in(1, 2);
    let member = world
        .checker
        .leader()
        .filter(|leader| prefer_leader && available.contains(leader))
        .unwrap_or(random_member);
    propose_change_through(world, member, change)
}

fn propose_change_through<S: Stack>(
    world: &mut World<Raft<S>>,
    member: usize,
    change: MemberChange,
) -> u64 {
    let (op, mut request) = change_request(world, member, change);
    if !S::admit_change(world, member, change, &mut request) {
        return 0;
    }
    submit_change(world, member, change, op, request);
    op
}

/// Proposes a change that `member` has decided on. It is lost if it conflicts with the operator's
/// guarantees.
pub(super) fn propose_automatic_change<S: Stack>(
    world: &mut World<Raft<S>>,
    member: usize,
    change: MemberChange,
) {
    if !world.links.operator.is_done && try_add_pending(world, change) {
        let (op, request) = change_request(world, member, change);
        submit_change(world, member, change, op, request);
    }
}

fn change_request<S: Stack>(
    world: &mut World<Raft<S>>,
    member: usize,
    change: MemberChange,
) -> (u64, <S::Machine as StateMachine>::Request) {
    let op = world.workload.operator_op_id();
    let command = Command {
        op,
        key: 0,
        change: Change::Members(change),
        padding: 0,
        position: Position::ZERO,
    };
    (op, S::Machine::request(member, command))
}

fn submit_change<S: Stack>(
    world: &mut World<Raft<S>>,
    member: usize,
    change: MemberChange,
    op: u64,
    request: <S::Machine as StateMachine>::Request,
) {
    world.checker.borrow_mut().on_change_proposed(op, change);
    let token = world.operator_tokens.issue();
    world.fault(Fault::ServerListChange, || {
        format!("{change}, proposed through m{} (operation {op})", member + 1)
    });
    world.feed(member, Event::Requests(vec![(token, request)]));
}

/// The number of uncommitted entries in the leader's log.
fn leader_backlog<S: Stack>(world: &World<Raft<S>>) -> Option<usize> {
    let leader = world.checker.leader()?;
    let checker = world.checker.borrow();
    Some(checker.members[leader].log.len().saturating_sub(checker.committed.len()))
}

/// Fixes the membership for the liveness check: heals all members until every change is committed
/// and known, then briefly resumes the other faults. Returns false if an invariant was violated.
pub(super) fn settle_members<S: Stack>(world: &mut World<Raft<S>>) -> bool {
    if world.plan.joins_max == 0 {
        return true;
    }
    world.links.operator.is_done = true;
    liveness::heal_all(world);
    let timeout = world.plan.liveness_timeout();
    let mut last_round = SETTLE_TIMEOUTS_MAX;
    let mut smallest_backlog = usize::MAX;
    for round in 0.. {
        if !world.run_until(world.time.now() + timeout) {
            return false;
        }
        reconcile_members(world);
        if world.links.operator.pending.is_empty()
            && is_settled(&world.faults, &world.members, &world.checker)
        {
            break;
        }
        // Continuous writes may prevent a member from ever catching up.
        world.workload.is_stopped |= round == SETTLE_TIMEOUTS_MAX / 10;
        // A change waits for all earlier entries, and a small window on a slow network commits only
        // two per second.
        if let Some(backlog) = leader_backlog(world)
            .filter(|&backlog| world.workload.is_stopped && backlog < smallest_backlog)
        {
            smallest_backlog = backlog;
            last_round += 1;
        }
        if round == last_round {
            let detail = format!(
                "healed cluster did not complete its membership changes: {:?}",
                world.links.operator.pending
            );
            world.violate(Invariant::Liveness, detail);
            return false;
        }
        if let Some(&change) = world.links.operator.pending.first() {
            propose_change(world, change);
        }
        // The commit index is persisted only with the next entry.
        if let Some(leader) = world.checker.leader() {
            let call = world.workload.probe_write(world.time.now());
            world.workload.call(
                &world.members,
                &mut world.rng,
                &mut world.time,
                leader,
                vec![call],
            );
        }
    }
    let newest = world.checker.borrow().protocol.newest().clone();
    for member in (0..world.members.len()).filter(|&member| !newest.contains(id(member))) {
        if !world.members[member].out_of_service {
            decommission(world, member);
        }
    }
    world.faults.phase = Phase::Chaos;
    chaos::schedule_chaos(world);
    world.run_until(world.time.now() + FINAL_CHAOS_DURATION)
}
