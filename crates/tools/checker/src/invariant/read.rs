//! Invariant 11: a linearizable read reflects everything committed before it arrived.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::rules::Rules;
use consensus::Position;

impl<R: Rules> Checker<R> {
    /// Checks a read that arrived when `committed_before` entries were committed, and was served
    /// from the state at `position`.
    pub fn check_read(&mut self, member: usize, committed_before: u64, position: Position) {
        if self.histories.ordinal(position).is_none_or(|ordinal| ordinal < committed_before) {
            let detail = format!(
                "member {} served a stale read at {position}: {committed_before} entries were \
                 committed when it arrived",
                member + 1
            );
            self.violate(Invariant::ReadsAreFresh, detail);
        }
    }
}
