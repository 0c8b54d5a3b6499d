//! The settings of a Raft member.

use alloc::vec::Vec;
use consensus::{Configuration, HardState, NodeId, Position};
use core::time::Duration;

/// A member's settings. Those marked "cluster-wide" must be the same on every member.
#[derive(Clone, Debug)]
pub struct Config {
    /// The id of this member.
    pub id: NodeId,
    /// Interval between the leader's heartbeats. etcd: 100 ms.
    pub heartbeat_interval: Duration,
    /// Base of the election timer. A follower without leader contact campaigns after a random 1.35
    /// to 1.75 times this duration (§5.2), or 1 to 2 times after repeated split votes. etcd: 1000
    /// ms.
    pub election_timeout: Duration,
    /// For tests only: replaces the randomized election timer, to control which member campaigns
    /// first. Leave it `None` otherwise, because equal timers repeatedly split the vote.
    pub election_timer: Option<Duration>,
    /// The lowest term in which a member with an empty log campaigns, and thus the lowest term of a
    /// new cluster. Terms need only increase (Raft §5.1). Those that serve as fencing tokens must
    /// exceed the terms of an earlier cluster. Default: 1.
    pub first_term: u64,
    /// Enables Pre-Vote: a member checks that it could win before it starts an election (thesis
    /// §9.6). Enabled in etcd.
    pub pre_vote: bool,
    /// Enables Check Quorum: a leader steps down after an election timeout without contact with a
    /// quorum, or after 1.75 if the network has been losing packets. Enabled in etcd. Unlike in
    /// etcd, a leader also steps down if a quorum responds only to its heartbeats, or only to its
    /// appends.
    pub check_quorum: bool,
    /// A voter grants no votes within an election timeout of its last leader contact (thesis
    /// §4.2.3). Enabled in etcd as part of Check Quorum.
    pub vote_lease: bool,
    /// A follower campaigns immediately when the driver reports that the leader's process has
    /// exited ([`LinkLoss::Refused`](consensus::LinkLoss::Refused)) or
    /// [suspects](consensus::Consensus::suspect_leader) the leader. A leader that lost its quorum
    /// campaigns as soon as a follower responds again, which ends its vote lease. Requires
    /// `pre_vote`. Has no effect with `lease_reads`.
    pub early_election: bool,
    /// Cluster-wide: a leader serves reads without a quorum round trip while its lease is valid.
    /// This is correct only if no clock drifts by more than `clock_drift_per_mille`.
    pub lease_reads: bool,
    /// Cluster-wide: maximum clock drift in either direction, in thousandths. A larger value
    /// shortens the read lease.
    pub clock_drift_per_mille: u32,
    /// Set this if synced data was lost or corrupted, so that the member may have forgotten votes
    /// or acknowledged entries. It then stays out of all quorums until its log is durable up to a
    /// commit index that a leader confirmed after this start.
    pub abstains: bool,
    /// Maximum entry bytes per message. A larger entry is sent alone. etcd: 1 MiB.
    pub message_bytes_max: usize,
    /// Maximum number of unacknowledged appends per follower. etcd: 512.
    pub inflight_messages_max: usize,
    /// Maximum unacknowledged entry bytes per follower.
    pub inflight_bytes_max: usize,
    /// Maximum entry bytes cached for followers. Older entries are read from disk with
    /// `Output::Fetch`. The default equals `inflight_bytes_max`, so a follower that keeps up is
    /// served from memory. Entries that all followers have are trimmed to 1 MiB after each write.
    /// (etcd keeps at least 5000 entries, of any size.)
    pub cache_bytes_max: usize,
    /// Time to retain the log after a follower has installed a snapshot, so that it can catch up.
    /// etcd: 30 s from the delivery.
    pub catch_up_timeout: Duration,
    /// Maximum bytes of uncommitted proposals. At this limit `next()` is `None`.
    pub uncommitted_bytes_max: usize,
    /// Maximum entry bytes per `Output::Apply`. A larger entry is applied alone.
    pub apply_bytes_max: usize,
}

impl Config {
    /// Returns etcd's default settings for member `id`.
    pub fn new(id: NodeId) -> Config {
        Config {
            id,
            heartbeat_interval: Duration::from_millis(100),
            election_timeout: Duration::from_millis(1000),
            election_timer: None,
            first_term: 1,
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
            catch_up_timeout: Duration::from_secs(30),
            uncommitted_bytes_max: 64 << 20,
            apply_bytes_max: 1 << 20,
        }
    }
}

/// The state that a member recovers from its disk at startup. All of it must be synced. The
/// default, with a configuration, is a new member.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Recovered {
    /// The last persisted hard state.
    pub hard_state: HardState,
    /// The position just before the log's first entry: [`Position::ZERO`], or the last compacted
    /// entry.
    pub base: Position,
    /// The terms of the entries after `base`, as runs of entries with the same term: (index of the
    /// run's first entry, term). Both numbers ascend. A log of terms 1, 1, 1, 3 is
    /// `[(1, 1), (4, 3)]`.
    pub terms: Vec<(u64, u64)>,
    /// The index of the log's last entry; `base.index` if the log is empty.
    pub last: u64,
    /// The last entry that the state machine has applied and still holds after the restart. Never
    /// before `base`.
    pub applied: Position,
    /// The configuration as of `applied`. For a joint configuration, pass
    /// [`Joint::members`](crate::Joint::members) and then call
    /// [`Raft::resume_joint`](crate::Raft::resume_joint).
    pub configuration: Configuration,
}
