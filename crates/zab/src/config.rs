//! The settings of a ZooKeeper server, and the state that it recovers from disk.

use crate::ReconfigSetup;
use alloc::vec::Vec;
use consensus::{Configuration, Entry, HardState, NodeId, Position};
use core::time::Duration;

/// A server's settings.
#[derive(Clone, Debug)]
pub struct Config {
    /// The id of this server (`myid`).
    pub id: NodeId,
    /// All servers: voters, observers (`learners`), groups and weights.
    pub configuration: Configuration,
    /// Previous server lists that may still apply to quorums: the last result of
    /// [`Zab::previous_configurations`](crate::Zab::previous_configurations), plus the previous
    /// run's `configuration` if it differs. Empty if the membership has never changed.
    pub previous_configurations: Vec<Configuration>,
    /// The configuration version, or 0 if it has never changed. Learners send it to the leader. A
    /// Java leader rejects a learner with a newer version.
    pub configuration_version: u64,
    /// Enables dynamic reconfiguration. If set, `configuration` and `configuration_version` are
    /// ignored and `previous_configurations` must be empty. If `None`, the membership is fixed at
    /// startup. zoo.cfg: reconfigEnabled.
    pub reconfiguration: Option<ReconfigSetup>,
    /// The unit of `init_limit` and `sync_limit`. zoo.cfg: tickTime.
    pub tick: Duration,
    /// Timeout, in ticks, for each phase of discovery and synchronization. zoo.cfg: initLimit.
    pub init_limit: u32,
    /// Timeout, in ticks, after which an idle peer or an unacknowledged proposal causes a
    /// disconnect. zoo.cfg: syncLimit.
    pub sync_limit: u32,
    /// Time to wait for a better vote after a quorum agrees. ZooKeeper: 200 ms.
    pub finalize_wait: Duration,
    /// Whether to end `finalize_wait` early when no remaining voter could send a better vote.
    pub early_finalize: bool,
    /// Initial interval for resending a vote during an election. Doubles after each resend.
    /// `zookeeper.fastleader.minNotificationInterval`.
    pub notification_interval_min: Duration,
    /// Maximum interval for resending a vote. `zookeeper.fastleader.maxNotificationInterval`.
    pub notification_interval_max: Duration,
    /// Maximum random delay before an observer that lost its leader starts an election.
    /// `zookeeper.observer.election.DelayMs`.
    pub observer_election_delay: Duration,
    /// Delay between a learner's attempts to connect to the leader.
    /// `zookeeper.leaderConnectDelayDuringRetryMs`.
    pub connect_retry: Duration,
    /// Maximum number of attempts to connect to the leader, unless it [runs
    /// Java](crate::Zab::set_peer_is_java). ZooKeeper: 5.
    ///
    /// `connect_retry` × `connect_attempts` also limits how long a LOOKING server keeps an early
    /// learner connected, and how long a new leader waits for a quorum while a voter is looking for
    /// another leader.
    pub connect_attempts: u32,
    /// Maximum size of the entries cached in memory for learners. Older entries are read with
    /// `Output::Fetch`. (Java caches 500 entries.)
    pub history_bytes_max: usize,
    /// Approximate maximum size of one `Output::Fetch`.
    pub fetch_bytes_max: usize,
    /// Maximum size of a learner's unacknowledged proposals. Above it, the leader disconnects the
    /// learner, which reconnects and catches up in chunks. If that learner forwards much of the
    /// write load, `next()` returns `None` shortly before the limit.
    pub inflight_bytes_max: usize,
    /// Maximum size of uncommitted proposals. At this limit `next()` returns `None`.
    pub uncommitted_bytes_max: usize,
    /// Maximum size of the entries in one `Output::Apply`. A larger entry is delivered alone.
    pub apply_bytes_max: usize,
    /// Maximum number of transactions per epoch. At this limit the leader steps down to force a new
    /// epoch. The default leaves room for a final batch in the 32-bit zxid counter.
    pub epoch_entries_max: u64,
    /// Keeps the epoch across restarts so that zxids stay consecutive, as in Java's standalone
    /// mode. Only for a single server that never has learners. Off by default.
    pub standalone: bool,
}

