//! The invariants of one server. Checked after every step wherever debug assertions are on.

use crate::role::RoleState;
use crate::{EPOCH_MAX, Zab};
use consensus::Consensus as _;

impl Zab {
    /// Panics if an internal invariant is violated, which indicates a bug in this crate. Runs after every step if debug
    /// assertions are enabled.
    pub fn check(&self) {
        let last = self.history.last();
        assert!(self.current <= self.accepted, "currentEpoch {} beyond acceptedEpoch {}", self.current, self.accepted);
        assert!(self.accepted <= EPOCH_MAX, "epoch does not fit in a zxid");
        assert!(self.disk.synced() <= last, "synced {} beyond the log's end {last}", self.disk.synced());
        assert!(self.history.before() <= self.disk.synced(), "unsynced entry was evicted");
        assert!(self.applied <= last, "applied {} beyond the log's end {last}", self.applied);
        assert!(self.committed <= last, "committed {} beyond the log's end {last}", self.committed);
        let applicable = self.committed.max(self.read_only.recovered).min(self.disk.synced());
        assert!(self.applying.is_none_or(|upto| upto <= applicable), "applying an uncommitted or unsynced entry");
        assert!(self.disk.is_consistent(), "withheld packet has no pending write");
        assert!(self.outbox.is_empty() && self.out.is_empty(), "step left outputs unflushed");
        // All expired timers were handled, so the driver cannot busy-loop.
        assert!(self.deadline() > self.now, "the next deadline is not in the future");
        match &self.role {
            RoleState::Leading(leading) => {
                assert!(self.is_voter, "leader is not a voter");
                assert!(!self.is_repairing(), "leader has lost its history");
                assert!(self.installing.is_none(), "leader is installing a snapshot");
                if leading.is_established() {
                    let epoch = leading.epoch.expect("established leader has an epoch");
                    assert!(
                        self.current == epoch && self.accepted == epoch,
                        "leader's epoch differs from acceptedEpoch or currentEpoch"
                    );
                    assert!(self.committed >= leading.initial, "leader's initial history is uncommitted");
                }
                for (id, learner) in &leading.learners {
                    assert!(learner.acked <= last.max(leading.epoch_start()), "{id} acknowledged past the end of the log");
                    assert!(*id != self.id(), "leader is its own learner");
                }
            }
            RoleState::Following(following) => {
                assert!(following.leader != self.id(), "server follows itself");
                let serving = self.is_serving();
                assert!(!serving || self.current == following.epoch, "serving in an epoch other than currentEpoch");
                if !following.hosted.observers.is_empty() {
                    assert!(self.is_observer_master(), "only an observer master may have observers");
                    assert!(self.history.before() <= self.committed, "entries pending for observers were evicted");
                }
            }
            RoleState::Looking(_) => {}
        }
    }
}
