//! Simulates and checks flushes of the data file.

use super::EtcdWorld;
use super::data_file_storage::failure;
use super::server::EtcdEvent;
use crate::invariant::Invariant;
use crate::member::Process;
use consensus::{Snapshot, StateMachine};
use etcd_member::DataFileId;
use etcd_storage::DataFile;
use keyspace::FlushBatch;
use replica::Event;
use std::time::Duration;

/// Maximum number of entries by which pacing lets the data file lag, so that the log is still compacted under load.
const PACED_ENTRIES_MAX: u64 = 50;

pub(super) struct PendingFlush {
    pub(super) file: DataFileId,
    pub(super) data: DataFile,
    pub(super) flush: Box<FlushBatch>,
}

impl EtcdWorld {
    pub(super) fn begin_flush(&mut self, member: usize, pending: PendingFlush) {
        self.resume_hung_flush(member, true);
        if let Some(obsolete) = self.clients.servers[member].paced_flush.replace(pending) {
            self.schedule_flush(member, obsolete);
        }
        self.resume_paced_flush(member);
    }

    /// Starts the waiting flush if [`crate::pacing`] allows it. A flush that a disk fault can hit never waits.
    pub(super) fn resume_paced_flush(&mut self, member: usize) {
        let applied = self.process(member).replica.machine().applied();
        let server = &mut self.clients.servers[member];
        let may_start = |pending: &mut PendingFlush| {
            server.flush_pacer.try_acquire(self.time.now())
                || applied.index >= pending.flush.applied.index + PACED_ENTRIES_MAX
                || self.members[member].disk.has_pending_write_fault()
        };
        if let Some(pending) = server.paced_flush.take_if(may_start) {
            self.schedule_flush(member, pending);
        }
    }

    fn schedule_flush(&mut self, member: usize, pending: PendingFlush) {
        let latency = self.sync_latency(member) + self.flush_latency();
        self.schedule(latency, EtcdEvent::Flush { member, incarnation: self.members[member].incarnation, pending });
    }

    /// Extra latency of a flush over a log sync, since a flush writes scattered pages. Sometimes zero, to expose flushes that do
    /// not wait for the log.
    fn flush_latency(&mut self) -> Duration {
        let rng = &mut self.clients.rng;
        if rng.one_in(1, 4) { Duration::ZERO } else { rng.between(Duration::from_millis(1), Duration::from_millis(20)) }
    }

    /// Completes a flush whose latency has elapsed, or makes it hang if the member is lagging.
    pub(super) fn on_flush(&mut self, member: usize, pending: PendingFlush) {
        self.update_server(member);
        if self.clients.servers[member].flushes_hang && self.is_stuck_at(member, &pending) && self.lags(member) {
            self.clients.servers[member].hung_flush = Some(pending);
            return;
        }
        self.finish_flush(member, pending.file, &pending.data, *pending.flush);
    }

    /// Resumes a hung flush once the member makes progress. If a snapshot has replaced the file, the flush completes at the worst
    /// time: just after the first flush of the new file starts (`next_flush_started`).
    pub(super) fn resume_hung_flush(&mut self, member: usize, next_flush_started: bool) {
        let Some(pending) = self.clients.servers[member].hung_flush.take() else { return };
        let replaced = pending.file.0 != self.clients.servers[member].file_number;
        if (replaced && !next_flush_started) || self.is_stuck_at(member, &pending) {
            self.clients.servers[member].hung_flush = Some(pending);
            return;
        }
        self.schedule(Duration::ZERO, EtcdEvent::Flush { member, incarnation: self.members[member].incarnation, pending });
    }

    /// Whether the chaos phase is ongoing and the member has applied nothing since this flush began.
    fn is_stuck_at(&mut self, member: usize, pending: &PendingFlush) -> bool {
        self.clients.core.is_none() && self.process(member).replica.machine().applied() == pending.flush.applied
    }

    /// Whether another member has applied more.
    fn lags(&mut self, member: usize) -> bool {
        let applied = self.process(member).replica.machine().applied();
        let mut processes = self.members.iter().filter_map(|other| other.process.as_ref());
        processes.any(|other| other.replica.machine().applied().index > applied.index)
    }

    fn finish_flush(&mut self, member: usize, file: DataFileId, data: &DataFile, flush: FlushBatch) {
        let position = flush.applied;
        let current = file.0 == self.clients.servers[member].file_number;
        let synced = {
            let checker = self.checker.borrow();
            checker.histories.ordinal(position).is_some_and(|ordinal| ordinal <= checker.members[member].synced)
        };
        if current && !synced {
            let detail = format!("member {} flushed data up to {position} before syncing its log", member + 1);
            return self.violate(Invariant::SyncBeforeAck, detail);
        }
        let flush = self.corrupt_flush(member, flush);
        // After large removals, the server scans for free space between two flushes, and punches holes between later ones.
        let should_scan = !flush.removed.is_empty() && self.clients.rng.one_in(1, 4);
        let scanned = if should_scan { data.find_free_space(&mut || false) } else { Ok(()) };
        if scanned.is_ok() && matches!(data.punch_hole(64 << 10), Ok(1..)) {
            self.clients.keyspace_checker.borrow_mut().count("holes punched");
        }
        let durable = match scanned.and_then(|()| data.write(&flush)) {
            Ok(durable) => durable,
            Err(error) => return self.storage_failed(member, &failure(error)),
        };
        let housekeeping = &mut self.clients.servers[member].housekeeping;
        let Some(Process { replica, store, .. }) = &mut self.members[member].process else { return };
        let previous_proof = housekeeping.latest_proof();
        let snapshot = housekeeping.on_flushed(file, position, durable, &mut replica.machine_mut().inner);
        store.machine_storage.durable = housekeeping.latest_proof();
        if !current && housekeeping.latest_proof() != previous_proof {
            let detail = format!("member {} counts a flush of a replaced data file as durable", member + 1);
            return self.violate(Invariant::SyncBeforeAck, detail);
        }
        if let Some(Snapshot { position: compact_to, .. }) = &snapshot
            && *compact_to > position
        {
            let detail =
                format!("member {} allows log compaction up to {compact_to}, but its data file ends at {position}", member + 1);
            return self.violate(Invariant::SyncBeforeAck, detail);
        }
        if current {
            self.trace.record(self.time.now(), (member as u64) << 8 | 22, || {
                format!("m{} flushed its data up to {position}", member + 1)
            });
            self.checker.borrow_mut().snapshot_saved(member, position);
            self.clients.keyspace_checker.borrow_mut().count("flushes");
        }
        if self.check_machine(member) {
            match snapshot {
                Some(snapshot) => self.feed(member, Event::Durable(snapshot)),
                None => self.run_housekeeping(member),
            }
        }
    }

    /// Implements the mutant that flushes an applied index ahead of the data.
    fn corrupt_flush(&mut self, member: usize, flush: FlushBatch) -> FlushBatch {
        #[cfg(feature = "mutants")]
        if self.plan.mutant == Some(crate::options::Mutant::AppliedAheadOfData) {
            let late_changes = &mut self.clients.servers[member].late_changes;
            let mut changes = std::mem::take(late_changes);
            changes.extend(flush.changes.iter().cloned());
            *late_changes = changes.split_off(changes.len() - changes.len().min(1));
            let mut map = keyspace::SharedMap::default();
            for (at, change) in changes {
                map.insert(&at, change);
            }
            return FlushBatch { changes: keyspace::KeyChangeList::shared_with(&map, keyspace::Revision::default()), ..flush };
        }
        let _ = member;
        flush
    }
}
