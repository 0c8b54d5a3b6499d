//! Replaces the disks of a quorum at once, and bootstraps a new cluster on them.
//!
//! Members that kept their disks remain in the old cluster. The new cluster is a second `World` on
//! the same network, with separate clients and faults. The data directory ids
//! ([`consensus::DirIds`]) must make every member reject messages from the other cluster: the two
//! histories must not mix, and the old one must survive on the remaining disks.

use crate::chaos::Phase;
use crate::fault::Fault;
use crate::member::RestartPolicy;
use crate::on_raft::describe::describe_message;
use crate::on_raft::{Raft, Stack};
use crate::options::SimOptions;
use crate::topology::shuffle;
use crate::world::{SimEvent, World, id};
use crate::{chaos, liveness};
use checker::{EntryRecord, Invariant};
use consensus::Rng;
use std::time::Duration;

/// Time for which both clusters run, interleaved in slices of `TIME_STEP`.
const OVERLAP_DURATION: Duration = Duration::from_secs(15);
const TIME_STEP: Duration = Duration::from_millis(5);

/// The replaced disks, and the data that must survive.
struct QuorumLoss {
    lost: Vec<usize>,
    /// A member that keeps its disk and has synced all committed entries.
    survivor: usize,
    /// The number of committed entries, and the last of them.
    committed: (u64, EntryRecord),
}

/// Decides whether to re-bootstrap. `Some(true)` means during the chaos phase.
fn choose_timing(rng: &mut Rng) -> Option<bool> {
    let in_chaos = rng.one_in(1, 2);
    rng.one_in(1, 3).then_some(in_chaos)
}

fn rng(seed: u64) -> Rng {
    Rng::new(seed ^ 0x000f_0a11_de4d)
}

/// Whether `seed` selects a re-bootstrap.
pub(super) fn is_enabled(seed: u64) -> bool {
    choose_timing(&mut rng(seed)).is_some()
}

/// For some seeds, creates the second cluster at the end of the chaos phase or after the liveness
/// check. Earlier events are unaffected. Returns true if the cluster was created.
pub(super) fn recreate_cluster<S: Stack>(world: &mut World<Raft<S>>, options: &SimOptions) -> bool {
    let mut rng = rng(options.seed);
    let in_chaos = world.faults.is_active();
    if choose_timing(&mut rng) != Some(in_chaos) || world.plan.joins_max > 0 {
        return false;
    }
    let Some(loss) = choose_loss(world, &mut rng) else { return false };
    let mut other = replace_disks(world, &loss, options, rng.next_u64());
    let mut elapsed = Duration::ZERO;
    while elapsed < OVERLAP_DURATION
        && world.run_until(world.time.now() + TIME_STEP)
        && other.run_until(other.time.now() + TIME_STEP)
    {
        check_misdirected(world, &mut other);
        check_misdirected(&mut other, world);
        elapsed += TIME_STEP;
    }
    if other.checker.violation().is_none() && liveness::check_liveness(&mut other) {
        let other_operations = S::completed_operations(&other);
        other.workload.check(&mut other.checker.borrow_mut(), other_operations);
    }
    check_history_preserved(world, &loss);
    world.trace.record(world.time.now(), other.trace.hash(), || {
        format!("re-bootstrapped cluster:\n{}", other.trace.take())
    });
    if let Some(violation) = other.checker.violation() {
        world.violate(
            violation.invariant,
            format!("in the re-bootstrapped cluster: {}", violation.detail),
        );
    }
    true
}

