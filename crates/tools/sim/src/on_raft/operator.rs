//! A simulated operator that adds, promotes, removes and replaces members during the chaos phase.
//!
//! ```text
//!   Add ──▶ committed: the new member starts empty ──▶ caught up: Promote ──▶ Remove ──▶ decommissioned
//! ```
//!
//! The operator never causes quorum loss: running members with intact data form a quorum of every configuration that may be
//! active. A removed member keeps running until it is certainly no longer needed, whether or not it has learned of its removal.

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
use crate::world::{Phase, SimEvent, World, id, member_index};
use consensus::{Chance, Configuration, NodeId, Position};
use replica::{Event, RequestToken};
use std::time::Duration;

/// Maximum number of members added in a run.
const NEWCOMERS: usize = 12;
/// Maximum number of pending voter changes.
const OPEN_MAX: usize = 2;
/// Percentage of the log that a learner needs for promotion, as in etcd.
const READY_PERCENT: u64 = 90;
/// Maximum time, in election timeouts, for a healed cluster to complete all changes.
const SETTLED_WITHIN: u32 = 200;
/// Duration of the additional chaos phase after the membership has settled.
const DISORDER: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(crate) struct Operator {
    chance: Chance,
    /// Typical interval between changes.
    interval: Duration,
    /// Proposed voter changes, retried until they take effect.
    open: Vec<MemberChange>,
    /// Initial members not yet registered in the state machine, each with the operation number of the last attempt.
    unlisted: Vec<(NodeId, u64)>,
    /// Set once the operator stops making changes.
    is_done: bool,
}

/// Maximum number of members that may join in this run. Zero for most seeds, including those that re-bootstrap the cluster.
pub(super) fn newcomers(options: &SimOptions) -> usize {
    let drawn = !recreated_cluster::is_drawn(options.seed) && Chance::new(options.seed ^ 0x3e3b_e125).one_in(1, 2);
    let wanted = options.member_changes.unwrap_or(drawn);
    if wanted { NEWCOMERS.min(64 - options.members - options.observers) } else { 0 }
}

impl Operator {
    pub(super) fn new<S: Stack>(plan: &Plan<Raft<S>>) -> Operator {
        let mut chance = Chance::new(plan.seed ^ 0x09e2_a702);
        let interval = Duration::from_millis([300, 1_000, 3_000][chance.below(3) as usize]);
        let founders = plan.configuration().voters.into_iter().filter(|_| S::LISTS_FOUNDERS);
        Operator { chance, interval, open: Vec::new(), unlisted: founders.map(|id| (id, 0)).collect(), is_done: false }
    }
}

impl<S: Stack> World<Raft<S>> {
    pub(super) fn schedule_operator(&mut self) {
        let Operator { chance, interval, .. } = &mut self.links.operator;
        let after = chance.between(*interval / 10, *interval * 2);
        self.after(after, SimEvent::Link(RaftWorldEvent::OperatorActs));
    }

    pub(super) fn on_operator(&mut self) {
        if self.phase != Phase::Chaos || self.links.operator.is_done {
            return;
        }
        self.schedule_operator();
        if !self.list_founders() {
            return;
        }
        self.follow_changes();
        for _ in 0..=self.links.operator.chance.below(2) {
            if let Some(change) = self.choose_change() {
                self.propose_change(change);
            }
        }
    }

    /// Registers the initial members in the state machine, whose membership takes effect only once it has all of them. Returns
    /// true when done.
    fn list_founders(&mut self) -> bool {
        let mut unlisted = std::mem::take(&mut self.links.operator.unlisted);
        unlisted.retain(|&(_, op)| self.checker.borrow().committed_at(op).is_none());
        for (founder, op) in &mut unlisted {
            *op = self.propose_change(MemberChange::List(*founder));
        }
        self.links.operator.unlisted = unlisted;
        self.links.operator.unlisted.is_empty()
    }

