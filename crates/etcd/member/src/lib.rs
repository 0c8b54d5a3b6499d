//! The logic of an etcd member: the order of each [`iteration`] of the replica's loop, the
//! housekeeping in it, and the filtering of peer messages. This crate has no IO and no clock: a
//! [`HousekeepingExecutor`] executes the [`HousekeepingEffect`]s.
//!
//! ```text
//!   events ──▶ Replica ──▶ publish a read view (Publisher) ──▶ execute effects
//!                 │
//!                 ▼            Housekeeping::run_iteration
//!              watches         deliver applied events to watchers
//!              sweeper         free some compacted versions, start checksums
//!              flusher         write changes to the data file when a flush is due
//! ```
//!
//! The order matters: watchers must read events before the sweeper frees them. A failed read of the
//! data file ends the iteration before the effects of its step are emitted.
//!
//! The crate also makes the decisions that precede a request: [`MembershipCheck`],
//! [`AutoPromotion`], [`SharedReadIndex`], [`RenewedBatch`], [`WriteQueue`], [`CandidateKey`],
//! [`TokenGrace`] and [`SpaceView`].

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

mod candidate;
mod flusher;
mod impairment;
pub mod iteration;
mod leaderless;
mod learner_limit;
mod link;
mod membership;
mod options;
mod overload;
mod peers;
mod promotion;
mod publisher;
mod read_index;
mod rejected_appends;
mod renewal;
mod restored;
mod snapshot_search;
mod space;
mod startup;
mod stream_silence;
mod survivor;
mod sweeper;
#[cfg(test)]
mod testing;
mod token_grace;
mod watchers;

pub use candidate::{Candidate, CandidateKey};
pub use impairment::{ImpairmentDetector, Symptoms};
pub use leaderless::{closes_require_leader_streams, leaderless_timeout};
pub use learner_limit::LearnerLimit;
pub use link::{LinkState, SinglePeerLinkTracker};
pub use membership::MembershipCheck;
pub use options::Options;
pub use overload::{DequeuedWrite, WriteQueue, overload_retry_delay};
pub use peers::{ClusterKind, PeerKind, PeerKinds};
pub use promotion::{AutoPromotion, LearnerProgress, PendingPromotion, PromotionAction};
pub use publisher::Publisher;
pub use read_index::{ReadIndexRequest, SharedReadIndex};
pub use rejected_appends::RejectedAppends;
pub use renewal::{RENEW_SEPARATELY, RenewedBatch};
pub use restored::{RestoreAction, restore_action};
pub use snapshot_search::{SearchAction, SnapshotSearch};
pub use space::{SpaceAction, SpaceView, StorageCondition, TransferBackoff};
pub use startup::{Startup, StartupState};
pub use stream_silence::{STREAM_IDLE_TIMEOUT, StreamSilence};
pub use survivor::others_may_have_quorum;
pub use sweeper::{ChecksumScope, HashJob};
pub use token_grace::TokenGrace;
pub use watchers::WatchStreamRequest;

use alloc::vec::Vec;
use consensus::{Instant, Position, Snapshot, StateMachine};
use flusher::Flusher;
use keyspace::{
    FlushBatch, HashKv, Keyspace, KeyspaceResult, Page, PageRequest, ReadError, StreamId,
    ValueStore, WatchDispatcher, WatchResponse,
};
use replica::{Codec, Replica, RequestResult, RequestToken};
use sweeper::Sweeper;
use watchers::Watchers;

/// A state machine that is or contains an etcd keyspace.
pub trait HasKeyspace: StateMachine {
    /// The store for the keyspace's values.
    type Values: ValueStore;

    /// Returns the keyspace.
    fn keyspace(&self) -> &Keyspace<Self::Values>;
    /// Returns the keyspace for housekeeping, which must not change replicated state.
    fn keyspace_mut(&mut self) -> &mut Keyspace<Self::Values>;
}

impl<V: ValueStore> HasKeyspace for Keyspace<V> {
    type Values = V;

    fn keyspace(&self) -> &Keyspace<V> {
        self
    }

    fn keyspace_mut(&mut self) -> &mut Keyspace<V> {
        self
    }
}

