//! Decides when the state machine's changes are flushed to the data file, and what may be released
//! afterwards.
//!
//! ```text
//!   machine ── age or size limit ──▶ Flush ──▶ driver ──▶ on_flushed ──▶ release memory
//!                                                             └──▶ periodic Durable: the log may be compacted
//! ```
//!
//! At most one flush is in flight, and later changes accumulate for the next. Flushes are not
//! urgent, because the log holds every change until it is durable in the data file. Memory is
//! bounded, though: above `reject_writes_bytes` of unwritten data, client writes are rejected.
//! Another leader can keep sending entries, so at twice that amount the member stops reading from
//! its peers until the backlog shrinks.
//!
//! A flush slows WAL fsyncs on the same disk. All members apply the same entries, so with identical
//! limits they would all flush at once. With jitter, a quorum of the other members can keep
//! committing.

use crate::Options;
use consensus::{Instant, Position, Rng, Snapshot, StateMachine};
use core::time::Duration;
use keyspace::{FlushBatch, Keyspace, ValueStore};

/// The flush state of the data file.
#[derive(Debug)]
pub(crate) struct Flusher<Proof> {
    options: Options,
    limits: FlushLimits,
    /// Position and configuration of the in-flight flush.
    flushing: Option<Snapshot>,
    /// Position of the most recently started flush.
    flushed: Position,
    /// Time of the oldest unflushed change.
    dirty_since: Option<Instant>,
    /// The last applied position, and when the flusher first saw it.
    latest: (Position, Instant),
    /// Last index reported to the replica as durable.
    reported_index: u64,
    /// Bytes flushed since that report.
    unreported_bytes: usize,
    /// Last durable position. `latest_proof` is set if this flusher wrote it.
    durable: Position,
    latest_proof: Option<Proof>,
    latest_flush: Option<Snapshot>,
    /// A peer's snapshot is about to replace the state machine and data file.
    installing: bool,
}

/// The next flush is due when either limit is reached.
#[derive(Debug)]
struct FlushLimits {
    delay: Duration,
    bytes: usize,
}

impl FlushLimits {
    /// Picks the limits for the flush after the one at `flushed`.
    fn after(flushed: Position, options: &Options) -> FlushLimits {
        let delay = options.flush_delay_max;
        let bytes = options.flush_bytes;
        let Some(seed) = options.jitter_seed else { return FlushLimits { delay, bytes } };
        let mut rng = Rng::new(seed ^ flushed.index);
        FlushLimits {
            delay: rng.between(delay * 3 / 4, delay),
            bytes: bytes / 2 + rng.below(bytes as u64 + 1) as usize,
        }
    }
}

impl<Proof: Copy> Flusher<Proof> {
    /// Creates a flusher for a data file that is durable up to `applied`.
    pub(crate) fn new(applied: Position, options: Options) -> Flusher<Proof> {
        Flusher {
            limits: FlushLimits::after(applied, &options),
            options,
            flushing: None,
            flushed: applied,
            dirty_since: None,
            latest: (applied, Instant::ZERO),
            reported_index: applied.index,
            unreported_bytes: 0,
            durable: applied,
            latest_proof: None,
            latest_flush: None,
            installing: false,
        }
    }

    /// Whether a flush should start now. `has_waiters` is true if a request is waiting for it.
    pub(crate) fn is_due<V: ValueStore>(
        &mut self,
        now: Instant,
        machine: &Keyspace<V>,
        has_waiters: bool,
    ) -> bool {
        if self.flushing.is_some()
            || self.installing
            || machine.has_partial_changes()
            || self.is_clean(machine)
        {
            return false;
        }
        if self.dirty_since.is_none() || self.latest.0 != machine.applied() {
            self.latest = (machine.applied(), now);
        }
        self.dirty_since.get_or_insert(now);
        let at_entry_limit =
            machine.applied().index - self.flushed.index >= self.options.compact_log_entries;
        let has_backlog = machine.values().waiting_bytes() >= self.limits.bytes;
        has_waiters || at_entry_limit || has_backlog || now >= self.deadline()
    }

