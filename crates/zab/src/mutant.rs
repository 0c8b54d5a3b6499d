//! Injectable bugs for mutation testing of the checkers.

use crate::Config;

/// A known bug. Each changes one line, where its rule is implemented.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(not(feature = "mutants"), expect(unreachable_pub, reason = "exported only with the `mutants` feature"))]
pub enum Mutant {
    /// The larger id wins over newer data, in both election and discovery (violates `totalOrderPredicate` and
    /// `Leader.waitForEpochAck`).
    VoteComparesIdBeforeZxid,
    /// currentEpoch is persisted on LEADERINFO, before the leader's history (ZOOKEEPER-4643, ZOOKEEPER-4785).
    CurrentEpochBeforeHistory,
    /// NEWLEADER is acknowledged before the transactions before it are durable (ZOOKEEPER-3911, ZOOKEEPER-4646).
    NewLeaderAckedBeforeSync,
    /// The leader sends DIFF instead of TRUNC to a learner with extra transactions.
    DiffWhereTruncWasDue,
    /// Quorums use only the current server list, as in Java.
    OnlyOneListCounts,
    /// Quorums use only the old membership while a reconfig is pending.
    PendingListDoesNotCount,
    /// A local process pause is treated as a peer timeout.
    BlamesOthersForAbsence,
    /// A server with a corrupt history votes as if it had never acknowledged anything.
    RepairForgetsAcknowledgements,
    /// A server with a corrupt history accepts a DIFF that continues it.
    RepairAcceptsDiff,
}

impl Config {
    /// Whether `mutant` is enabled. Always false without the `mutants` feature.
    pub(crate) fn has_mutation(&self, mutant: Mutant) -> bool {
        #[cfg(feature = "mutants")]
        return self.mutant == Some(mutant);
        #[cfg(not(feature = "mutants"))]
        {
            let _ = mutant;
            false
        }
    }
}