/// A task for the driver.
#[derive(Debug)]
pub enum HousekeepingEffect {
    /// Respond to the stream's oldest pending request. `None` completes a request that has no
    /// response.
    Reply(StreamId, Option<WatchResponse>),
    /// Send an unsolicited response, such as events, to a stream.
    Notify(StreamId, WatchResponse),
    /// Read a page of history from a read view, and pass it to [`Housekeeping::on_page`].
    Read(DataFileId, PageRequest),
    /// Send [`replica::ProtocolCommand::AwaitSync`] to the protocol.
    AwaitSync(Position),
    /// Write the batch to the data file, then call [`Housekeeping::on_flushed`].
    Flush(DataFileId, FlushBatch),
    /// Compute a checksum over a read view and pass it to [`Housekeeping::on_hashed`].
    Hash(DataFileId, HashJob),
    /// Respond to a request.
    Respond(RequestToken, RequestResult<KeyspaceResult>),
}

/// Identifies a data file by the number of times that the file was replaced.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct DataFileId(pub u64);

/// Executes housekeeping effects.
pub trait HousekeepingExecutor<V: ValueStore> {
    /// Executes an effect, possibly asynchronously.
    fn execute(&mut self, machine: &Keyspace<V>, effect: HousekeepingEffect);

    /// Returns the maximum number of background steps for this iteration. `busy` is true if clients
    /// or peers were served since the last call.
    fn budget(&mut self, busy: bool) -> usize;

    /// Records the number of steps performed.
    fn record_steps(&mut self, steps: usize);

    /// Whether a caller is still waiting for the response to this request.
    fn has_waiter(&self, token: RequestToken) -> bool;
}

/// The data file is unreadable. The member must stop, because its responses could be wrong.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct UnreadableDataFile;

/// The member's state outside the replica. A `Proof` attests that a flush is durable in the data
/// file.
#[derive(Debug)]
pub struct Housekeeping<Proof> {
    watchers: Watchers,
    sweeper: Sweeper,
    flusher: Flusher<Proof>,
    /// The flush that waits for the log. At startup, the log must contain the data file's position.
    unsynced_flush: Option<FlushBatch>,
    /// Requests waiting for the data file to be durable up to an index.
    durability_waiters: Vec<(u64, RequestToken)>,
    file: DataFileId,
}

impl<Proof: Copy> Housekeeping<Proof> {
    /// Creates the state for a data file that is durable up to `applied`.
    pub fn new(
        watches: WatchDispatcher,
        applied: Position,
        options: Options,
    ) -> Housekeeping<Proof> {
        Housekeeping {
            watchers: Watchers::new(watches),
            sweeper: Sweeper::new(options.step_size),
            flusher: Flusher::new(applied, options),
            unsynced_flush: None,
            durability_waiters: Vec::new(),
            file: DataFileId::default(),
        }
    }

    /// Runs housekeeping. Call it after each replica iteration, once the replica's effects are
    /// executed. `busy` is true if the iteration served a client or peer.
    pub fn run_iteration<M: HasKeyspace, K: Codec<Machine = M>>(
        &mut self,
        now: Instant,
        busy: bool,
        replica: &mut Replica<M, K>,
        driver: &mut impl HousekeepingExecutor<M::Values>,
    ) -> Result<(), UnreadableDataFile> {
        self.watchers.run_iteration(now, replica.machine().keyspace());
        check_readable(replica.machine().keyspace())?;
        self.watchers.emit_effects(self.file, replica.machine().keyspace(), driver);

        let has_capacity = self.flusher.has_capacity(replica.machine().keyspace());
        self.sweeper.run_iteration(
            now,
            busy,
            has_capacity,
            replica.machine_mut().keyspace_mut(),
            driver,
        );
        check_readable(replica.machine().keyspace())?;
        self.sweeper.emit_effects(self.file, replica.machine().keyspace(), driver);

        self.flush(now, replica, driver);
        Ok(())
    }

    /// Starts a flush if one is due, and responds to the waiters whose data is durable.
    fn flush<M: HasKeyspace, K: Codec<Machine = M>>(
        &mut self,
        now: Instant,
        replica: &mut Replica<M, K>,
        driver: &mut impl HousekeepingExecutor<M::Values>,
    ) {
        let has_waiters = !self.durability_waiters.is_empty() || self.sweeper.has_flush_waiters();
        if self.flusher.is_due(now, replica.machine().keyspace(), has_waiters) {
            let snapshot = replica.snapshot_metadata();
            if snapshot.position > replica.durable() {
                driver.execute(
                    replica.machine().keyspace(),
                    HousekeepingEffect::AwaitSync(snapshot.position),
                );
            }
            self.unsynced_flush =
                Some(self.flusher.begin(snapshot, replica.machine_mut().keyspace_mut()));
        }

        // The data file must not get ahead of the log, so a flush waits until the log has synced
        // its entries.
        if let Some(flush) = self.unsynced_flush.take_if(|flush| flush.applied <= replica.durable())
        {
            driver
                .execute(replica.machine().keyspace(), HousekeepingEffect::Flush(self.file, flush));
        }

        if !has_waiters {
            return;
        }
        let machine = replica.machine().keyspace();
        let applied = machine.applied();
        let durable = self.flusher.durable().index;
        self.sweeper.respond_to_flush_waiters(self.flusher.is_clean(machine), machine, driver);
        for (_, token) in self.durability_waiters.extract_if(.., |(index, _)| *index <= durable) {
            driver.execute(machine, HousekeepingEffect::Respond(token, done_response(applied)));
        }
    }