impl Config {
    /// ZooKeeper's settings for server `id`, with the limits of its sample configuration.
    pub fn new(id: NodeId, configuration: Configuration) -> Config {
        Config {
            id,
            configuration,
            previous_configurations: Vec::new(),
            configuration_version: 0,
            reconfiguration: None,
            tick: Duration::from_millis(2000),
            init_limit: 10,
            sync_limit: 5,
            finalize_wait: Duration::from_millis(200),
            early_finalize: true,
            notification_interval_min: Duration::from_millis(200),
            notification_interval_max: Duration::from_secs(60),
            observer_election_delay: Duration::from_millis(200),
            connect_retry: Duration::from_millis(100),
            connect_attempts: 5,
            history_bytes_max: 2 << 20,
            fetch_bytes_max: 1 << 20,
            inflight_bytes_max: 128 << 20,
            uncommitted_bytes_max: 64 << 20,
            apply_bytes_max: 1 << 20,
            epoch_entries_max: 0xffff_ffff - (1 << 18),
            standalone: false,
        }
    }

    /// Timeout for discovery and synchronization (initLimit).
    pub(crate) fn init_timeout(&self) -> Duration {
        self.tick * self.init_limit
    }

    /// Timeout for an unresponsive peer (syncLimit).
    pub(crate) fn sync_timeout(&self) -> Duration {
        self.tick * self.sync_limit
    }

    /// Interval between heartbeats: 100 ms, or more if `tick` exceeds 2 s.
    pub(crate) fn heartbeat_interval(&self) -> Duration {
        (self.tick / 20).max(Duration::from_millis(100))
    }

    /// Scales a limit for the silence of a process that may only be paused, so that it stays near a
    /// fifth of a raised syncLimit.
    pub(crate) fn scale_for_sync_limit(&self, count: u32) -> u32 {
        let percent = self.sync_timeout().as_millis() / self.heartbeat_interval().as_millis();
        u32::try_from(u128::from(count) * percent.max(100) / 100).unwrap_or(u32::MAX)
    }

    /// Interval between polls. Exceeds Java's finalize wait, which each notification restarts.
    pub(crate) fn poll_interval(&self) -> Duration {
        self.heartbeat_interval() * 5 / 2
    }

    /// Time for which an early learner stays connected, and for which a contested new leader waits
    /// for a quorum.
    pub(crate) fn connect_timeout(&self) -> Duration {
        (self.connect_retry * self.connect_attempts).max(self.tick / 4)
    }
}

/// The state that a server recovers from its disk at startup. All of it must be synced. The default
/// is a new server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Recovered {
    /// The last persisted hard state: acceptedEpoch in `epoch`, currentEpoch in `current`. The
    /// other fields are unused.
    pub hard_state: HardState,
    /// The last transaction in the newest snapshot, or [`Position::ZERO`] if there is none. The
    /// state machine starts from that snapshot, and later transactions are reapplied.
    pub snapshot: Position,
    /// The last transaction in the log or in the snapshot, whichever is later.
    pub last: Position,
    /// A contiguous suffix of the log that ends at `last`. Pass the entries that are already in
    /// memory; may be empty.
    pub tail: Vec<Entry>,
    /// The position of the entry or snapshot that precedes `tail`. Equals `last` if `tail` is
    /// empty.
    pub before: Position,
    /// False for an empty database that may have lost its data. Such a server neither votes nor
    /// leads until it has synchronized with a leader (`zookeeper.db.autocreate=false`).
    pub trusted: bool,
}

impl Default for Recovered {
    fn default() -> Recovered {
        Recovered {
            hard_state: HardState::default(),
            snapshot: Position::ZERO,
            last: Position::ZERO,
            tail: Vec::new(),
            before: Position::ZERO,
            trusted: true,
        }
    }
}