    /// Returns the time at which [`Flusher::is_due`] becomes true without further changes.
    pub(crate) fn deadline(&self) -> Instant {
        match (self.dirty_since, &self.flushing) {
            (Some(dirty_since), None) if !self.installing => {
                // A sweep alone needs no idle flush: a copy of the file would not be missing any
                // data.
                let idle_deadline = match self.options.idle_flush_delay {
                    Some(delay) if self.latest.0 != self.flushed => self.latest.1 + delay,
                    _ => Instant::NEVER,
                };
                idle_deadline.min(dirty_since + self.limits.delay)
            }
            _ => Instant::NEVER,
        }
    }

    /// Starts a flush and returns the batch to write. `snapshot` describes the state machine's
    /// current position.
    pub(crate) fn begin<V: ValueStore>(
        &mut self,
        snapshot: Snapshot,
        machine: &mut Keyspace<V>,
    ) -> FlushBatch {
        assert!(
            self.flushing.is_none() && snapshot.position == machine.applied(),
            "a flush must start at the applied position, with none in flight"
        );
        self.dirty_since = None;
        self.limits = FlushLimits::after(snapshot.position, &self.options);
        self.flushed = snapshot.position;
        self.flushing = Some(snapshot);

        let waiting_bytes = machine.values().waiting_bytes();
        let batch = machine.flush();
        self.unreported_bytes += waiting_bytes - machine.values().waiting_bytes();
        batch
    }

    /// Records that the flush is durable up to `position`. Returns the snapshot to report to the
    /// replica, if any.
    pub(crate) fn on_flushed<V: ValueStore>(
        &mut self,
        position: Position,
        proof: Proof,
        machine: &mut Keyspace<V>,
    ) -> Option<Snapshot> {
        machine.flushed();
        let snapshot = self.flushing.take().expect("a flush is in flight");
        assert_eq!(snapshot.position, position, "the durable position matches the in-flight flush");
        self.durable = position;
        self.latest_proof = Some(proof);
        self.latest_flush = Some(snapshot.clone());
        let entries = position.index - self.reported_index;
        if self.installing
            || (entries < self.options.compact_log_entries
                && self.unreported_bytes < self.options.compact_log_bytes)
        {
            return None;
        }
        self.reported_index = position.index;
        self.unreported_bytes = 0;
        Some(snapshot)
    }

    /// The last entry whose effect is durable.
    pub(crate) fn durable(&self) -> Position {
        self.durable
    }

    pub(crate) fn latest_proof(&self) -> Option<Proof> {
        self.latest_proof
    }

    pub(crate) fn latest_flush(&self) -> Option<&Snapshot> {
        if self.installing { None } else { self.latest_flush.as_ref() }
    }

    pub(crate) fn on_install(&mut self) {
        self.installing = true;
    }

    pub(crate) fn on_installed(&mut self, applied: Position) {
        *self = Flusher::new(applied, self.options.clone());
    }

    /// Whether all of the state machine's changes are durable.
    pub(crate) fn is_clean<V: ValueStore>(&self, machine: &Keyspace<V>) -> bool {
        self.flushing.is_none()
            && machine.applied() == self.flushed
            && machine.values().waiting_bytes() == 0
    }

    /// Whether the write backlog is small enough for background work to add to it.
    pub(crate) fn has_capacity<V: ValueStore>(&self, machine: &Keyspace<V>) -> bool {
        machine.values().unwritten_bytes() <= self.options.throttle_sweep_bytes
    }

    pub(crate) fn rejects_writes<V: ValueStore>(&self, machine: &Keyspace<V>) -> bool {
        machine.values().unwritten_bytes() > self.options.reject_writes_bytes
    }

    pub(crate) fn needs_backpressure<V: ValueStore>(&self, machine: &Keyspace<V>) -> bool {
        machine.values().unwritten_bytes() > 2 * self.options.reject_writes_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Machine, put};
    use alloc::vec::Vec;
    use consensus::{Configuration, NodeId, WallTime};
    use keyspace::{
        Command, Compare, CompareFieldAndValue, CompareOperator, DeleteRangeRequest,
        LeaseGrantRequest, Op, PutRequest, TxnRequest,
    };

    const NOW: Instant = Instant::ZERO;

    struct Member {
        machine: Machine,
        flusher: Flusher<()>,
    }