    /// Returns the time by which the next iteration must run.
    pub fn deadline(&self) -> Instant {
        self.watchers.deadline().min(self.sweeper.deadline()).min(self.flusher.deadline())
    }

    /// Returns the watch dispatcher.
    pub fn watches(&self) -> &WatchDispatcher {
        self.watchers.watches()
    }

    /// Queues a watch stream request for the next iteration.
    pub fn on_stream(&mut self, stream: StreamId, request: WatchStreamRequest) {
        self.watchers.on_request(stream, request);
    }

    /// Like [`WatchStreamRequest::Consumed`], but takes effect before the next iteration delivers
    /// events. While all watchers are synced, it therefore needs no iteration of its own.
    pub fn on_stream_consumed(&mut self, stream: StreamId, bytes: usize) {
        self.watchers.on_consumed(stream, bytes);
    }

    /// Completes a [`HousekeepingEffect::Read`].
    pub fn on_page(&mut self, file: DataFileId, page: Result<Page, ReadError>) {
        self.watchers.on_page(page.ok().filter(|_| file == self.file));
    }

    /// Completes a [`HousekeepingEffect::Hash`]. The next iteration sends the response.
    pub fn on_hashed<V: ValueStore>(
        &mut self,
        file: DataFileId,
        job: HashJob,
        hash: HashKv,
        machine: &mut Keyspace<V>,
    ) {
        if file == self.file {
            self.sweeper.on_hashed(job, hash, machine);
        }
    }

    /// Records that `file` is durable up to `position`. Returns the snapshot, if any, to report
    /// with [`replica::Event::Durable`].
    pub fn on_flushed<V: ValueStore>(
        &mut self,
        file: DataFileId,
        position: Position,
        proof: Proof,
        machine: &mut Keyspace<V>,
    ) -> Option<Snapshot> {
        if file != self.file {
            // A peer's snapshot has replaced that file.
            return None;
        }
        self.sweeper.on_flushed();
        self.flusher.on_flushed(position, proof, machine)
    }

    /// Returns the proof of the latest durable flush, for log compaction.
    pub fn latest_proof(&self) -> Option<Proof> {
        self.flusher.latest_proof()
    }

    /// The state of the latest durable flush, up to which the log may be trimmed.
    pub fn latest_flush(&self) -> Option<&Snapshot> {
        self.flusher.latest_flush()
    }

    /// Call this before a peer's snapshot replaces the state machine and data file.
    pub fn on_install(&mut self) {
        self.unsynced_flush = None;
        self.flusher.on_install();
    }

    /// Call this after installing a snapshot that covers the log up to `applied`.
    pub fn on_installed(&mut self, applied: Position) {
        self.file.0 += 1;
        self.unsynced_flush = None;
        self.flusher.on_installed(applied);
        self.sweeper.restart_checksum();
    }

    /// Responds to `token` once the data file is durable up to `index`.
    pub fn wait_durable(&mut self, index: u64, token: RequestToken) {
        self.durability_waiters.push((index, token));
    }

    /// Responds to `token` once all compacted versions are removed from memory and from the data
    /// file.
    pub fn sweep_all(&mut self, token: RequestToken) {
        self.sweeper.sweep_all(token);
    }

    /// Queues a checksum request. Returns false if the queue is full.
    pub fn checksum(&mut self, scope: ChecksumScope, token: RequestToken) -> bool {
        self.sweeper.checksum(scope, token)
    }

    /// Whether to admit no client writes because the disk is too far behind.
    pub fn rejects_writes<V: ValueStore>(&self, machine: &Keyspace<V>) -> bool {
        self.flusher.rejects_writes(machine)
    }

    /// Whether to stop reading from peers because the disk is too far behind: their entries would
    /// pile up in memory.
    pub fn needs_backpressure<V: ValueStore>(&self, machine: &Keyspace<V>) -> bool {
        self.flusher.needs_backpressure(machine)
    }
}

/// The response to a request that waited for local work. It carries the applied position at
/// completion.
fn done_response(applied: Position) -> RequestResult<KeyspaceResult> {
    RequestResult::Read(applied, Ok(keyspace::KeyspaceResponse::Done))
}

