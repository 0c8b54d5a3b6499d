//! Crash tests: recovery must return all synced transactions and none that were never written.

use crate::ledger::{
    SMALL, TxnId, history, open, persist, random_entries, stream, txn_id, write_chunks,
};
use crate::memory::MemoryDisk;
use consensus::{
    Append, Entry, HardState, NodeId, Position, Restore, RestoreError, Rng, StateMachine,
};
use storage::DiskError;
use zookeeper_storage::{OpenedStoreParts, merge};

/// A model of the server's persistent state.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
struct State {
    txns: Vec<TxnId>,
    hard_state: HardState,
}

impl State {
    fn last(&self) -> Position {
        self.txns.last().map_or(Position::ZERO, |txn| txn.0)
    }

    fn truncate(&mut self, after: Position) {
        self.txns.retain(|txn| txn.0 <= after);
    }
}

/// A random workload for one server, which runs until the disk fails.
struct Scenario {
    rng: Rng,
    state: State,
    /// Every history that a crash could leave at this point.
    allowed: Vec<Vec<TxnId>>,
    /// The last synced state.
    synced: State,
    /// The history is never truncated below this position.
    committed: Position,
    /// The highest epoch of any transaction ever written.
    epoch_max: u64,
    written: u64,
    ticket: u64,
}

impl Scenario {
    fn new(seed: u64) -> Scenario {
        Scenario {
            rng: Rng::new(seed),
            state: State::default(),
            allowed: vec![Vec::new()],
            synced: State::default(),
            committed: Position::ZERO,
            epoch_max: 0,
            written: 0,
            ticket: 0,
        }
    }

    fn update_epoch_max(&mut self) {
        let epochs = self.allowed.iter().filter_map(|txns| txns.last()).map(|txn| txn.0.epoch);
        self.epoch_max = epochs.fold(self.epoch_max, u64::max);
    }

    fn allow_current_state(&mut self) {
        self.allowed.push(self.state.txns.clone());
    }

    fn run_until_failure(&mut self, store: &mut OpenedStoreParts) -> Result<(), DiskError> {
        loop {
            match self.rng.below(20) {
                0 => self.snapshot(store)?,
                1 => self.install(store)?,
                2 => while store.log.purge()?.is_some() && self.rng.one_in(3, 4) {},
                _ => self.write(store)?,
            }
        }
    }

    fn write(&mut self, store: &mut OpenedStoreParts) -> Result<(), DiskError> {
        let mut batch = Vec::new();
        for _ in 0..=self.rng.below(4) {
            self.ticket += 1;
            let mut hard_state = None;
            if self.rng.one_in(1, 6) {
                let mut next = self.state.hard_state;
                next.epoch += self.rng.below(2);
                if self.rng.one_in(1, 2) {
                    next.current = next.epoch;
                }
                hard_state = Some(next);
            }
            let mut append = None;
            if hard_state.is_none() || self.rng.one_in(1, 2) {
                let mut after = self.state.last();
                if self.rng.one_in(1, 10) {
                    let candidates: Vec<Position> = self
                        .state
                        .txns
                        .iter()
                        .map(|txn| txn.0)
                        .filter(|&at| at >= self.committed)
                        .collect();
                    if !candidates.is_empty() {
                        after = candidates[self.rng.below(candidates.len() as u64) as usize];
                        self.state.hard_state.epoch += 1;
                        hard_state = Some(self.state.hard_state);
                    }
                }
                if self.state.hard_state.epoch == 0 {
                    self.state.hard_state =
                        HardState { epoch: 1, current: 1, ..HardState::default() };
                    hard_state = Some(self.state.hard_state);
                }
                let truncates = after < self.state.last();
                let entries = random_entries(
                    &mut self.rng,
                    after,
                    self.state.hard_state.epoch,
                    truncates,
                    &mut self.written,
                );
                // Truncation proceeds backward from the end.
                while self.state.last() > after {
                    self.state.txns.pop();
                    self.allow_current_state();
                }
                for entry in &entries {
                    self.state.txns.push(txn_id(entry));
                    self.allow_current_state();
                }
                append = Some(Append { after, entries });
            }
            if let Some(hard_state) = hard_state {
                self.state.hard_state = hard_state;
            }
            batch.push(persist(self.ticket, hard_state, append));
        }
        // As in the protocol, accept an epoch before writing any of its transactions.
        let accepted = HardState {
            epoch: self.state.hard_state.epoch,
            current: self.synced.hard_state.current,
            ..HardState::default()
        };
        store.log.write(&[persist(0, Some(accepted), None)])?;
        store.log.sync()?;
        self.synced.hard_state = accepted;
        if self.ticket.is_multiple_of(3) {
            store.log.allow_batch(usize::MAX)?;
        }
        store.log.write(&batch)?;
        if self.rng.one_in(2, 3) {
            self.sync(store)?;
        }
        Ok(())
    }

