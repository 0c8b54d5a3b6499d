//! The invariants, checked after every step. Each file covers one invariant or a related group.
//!
//! Comments and failure reports cite them by [`Invariant::number`]. Only the golden scripts check
//! number 18: a leadership transfer has one target, finishes in time, and drops no proposal
//! silently.
//!
//! # Quorate's extensions
//!
//! A broken extension may cause a visible fault only after several more. So the step that breaks it
//! is checked directly. Invariants 11 and 12 cover bound reads, polls, overlapping rounds, lease
//! reads and ZooKeeper's `sync`.
//!
//! | Extension | Checked at each step |
//! |---|---|
//! | Shared commit index, early apply | Invariants 8 and 17. The commit of an applied membership change is written |
//! | Early elections, rivals | A campaign has a quorum of pre-votes, or a transfer |
//! | Voting after lost entries; ZooKeeper's repair | The member supports no history that ends before the lost one |
//! | Resubmitted and canceled writes | No write is committed twice, or submitted after its call has ended |
//! | Early finalize, withdrawal, the vote for a successor | They only choose who attempts discovery. An established leader has every committed entry |
//! | SNAP for a Java server | It gets no TRUNC of an earlier epoch's transactions once a later epoch has committed one |
//!
//! # Zab
//!
//! Raft invariants 3 to 8, 10, 17, 20 and 21 apply, with epochs as terms, and so do those that
//! [`Invariant`] marks as Zab's. In addition:
//!
//! - Each epoch has at most one established leader. When it is established, it has all committed
//!   entries, and a quorum has persisted its currentEpoch and initial history.
//! - acceptedEpoch and currentEpoch never decrease, and currentEpoch ≤ acceptedEpoch. They are
//!   synced before LEADERINFO, ACKEPOCH and the ACK of NEWLEADER.
//! - During a membership change, by restarts or by `reconfig`, a committed entry is on a quorum of
//!   an active membership, and no two histories are committed concurrently. A `reconfig` needs a
//!   quorum of both memberships, and no server treats an uncommitted one as committed.
//! - Rolling restarts remove up to half of the voters under any fault. The explorer also removes a
//!   majority, with faults once that majority has seen the new membership.
//! - An observer master relays only committed entries.
//! - Snapshots, log files and `currentEpoch` are damaged or removed, sometimes on a majority. The
//!   server then recovers all its synced data, or knows an upper bound of it and reports no less in
//!   ACKEPOCH. It neither leads nor serves until it has its committed entries again.
//! - A counter overflow starts a new epoch.

mod abandoned;
mod commit;
pub(crate) mod durable;
mod log;
mod read;
mod snapshot;

use consensus::Instant;
use std::fmt;

