//! Known bugs that can be switched on one at a time, to prove that the simulator detects them.

use crate::Options;

/// A deliberate bug.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(not(feature = "mutants"), expect(unreachable_pub, reason = "only the simulator enables mutants"))]
pub enum Mutant {
    /// Compacted versions are freed before they are delivered to watchers.
    SweepBeforeWatches,
    /// The log may be compacted up to the applied position, ahead of the data file.
    CompactsAheadOfFlush,
    /// A flush to a file that a snapshot has replaced is credited to the new file.
    AcceptsStaleFlush,
    /// A read shares a read index request that the replica has already started.
    JoinsStartedReadIndex,
    /// A new member is promoted as soon as the leader has added it.
    PromotesWithoutCatchUp,
    /// The check of a removal counts the removed member as healthy.
    RemovalCountsRemovedMember,
    /// The check of an addition ignores that the quorum grows.
    AdditionKeepsOldQuorum,
    /// Watchers get events that were read from an unreadable data file.
    IgnoresReadErrors,
    /// Streams that require a leader are closed as soon as no leader is known.
    ClosesStreamsImmediately,
    /// Responses are sent while readers still see the previous iteration's view.
    RespondsBeforePublishing,
    /// A member serves as soon as it has replayed its log.
    ServesBeforeJoining,
}

impl Options {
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
