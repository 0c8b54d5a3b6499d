//! Known bugs that can be switched on one at a time, to prove that the checks find them.

use crate::Config;

/// A known bug. Each changes one line, where its rule is implemented.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(not(feature = "mutants"), expect(unreachable_pub, reason = "only the prover makes mistakes"))]
pub enum Mutant {
    /// The larger id wins, even if the other server has newer data, in the election and in discovery (against `totalOrderPredicate` and
    /// `Leader.waitForEpochAck`).
    VoteComparesIdBeforeZxid,
    /// currentEpoch is written when the leader announces it, before its history is (ZOOKEEPER-4643, ZOOKEEPER-4785).
    CurrentEpochBeforeHistory,
    /// NEWLEADER is acknowledged before the transactions before it are durable (ZOOKEEPER-3911, ZOOKEEPER-4646).
    NewLeaderAckedBeforeSync,
    /// A learner that has transactions that the leader lacks is not told to cut them.
    DiffWhereTruncWasDue,
    /// Votes are counted by the present list of servers alone, as Java's servers do.
    OnlyOneListCounts,
    /// While a change of the servers is pending, votes and acknowledgements are counted by the old list alone.
    PendingListDoesNotCount,
    /// A server that stood still takes that for the others' silence.
    BlamesOthersForAbsence,
}

impl Config {
    /// Whether this mistake is to be made. Never, in a build without the feature `mutants`.
    pub(crate) fn is_bent(&self, mutant: Mutant) -> bool {
        #[cfg(feature = "mutants")]
        return self.mutant == Some(mutant);
        #[cfg(not(feature = "mutants"))]
        {
            let _ = mutant;
            false
        }
    }
}
