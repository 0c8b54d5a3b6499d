//! The invariants of one server. Every step checks those on safety, and with debug assertions all
//! of them.

use crate::Zab;
use crate::role::RoleState;
use consensus::Consensus as _;

impl Zab {
    /// Panics if an internal invariant is violated, which indicates a bug in this crate. Runs after
    /// every step if debug assertions are enabled.
    pub fn check(&self) {
        self.check_safety();
        let last = self.log.last();
        self.log.check();
        self.applier.check(&self.log, self.read_only.recovered(&self.log));
        assert!(self.out.is_empty(), "step left outputs unflushed");
        // All expired timers were handled, so the driver cannot busy-loop.
        assert!(self.deadline() > self.now, "the next deadline is not in the future");

        match &self.role {
            RoleState::Leading(leading) => {
                assert!(self.ensemble.is_voter(), "leader is not a voter");
                assert!(!self.log.is_repairing(), "leader has lost its history");
                assert!(self.log.installing().is_none(), "leader is installing a snapshot");

                if leading.is_established() {
                    let epoch = leading.epoch.expect("established leader has an epoch");
                    assert!(
                        self.log.current() == epoch && self.log.accepted() == epoch,
                        "leader's epoch differs from acceptedEpoch or currentEpoch"
                    );
                    assert!(
                        self.log.committed() >= leading.initial,
                        "leader's initial history is uncommitted"
                    );
                }

                for (id, learner) in &leading.learners {
                    assert!(
                        learner.acked <= last.max(leading.epoch_start()),
                        "{id} acknowledged past the end of the log"
                    );
                    assert!(*id != self.id(), "leader is its own learner");
                    assert!(
                        learner.probe.sent() <= leading.sync_sequence,
                        "a probe to {id} covers a sync that has not arrived"
                    );
                    assert!(
                        learner.probe.sequences().is_sorted_by(|a, b| a < b),
                        "a probe in flight to {id} covers no new sync"
                    );
                }
            }
            RoleState::Following(following) => {
                assert!(following.leader != self.id(), "server follows itself");
                let serving = self.role.is_serving(self.applier.applied());
                assert!(
                    !serving || self.log.current() == following.epoch,
                    "serving in an epoch other than currentEpoch"
                );
                if !following.hosted.observers.is_empty() {
                    assert!(
                        self.is_observer_master(),
                        "only an observer master may have observers"
                    );
                    assert!(
                        self.log.history().before() <= self.log.committed(),
                        "entries pending for observers were evicted"
                    );
                }
            }
            RoleState::Looking(_) => {}
        }
    }

    pub(crate) fn check_after_step(&self) {
        if cfg!(debug_assertions) { self.check() } else { self.check_safety() }
    }

    /// Stops a production server before its driver executes the outputs of a corrupt state. So an
    /// assertion belongs here only if it takes constant time, protects data, and holds for every
    /// input from a peer.
    fn check_safety(&self) {
        let current = self.log.current();
        let accepted = self.log.accepted();
        assert!(current <= accepted, "currentEpoch {current} beyond acceptedEpoch {accepted}");

        // Read-only mode applies uncommitted transactions, so only the log bounds the applied
        // position.
        let last = self.log.last();
        let committed = self.log.committed();
        let synced = self.log.disk.synced();
        assert!(
            self.applier.applied() <= last,
            "applied {} beyond the log's end {last}",
            self.applier.applied()
        );
        assert!(committed <= last, "committed {committed} beyond the log's end {last}");
        assert!(synced <= last, "synced {synced} beyond the log's end {last}");
    }
}
