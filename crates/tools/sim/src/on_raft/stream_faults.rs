//! Faults that affect only some of the connections between two members, and the bound on the time
//! to recover from them.

use crate::fault::Fault;
use crate::network::Network;
use crate::on_raft::links::{RaftWorldEvent, StreamKind};
use crate::on_raft::streams::{IDLE_TIMEOUT, Stream};
use crate::on_raft::{Raft, Stack};
use crate::plan::STREAM_FAULTS;
use crate::system_under_test::SystemUnderTest;
use crate::topology::{self, BlockedPaths};
use crate::world::{SimEvent, World};
use crate::{liveness, recovery};
use checker::Invariant;
use std::time::Duration;

/// Maximum time until a sender's write to a dead stream times out. With little traffic, its buffers
/// take minutes to fill.
const UNNOTICED_MAX: Duration = Duration::from_secs(120);
/// Interval between requests in the recovery scenario. Well below the election timeout, so appends
/// alone keep followers quiet.
const REQUEST_INTERVAL: Duration = Duration::from_millis(250);

pub(super) fn inject_stream_fault<S: Stack>(world: &mut World<Raft<S>>, fault: Fault) {
    let member = world.members.pick_member(&world.checker, &mut world.rng);
    let mut peers: Vec<usize> = (0..world.members.len()).filter(|&peer| peer != member).collect();
    if world.rng.one_in(1, 3) {
        peers.retain(|_| world.rng.one_in(1, 2));
    }
    let unnoticed = if world.rng.one_in(1, 2) {
        UNNOTICED_MAX
    } else {
        world.plan.random_duration(&mut world.rng, 50, 8_000)
    };
    let dials = break_streams(world, fault, member, &peers, unnoticed);
    let duration = world.plan.random_duration(&mut world.rng, 50, 12_000);
    world.schedule_after(duration, SimEvent::Link(RaftWorldEvent::UnblockDials(dials)));
}

/// Breaks streams of the leader or of a follower. The other members must serve writes and reads
/// while the fault lasts, and a follower's fault must not change the leader.
pub(super) fn check_stream_recovery<S: Stack>(world: &mut World<Raft<S>>) -> Option<()> {
    let voters = recovery::settle(world)?;
    let leader = voters[0];
    let changes = world.checker.borrow().leader_changes;
    let victim = voters[usize::from(world.rng.one_in(1, 4))];
    let peers: Vec<usize> = (0..world.members.len()).filter(|&peer| peer != victim).collect();
    let fault = topology::pick(&mut world.rng, &STREAM_FAULTS);
    let dials = break_streams(world, fault, victim, &peers, UNNOTICED_MAX);
    let end = world.time.now() + Raft::<S>::TIMEOUT_FAILOVER_MAX;
    while world.time.now() < end {
        let write = world.workload.probe_write(world.time.now());
        world.workload.call(
            &world.members,
            &mut world.rng,
            &mut world.time,
            voters[2],
            vec![write],
        );
        recovery::run_for(world, REQUEST_INTERVAL)?;
    }
    let requests = liveness::probe_core(world, &peers);
    recovery::run_for(world, Duration::from_secs(1))?;
    if let Some(&failed) = requests.iter().find(|&&request| !world.workload.succeeded(request)) {
        let detail = format!(
            "a {fault} of m{} blocks the majority: {}",
            victim + 1,
            world.workload.describe(failed)
        );
        world.violate(Invariant::RecoveryTime, detail);
        return None;
    }
    if victim != leader && world.checker.borrow().leader_changes != changes {
        world.violate(Invariant::Liveness, format!("a {fault} of a follower caused an election"));
        return None;
    }
    world.network.unblock_dials(&dials);
    recovery::await_writes(world, world.members.len(), IDLE_TIMEOUT, "the repair of the streams")
}

/// Interrupts the streams that `member` writes to `peers`, or those that it reads. Returns the
/// dials that are now blocked.
fn break_streams<S: Stack>(
    world: &mut World<Raft<S>>,
    fault: Fault,
    member: usize,
    peers: &[usize],
    unnoticed: Duration,
) -> BlockedPaths {
    const BOTH: &[StreamKind] = &[StreamKind::Appends, StreamKind::Others];
    let is_severed = fault == Fault::DeadStream;
    let kinds = if is_severed {
        topology::pick(&mut world.rng, &[BOTH, &BOTH[..1], &BOTH[1..]])
    } else {
        BOTH
    };
    // A firewall that admits only established connections also prevents the redial.
    let blocks_dials = !is_severed || world.rng.one_in(1, 2);
    let is_writer = world.rng.one_in(2, 3);
    world.fault(fault, || {
        let direction = if is_writer { "to" } else { "from" };
        let peers: Vec<usize> = peers.iter().map(|peer| peer + 1).collect();
        format!(
            "streams {kinds:?} of m{} {direction} {peers:?}; redials blocked: {blocks_dials}",
            member + 1
        )
    });
    let mut dials = BlockedPaths::new();
    for &peer in peers {
        let (from, to) = if is_writer { (member, peer) } else { (peer, member) };
        for &kind in kinds {
            world.links.interrupt_stream(
                &world.members,
                &mut world.time,
                Stream { from, to, kind },
                is_severed,
                unnoticed,
            );
        }
        if blocks_dials {
            world.network.path_mut(to, from).dial_block_count += 1;
            dials.push((to, from));
        }
    }
    dials
}

impl Network {
    pub(super) fn unblock_dials(&mut self, dials: &[(usize, usize)]) {
        for &(from, to) in dials {
            let count = &mut self.path_mut(from, to).dial_block_count;
            *count = count.saturating_sub(1);
        }
    }
}
