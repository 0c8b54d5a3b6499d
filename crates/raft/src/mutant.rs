//! Known bugs that can be injected one at a time, to verify that the tests detect them.

use crate::{Config, Raft};

/// A known bug. Each changes one line, where its rule is implemented.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(not(feature = "mutants"), expect(unreachable_pub, reason = "exported only for mutation testing"))]
pub enum Mutant {
    /// A vote is sent before it is durable (violates §5.2, thesis §3.8).
    VoteBeforeSync,
    /// An entry of an older term is committed by counting replicas (violates §5.4.2).
    CommitOldTermByCounting,
    /// Followers acknowledge, and the leader counts, entries that are not yet durable (violates thesis §3.8).
    AppendAnsweredBeforeSync,
    /// The longer log wins regardless of terms (violates §5.4.1).
    VoteComparesIndexBeforeTerm,
    /// A follower truncates its log on every append, not only on a conflict (violates §5.3).
    TruncateOnAnyAppend,
    /// A leader serves ReadIndex before committing an entry in its term (violates thesis §6.4).
    ReadIndexBeforeFirstCommit,
    /// A pre-vote is granted without comparing logs (violates thesis §9.6).
    PreVoteWithoutLogCheck,
    /// Voters honor the leader's lease, but Check Quorum is disabled.
    LeaseWithoutCheckQuorum,
    /// A member mistakes its own pause for a failure of its peers.
    BlamesOthersForAbsence,
    /// A leader steps down on any slow write, even if the other disks are no faster.
    LeavesAnySlowDisk,
    /// A leader with a stalled disk keeps leading, although its followers have synced the entries.
    StaysWithStuckDisk,
    /// A follower learns the commit index only from non-empty appends.
    MissesLastCommit,
    /// All ReadIndex rounds use the same context.
    RoundsShareContext,
    /// A ReadIndex retry uses a new context, so slow responses are always ignored.
    AsksAnewEachTime,
    /// Entries are fetched for a lagging follower only while no writes are pending.
    StarvesLaggards,
    /// Compaction ignores followers that still need the entries.
    CutsAheadOfReceivers,
    /// A snapshot is discarded if its sender lost leadership during the transfer.
    DropsOldLeadersSnapshot,
    /// A leader accepts a membership change before applying the previous one (violates thesis §4.1 and Ongaro's 2015 correction).
    TakesSecondChange,
    /// Learners count toward the commit quorum (violates thesis §4.2.1).
    CountsLearners,
    /// A joint configuration requires only a quorum of the new voters (violates §6).
    LeavesJointEarly,
    /// A member campaigns with a committed but unapplied membership change (omits etcd's hasUnappliedConfChanges).
    StandsBeforeChange,
}

/// A known bug in membership changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(not(feature = "mutants"), expect(unreachable_pub, reason = "exported only for mutation testing"))]
#[non_exhaustive]
pub enum MembershipMutant {
    /// A new leader accepts a change before it has committed an entry of its term (the bug that Ongaro reported in 2015).
    ChangesBeforeFirstCommit,
    /// The check for unapplied changes ignores the entries that were recovered from disk.
    ForgetsRecoveredChanges,
    /// The target of a leadership transfer campaigns with an unapplied change.
    TransferIgnoresUnappliedChange,
    /// A truncating write may contain two changes, so a crash can lose the fact that the first is committed.
    TruncatesWithTwoChanges,
    /// A learner's heartbeat response confirms a read.
    LearnerConfirmsReads,
    /// A learner counts for Check Quorum.
    LearnerSustainsLeader,
    /// A removed leader counts itself toward the commit quorum (violates thesis §4.2.2).
    RemovedLeaderCountsItself,
    /// A member keeps its membership when it installs a snapshot.
    IgnoresSnapshotMembership,
}

impl Raft {
    /// Injects a bug, for mutation testing.
    #[cfg(feature = "mutants")]
    #[must_use]
    pub fn with_mutant(self, mutant: MembershipMutant) -> Raft {
        Raft { mutant: Some(mutant), ..self }
    }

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
