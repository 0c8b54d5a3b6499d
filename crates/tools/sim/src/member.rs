//! A simulated member: its process, and what survives the process.

use crate::checked_core::CheckedCore;
use crate::clock::Clock;
use crate::disk::SimDisk;
use crate::member_queues::MemberQueues;
use crate::system_under_test::{ArrivedSnapshot, Machine, SystemUnderTest};
use consensus::{Chance, Entry, FetchRecipient, Instant, Position, Snapshot, Ticket};
use replica::{ProtocolRunner, Replica};
use std::collections::VecDeque;
use std::time::Duration;
use storage::LogSchedule;

/// A member, whether its process runs or not.
pub(crate) struct Member<P: SystemUnderTest> {
    pub(crate) disk: SimDisk,
    pub(crate) clock: Clock,
    pub(crate) process: Option<Process<P>>,
    /// Counts the starts of its process.
    pub(crate) incarnation: u64,
    pub(crate) restart_policy: RestartPolicy,
    /// It has started before. On an empty disk it must not vote again.
    pub(crate) has_started: bool,
    /// Whether its process is paused, until when, and the events that wait for it.
    pub(crate) paused: bool,
    pub(crate) paused_until: Instant,
    pub(crate) backlog: VecDeque<crate::world::SimEvent<P>>,
    /// When its timer fires next.
    pub(crate) wake_at: Instant,
    /// The shortest and the longest time of a sync.
    pub(crate) sync_latency: (Duration, Duration),
    /// The next sync takes this much longer.
    pub(crate) next_sync_delay: Duration,
    /// How many more times it crashes right after its start.
    pub(crate) crash_loop: u32,
    /// The next recovery is interrupted.
    pub(crate) interrupt_recovery: bool,
    pub(crate) chance: Chance,
    /// Its log was damaged, and no leader has repaired it yet.
    pub(crate) damaged: bool,
    /// Some of its data was damaged, and it was not told. It may notice that at any time.
    pub(crate) silently_damaged: bool,
    /// Its disk was replaced by an empty one.
    pub(crate) wiped: bool,
    /// An operator has not started it yet, or has switched it off for good.
    pub(crate) switched_off: bool,
    /// How many timeouts it has handled at the same time.
    pub(crate) spins: u32,
}

impl<P: SystemUnderTest> Member<P> {
    /// Whether it keeps its synced data, and may vote.
    pub(crate) fn is_healthy(&self) -> bool {
        !self.wiped && !self.damaged && !self.silently_damaged && self.restart_policy == RestartPolicy::Restart
    }
}

/// Whether a stopped member is started again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RestartPolicy {
    /// It runs, or will be started again.
    Restart,
    /// It stays down for good.
    StayDown,
}

/// A running process: the protocol, the replica and their storage, as in the server.
pub(crate) struct Process<P: SystemUnderTest> {
    pub(crate) protocol: ProtocolRunner<CheckedCore<P>>,
    pub(crate) replica: Replica<Machine<P>, P::Codec>,
    pub(crate) queues: MemberQueues,
    pub(crate) store: P::Store,
    /// Jobs that the log's thread has not taken yet.
    pub(crate) log_jobs: VecDeque<LogJob<P>>,
    /// Chooses what it does next, as in the server.
    pub(crate) log_schedule: LogSchedule<LogJob<P>>,
    /// What the log's thread does now.
    pub(crate) log_thread: LogThreadState,
    /// Its own snapshot, and the chunks that are not written yet.
    pub(crate) saving: Option<(Snapshot, consensus::DetachedSnapshot)>,
    /// A snapshot that has arrived, and that the replica has not accepted or refused yet.
    pub(crate) arrived_snapshot: Option<ArrivedSnapshot<P>>,
}

impl<P: SystemUnderTest> Process<P> {
    /// When the first of its timers fires.
    pub(crate) fn deadline(&self) -> Instant {
        self.protocol.deadline().min(self.replica.deadline())
    }
}

/// A job for the log's thread. Jobs are done in order.
pub(crate) enum LogJob<P: SystemUnderTest> {
    /// Write, and sync together with other waiting writes.
    Persist(consensus::Persist),
    /// Install a snapshot that arrived, with the entries after it.
    Install(ArrivedSnapshot<P>, Vec<Entry>),
    /// Cut the log up to and including an index.
    Cut(u64),
}

/// What the log's thread does.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LogThreadState {
    /// It has no job.
    Idle,
    /// It was woken, and has not taken its jobs yet.
    Waking,
    /// It syncs all writes up to this ticket.
    Syncing(Ticket),
    /// It installs a snapshot.
    Installing,
}

/// A disk operation of a process has ended.
#[derive(Debug)]
pub(crate) enum DiskEvent {
    /// The log's thread takes its jobs.
    Wake,
    /// The current job of the log's thread is done.
    Synced,
    /// Old entries were read.
    Fetched(FetchRecipient, Vec<Entry>),
    /// A chunk of a snapshot is written.
    ChunkWritten(Position),
    /// All chunks of a snapshot are written: it must be synced and published.
    Publish(Snapshot),
}