    /// Starts added members and decommissions those that are no longer needed.
    fn follow_changes(&mut self) {
        let live = self.live_configurations();
        let newest = self.checker.borrow().protocol.newest().clone();
        self.links.operator.open.retain(|change| change.applied_to(&newest) != newest);
        for member in 0..self.members.len() {
            let it = &mut self.members[member];
            let lists = |configuration: &Configuration| configuration.contains(id(member));
            if it.switched_off && !it.has_started && lists(&newest) {
                (it.switched_off, it.restart_policy) = (false, RestartPolicy::Restart);
                let slowest = [100, 2_000, 10_000][self.links.operator.chance.below(3) as usize];
                let after = self.links.operator.chance.between(Duration::ZERO, Duration::from_millis(slowest));
                self.after(after, SimEvent::Start { member });
            } else if !it.switched_off && !live.iter().any(lists) && self.links.operator.chance.one_in(1, 3) {
                self.switch_off(member);
            }
        }
    }

    fn switch_off(&mut self, member: usize) {
        self.trace.note(self.now, 28, || TraceLine::Fault(format!("m{} was removed and is decommissioned", member + 1)));
        let it = &mut self.members[member];
        (it.switched_off, it.restart_policy) = (true, RestartPolicy::StayDown);
        if it.process.is_some() {
            self.crash(member, false);
        }
    }

    /// The configurations that may be active now or soon. A member with a change in its log knows that the preceding change is
    /// committed, so the previous configuration stays live until all members know of the latest, but older ones do not.
    fn live_configurations(&self) -> Vec<Configuration> {
        let checker = self.checker.borrow();
        let mut live = vec![checker.protocol.newest().clone()];
        for change in &self.links.operator.open {
            let after: Vec<Configuration> = live.iter().map(|configuration| change.applied_to(configuration)).collect();
            live.extend(after);
        }
        if !self.is_settled() {
            live.extend(checker.protocol.last_but_one().cloned());
        }
        live
    }

    /// Whether every intact voter has durably recorded that the last change is committed.
    fn is_settled(&self) -> bool {
        let checker = self.checker.borrow();
        let changed_at = checker.protocol.changed_at();
        checker.protocol.newest().voters.iter().map(|&voter| member_index(voter)).filter(|&voter| self.is_sound(voter)).all(
            |voter| {
                let record = &checker.members[voter];
                record.promise_synced.committed.max(record.snapshot) >= changed_at
            },
        )
    }

    /// Whether a member's data is intact and its process is running or will restart.
    fn is_sound(&self, member: usize) -> bool {
        self.members[member].is_healthy() && !self.damaged_members.contains(&member)
    }

    /// Whether the intact members, excluding `lost`, form a quorum of each configuration.
    fn can_decide(&self, configurations: &[Configuration], lost: Option<usize>) -> bool {
        let stays = |id: NodeId| Some(member_index(id)) != lost && self.is_sound(member_index(id));
        configurations.iter().all(|configuration| configuration.is_quorum(stays))
    }

    /// See [`crate::system_under_test::SystemUnderTest::can_lose`].
    pub(super) fn can_lose_one(&self, member: usize) -> bool {
        self.can_decide(&self.live_configurations(), Some(member))
    }

    fn choose_change(&mut self) -> Option<MemberChange> {
        let newest = self.checker.borrow().protocol.newest().clone();
        let open = self.links.operator.open.len() as u64;
        let chance = &mut self.links.operator.chance;
        if open > 0 && (open >= OPEN_MAX as u64 || chance.one_in(1, 2)) {
            // Retry: the proposal may have been lost.
            return Some(self.links.operator.open[chance.below(open) as usize]);
        }
        let lost = newest.members().find(|&member| !self.is_sound(member_index(member)));
        let ready = newest.learners.iter().copied().find(|&learner| self.has_caught_up(member_index(learner)));
        let leader = self.leader().map(id).filter(|leader| newest.contains(*leader));
        let chance = &mut self.links.operator.chance;
        let change = match (lost, ready) {
            (Some(lost), _) if chance.one_in(1, 2) => MemberChange::Remove(lost),
            (_, Some(ready)) if chance.one_in(2, 3) => MemberChange::Promote(ready),
            _ if newest.learners.is_empty() && chance.one_in(1, if newest.voters.len() > self.plan.members { 4 } else { 2 }) => {
                return self.invite();
            }
            _ => {
                let members: Vec<NodeId> = newest.members().collect();
                let anybody = members[chance.below(members.len() as u64) as usize];
                MemberChange::Remove(leader.filter(|_| chance.one_in(1, 3)).unwrap_or(anybody))
            }
        };
        if self.links.operator.open.contains(&change) {
            return Some(change);
        }
        self.links.operator.open.push(change);
        if self.can_decide(&self.live_configurations(), None) {
            return Some(change);
        }
        self.links.operator.open.pop();
        None
    }

