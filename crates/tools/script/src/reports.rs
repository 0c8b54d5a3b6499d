//! The connection to the simulator's checker, which a cluster has with `replica=on`.

use crate::disk::DiskImage;
use crate::invariant::Violation;
use checker::{Checker, RecoveredState, Rules, SharedChecker};
use consensus::Position;

/// The recipient of all events outside the cores. A clone has its own checker, to which the cloned
/// cores must be attached.
pub(crate) struct Reports<R: Rules>(Option<SharedChecker<R>>);

impl<R: Rules> Reports<R> {
    pub(crate) fn new(checker: Option<Checker<R>>) -> Reports<R> {
        Reports(checker.map(SharedChecker::new))
    }

    pub(crate) fn checker(&self) -> Option<&SharedChecker<R>> {
        self.0.as_ref()
    }

    /// Calls `report` if there is a checker.
    pub(crate) fn report(&self, report: impl FnOnce(&mut Checker<R>)) {
        if let Some(checker) = &self.0 {
            report(&mut checker.borrow_mut());
        }
    }

    /// Fails if the checker has found a violation.
    pub(crate) fn check(&self) -> Result<(), Violation> {
        let violation = self.0.as_ref().and_then(SharedChecker::violation);
        violation.map_or(Ok(()), |it| {
            Err(Violation::Checked { invariant: it.invariant, detail: it.detail })
        })
    }
}

impl<R: Rules> Clone for Reports<R> {
    fn clone(&self) -> Reports<R> {
        Reports(self.0.as_ref().map(SharedChecker::fork))
    }
}

/// Describes a disk for [`Checker::on_started`].
pub(crate) fn recovered_state(disk: &DiskImage, applied: Position) -> RecoveredState {
    let runs = disk.entries.iter().map(|entry| (entry.position, 1)).collect();
    RecoveredState {
        hard_state: disk.hard_state,
        base: disk.base,
        runs,
        last: disk.last(),
        applied,
        configuration: None,
    }
}