    impl Member {
        fn new(compact_log_entries: u64) -> Member {
            let options = Options { compact_log_entries, ..Options::default() };
            Member { machine: Machine::new(), flusher: Flusher::new(Position::ZERO, options) }
        }

        fn is_due(&mut self, now: Instant) -> bool {
            self.flusher.is_due(now, &self.machine, false)
        }

        fn begin(&mut self) -> Position {
            let configuration = Configuration::of([NodeId(2)]);
            let position = self.machine.applied();
            self.flusher.begin(Snapshot { position, configuration }, &mut self.machine);
            position
        }

        /// Ends the flush. Returns the index that is reported to the replica as durable, if any.
        fn end(&mut self, position: Position) -> Option<u64> {
            self.flusher
                .on_flushed(position, (), &mut self.machine)
                .map(|snapshot| snapshot.position.index)
        }
    }

    #[test]
    fn idle_member_flushes_early() {
        let at = |ms| Instant::ZERO + Duration::from_millis(ms);
        let options =
            Options { idle_flush_delay: Some(Duration::from_millis(100)), ..Options::default() };
        let mut flusher = Flusher::<u32>::new(Position::ZERO, options);
        let mut machine = Machine::new();
        for ms in [0, 90, 180] {
            put(&mut machine, b"key", 1);
            assert!(!flusher.is_due(at(ms), &machine, false));
        }
        assert_eq!(flusher.deadline(), at(280));
        assert!(flusher.is_due(at(280), &machine, false));
    }

    #[test]
    fn small_changes_are_delayed_and_large_ones_flush_immediately() {
        let mut member = Member::new(1_000);
        let Options { flush_delay_max: delay, flush_bytes, .. } = Options::default();
        assert!(
            !member.is_due(NOW) && member.flusher.deadline() == Instant::NEVER,
            "nothing changed"
        );
        put(&mut member.machine, b"key", 1);
        assert!(!member.is_due(NOW));
        assert_eq!(member.flusher.deadline(), NOW + delay);
        assert!(member.flusher.is_due(NOW, &member.machine, true), "a waiter forces a flush");
        put(&mut member.machine, b"key", 1);
        assert!(member.is_due(NOW + delay));
        let flush = member.begin();
        member.end(flush);
        assert!(member.flusher.is_clean(&member.machine) && !member.is_due(NOW + 2 * delay));
        assert_eq!(member.flusher.durable().index, 2);
        put(&mut member.machine, b"key", flush_bytes);
        assert!(member.is_due(NOW));
    }

    #[test]
    fn comparisons_delay_neither_a_flush_nor_an_expiry() {
        let mut member = Member::new(1);
        let grant = Command::LeaseGrant(LeaseGrantRequest { id: 7, ttl: 60 });
        member.machine.apply(Position::new(1, 1), grant, &mut Vec::new()).unwrap();
        (1..10).for_each(|key| put(&mut member.machine, &[key], 1));
        member.machine.lead(NOW);
        member.machine.set_keys_per_step(2);
        let expiry = member.machine.deadline();
        let applied = member.machine.applied();

        let all = DeleteRangeRequest { key: "\0".into(), range_end: "z".into(), prev_kv: false };
        let compare = Compare {
            key: all.key.clone(),
            range_end: all.range_end.clone(),
            operator: CompareOperator::Equal,
            operand: CompareFieldAndValue::Version(1),
        };
        let marker = PutRequest { key: "z".into(), ..PutRequest::default() };
        let txn = Command::Txn(TxnRequest {
            compare: [compare].into(),
            success: [Op::Put(marker), Op::DeleteRange(all)].into(),
            failure: Vec::new(),
        });
        let next = Position::new(1, applied.index + 1);
        assert!(member.machine.begin_apply(next, txn, &mut Vec::new()).is_none());
        assert!(member.machine.deadline() == expiry && expiry < Instant::NEVER);
        assert!(member.is_due(NOW));
        assert_eq!(member.begin(), applied);
        member.end(applied);

        // Slow comparisons extend the leases, so none may expire before they end.
        member.machine.set_time(NOW + Duration::from_secs(1), WallTime::default());
        assert_eq!(member.machine.deadline(), Instant::NEVER);

        // Once the transaction has changed a key, a flush would store half of it.
        while member.machine.values().waiting_bytes() == 0 {
            assert!(member.machine.continue_apply(&mut Vec::new()).is_none());
        }
        assert!(!member.flusher.is_due(NOW, &member.machine, true));
    }