    fn sync(&mut self, store: &mut OpenedStoreParts) -> Result<(), DiskError> {
        store.log.sync()?;
        let current = store.log.hard_state();
        self.state.hard_state = current;
        self.synced = self.state.clone();
        self.update_epoch_max();
        self.allowed = vec![self.state.txns.clone()];
        Ok(())
    }

    fn snapshot(&mut self, store: &mut OpenedStoreParts) -> Result<(), DiskError> {
        self.sync(store)?;
        let candidates: Vec<TxnId> =
            self.state.txns.iter().copied().filter(|txn| txn.0 >= self.committed).collect();
        let Some(&(position, _)) =
            candidates.get(self.rng.below(candidates.len() as u64 + 1) as usize)
        else {
            return Ok(());
        };
        // This snapshot is deliberately not fuzzy, so that replay is observable.
        let txns: Vec<TxnId> =
            self.state.txns.iter().copied().filter(|txn| txn.0 <= position).collect();
        self.committed = position;
        let writer = store.snapshots.take(position)?;
        let durable = write_chunks(writer, &stream(position, &txns))?.finish()?.publish()?;
        store.log.roll(&durable)?;
        store.newest = Some(durable);
        Ok(())
    }

    /// Simulates a new leader sending a snapshot and subsequent transactions.
    fn install(&mut self, store: &mut OpenedStoreParts) -> Result<(), DiskError> {
        self.sync(store)?;
        let candidates: Vec<TxnId> =
            self.state.txns.iter().copied().filter(|txn| txn.0 >= self.committed).collect();
        let Some(&(common, _)) =
            candidates.get(self.rng.below(candidates.len() as u64 + 1) as usize)
        else {
            return Ok(());
        };
        let mut next = self.state.clone();
        next.truncate(common);
        next.hard_state.epoch += 1;
        let entries =
            random_entries(&mut self.rng, common, next.hard_state.epoch, true, &mut self.written);
        let (in_snapshot, after) =
            entries.split_at(self.rng.below(entries.len() as u64 + 1) as usize);
        next.txns.extend(in_snapshot.iter().map(txn_id));
        let position = next.last();
        self.state.hard_state.epoch = next.hard_state.epoch;
        store.log.write(&[persist(0, Some(self.state.hard_state), None)])?;
        self.sync(store)?;

        let mut receiver = store.snapshots.receive(NodeId(2), position)?;
        let mut body = crate::ledger::body(&next.txns);
        body.extend(b"\0\0\0\x0aBenWasHere");
        let mut complete = false;
        for chunk in body.chunks(77) {
            if !complete {
                complete = receiver.write(chunk).map_err(expect_disk_error)?.complete;
            }
        }
        assert!(complete);
        next.txns.extend(after.iter().map(txn_id));
        let received = receiver.finish()?;
        let (sealed, machine) =
            merge(&store.snapshots, received, after, TxnRecorder::restore, apply).map_err(
                |error| match error {
                    zookeeper_storage::MergeError::Disk(error) => error,
                    zookeeper_storage::MergeError::Snapshot(error) => expect_disk_error(error),
                    other => panic!("{other}"),
                },
            )?;
        assert_eq!(machine.0, next.txns);
        // Transactions that the new leader lacks may be truncated first.
        while self.state.last() > next.last() {
            self.state.txns.pop();
            self.allow_current_state();
        }
        self.allowed.push(next.txns.clone());
        self.committed = next.last();
        self.state.txns = next.txns;
        let shared = if self.rng.below(2) == 0 { Position::ZERO } else { common };
        store.newest = Some(store.log.install(sealed, shared)?);
        self.allow_current_state();
        self.state.hard_state.current = self.state.hard_state.epoch;
        store.log.write(&[persist(0, Some(self.state.hard_state), None)])?;
        self.sync(store)
    }

    /// Asserts that the recovered history is one of the allowed ones.
    fn check(&mut self, store: &OpenedStoreParts, context: &str) {
        let recovered = history(store);
        let allowed = self.allowed.contains(&recovered);
        let ends: Vec<_> = self.allowed.iter().map(|txns| txns.last()).collect();
        assert!(
            allowed,
            "{context}: recovered {recovered:?}\nbut the allowed histories end with {ends:?}"
        );
        let hard_state = store.recovered.hard_state;
        let last = recovered.last().map_or(0, |txn| txn.0.epoch);
        assert!(
            last <= hard_state.current && hard_state.current <= hard_state.epoch,
            "{context}: {hard_state:?} is inconsistent with last logged epoch {last}"
        );
        let oldest = self.synced.hard_state;
        let newest = self.state.hard_state;
        assert!(
            oldest.epoch <= hard_state.epoch && hard_state.epoch <= newest.epoch.max(oldest.epoch),
            "{context}: {hard_state:?}"
        );
        assert!(
            oldest.current <= hard_state.current,
            "{context}: {hard_state:?}, but {oldest:?} was durable"
        );
        // Any epoch that was ever logged may become current, even if its transactions were
        // truncated.
        self.update_epoch_max();
        if hard_state.current > oldest.current.max(self.epoch_max) {
            // currentEpoch becomes durable last.
            assert_eq!(
                recovered.last(),
                self.state.txns.last(),
                "{context}: {hard_state:?} (between {oldest:?} and {newest:?}) became durable \
                 before the log"
            );
        }
        self.state = State { txns: recovered, hard_state };
        self.synced = self.state.clone();
        self.allowed = vec![self.state.txns.clone()];
    }
}

