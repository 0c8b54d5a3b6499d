//! Faults that affect only some of the connections between two members, and the bound on the time to recover from them.

use crate::fault::Fault;
use crate::invariant::Invariant;
use crate::on_raft::links::{RaftWorldEvent, StreamKind};
use crate::on_raft::streams::{IDLE_TIMEOUT, Stream};
use crate::on_raft::{Raft, Stack};
use crate::plan::STREAM_FAULTS;
use crate::system_under_test::SystemUnderTest;
use crate::topology::{self, BlockedPaths};
use crate::world::{SimEvent, World};
use std::time::Duration;

/// Maximum time until a sender's write to a dead stream times out. With little traffic, its buffers take minutes to fill.
const UNNOTICED_MAX: Duration = Duration::from_secs(120);
/// Interval between requests in the recovery scenario. Well below the election timeout, so appends alone keep followers quiet.
const REQUEST_INTERVAL: Duration = Duration::from_millis(250);

impl<S: Stack> World<Raft<S>> {
    pub(super) fn inject_stream_fault(&mut self, fault: Fault) {
        let member = self.pick_member();
        let mut peers: Vec<usize> = (0..self.members.len()).filter(|&peer| peer != member).collect();
        if self.rng.one_in(1, 3) {
            peers.retain(|_| self.rng.one_in(1, 2));
        }
        let unnoticed = if self.rng.one_in(1, 2) { UNNOTICED_MAX } else { self.random_duration(50, 8_000) };
        let dials = self.break_streams(fault, member, &peers, unnoticed);
        let duration = self.random_duration(50, 12_000);
        self.schedule_after(duration, SimEvent::Link(RaftWorldEvent::UnblockDials(dials)));
    }

    /// Breaks streams of the leader or of a follower. The other members must serve writes and reads while the fault lasts, and a
    /// follower's fault must not change the leader.
    pub(super) fn check_stream_recovery(&mut self) -> Option<()> {
        let voters = self.settle()?;
        let (leader, changes) = (voters[0], self.checker.borrow().leader_changes);
        let victim = voters[usize::from(self.rng.one_in(1, 4))];
        let peers: Vec<usize> = (0..self.members.len()).filter(|&peer| peer != victim).collect();
        let fault = topology::pick(&mut self.rng, &STREAM_FAULTS);
        let dials = self.break_streams(fault, victim, &peers, UNNOTICED_MAX);
        let end = self.time.now() + Raft::<S>::TIMEOUT_FAILOVER_MAX;
        while self.time.now() < end {
            let write = self.workload.probe_write(self.time.now());
            self.call(voters[2], vec![write]);
            self.run_for(REQUEST_INTERVAL)?;
        }
        let requests = self.probe_core(&peers);
        self.run_for(Duration::from_secs(1))?;
        if let Some(&failed) = requests.iter().find(|&&request| !self.workload.succeeded(request)) {
            let detail = format!("a {fault} of m{} blocks the majority: {}", victim + 1, self.workload.describe(failed));
            self.violate(Invariant::RecoveryTime, detail);
            return None;
        }
        if victim != leader && self.checker.borrow().leader_changes != changes {
            self.violate(Invariant::Liveness, format!("a {fault} of a follower caused an election"));
            return None;
        }
        self.unblock_dials(&dials);
        self.await_writes(self.members.len(), IDLE_TIMEOUT, "the repair of the streams")
    }

    /// Interrupts the streams that `member` writes to `peers`, or those that it reads. Returns the dials that are now blocked.
    fn break_streams(&mut self, fault: Fault, member: usize, peers: &[usize], unnoticed: Duration) -> BlockedPaths {
        const BOTH: &[StreamKind] = &[StreamKind::Appends, StreamKind::Others];
        let is_severed = fault == Fault::DeadStream;
        let kinds = if is_severed { topology::pick(&mut self.rng, &[BOTH, &BOTH[..1], &BOTH[1..]]) } else { BOTH };
        // A firewall that admits only established connections also prevents the redial.
        let blocks_dials = !is_severed || self.rng.one_in(1, 2);
        let is_writer = self.rng.one_in(2, 3);
        self.fault(fault, || {
            let direction = if is_writer { "to" } else { "from" };
            let peers: Vec<usize> = peers.iter().map(|peer| peer + 1).collect();
            format!("streams {kinds:?} of m{} {direction} {peers:?}; redials blocked: {blocks_dials}", member + 1)
        });
        let mut dials = BlockedPaths::new();
        for &peer in peers {
            let (from, to) = if is_writer { (member, peer) } else { (peer, member) };
            for &kind in kinds {
                self.interrupt_stream(Stream { from, to, kind }, is_severed, unnoticed);
            }
            if blocks_dials {
                self.network.path_mut(to, from).dial_block_count += 1;
                dials.push((to, from));
            }
        }
        dials
    }

    pub(super) fn unblock_dials(&mut self, dials: &[(usize, usize)]) {
        for &(from, to) in dials {
            let count = &mut self.network.path_mut(from, to).dial_block_count;
            *count = count.saturating_sub(1);
        }
    }
}
