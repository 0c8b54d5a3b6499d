//! A simulated member: its process and the state that outlives it.

use crate::clock::Clock;
use crate::disk::SimDisk;
use crate::disk_space::DiskSpace;
use crate::member_queues::MemberQueues;
use crate::system_under_test::{Machine, ReceivedSnapshot, SystemUnderTest};
use crate::world::SimEvent;
use checker::CheckedCore;
use consensus::{Entry, FetchRecipient, Instant, Position, Rng, Snapshot, Ticket};
use replica::{ProtocolLoop, Replica, Shutdown};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use storage::LogSchedule;

/// A running or stopped member.
pub(crate) struct Member<P: SystemUnderTest> {
    pub(crate) disk: SimDisk,
    pub(crate) space: DiskSpace,
    pub(crate) clock: Clock,
    pub(crate) process: Option<Process<P>>,
    /// Number of process starts.
    pub(crate) incarnation: u64,
    pub(crate) restart_policy: RestartPolicy,
    /// Whether the member has ever started. If so, it must not vote with an empty disk.
    pub(crate) has_started: bool,
    /// While the process is paused, its events are queued in `backlog`.
    pub(crate) paused: bool,
    pub(crate) paused_until: Instant,
    pub(crate) backlog: VecDeque<SimEvent<P>>,
    /// Time of the next timer event.
    pub(crate) wake_at: Instant,
    /// Minimum and maximum sync latency.
    pub(crate) sync_latency: (Duration, Duration),
    /// Extra latency of the next sync.
    pub(crate) next_sync_delay: Duration,
    /// Extra latency of the next log read.
    pub(crate) next_read_delay: Duration,
    /// Remaining crashes in the current crash loop.
    pub(crate) crash_loop: u32,
    /// Whether to crash during the next recovery.
    pub(crate) interrupt_recovery: bool,
    pub(crate) rng: Rng,
    /// The log is corrupt, and no leader has repaired it yet.
    pub(crate) corrupt: bool,
    /// The data file is corrupt, and has not been replaced yet. The member may detect this at any
    /// time.
    pub(crate) silently_corrupt: bool,
    pub(crate) wiped: bool,
    /// The disk was put back to a copy. Once the member notices, it counts as `corrupt` instead.
    pub(crate) reverted: bool,
    /// The operator has not started the member yet, or has decommissioned it.
    pub(crate) out_of_service: bool,
    /// Number of back-to-back timeouts handled.
    pub(crate) spins: u32,
    /// The clients' write calls whose timeout has not expired yet, by operation number.
    pub(crate) write_calls: BTreeMap<u64, replica::CallGuard>,
}

impl<P: SystemUnderTest> Member<P> {
    /// Whether the member has all its synced data and may vote.
    pub(crate) fn is_healthy(&self) -> bool {
        !self.wiped
            && !self.reverted
            && !self.corrupt
            && !self.silently_corrupt
            && self.restart_policy == RestartPolicy::Restart
    }

    /// Takes the oldest event that backpressure has delayed, if the process reads it now.
    pub(crate) fn next_unread(&mut self) -> Option<SimEvent<P>> {
        self.process
            .as_mut()
            .filter(|process| !process.has_backpressure && !self.paused)?
            .unread
            .pop_front()
    }
}

/// Whether a stopped member is started again.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RestartPolicy {
    Restart,
    StayDown,
}

/// A running process: the protocol, the replica and their storage, as in the server.
pub(crate) struct Process<P: SystemUnderTest> {
    pub(crate) protocol: ProtocolLoop<CheckedCore<P::Rules>>,
    /// While the protocol reads nothing from its peers, their events wait in `unread`.
    pub(crate) has_backpressure: bool,
    pub(crate) unread: VecDeque<SimEvent<P>>,
    pub(crate) shutdown: Option<Shutdown>,
    pub(crate) replica: Replica<Machine<P>, P::Codec>,
    pub(crate) queues: MemberQueues,
    pub(crate) store: P::Store,
    /// Jobs queued for the log thread.
    pub(crate) log_jobs: VecDeque<LogJob<P>>,
    /// The server's scheduler for the log thread.
    pub(crate) log_schedule: LogSchedule<LogJob<P>>,
    pub(crate) log_thread: LogThreadState,
    /// The local snapshot being saved, and its remaining chunks.
    pub(crate) saving: Option<(Snapshot, consensus::DetachedSnapshot)>,
    /// A received snapshot that the replica has not yet accepted or rejected.
    pub(crate) received_snapshot: Option<ReceivedSnapshot<P>>,
}

impl<P: SystemUnderTest> Process<P> {
    /// The earliest timer deadline.
    pub(crate) fn deadline(&self) -> Instant {
        self.protocol.deadline().min(self.replica.deadline())
    }
}

/// A job for the log thread. Jobs run in order.
pub(crate) enum LogJob<P: SystemUnderTest> {
    /// Write, and sync together with other waiting writes.
    Persist(consensus::Persist),
    /// Install a received snapshot and the entries that follow it.
    Install(ReceivedSnapshot<P>, Vec<Entry>),
    /// Compact the log up to and including this index.
    Compact(u64),
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LogThreadState {
    Idle,
    /// Woken, but has not dequeued its jobs yet.
    Waking,
    /// Syncing all writes up to this ticket.
    Syncing(Ticket),
    /// Installing a snapshot.
    Installing,
}

/// Completion of a disk operation.
#[derive(Debug)]
pub(crate) enum DiskEvent {
    /// The log thread dequeues its jobs.
    Wake,
    /// The log thread has finished its current job.
    Synced,
    /// Old entries were read.
    Fetched(FetchRecipient, Vec<Entry>),
    /// A chunk of a snapshot is written.
    ChunkWritten(Position),
    /// All chunks of a snapshot are written: it must be synced and published.
    Publish(Snapshot),
}