fn expect_disk_error(error: zookeeper_storage::SnapshotError) -> DiskError {
    match error {
        zookeeper_storage::SnapshotError::Disk(expect_disk_error) => expect_disk_error,
        other => panic!("{other}"),
    }
}

/// A state machine that records the applied transactions.
struct TxnRecorder(Vec<TxnId>);

fn apply(machine: &mut TxnRecorder, entry: &Entry) -> Result<(), String> {
    machine.0.push(txn_id(entry));
    Ok(())
}

impl StateMachine for TxnRecorder {
    type Request = ();
    type Command = TxnId;
    type Query = ();
    type Response = ();
    type Event = ();
    type Cursor = Option<Vec<u8>>;

    fn prepare(&mut self, _: Position, _: consensus::WallTime, _: NodeId, (): ()) -> TxnId {
        unreachable!("this state machine is never a leader")
    }
    fn apply(&mut self, _: Position, txn: TxnId, _: &mut Vec<()>) {
        self.0.push(txn);
    }
    fn skip(&mut self, _: Position) {}
    fn applied(&self) -> Position {
        self.0.last().map_or(Position::ZERO, |txn| txn.0)
    }
    fn read(&self, (): ()) {}
    fn begin_snapshot(&mut self) -> Self::Cursor {
        Some(stream(self.applied(), &self.0))
    }
    fn snapshot_chunk(&self, cursor: &mut Self::Cursor, _: usize) -> Option<bytes::Bytes> {
        cursor.take().map(bytes::Bytes::from)
    }
}

impl Restore for TxnRecorder {
    fn restore(
        chunks: &mut dyn Iterator<Item = bytes::Bytes>,
    ) -> Result<TxnRecorder, RestoreError> {
        let stream: Vec<u8> = chunks.flatten().collect();
        let at = 8 + 8 + 4 + 4 + 68 + 4 + "/lines".len();
        let read_u64 = |bytes: &[u8]| u64::from_be_bytes(bytes.try_into().unwrap());
        let length = i32::from_be_bytes(stream[at..at + 4].try_into().unwrap()) as usize;
        let txns = stream[at + 4..at + 4 + length].chunks(16);
        Ok(TxnRecorder(
            txns.map(|txn| (Position::from_zxid(read_u64(&txn[..8])), read_u64(&txn[8..])))
                .collect(),
        ))
    }
}

/// Starts and crashes one server `restarts` times.
fn run_scenario(seed: u64, restarts: u64) {
    let mut scenario = Scenario::new(seed);
    let mut disk = MemoryDisk::new();
    for restart in 0..restarts {
        let context = format!("seed {seed}, restart {restart}");
        // Recovery may crash too.
        if scenario.rng.one_in(1, 3) {
            disk.crash_after(scenario.rng.below(12));
            let crashed = open(&disk.disk(), SMALL).is_err();
            disk = if crashed && scenario.rng.one_in(1, 2) {
                disk.after_power_failure(&mut scenario.rng)
            } else {
                disk.after_crash()
            };
        }
        let mut store =
            open(&disk.disk(), SMALL).unwrap_or_else(|error| panic!("{context}: {error}"));
        scenario.check(&store, &context);
        match scenario.rng.below(6) {
            0 => disk.fail_syncs(),
            _ => disk.crash_after(1 + scenario.rng.below(150)),
        }
        scenario.run_until_failure(&mut store).unwrap_err();
        drop(store);
        disk = match scenario.rng.below(3) {
            0 => disk.after_crash(),
            1 => disk.after_the_worst_power_failure(),
            _ => disk.after_power_failure(&mut scenario.rng),
        };
    }
}

#[test]
fn crashes_neither_lose_nor_fabricate_data() {
    for seed in 0..100 {
        run_scenario(seed, 12);
    }
}

#[test]
#[ignore = "takes minutes: part of `cargo xtask prove sectors`"]
fn synced_data_survives_thousands_of_crashes() {
    for seed in 1_000..9_000 {
        run_scenario(seed, 15);
    }
}