/// A property that must hold in every run.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum Invariant {
    /// Each term has at most one leader, ever (§5.2: Election Safety).
    OneLeaderPerTerm,
    /// A member votes at most once per term, even across restarts, and persists the vote before
    /// responding (§5.2, §5.4.1).
    OneVotePerTerm,
    /// Term, commit index and applied index never decrease, and the hard state does not regress on
    /// restart.
    MonotonicState,
    /// Logs that contain an entry with the same index and term are identical up to that entry
    /// (§5.3: Log Matching).
    LogMatching,
    /// A leader only appends (§5.3: Leader Append-Only).
    LeaderAppendOnly,
    /// A new leader holds every committed entry (§5.4: Leader Completeness).
    LeaderCompleteness,
    /// All members apply the same entry at each index, once and in order, even across restarts
    /// (§5.4.3: State Machine Safety).
    StateMachineSafety,
    /// A committed entry is synced on a quorum. No response is sent before the sync that it depends
    /// on.
    SyncBeforeAck,
    /// A leader commits by counting replicas only for entries of its current term (§5.4.2).
    ///
    /// It counts itself only after it has synced them. This is checked only at the first member
    /// that commits an entry, because a leader may learn an earlier term's commit from a peer.
    CommitCurrentTermOnly,
    /// A result reported to a client survives every fault that the protocol must tolerate.
    ResponsesAreDurable,
    /// A linearizable read reflects everything committed before it arrived. Each attempt uses a
    /// unique context.
    ///
    /// In Raft, a quorum has sent a confirmation since the read arrived, each voter in its own
    /// term. A ZooKeeper sync needs a quorum's evidence of its epoch in the same way. A keep-alive
    /// that a follower confirms was renewed by the latest leader to have started its timers, and
    /// not after a revocation.
    ReadsAreFresh,
    /// While a member serves lease reads in a term, no later term has a leader.
    ///
    /// This holds within the configured clock drift. Except in a transfer, a member casts no vote
    /// within a lease that it has granted, even after a restart.
    LeaseHasOneLeader,
    /// Any two quorums of concurrently active configurations intersect.
    ///
    /// The rules behind this are checked directly: a leader appends a change only after committing
    /// an entry of its term and applying the previous change; a member that logs a change persists
    /// that the previous one is committed; it applies committed changes before it campaigns; and
    /// its configuration always matches its applied entries.
    ConfigurationsOverlap,
    /// Learners never campaign, but do respond to vote requests.
    ///
    /// They never count toward a quorum.
    LearnersRespondToVotes,
    /// A member that cannot reach a quorum, or whose log is behind, raises no other member's term.
    NoDisruptiveTerms,
    /// A leader steps down at its first step after more than an election timeout without contact
    /// with a quorum.
    CheckQuorum,
    /// A snapshot is installed atomically and never replaces newer state.
    ///
    /// No snapshot or flush is ahead of the member's synced log.
    SnapshotIntegrity,
    /// A follower's match index is below its next index, within the leader's log, and monotonic
    /// within a term.
    ProgressIsSound,
    /// No crash, no unbounded queue, and no message to the sender itself or to an unknown member.
    NoCrash,
    /// No proposal is applied twice.
    AppliedOnce,
    /// A member that lost synced data does not vote as if it had never acknowledged that data.
    ///
    /// A member whose WAL lost entries neither campaigns with, nor votes for, a log that ends
    /// before them.
    AbstainAfterDataLoss,
    /// Each operation takes effect atomically between its invocation and its response.
    Linearizability,
    /// A client never reads older data than before, whichever server it uses (ZooKeeper: sequential
    /// consistency).
    MonotonicReads,
    /// A connection's writes are applied in order and without gaps, and none is rejected due to
    /// overload (ZooKeeper: FIFO client order).
    FifoClientOrder,
    /// A read returns the state of the node at exactly the zxid in its reply (ZooKeeper).
    ReadsMatchTheirZxid,
    /// A client receives a watch event before any reply that reflects the change (ZooKeeper).
    WatchesPrecedeReplies,
    /// A session does not expire if its client has reached the leader within the session timeout
    /// (ZooKeeper).
    NoEarlySessionExpiry,
    /// No server makes a client trust its session beyond the time at which a later leader can
    /// expire it (ZooKeeper).
    OneLockHolder,
    /// acceptedEpoch and currentEpoch are synced before any server relies on them. currentEpoch is
    /// never written before the initial history of its leader (Zab).
    EpochsAreDurable,
    /// After DIFF, TRUNC or SNAP the learner's history is a prefix of the leader's (Zab).
    HistoryIsPrefix,
    /// Every message is legal in its sender's state. ACK, COMMIT and PROPOSAL are sent in zxid
    /// order (Zab).
    MessagesAreLegal,
    /// A primary proposes only after it has applied the whole initial history of its epoch (Zab).
    PrimaryIntegrity,
    /// Watch events are delivered in revision order (etcd: Ordered).
    WatchesAreOrdered,
    /// No event is delivered twice, even across streams (etcd: Unique, Resumable).
    WatchesAreUnique,
    /// No event is missing between the start revision and the last reported revision, and all are
    /// eventually delivered (etcd: Reliable).
    WatchesAreReliable,
    /// The events of one revision are delivered together (etcd: Atomic).
    WatchesAreAtomic,
    /// A watcher that is notified of a revision has received all events up to it (etcd:
    /// Bookmarkable).
    WatchesAreBookmarked,
    /// A watcher is notified of a compaction if and only if its next revision was compacted.
    WatchesReportCompaction,
    /// A require-leader stream is closed or rejected only after five election timeouts without a
    /// leader.
    WatchesOutliveLeaders,
    /// A write that has not left its member when its call ends is never applied (etcd).
    NoAbandonedWrites,
    /// Requests that the index can serve read no values.
    NoUnneededValueReads,
    /// No lease expires within its TTL of the last acknowledged keep-alive.
    ///
    /// Across leaders, this is checked only within the allowed clock drift, with a tolerance of
    /// twice that drift.
    NoEarlyLeaseExpiry,
    /// Only a leader revokes expired leases, and only in its own term.
    LeasesExpireInLeaderTerm,
    /// All keys of a lease are deleted in one revision.
    AtomicLeaseRevocation,
    /// A new leader expires each lease after the remaining TTL of its last checkpoint.
    LeaseTtlPreserved,
    /// A request succeeds only with the required permissions, and is denied only without them.
    PermissionsAreEnforced,
    /// An alarm rejects exactly the commands that it restricts, on all members, until it is
    /// disarmed (etcd).
    AlarmsAreEnforced,
    /// A member accepts no membership change that leaves it without a healthy quorum, and rejects
    /// none in a healthy cluster (etcd).
    ChangesKeepQuorum,
    /// A learner is promoted automatically if and only if it keeps up with the leader (etcd).
    PromotionAwaitsCatchUp,
    /// A container or TTL node is deleted once it is due, and not before (ZooKeeper).
    NodesExpireWhenDue,
    /// A local session is valid only on its server, and becomes global exactly for an ephemeral
    /// node (ZooKeeper).
    LocalSessionsStayLocal,
    /// A read-only session exists only without a leader, cannot write, and sees all that its server
    /// has served (ZooKeeper).
    ReadOnlyModeIsSafe,
    /// The histories of an old and a re-bootstrapped cluster never mix, and data once stored on a
    /// quorum remains on some disk.
    HistoriesNeverMix,
    /// After the chaos phase, the healed core has a stable leader, serves all requests, and
    /// converges.
    Liveness,
    /// After a single fault, writes succeed again within a bound.
    RecoveryTime,
}

