//! Replaces the disks of a quorum at once, and bootstraps a new cluster on them.
//!
//! Members that kept their disks remain in the old cluster. The new cluster is a second `World` on the same network, with
//! separate clients and faults. The data directory ids ([`consensus::DirIds`]) must make every member reject messages from the
//! other cluster: the two histories must not mix, and the old one must survive on the remaining disks.

use crate::fault::Fault;
use crate::history::EntryRecord;
use crate::invariant::Invariant;
use crate::member::RestartPolicy;
use crate::on_raft::describe::describe_message;
use crate::on_raft::{Raft, Stack};
use crate::options::SimOptions;
use crate::topology::shuffle;
use crate::world::{Phase, SimEvent, World, id};
use consensus::Chance;
use std::time::Duration;

/// Time for which both clusters run, interleaved in slices of `TIME_STEP`.
const TIME_TOGETHER: Duration = Duration::from_secs(15);
const TIME_STEP: Duration = Duration::from_millis(5);

/// The replaced disks, and the data that must survive.
struct QuorumLoss {
    lost: Vec<usize>,
    /// A member that keeps its disk and has synced all committed entries.
    keeper: usize,
    /// The number of committed entries, and the last of them.
    committed: (u64, EntryRecord),
}

/// Decides whether to re-bootstrap. `Some(true)` means during the chaos phase.
fn draw(chance: &mut Chance) -> Option<bool> {
    let in_chaos = chance.one_in(1, 2);
    chance.one_in(1, 3).then_some(in_chaos)
}

fn chance(seed: u64) -> Chance {
    Chance::new(seed ^ 0x000f_0a11_de4d)
}

/// Whether `seed` selects a re-bootstrap.
pub(super) fn is_drawn(seed: u64) -> bool {
    draw(&mut chance(seed)).is_some()
}

impl<S: Stack> World<Raft<S>> {
    /// For some seeds, creates the second cluster at the end of the chaos phase or after the liveness check. Earlier events are
    /// unaffected. Returns true if the cluster was created.
    pub(super) fn recreate_cluster(&mut self, options: &SimOptions) -> bool {
        let mut chance = chance(options.seed);
        let in_chaos = self.phase == Phase::Chaos;
        if draw(&mut chance) != Some(in_chaos) || self.plan.newcomers > 0 {
            return false;
        }
        let Some(loss) = self.draw_loss(&mut chance) else { return false };
        let mut other = self.replace_disks(&loss, options, chance.draw());
        let mut lived = Duration::ZERO;
        while lived < TIME_TOGETHER && self.run_until(self.now + TIME_STEP) && other.run_until(other.now + TIME_STEP) {
            check_misdirected(self, &mut other);
            check_misdirected(&mut other, self);
            lived += TIME_STEP;
        }
        if other.violation().is_none() && other.check_liveness() {
            let other_operations = S::completed_operations(&other);
            other.workload.check(&mut other.checker.borrow_mut(), other_operations);
        }
        if in_chaos && self.violation().is_none() {
            let other_operations = S::completed_operations(self);
            self.workload.check(&mut self.checker.borrow_mut(), other_operations);
        }
        self.check_kept(&loss);
        self.trace.note(self.now, other.trace.hash(), || format!("re-bootstrapped cluster:\n{}", other.trace.take()));
        if let Some(violation) = other.violation() {
            self.violate(violation.invariant, format!("in the re-bootstrapped cluster: {}", violation.what));
        }
        true
    }

    fn draw_loss(&self, chance: &mut Chance) -> Option<QuorumLoss> {
        let checker = self.checker.borrow();
        let committed = (checker.committed.len() as u64, *checker.committed.last()?);
        let has_synced =
            |&member: &usize| self.members[member].is_healthy() && checker.members[member].has_synced(committed.0, committed.1);
        let mut keepers: Vec<usize> = (0..self.members.len()).filter(has_synced).collect();
        shuffle(&mut keepers, chance);
        let keeper = *keepers.first()?;
        let mut lost: Vec<usize> = (0..self.members.len()).filter(|&member| member != keeper).collect();
        shuffle(&mut lost, chance);
        let majority = self.members.len() / 2 + 1;
        if self.plan.observers > 0 || lost.len() < majority {
            return None;
        }
        lost.truncate(majority);
        // A member can detect a replaced disk only if it knew the old data directory id.
        let knows_lost = |member: usize| lost.iter().all(|&lost| self.links.births[member].get(id(lost)).is_some());
        (0..self.members.len()).filter(|member| !lost.contains(member)).all(knows_lost).then_some(QuorumLoss {
            lost,
            keeper,
            committed,
        })
    }

    /// Replaces the disks and resumes fault injection. Returns the new cluster's world.
    fn replace_disks(&mut self, loss: &QuorumLoss, options: &SimOptions, seed: u64) -> World<Raft<S>> {
        let mut other = World::<Raft<S>>::new(&SimOptions { seed, member_changes: Some(false), ..options.clone() });
        if self.plan.new_disk_gets_new_birth() {
            other.links.replace_disks();
        }
        let goes_on = self.phase == Phase::Chaos;
        self.phase = Phase::Chaos;
        for member in 0..self.members.len() {
            if loss.lost.contains(&member) {
                self.fault(Fault::ClusterRecreated, || format!("m{} bootstraps a new cluster on an empty disk", member + 1));
                self.members[member].restart_policy = RestartPolicy::StayDown;
                self.crash(member, true);
                self.members[member].disk.wipe();
                self.members[member].wiped = true;
                self.checker.borrow_mut().wiped(member);
                self.damaged_members.push(member);
                self.links.in_other_cluster[member] = true;
                continue;
            }
            other.members[member].restart_policy = RestartPolicy::StayDown;
            other.damaged_members.push(member);
            other.links.in_other_cluster[member] = true;
            let it = &mut self.members[member];
            if !it.wiped && !it.damaged && !it.silently_damaged {
                it.restart_policy = RestartPolicy::Restart;
                self.after(TIME_STEP, SimEvent::Start { member });
            }
        }
        if !goes_on {
            self.schedule_chaos();
        }
        other
    }

    /// Checks that the old cluster's committed entries are still on disk.
    fn check_kept(&mut self, loss: &QuorumLoss) {
        let &QuorumLoss { keeper, committed: (count, last), .. } = loss;
        if self.violation().is_some() {
            return;
        }
        self.crash(keeper, true);
        self.members[keeper].disk.clear_faults();
        self.members[keeper].interrupt_recovery = false;
        self.start(keeper);
        let kept = self.checker.borrow().members[keeper].has_synced(count, last);
        if !kept {
            let what = format!("m{} no longer has all {count} committed entries", keeper + 1);
            self.violate(Invariant::HistoriesStayApart, what);
        }
    }
}

/// Checks that no member accepts a message from the other cluster.
fn check_misdirected<S: Stack>(from: &mut World<Raft<S>>, to: &mut World<Raft<S>>) {
    for (sender, receiver, message) in std::mem::take(&mut from.links.sent_to_other_cluster) {
        let listens = to.members[receiver].process.is_some();
        if listens && to.links.births[receiver].meet(&from.links.births[sender]).is_ok() {
            let what =
                format!("m{} accepted a message from m{} of the other cluster: {}", receiver + 1, sender + 1, describe_message(&message));
            to.violate(Invariant::HistoriesStayApart, what);
        }
    }
}