    #[test]
    fn jitter_staggers_flushes_across_members() {
        // Large values reach the size limit first, small values the time limit.
        for (value_bytes, pause) in [(1_000, Duration::ZERO), (1, Duration::from_millis(20))] {
            let [one, other] = [1 << 32, 2 << 32].map(|seed| {
                let options =
                    Options { flush_bytes: 100_000, jitter_seed: Some(seed), ..Options::default() };
                let mut member = Member {
                    machine: Machine::new(),
                    flusher: Flusher::new(Position::ZERO, options),
                };
                let mut flushes = Vec::new();
                for entry in 0..3_000 {
                    put(&mut member.machine, b"key", value_bytes);
                    if member.is_due(NOW + entry * pause) {
                        let flush = member.begin();
                        member.end(flush);
                        flushes.push(entry);
                    }
                }
                flushes
            });
            assert!((25..45).contains(&one.len()), "{one:?}");
            assert!(
                one.iter().filter(|entry| other.contains(entry)).count() < 5,
                "{one:?} {other:?}"
            );
        }
    }

    #[test]
    fn changes_during_flush_join_next_flush() {
        let mut member = Member::new(2);
        put(&mut member.machine, b"key", 1);
        put(&mut member.machine, b"key", 1);
        assert!(member.is_due(NOW), "the entry limit is reached");
        let flush = member.begin();
        put(&mut member.machine, b"key", Options::default().flush_bytes);
        assert!(
            !member.is_due(NOW + Options::default().flush_delay_max),
            "a flush is already in flight"
        );
        assert_eq!(member.flusher.deadline(), Instant::NEVER);
        assert_eq!(member.end(flush), Some(2));
        assert!(member.flusher.latest_proof().is_some());
        assert!(!member.flusher.is_clean(&member.machine) && member.is_due(NOW));
        let flush = member.begin();
        assert_eq!(member.end(flush), None, "only one entry since the last log compaction");
        assert!(member.flusher.is_clean(&member.machine));
    }

    #[test]
    fn no_flush_during_snapshot_install() {
        let mut member = Member::new(1);
        put(&mut member.machine, b"key", 1);
        member.flusher.on_install();
        assert!(!member.is_due(NOW + Options::default().flush_delay_max));
        member.machine = Machine::new();
        member.flusher.on_installed(Position::ZERO);
        put(&mut member.machine, b"key", 1);
        assert!(member.is_due(NOW));
    }

    #[test]
    fn slow_disk_throttles_sweep_then_clients_then_peers() {
        let options =
            Options { throttle_sweep_bytes: 10, reject_writes_bytes: 100, ..Options::default() };
        let mut member =
            Member { machine: Machine::new(), flusher: Flusher::new(Position::ZERO, options) };
        let mut put_and_check = |bytes| {
            put(&mut member.machine, b"key", bytes);
            let Member { machine, flusher } = &member;
            (
                flusher.has_capacity(machine),
                flusher.rejects_writes(machine),
                flusher.needs_backpressure(machine),
            )
        };
        assert_eq!(put_and_check(1), (true, false, false));
        assert_eq!(put_and_check(10), (false, false, false));
        assert_eq!(put_and_check(100), (false, true, false));
        assert_eq!(put_and_check(100), (false, true, true));
    }

    #[test]
    fn writes_are_rejected_once_more_than_256_mib_wait_for_the_data_file() {
        for excess in [0, 1] {
            let Member { mut machine, flusher } = Member::new(1);
            put(&mut machine, b"key", 1);
            let first = machine.values().unwritten_bytes();
            let overhead = first - 1;
            put(&mut machine, b"key", (256 << 20) - first - overhead + excess);
            assert_eq!(machine.values().unwritten_bytes(), (256 << 20) + excess);
            assert_eq!(flusher.rejects_writes(&machine), excess > 0);
        }
    }
}
