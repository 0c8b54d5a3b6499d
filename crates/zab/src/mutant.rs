//! Injectable bugs for mutation testing of the checkers.

use crate::Config;
#[cfg(feature = "mutants")]
use crate::Zab;
use crate::ensemble::Ensemble;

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
}

/// A known bug in the repair of a corrupt history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(not(feature = "mutants"), expect(unreachable_pub, reason = "exported only for mutation testing"))]
#[non_exhaustive]
pub enum RepairMutant {
    /// A server with a corrupt history votes as if it had never acknowledged anything.
    ForgetsAcknowledgements,
    /// A server with a corrupt history accepts a DIFF that continues it.
    AcceptsDiff,
}

/// A known bug in membership changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(not(feature = "mutants"), expect(unreachable_pub, reason = "exported only for mutation testing"))]
#[non_exhaustive]
pub enum MembershipMutant {
    /// Quorums use only the new membership while a reconfig is pending.
    OnlyNewQuorum,
    /// Discovery ends without a quorum of the pending membership.
    DiscoversWithOldQuorum,
    /// An epoch is established without a quorum of the pending membership.
    EstablishesWithOldQuorum,
    /// The ACK of a follower that is not a voter counts toward the commit quorum.
    CountsRemovedFollowers,
    /// A reconfig stays pending after TRUNC has removed it.
    KeepsTruncatedReconfig,
    /// A reconfig stays pending after a snapshot has replaced it.
    KeepsReplacedReconfig,
    /// A learner ignores the membership in NEWLEADER, and so misses a reconfig that is in a snapshot.
    IgnoresAnnouncedMembership,
}

#[cfg(feature = "mutants")]
impl Zab {
    /// Injects a bug into the repair, for mutation testing.
    #[must_use]
    pub fn with_repair_mutant(mut self, mutant: RepairMutant) -> Zab {
        self.log.repair_mutant = Some(mutant);
        self
    }

    /// Injects a bug, for mutation testing.
    #[must_use]
    pub fn with_mutant(mut self, mutant: MembershipMutant) -> Zab {
        self.ensemble.mutant = Some(mutant);
        self
    }
}

impl Ensemble {
    /// Whether `mutant` is enabled. Always false without the `mutants` feature.
    pub(crate) fn has_mutation(&self, mutant: MembershipMutant) -> bool {
        cfg!(feature = "mutants") && self.mutant == Some(mutant)
    }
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
