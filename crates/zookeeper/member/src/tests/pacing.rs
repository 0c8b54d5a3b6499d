//! Writes from any server wait for watchers that read, but not for those that have stopped.

use super::*;
use consensus::{Entry, EntryKind};
use znodes::AddMode;
use zookeeper_wire::txn;

const MEMORY_BYTES: usize = 12 << 20;
/// Events of one write, and their total size.
const EVENTS: usize = 10;
const WRITE_BYTES: usize = EVENTS * 12_000;
const STEP: Duration = Duration::from_millis(5);

/// A server with recursive watchers, whose writer is connected elsewhere.
struct Scene {
    harness: Harness,
    session: i64,
    watchers: Vec<ConnectionId>,
    sockets: MeteredSockets,
    pauses: usize,
}

/// Sockets that accept a number of bytes per step.
#[derive(Default)]
struct MeteredSockets {
    bytes_per_step: HashMap<ConnectionId, usize>,
    room: HashMap<ConnectionId, usize>,
    received: HashMap<ConnectionId, usize>,
}

#[test]
fn steady_writer_waits_for_watchers_that_read() {
    // Many watchers have cursors, and a few get copies.
    for watchers in [40, 2] {
        let mut scene = Scene::new(&vec![12_000; watchers]);
        scene.write_steadily(100, 1);
        assert!(scene.pauses > 0);
        scene.assert_delivered(0..watchers, 100);
    }
}

#[test]
fn batches_of_a_pipelining_writer_are_applied_in_slices() {
    let mut scene = Scene::new(&[12_000; 40]);
    scene.write_steadily(50, 2);
    scene.assert_delivered(0..40, 100);
}

#[test]
fn watcher_that_reads_nothing_slows_writes_only_briefly() {
    let mut scene = Scene::new(&[0, WRITE_BYTES]);
    let elapsed = scene.write_steadily(100, 1);
    assert!(elapsed < Duration::from_secs(2) + 110 * STEP, "{elapsed:?}");
    assert!(scene.harness.is_closed(scene.watchers[0]));
    scene.assert_delivered(1..2, 100);
}

#[test]
fn trickling_watcher_leaves_a_minimum_rate_and_delays_no_write_without_events() {
    let mut scene = Scene::new(&[10]);
    let elapsed = scene.write_steadily(15, 1);
    assert!(scene.pauses > 0 && elapsed.as_micros() < 15 * WRITE_BYTES as u128, "{elapsed:?}");

    (0..30).for_each(|_| scene.step());
    let check = || WriteOp::Multi(vec![WriteOp::Check { path: "/".into(), version: -1 }]);
    let start = scene.harness.now;
    (0..10).for_each(|_| scene.commit(vec![check()]));
    assert_eq!(scene.harness.now.since(start), 10 * STEP);
}

#[test]
fn server_far_behind_its_leader_does_not_wait() {
    let mut scene = Scene::new(&[12_000; 40]);
    scene.harness.unapplied_entries = 100;
    assert_eq!(scene.write_steadily(5, 1), 9 * STEP);
    assert_eq!(scene.pauses, 0);
}

fn path() -> String {
    format!("/{}", "n".repeat(WRITE_BYTES / EVENTS - 33))
}

impl Scene {
    fn new(bytes_per_step: &[usize]) -> Scene {
        let mut harness = Harness::with(|settings| settings.connections_per_address_max = 0);
        harness.connections.limit_memory(MEMORY_BYTES);
        let writer = harness.client();
        harness.commit_write(writer, create(&path(), ""));
        let session = harness.session(writer);
        harness.disconnect(writer);

        let watch = |_| harness.watcher("/", AddMode::PersistentRecursive);
        let watchers: Vec<_> = bytes_per_step.iter().map(watch).collect();
        let bytes_per_step = watchers.iter().copied().zip(bytes_per_step.iter().copied()).collect();
        let sockets = MeteredSockets { bytes_per_step, ..MeteredSockets::default() };
        Scene { harness, session, watchers, sockets, pauses: 0 }
    }

    /// Commits each batch as soon as the previous one is applied. Returns the time that it takes.
    fn write_steadily(&mut self, batches: usize, batch_len: usize) -> Duration {
        let start = self.harness.now;
        let write = WriteOp::Multi(vec![set(&path(), ""); EVENTS]);
        (0..batches).for_each(|_| self.commit(vec![write.clone(); batch_len]));
        self.harness.now.since(start)
    }

    fn commit(&mut self, writes: Vec<WriteOp>) {
        let tree = &mut self.harness.tree;
        let first = tree.applied().index + 1;
        let prepare = |(op, index)| {
            let position = Position::new(1, index);
            let write = ClientWriteRequest { session: self.session, cxid: 1, ids: Vec::new(), op };
            let data = txn::encode(&tree.prepare(position, WallTime::default(), ME, write));
            Entry { position, kind: EntryKind::Command, data }
        };
        let mut entries: Vec<Entry> = writes.into_iter().zip(first..).map(prepare).collect();
        let last = entries.last().expect("batch is not empty").position;

        while self.harness.tree.applied() < last {
            if !entries.is_empty() {
                self.apply(entries);
            }
            self.step();
            entries = self.harness.connections.take_requests().entries;
        }
    }

    fn apply(&mut self, mut entries: Vec<Entry>) {
        let Harness { connections, tree, .. } = &mut self.harness;
        connections.defer_entries(&mut entries);
        for Entry { position, data, .. } in entries {
            let mut events = Vec::new();
            let txn = txn::decode(&data).expect("valid transaction");
            tree.apply(position, txn, &mut events).expect("write succeeds");
            connections.on_applied(position, events);
        }
    }

    /// Ends an iteration, and gives each watcher one turn.
    fn step(&mut self) {
        self.harness.now = self.harness.now + STEP;
        self.harness.finish_iteration();
        let connections = &mut self.harness.connections;
        self.pauses += usize::from(connections.take_write_pause());
        if connections.pacing.has_waiting_entries() {
            assert!(connections.deadline() <= self.harness.now + STEP);
        }

        self.sockets.room = self.sockets.bytes_per_step.clone();
        for &id in &self.watchers {
            connections.table.mark_dirty(id);
            connections.flush(&mut self.sockets);
        }
    }

    fn assert_delivered(&mut self, watchers: core::ops::Range<usize>, writes: usize) {
        // The watchers are at most a few writes behind.
        (0..60).for_each(|_| self.step());
        for id in &self.watchers[watchers] {
            assert!(!self.harness.is_closed(*id));
            assert_eq!(self.sockets.received[id], writes * WRITE_BYTES);
        }
    }
}

impl Sockets for MeteredSockets {
    fn send(
        &mut self,
        id: ConnectionId,
        output: &mut BytesMut,
        _: Option<ReadPermit>,
    ) -> SendResult {
        let room = self.room.entry(id).or_default();
        let bytes = output.len().min(*room);
        *room -= bytes;
        *self.received.entry(id).or_default() += bytes;
        bytes::Buf::advance(output, bytes);
        if output.is_empty() { SendResult::All } else { SendResult::Partial }
    }

    fn update(&mut self, _: PublishedUpdate) {}

    fn hang_up(&mut self, _: ConnectionId, _: Instant) {}

    fn resume_reading(&mut self, _: ConnectionId, _: bool) {}
}
