//! Known bugs that can be switched on one at a time, to prove that the simulator detects them.

use crate::Options;

/// A deliberate bug.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[cfg_attr(not(feature = "mutants"), expect(unreachable_pub, reason = "only the simulator makes mistakes"))]
pub enum Mutant {
    /// What a compaction made unreadable is freed before watchers have heard of it.
    SweepBeforeWatches,
    /// The log may be cut up to what was applied, of which the data file lacks the last.
    CutsAheadOfFlush,
    /// A flush into a file that a snapshot has replaced counts for the new one.
    TakesOldFlush,
    /// Watchers get events that were read from an unreadable data file.
    TellsWhatCannotBeRead,
    /// Streams that ask for a leader end as soon as none is known.
    EndsStreamsAtOnce,
    /// Clients are answered while readers still have the view from before the turn.
    AnswersBeforePublishing,
    /// A member serves as soon as it has replayed its log.
    ServesBeforeJoining,
}

impl Options {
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