    fn has_caught_up(&self, learner: usize) -> bool {
        let checker = self.checker.borrow();
        self.is_sound(learner) && checker.members[learner].synced * 100 >= checker.committed.len() as u64 * READY_PERCENT
    }

    /// Creates a member with a fresh id, which starts once it is in the configuration.
    fn invite(&mut self) -> Option<MemberChange> {
        if self.members.len() >= self.plan.members_max() {
            return None;
        }
        let mut chance = self.links.operator.chance.fork();
        let newcomer = self.add_member(&mut chance);
        for at in 0..newcomer {
            if self.members[at].process.is_some() {
                self.schedule_dial(at, newcomer, 1, 400);
            }
        }
        Some(MemberChange::Add(id(newcomer)))
    }

    /// Proposes a change through a random member. Returns the operation number, or 0 if no member is available.
    fn propose_change(&mut self, change: MemberChange) -> u64 {
        let asked: Vec<usize> =
            (0..self.members.len()).filter(|&it| self.members[it].process.is_some() && !self.members[it].paused).collect();
        if asked.is_empty() {
            return 0;
        }
        let chance = &mut self.links.operator.chance;
        let anybody = asked[chance.below(asked.len() as u64) as usize];
        let leads = chance.one_in(1, 2);
        let member = self.leader().filter(|leader| leads && asked.contains(leader)).unwrap_or(anybody);
        let op = self.workload.number_for_operator();
        self.checker.borrow_mut().protocol.changes.insert(op, change);
        let token = RequestToken(self.next_transfer_token);
        self.next_transfer_token -= 1;
        self.fault(Fault::ServerListChange, || format!("{change}, proposed through m{} (operation {op})", member + 1));
        let command = Command { op, key: 0, change: Change::Members(change), padding: 0, at: Position::ZERO };
        self.feed(member, Event::Requests(vec![(token, S::Machine::request(member, command))]));
        op
    }

    /// Fixes the membership for the liveness check: heals all members until every change is committed and known, then briefly
    /// resumes the other faults. Returns false if an invariant was violated.
    pub(super) fn settle_members(&mut self) -> bool {
        if self.plan.newcomers == 0 {
            return true;
        }
        self.links.operator.is_done = true;
        self.heal_everybody();
        let timeout = self.liveness_timeout();
        for round in 0.. {
            if !self.run_until(self.now + timeout) {
                return false;
            }
            self.follow_changes();
            if self.links.operator.open.is_empty() && self.is_settled() {
                break;
            }
            // Continuous writes may prevent a member from ever catching up.
            self.clients_stopped |= round == SETTLED_WITHIN / 10;
            if round == SETTLED_WITHIN {
                let what = format!("healed cluster did not complete its membership changes: {:?}", self.links.operator.open);
                self.violate(Invariant::Liveness, what);
                return false;
            }
            if let Some(&change) = self.links.operator.open.first() {
                self.propose_change(change);
            }
            // The commit index is persisted only with the next entry.
            if let Some(leader) = self.leader() {
                let call = self.workload.write_for_nobody(self.now);
                self.call(leader, vec![call]);
            }
        }
        let newest = self.checker.borrow().protocol.newest().clone();
        for member in (0..self.members.len()).filter(|&member| !newest.contains(id(member))) {
            if !self.members[member].switched_off {
                self.switch_off(member);
            }
        }
        self.phase = Phase::Chaos;
        self.schedule_chaos();
        self.run_until(self.now + DISORDER)
    }
}