/// Keeps responses based on a failed data file read from leaving this member.
fn check_readable<V: ValueStore>(machine: &Keyspace<V>) -> Result<(), UnreadableDataFile> {
    if machine.values().is_intact() { Ok(()) } else { Err(UnreadableDataFile) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Machine, NoopCodec, StepLimitedTestDriver, put};
    use alloc::vec;
    use consensus::{Configuration, NodeId};
    use keyspace::CreateWatchRequest;

    type Member = Replica<Machine, NoopCodec>;

    fn member() -> (Member, Housekeeping<u32>) {
        let options = Options { flush_delay_max: core::time::Duration::ZERO, ..Options::default() };
        let watches = WatchDispatcher::new(1, keyspace::WatchServerSettings::default(), 1);
        let replica = Replica::new(
            NodeId(1),
            replica::ProtocolState {
                accepts_from: None,
                epoch: 0,
                committed: Position::ZERO,
                serving: true,
                timers_enabled: true,
                keeps_sessions_alive: false,
                binds_forwarded_writes: false,
            },
            Machine::new(),
            NoopCodec,
            Configuration::of([NodeId(1)]),
            replica::Options::default(),
        );
        (replica, Housekeeping::new(watches, Position::ZERO, options))
    }

    fn run_iteration(
        member: &mut Member,
        housekeeping: &mut Housekeeping<u32>,
    ) -> Result<Vec<HousekeepingEffect>, UnreadableDataFile> {
        let mut driver =
            StepLimitedTestDriver { steps_max: 10, ..StepLimitedTestDriver::default() };
        housekeeping
            .run_iteration(Instant::ZERO, false, member, &mut driver)
            .map(|()| driver.effects)
    }

    #[test]
    fn unreadable_data_file_suppresses_watch_events() {
        let (mut member, mut housekeeping) = member();
        put(member.machine_mut(), b"key", 1);
        housekeeping.on_stream(StreamId(1), WatchStreamRequest::Open);
        let request = CreateWatchRequest {
            key: b"key"[..].into(),
            start_revision: 2,
            ..CreateWatchRequest::default()
        };
        housekeeping.on_stream(StreamId(1), WatchStreamRequest::Create(request));
        member.machine_mut().values_mut().unreadable = true;
        assert_eq!(run_iteration(&mut member, &mut housekeeping).unwrap_err(), UnreadableDataFile);
        member.machine_mut().values_mut().unreadable = false;
        let effects = run_iteration(&mut member, &mut housekeeping).unwrap();
        assert!(
            effects
                .iter()
                .any(|effect| matches!(effect, HousekeepingEffect::Notify(StreamId(1), _))),
            "{effects:?}"
        );
    }

    #[test]
    fn flush_waits_for_the_log_and_is_ignored_if_its_file_was_replaced() {
        let (mut member, mut housekeeping) = member();
        let flushed = |member: &mut Member, housekeeping: &mut Housekeeping<u32>| {
            put(member.machine_mut(), b"key", 1);
            let position = member.machine().applied();
            let effects = run_iteration(member, housekeeping).unwrap();
            assert!(
                matches!(effects[..], [HousekeepingEffect::AwaitSync(awaited)] if awaited == position),
                "{effects:?}"
            );
            let synced = replica::Event::Report(replica::ProtocolReport::Synced(position));
            member.handle(Instant::ZERO, consensus::WallTime::default(), synced, &mut Vec::new());
            let effects = run_iteration(member, housekeeping).unwrap();
            let files = effects.iter().filter_map(|effect| {
                if let HousekeepingEffect::Flush(file, _) = effect { Some(*file) } else { None }
            });
            files.collect::<Vec<_>>()
        };
        assert_eq!(flushed(&mut member, &mut housekeeping), vec![DataFileId(0)]);
        let position = member.machine().applied();
        housekeeping.on_installed(position);
        assert_eq!(flushed(&mut member, &mut housekeeping), vec![DataFileId(1)]);
        housekeeping.on_flushed(DataFileId(0), position, 7, member.machine_mut());
        assert_eq!(
            housekeeping.latest_proof(),
            None,
            "a stale flush must not allow log compaction"
        );
        assert!(
            member.machine().values().unwritten_bytes() > 0,
            "a stale flush must not release unwritten changes"
        );
        let position = member.machine().applied();
        housekeeping.on_flushed(DataFileId(1), position, 8, member.machine_mut());
        assert_eq!(housekeeping.latest_proof(), Some(8));
    }
}
