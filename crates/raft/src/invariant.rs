//! The invariants of one member. Every step checks those on safety, and with debug assertions all
//! of them.

use crate::Raft;
use crate::context::Context;
use crate::log::Log;
use crate::replicate::Replication;
use crate::role::Role;
use consensus::Consensus as _;

impl Raft {
    /// Panics if an invariant is violated, which indicates a bug in this crate. With debug
    /// assertions, every step calls it.
    pub fn check(&self) {
        self.check_safety();
        self.applier.check_synced(self.ctx.disk.synced());
        self.log.check_cache(self.ctx.disk.synced());

        // Every withheld message is eventually released.
        assert!(self.ctx.disk.is_consistent(), "waiting for a write that is not pending");
        assert!(!self.ctx.has_outputs(), "outputs left over after a step");
        // All expired timers were handled, so the driver never spins.
        assert!(self.deadline() > self.ctx.now(), "the next deadline is not in the future");

        match &self.role {
            Role::Leader(leading) => {
                assert!(self.vote() == Some(self.id()), "leader did not vote for itself");
                assert!(!self.snapshots.is_installing(), "leader is installing a snapshot");
                check_progress(&self.ctx, &self.log, &leading.replication);
            }
            Role::Candidate(_) => {
                assert!(self.vote() == Some(self.id()), "candidate did not vote for itself")
            }
            Role::Follower(_) | Role::Learner(_) | Role::PreCandidate(_) => {}
        }
    }

    pub(crate) fn check_after_step(&self) {
        if cfg!(debug_assertions) { self.check() } else { self.check_safety() }
    }

    /// Stops a production member before its driver executes the outputs of a corrupt state. So an
    /// assertion belongs here only if it takes constant time, protects data, and holds for every
    /// input from a peer.
    fn check_safety(&self) {
        let last = self.log.last().index;
        let committed = self.log.committed();
        let synced = self.ctx.disk.synced();

        // applied ≤ committed ≤ last (invariants 3 and 8).
        self.applier.check_committed(&self.log);
        assert!(committed <= last, "commit index {committed} exceeds last index {last}");
        assert!(synced <= last, "synced index {synced} exceeds last index {last}");
    }
}

fn check_progress(ctx: &Context, log: &Log, replication: &Replication) {
    assert!(
        replication.followers().map(|(id, _)| id).eq(ctx.other_members()),
        "progress map does not match the membership"
    );
    for (id, progress) in replication.followers() {
        // Invariant 19.
        assert!(
            progress.matched() < progress.next(),
            "{id}: match {} is not before next",
            progress.matched()
        );
        assert!(
            progress.next() <= log.last().index + 1,
            "{id}: next {} is beyond the log",
            progress.next()
        );
        assert!(id != ctx.id(), "leader tracks itself as a follower");
    }
}
