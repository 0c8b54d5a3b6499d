//! The invariants. They are checked after every step against the checker's record, with one file for each invariant or group.
//!
//! The numbers are those of the list in docs/VERIFICATION.md.

mod commit;
pub(crate) mod durable;
mod log;
mod read;
mod snapshot;

use consensus::Instant;
use std::fmt;

/// What must always be true.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Invariant {
    /// Each term has at most one leader, ever (§5.2: Election Safety).
    OneLeaderATerm,
    /// A member votes once a term, also across restarts. The vote is on the disk before the answer leaves (§5.2, §5.4.1).
    OneVoteATerm,
    /// Term, commit index and applied index never go back, nor does a promise after a restart.
    NothingGoesBack,
    /// Logs with the same index and term are equal up to there (§5.3: Log Matching).
    LogMatching,
    /// A leader only appends (§5.3: Leader Append-Only).
    LeaderAppendOnly,
    /// A new leader holds every committed entry (§5.4: Leader Completeness).
    LeaderCompleteness,
    /// All members apply the same entry at an index, once and in order, also across restarts (§5.4.3: State Machine Safety).
    StateMachineSafety,
    /// A committed entry is synced on a quorum. No answer leaves before the sync that it depends on.
    SyncedBeforeSaid,
    /// Only entries of the leader's own term are committed by counting (§5.4.2).
    OwnTermByCounting,
    /// What a client was told remains true after any fault that the protocol must survive.
    AnswersSurvive,
    /// A linearizable read returns at least what was committed in the cluster when it arrived. Its context is unique for each
    /// attempt.
    ReadsAreFresh,
    /// While a member serves lease reads in a term, no later term has a leader.
    LeaseHasOneLeader,
    /// Two configurations by which members can decide at the same time share a member in any two quorums.
    ConfigurationsOverlap,
    /// Learners never stand for election, but answer when they are asked for a vote.
    LearnersAnswer,
    /// A member that cannot reach a quorum, or whose log is behind, raises no other member's term.
    NoNeedlessTerms,
    /// A leader steps down at its first step more than an election timeout after it last heard from a quorum.
    LeaderHearsQuorum,
    /// A snapshot never replaces newer state. It is installed completely or not at all.
    SnapshotsAreWhole,
    /// A follower's match index is below its next index and within the leader's log. It never goes back in a term.
    ProgressIsSound,
    /// No crash, no unbounded queue, and no message to the sender itself or to an unknown member.
    NoCrash,
    /// No proposal is applied twice.
    AppliedOnce,
    /// A wiped or damaged member does not vote and is not counted until a leader has confirmed a commit index to it.
    StrangersAbstain,
    /// Each operation takes effect at one moment between its call and its answer.
    Linearizability,
    /// A client never reads older data than before, whichever server it uses (ZooKeeper: sequential consistency).
    ReadsNeverGoBack,
    /// The writes of a connection are applied in order and without gaps, and none is rejected for load (ZooKeeper: FIFO client order).
    WritesKeepOrder,
    /// A read shows a node as it was at the zxid that its answer names: not older, and not newer (ZooKeeper).
    ReadsMatchTheirZxid,
    /// A client gets the event of its watch before any answer that shows the change (ZooKeeper).
    WatchesComeFirst,
    /// A session does not expire if its client has reached the leader within the session timeout (ZooKeeper).
    SessionsEndOnTime,
    /// acceptedEpoch and currentEpoch are synced before any server relies on them. currentEpoch is never written before the
    /// initial history of its leader (Zab).
    EpochsAreDurable,
    /// After DIFF, TRUNC or SNAP the learner's history is a prefix of the leader's (Zab).
    HistoryIsPrefix,
    /// Every message is legal in the state of its sender. ACK, COMMIT and PROPOSAL come in the order of zxids (Zab).
    MessagesAreLegal,
    /// A primary proposes only after it has applied the whole initial history of its epoch (Zab).
    PrimaryIntegrity,
    /// Watch events come in the order of revisions (etcd: Ordered).
    WatchesAreOrdered,
    /// No event comes twice, not even over several streams (etcd: Unique, Resumable).
    WatchesAreUnique,
    /// No event is missing between the first revision wanted and the last one reported, and in the end none is missing at all
    /// (etcd: Reliable).
    WatchesAreReliable,
    /// The events of one revision come together (etcd: Atomic).
    WatchesAreAtomic,
    /// A watcher that is notified of a revision has received all events up to it (etcd: Bookmarkable).
    WatchesAreBookmarked,
    /// A watcher is notified of a compaction if and only if the compaction removed the next revision that it wants.
    WatchesHearOfCompaction,
    /// A stream that requires a leader ends, or is refused, only after three election timeouts without a leader.
    WatchesOutliveLeaders,
    /// Requests that need no values read none.
    IndexAnswersAlone,
    /// No lease ends before its time to live has passed since its last answered keep-alive.
    LeasesEndOnTime,
    /// Only a leader ends expired leases, and only in its own term.
    LeasesEndInTheirTerm,
    /// All keys of a lease are deleted in one revision.
    LeasesEndWhole,
    /// A new leader continues each lease with the time that the last checkpoint left, and ends it after that.
    LeasesKeepTheirTime,
    /// The histories of an old and a new cluster are never mixed, and what a quorum once held is still on a disk.
    HistoriesStayApart,
    /// After the chaos a core has a stable leader, answers all requests, and agrees on the data.
    Liveness,
}