impl Invariant {
    /// The number that comments and failure reports cite; 0 for invariants without one.
    pub fn number(self) -> u8 {
        match self {
            Invariant::OneLeaderPerTerm => 1,
            Invariant::OneVotePerTerm => 2,
            Invariant::MonotonicState => 3,
            Invariant::LogMatching => 4,
            Invariant::LeaderAppendOnly => 5,
            Invariant::LeaderCompleteness => 6,
            Invariant::StateMachineSafety => 7,
            Invariant::SyncBeforeAck => 8,
            Invariant::CommitCurrentTermOnly => 9,
            Invariant::ResponsesAreDurable => 10,
            Invariant::ReadsAreFresh => 11,
            Invariant::LeaseHasOneLeader => 12,
            Invariant::ConfigurationsOverlap => 13,
            Invariant::LearnersRespondToVotes => 14,
            Invariant::NoDisruptiveTerms => 15,
            Invariant::CheckQuorum => 16,
            Invariant::SnapshotIntegrity => 17,
            Invariant::ProgressIsSound => 19,
            Invariant::NoCrash => 20,
            Invariant::AppliedOnce => 21,
            Invariant::AbstainAfterDataLoss => 22,
            Invariant::Linearizability
            | Invariant::WatchesAreOrdered
            | Invariant::WatchesAreUnique
            | Invariant::WatchesAreReliable
            | Invariant::WatchesAreAtomic
            | Invariant::WatchesAreBookmarked
            | Invariant::WatchesReportCompaction
            | Invariant::WatchesOutliveLeaders
            | Invariant::NoAbandonedWrites
            | Invariant::NoUnneededValueReads
            | Invariant::NoEarlyLeaseExpiry
            | Invariant::LeasesExpireInLeaderTerm
            | Invariant::AtomicLeaseRevocation
            | Invariant::LeaseTtlPreserved
            | Invariant::PermissionsAreEnforced
            | Invariant::AlarmsAreEnforced
            | Invariant::ChangesKeepQuorum
            | Invariant::PromotionAwaitsCatchUp
            | Invariant::NodesExpireWhenDue
            | Invariant::LocalSessionsStayLocal
            | Invariant::ReadOnlyModeIsSafe
            | Invariant::HistoriesNeverMix
            | Invariant::Liveness
            | Invariant::RecoveryTime
            | Invariant::MonotonicReads
            | Invariant::FifoClientOrder
            | Invariant::ReadsMatchTheirZxid
            | Invariant::WatchesPrecedeReplies
            | Invariant::NoEarlySessionExpiry
            | Invariant::OneLockHolder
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
    /// The violated invariant.
    pub invariant: Invariant,
    /// Human-readable description.
    pub detail: String,
    /// The seed of the run.
    pub seed: u64,
    /// Total protocol steps up to the violation.
    pub step: u64,
    /// The simulated time.
    pub time: Instant,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Violation { invariant, detail, seed, step, time } = self;
        write!(f, "seed {seed}: invariant {invariant} violated at step {step}, {time}: {detail}")
    }
}
