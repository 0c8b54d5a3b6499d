//! The invariants of one member. Every step checks those on safety, and with debug assertions all of them.

use crate::Raft;
use crate::role::Role;
use consensus::Consensus as _;

impl Raft {
    /// Panics if an invariant is violated, which indicates a bug in this crate. With debug assertions, every step calls it.
    pub fn check(&self) {
        self.check_safety();
        let last = self.log.last().index;
        // By default, only locally synced entries are applied (VERIFICATION: 8).
        assert!(
            self.applying.is_none_or(|upto| upto <= self.disk.synced() || self.early_apply_bytes_max.is_some()),
            "applying unsynced entries"
        );
        self.log.check_cache(self.disk.synced());
        // Every withheld message is eventually released.
        assert!(self.disk.is_consistent(), "waiting for a write that is not pending");
        assert!(self.outbox.is_empty() && self.out.is_empty(), "outputs left over after a step");
        // All expired timers were handled, so the driver never spins.
        assert!(self.deadline() > self.now, "the next deadline is not in the future");
        match &self.role {
            Role::Leader(leading) => {
                assert!(self.vote == Some(self.id()), "leader did not vote for itself");
                assert!(self.installing.is_none(), "leader is installing a snapshot");
                let others = self.configuration().members().filter(|&member| member != self.id());
                assert!(
                    leading.replication.followers().map(|(id, _)| id).eq(others),
                    "progress map does not match the membership"
                );
                for (id, progress) in leading.replication.followers() {
                    // VERIFICATION: 19.
                    assert!(progress.matched() < progress.next(), "{id}: match {} is not before next", progress.matched());
                    assert!(progress.next() <= last + 1, "{id}: next {} is beyond the log", progress.next());
                    assert!(id != self.id(), "leader tracks itself as a follower");
                }
            }
            Role::Candidate(_) => assert!(self.vote == Some(self.id()), "candidate did not vote for itself"),
            Role::Follower(_) | Role::Learner(_) | Role::PreCandidate(_) => {}
        }
    }

    pub(crate) fn check_after_step(&self) {
        if cfg!(debug_assertions) { self.check() } else { self.check_safety() }
    }

    /// Stops a production member before its driver executes the outputs of a corrupt state. So an assertion belongs here only if it
    /// takes constant time, protects data, and holds for every input from a peer.
    fn check_safety(&self) {
        let (last, committed, synced) = (self.log.last().index, self.log.committed(), self.disk.synced());
        // applied ≤ committed ≤ last (VERIFICATION: 3, 8).
        assert!(self.log.base().index <= self.applied, "log compacted beyond the applied index");
        assert!(self.applied <= committed, "applied index {} exceeds commit index {committed}", self.applied);
        assert!(self.applying.is_none_or(|upto| upto <= committed), "applying uncommitted entries");
        assert!(committed <= last, "commit index {committed} exceeds last index {last}");
        assert!(synced <= last, "synced index {synced} exceeds last index {last}");
    }
}