impl Invariant {
    /// The number in VERIFICATION.md; 0 for invariants without one.
    pub fn number(self) -> u8 {
        match self {
            Invariant::OneLeaderATerm => 1,
            Invariant::OneVoteATerm => 2,
            Invariant::NothingGoesBack => 3,
            Invariant::LogMatching => 4,
            Invariant::LeaderAppendOnly => 5,
            Invariant::LeaderCompleteness => 6,
            Invariant::StateMachineSafety => 7,
            Invariant::SyncedBeforeSaid => 8,
            Invariant::OwnTermByCounting => 9,
            Invariant::AnswersSurvive => 10,
            Invariant::ReadsAreFresh => 11,
            Invariant::LeaseHasOneLeader => 12,
            Invariant::ConfigurationsOverlap => 13,
            Invariant::LearnersAnswer => 14,
            Invariant::NoNeedlessTerms => 15,
            Invariant::LeaderHearsQuorum => 16,
            Invariant::SnapshotsAreWhole => 17,
            Invariant::ProgressIsSound => 19,
            Invariant::NoCrash => 20,
            Invariant::AppliedOnce => 21,
            Invariant::StrangersAbstain => 22,
            Invariant::Linearizability
            | Invariant::WatchesAreOrdered
            | Invariant::WatchesAreUnique
            | Invariant::WatchesAreReliable
            | Invariant::WatchesAreAtomic
            | Invariant::WatchesAreBookmarked
            | Invariant::WatchesHearOfCompaction
            | Invariant::WatchesOutliveLeaders
            | Invariant::IndexAnswersAlone
            | Invariant::LeasesEndOnTime
            | Invariant::LeasesEndInTheirTerm
            | Invariant::LeasesEndWhole
            | Invariant::LeasesKeepTheirTime
            | Invariant::HistoriesStayApart
            | Invariant::Liveness
            | Invariant::ReadsNeverGoBack
            | Invariant::WritesKeepOrder
            | Invariant::ReadsMatchTheirZxid
            | Invariant::WatchesComeFirst
            | Invariant::SessionsEndOnTime
            | Invariant::EpochsAreDurable
            | Invariant::HistoryIsPrefix
            | Invariant::MessagesAreLegal
            | Invariant::PrimaryIntegrity => 0,
        }
    }
}

impl fmt::Display for Invariant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.number() {
            0 => write!(f, "{self:?}"),
            number => write!(f, "{number} ({self:?})"),
        }
    }
}

/// An invariant that did not hold.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// The invariant.
    pub invariant: Invariant,
    /// A description.
    pub what: String,
    /// The seed of the run.
    pub seed: u64,
    /// The protocol steps of all members up to then.
    pub step: u64,
    /// The simulated time.
    pub time: Instant,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Violation { invariant, what, seed, step, time } = self;
        write!(f, "seed {seed}: invariant {invariant} violated at step {step}, {time}: {what}")
    }
}