fn choose_loss<S: Stack>(world: &World<Raft<S>>, rng: &mut Rng) -> Option<QuorumLoss> {
    let checker = world.checker.borrow();
    let committed = (checker.committed.len() as u64, *checker.committed.last()?);
    let has_synced = |&member: &usize| {
        world.members[member].is_healthy()
            && checker.members[member].has_synced(committed.0, committed.1)
    };
    let mut survivors: Vec<usize> = (0..world.members.len()).filter(has_synced).collect();
    shuffle(&mut survivors, rng);
    let survivor = *survivors.first()?;
    let mut lost: Vec<usize> =
        (0..world.members.len()).filter(|&member| member != survivor).collect();
    shuffle(&mut lost, rng);
    let majority = world.members.len() / 2 + 1;
    if world.plan.observers > 0 || lost.len() < majority {
        return None;
    }
    lost.truncate(majority);
    // A member can detect a replaced disk only if it knew the old data directory id.
    let knows_lost = |member: usize| {
        lost.iter().all(|&lost| world.links.dir_ids[member].get(id(lost)).is_some())
    };
    (0..world.members.len())
        .filter(|member| !lost.contains(member))
        .all(knows_lost)
        .then_some(QuorumLoss { lost, survivor, committed })
}

/// Replaces the disks and resumes fault injection. Returns the new cluster's world.
fn replace_disks<S: Stack>(
    world: &mut World<Raft<S>>,
    loss: &QuorumLoss,
    options: &SimOptions,
    seed: u64,
) -> World<Raft<S>> {
    let mut other =
        World::<Raft<S>>::new(&SimOptions { seed, member_changes: Some(false), ..options.clone() });
    other.links.replace_disks();
    let in_chaos = world.faults.is_active();
    world.faults.phase = Phase::Chaos;
    for member in 0..world.members.len() {
        if loss.lost.contains(&member) {
            world.fault(Fault::ClusterRecreated, || {
                format!("m{} bootstraps a new cluster on an empty disk", member + 1)
            });
            world.members[member].restart_policy = RestartPolicy::StayDown;
            world.crash(member, true);
            world.members[member].disk.wipe();
            world.members[member].wiped = true;
            world.checker.borrow_mut().on_wiped(member);
            world.faults.corrupted_members.push(member);
            world.links.in_other_cluster[member] = true;
            continue;
        }
        other.members[member].restart_policy = RestartPolicy::StayDown;
        other.faults.corrupted_members.push(member);
        other.links.in_other_cluster[member] = true;
        let node = &mut world.members[member];
        if !node.wiped && !node.reverted && !node.corrupt && !node.silently_corrupt {
            node.restart_policy = RestartPolicy::Restart;
            world.schedule_after(TIME_STEP, SimEvent::Start { member });
        }
    }
    if !in_chaos {
        chaos::schedule_chaos(world);
    }
    other
}

/// Checks that the old cluster's committed entries are still on disk.
fn check_history_preserved<S: Stack>(world: &mut World<Raft<S>>, loss: &QuorumLoss) {
    let &QuorumLoss { survivor, committed: (count, last), .. } = loss;
    if world.checker.violation().is_some() {
        return;
    }
    world.crash(survivor, true);
    world.members[survivor].disk.clear_faults();
    world.members[survivor].interrupt_recovery = false;
    world.start(survivor);
    let kept = world.checker.borrow().members[survivor].has_synced(count, last);
    if !kept {
        let detail = format!("m{} no longer has all {count} committed entries", survivor + 1);
        world.violate(Invariant::HistoriesNeverMix, detail);
    }
}

/// Checks that no member accepts a message from the other cluster.
fn check_misdirected<S: Stack>(from: &mut World<Raft<S>>, to: &mut World<Raft<S>>) {
    for (sender, receiver, message) in std::mem::take(&mut from.links.sent_to_other_cluster) {
        let running = to.members[receiver].process.is_some();
        if running && to.links.dir_ids[receiver].merge(&from.links.dir_ids[sender]).is_ok() {
            let detail = format!(
                "m{} accepted a message from m{} of the other cluster: {}",
                receiver + 1,
                sender + 1,
                describe_message(&message)
            );
            to.violate(Invariant::HistoriesNeverMix, detail);
        }
    }
}
