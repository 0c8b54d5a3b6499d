//! Known bugs that can be switched on one at a time, to prove that the checks find them.

use crate::Config;

/// A known bug. Each changes one line, where its rule is implemented.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(not(feature = "mutants"), expect(unreachable_pub, reason = "only the prover makes mistakes"))]
pub enum Mutant {
    /// A vote leaves before it is on disk (against §5.2, thesis §3.8).
    VoteBeforeSync,
    /// An entry of an older term is committed by counting (against §5.4.2).
    CommitOldTermByCounting,
    /// An append is answered before it is on disk, and a leader counts itself before it is (against thesis §3.8).
    AppendAnsweredBeforeSync,
    /// The longer log wins, whatever its terms (against §5.4.1).
    VoteComparesIndexBeforeTerm,
    /// A follower cuts its log at every append, not only where it conflicts (against §5.3).
    TruncateOnAnyAppend,
    /// A leader answers ReadIndex before it committed an entry of its own term (against thesis §6.4).
    ReadIndexBeforeFirstCommit,
    /// A pre-vote is granted without a look at the log (against thesis §9.6).
    PreVoteWithoutLogCheck,
    /// Voters keep the leader's lease, but a leader never checks its quorum.
    LeaseWithoutCheckQuorum,
    /// A member that stood still takes that for the others' silence.
    BlamesOthersForAbsence,
    /// A leader leaves because of any slow write, whether or not another would do better.
    LeavesAnySlowDisk,
    /// A leader stays whose disk hangs, though others have what it cannot sync.
    StaysWithStuckDisk,
    /// A follower learns what is committed only with the next entries.
    MissesLastCommit,
    /// All rounds of a leader share the context of the first.
    RoundsShareContext,
    /// A question without an answer gets a new context when it is asked again, so that only a quick answer counts.
    AsksAnewEachTime,
    /// Old entries are fetched for a follower that lags only while nobody writes.
    StarvesLaggards,
    /// The log is cut as if nobody needed it.
    CutsAheadOfReceivers,
    /// A snapshot that travelled for longer than its sender led is thrown away.
    DropsOldLeadersSnapshot,
    /// A leader takes a change of the members before it has applied the one before it (against thesis §4.1 and Ongaro's correction of 2015).
    TakesSecondChange,
    /// What a learner holds counts towards a quorum (against thesis §4.2.1).
    CountsLearners,
    /// While two configurations are in force, the new one decides alone (against §6).
    LeavesJointEarly,
    /// A member stands although it knows of a committed change that it has not applied (against etcd's hasUnappliedConfChanges).
    StandsBeforeChange,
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
