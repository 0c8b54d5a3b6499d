//! The settings of a ZooKeeper server, and the state that it recovers from disk.

use crate::ReconfigSetup;
use alloc::vec::Vec;
use consensus::{Configuration, Entry, NodeId, Position, Promise};
use core::time::Duration;

/// A server's settings.
#[derive(Clone, Debug)]
pub struct Config {
    /// The id of this server (`myid`).
    pub id: NodeId,
    /// All servers: voters, observers (`learners`), groups and weights.
    pub configuration: Configuration,
    /// Lists of servers that this server used before this start and that may still count: what
    /// [`Zab::earlier_lists`](crate::Zab::earlier_lists) returned last, and the `configuration` of the last start if it was another one. Empty if
    /// the list has never changed.
    pub earlier: Vec<Configuration>,
    /// The version of the configuration; 0 if it has never changed. A learner tells it to its leader. A Java leader turns away a learner with a
    /// later version than its own.
    pub configuration_version: u64,
    /// Lets transactions change the list of servers. Then `configuration` and `configuration_version` say nothing, and `earlier` must be empty.
    /// `None`: the list is what each server was started with. zoo.cfg: reconfigEnabled.
    pub reconfiguration: Option<ReconfigSetup>,
    /// The unit of `init_limit` and `sync_limit`. zoo.cfg: tickTime.
    pub tick: Duration,
    /// How many ticks each step may take that brings a leader and its learners from the election to the first proposal. zoo.cfg: initLimit.
    pub init_limit: u32,
    /// How many ticks a leader or a learner may be silent, or a proposal may wait for its acknowledgement, before the other side closes the
    /// link. zoo.cfg: syncLimit.
    pub sync_limit: u32,
    /// How long a server waits for a better vote once a majority votes as it does. ZooKeeper: 200 ms.
    pub finalize_wait: Duration,
    /// Whether that wait ends early when no voter is left that could have a better vote.
    pub early_finalize: bool,
    /// A server that looks for a leader repeats its vote after this time without news, then after twice this time, and so on.
    /// `zookeeper.fastleader.minNotificationInterval`.
    pub notification_interval_min: Duration,
    /// The longest time between two repetitions. `zookeeper.fastleader.maxNotificationInterval`.
    pub notification_interval_max: Duration,
    /// An observer that lost its leader looks for another one after a random time below this.
    /// `zookeeper.observer.election.DelayMs`.
    pub observer_election_delay: Duration,
    /// How long a learner waits between two attempts to connect to its leader. `zookeeper.leaderConnectDelayDuringRetryMs`.
    pub connect_retry: Duration,
    /// How many attempts it makes. ZooKeeper: 5. All attempts together take `connect_retry` × `connect_attempts`. For as long a server that is
    /// still in the election keeps the link of a learner that takes it for the leader, and a new leader waits for a quorum if a voter
    /// looks elsewhere.
    pub connect_attempts: u32,
    /// The most bytes of entries kept in memory for learners. Older entries are read from the disk with `Output::Fetch`. (Java keeps 500
    /// entries.)
    pub history_bytes_max: usize,
    /// About how many bytes of old entries one `Output::Fetch` asks for.
    pub fetch_bytes_max: usize,
    /// The most bytes of proposals that a learner may leave without an acknowledgement. Above this the leader closes its link. The learner
    /// connects again and gets what it lacks in pieces. If the learner itself forwards much of the load, `next()` is `None` shortly before the limit.
    pub inflight_bytes_max: usize,
    /// The most bytes of proposals that are not committed yet. At this limit `next()` is `None`.
    pub uncommitted_bytes_max: usize,
    /// The most bytes of entries in one `Output::Apply`; a larger entry comes alone.
    pub apply_bytes_max: usize,
    /// The most transactions of one epoch; then the leader steps down, and an election begins the next epoch. The counter of a zxid has 32 bits,
    /// and the default leaves room in it for the last batch of proposals.
    pub epoch_entries_max: u64,
    /// For a single server that no other ever follows: it goes on in its epoch after a restart, in place of beginning a new one, so that its
    /// zxids count on. Java's standalone server does the same. Off by default.
    pub goes_on: bool,
    /// The mistake to make, for the proof of the prover.
    #[cfg(feature = "mutants")]
    pub mutant: Option<crate::Mutant>,
}

impl Config {
    /// ZooKeeper's settings for server `id`, with the limits of its sample configuration.
    pub fn new(id: NodeId, configuration: Configuration) -> Config {
        Config {
            id,
            configuration,
            earlier: Vec::new(),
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
            goes_on: false,
            #[cfg(feature = "mutants")]
            mutant: None,
        }
    }

    /// How long discovery and synchronization may take.
    pub(crate) fn init_time(&self) -> Duration {
        self.tick * self.init_limit
    }

    /// How long silence may last.
    pub(crate) fn sync_time(&self) -> Duration {
        self.tick * self.sync_limit
    }

    /// How long a learner that connected too early is kept waiting, and how long a new leader waits before it gives way.
    pub(crate) fn patience(&self) -> Duration {
        self.connect_retry * self.connect_attempts
    }
}

/// The state that a server recovers from its disk at startup. All of it must be synced. The default is a new server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Recovered {
    /// The promise that was persisted last: acceptedEpoch in `epoch`, currentEpoch in `current`. The other fields are not used.
    pub promise: Promise,
    /// The last transaction that the newest snapshot covers; [`Position::ZERO`] without a snapshot. The state machine starts with that snapshot:
    /// all later transactions are applied anew.
    pub snapshot: Position,
    /// The last transaction in the log or in the snapshot, whichever is later.
    pub last: Position,
    /// The newest entries of the log, without gaps, up to `last`. As many as are in memory already; it may be none.
    pub tail: Vec<Entry>,
    /// The position just before `tail`: that of the entry there in the log, or else of the snapshot. `last` if `tail` is empty.
    pub before: Position,
    /// False for an empty database that may have lost its data. Such a server neither votes nor leads until a leader has brought it up to date
    /// (`zookeeper.db.autocreate=false`).
    pub trusted: bool,
}

impl Default for Recovered {
    /// A new server.
    fn default() -> Recovered {
        Recovered {
            promise: Promise::default(),
            snapshot: Position::ZERO,
            last: Position::ZERO,
            tail: Vec::new(),
            before: Position::ZERO,
            trusted: true,
        }
    }
}
