//! The settings of a Raft member.

use alloc::vec::Vec;
use consensus::{Configuration, NodeId, Position, Promise};
use core::time::Duration;

/// A member's settings. Those marked "cluster-wide" must be the same on every member.
#[derive(Clone, Debug)]
pub struct Config {
    /// The id of this member.
    pub id: NodeId,
    /// How often a leader sends heartbeats. etcd: 100 ms.
    pub heartbeat_interval: Duration,
    /// The base of the election timer. A follower that hears nothing from a leader stands for election after a random time between 1.35 and
    /// 1.75 times this (§5.2). etcd: 1000 ms.
    pub election_timeout: Duration,
    /// For tests only: a fixed election timer in place of the random one, to choose who stands first. Otherwise `None`: members with equal
    /// timers split the vote again and again.
    pub election_timer: Option<Duration>,
    /// Before an election, ask a quorum whether it could be won (Pre-Vote, thesis §9.6). On in etcd.
    pub pre_vote: bool,
    /// A leader steps down when it has heard from no quorum for an election timeout (Check Quorum). On in etcd.
    pub check_quorum: bool,
    /// A voter that has heard from a leader within the election timeout votes for nobody else (thesis §4.2.3). On in etcd, as a part of
    /// Check Quorum.
    pub vote_lease: bool,
    /// A follower stands for election at once when the driver reports that the leader's process is gone
    /// ([`LinkLoss::Refused`](consensus::LinkLoss::Refused)). Needs `pre_vote`. Has no effect with `lease_reads`.
    pub early_election: bool,
    /// Cluster-wide: a leader answers reads without asking a quorum, for as long as its lease lasts. This is correct only if no clock drifts
    /// by more than `clock_drift_per_mille`.
    pub lease_reads: bool,
    /// Cluster-wide: how much faster or slower than true time a clock may run, in thousandths. A larger value makes the read lease shorter.
    pub clock_drift_per_mille: u32,
    /// Set this when the member's disk has lost or damaged data that was synced. The member may then have voted, or confirmed entries, and not
    /// know it. So it counts in no quorum until its disk holds everything up to a commit index that a leader confirmed after this start.
    pub abstains: bool,
    /// The most bytes of entries in one message; a larger entry travels alone. etcd: 1 MiB.
    pub message_bytes_max: usize,
    /// The most appends on their way to one follower that it has not answered. etcd: 512.
    pub inflight_messages_max: usize,
    /// The most bytes of entries on their way to one follower that it has not answered.
    pub inflight_bytes_max: usize,
    /// The most bytes of entries kept in memory for followers. Older entries are read from the disk with `Output::Fetch`. The default equals
    /// `inflight_bytes_max`, so a follower that keeps up is served from memory. Of entries that no follower lacks, 1 MiB stays after each write.
    /// (etcd keeps at least 5000 entries, of any size.)
    pub cache_bytes_max: usize,
    /// How long the log after a snapshot is kept once the snapshot was delivered, so that its receiver can catch up. etcd: 30 s.
    pub catching_up: Duration,
    /// The most bytes of proposals that are not committed yet. At this limit `next()` is `None`.
    pub uncommitted_bytes_max: usize,
    /// The most bytes of entries in one `Output::Apply`; a larger entry comes alone.
    pub apply_bytes_max: usize,
    /// The mistake to make, for the proof of the prover.
    #[cfg(feature = "mutants")]
    pub mutant: Option<crate::Mutant>,
}

impl Config {
    /// etcd's settings, for member `id`.
    pub fn new(id: NodeId) -> Config {
        Config {
            id,
            heartbeat_interval: Duration::from_millis(100),
            election_timeout: Duration::from_millis(1000),
            election_timer: None,
            pre_vote: true,
            check_quorum: true,
            vote_lease: true,
            early_election: true,
            lease_reads: false,
            clock_drift_per_mille: 10,
            abstains: false,
            message_bytes_max: 1 << 20,
            inflight_messages_max: 512,
            inflight_bytes_max: 8 << 20,
            cache_bytes_max: 8 << 20,
            catching_up: Duration::from_secs(30),
            uncommitted_bytes_max: 64 << 20,
            apply_bytes_max: 1 << 20,
            #[cfg(feature = "mutants")]
            mutant: None,
        }
    }
}

/// The state that a member recovers from its disk at startup. All of it must be synced. The default, with a configuration, is a new member.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Recovered {
    /// The promise that was persisted last.
    pub promise: Promise,
    /// The position just before the log's first entry: [`Position::ZERO`], or where the log was cut.
    pub base: Position,
    /// The terms of the entries after `base`, as runs of entries with the same term: (index of the run's first entry, term). Both numbers
    /// ascend. A log of terms 1, 1, 1, 3 is `[(1, 1), (4, 3)]`.
    pub terms: Vec<(u64, u64)>,
    /// The index of the log's last entry; `base.index` if the log is empty.
    pub last: u64,
    /// The last entry that the state machine has applied and still holds after the restart. Never before `base`.
    pub applied: Position,
    /// The configuration in force at `applied`. If there are two, [`Joint::members`](crate::Joint::members), and
    /// [`Raft::resume_joint`](crate::Raft::resume_joint) comes next.
    pub configuration: Configuration,
}
