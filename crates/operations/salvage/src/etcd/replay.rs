//! Applies the WAL to the recovered data file.
//!
//! Replay is exact until an entry is missing or depends on lost data. From then on the state has
//! diverged from the original, so a comparison could take another branch. Conditional writes are
//! then skipped, and their keys are reported.

use super::history::History;
use super::new_member::create;
use crate::report::{LostWrites, Salvage, Unit};
use anyhow::{Result, anyhow};
use bytes::Bytes;
use consensus::{Entry, HardState, Position, StateMachine};
use etcd_migrate::Writes;
use etcd_storage::Machine;
use etcd_storage::{CleaningGoal, flush_and_clean};
use etcd_wire::codec;
use keyspace::{
    Command, Compare, CompareFieldAndValue, KeyChange, KeyRange, KeyValue, KeyspaceError,
    KeyspaceResponse, Query, RangeRequest, SnapshotHead, ValueStore, revision_after_restore,
};
use runtime::clock::{random_u64, wall};
use std::collections::{BTreeMap, btree_map};
use std::path::Path;
use storage::{Identity, LogSurvey};

/// TTL of a lease whose own TTL is lost.
const LOST_LEASE_TTL_SECONDS: i64 = 3600;
/// Size of the buffered changes that triggers a flush.
const FLUSH_BYTES: usize = 8 << 20;
/// Amount of compaction work per step.
const SWEEP_BATCH: usize = 10_000;

pub(super) struct Replay {
    pub(super) machine: Machine,
    /// Stands for every lost value.
    pub(super) placeholder: Bytes,
    pub(super) report: Salvage,
    pub(super) has_diverged: bool,
    has_all_leases: bool,
    /// The revision before the last write whose keys are unknown.
    outdated_upto: i64,
    /// The keys of skipped puts, with the revision before the last one.
    pub(super) skipped_puts: BTreeMap<Bytes, i64>,
    /// The same for deletes, by key and range end.
    skipped_deletes: BTreeMap<(Bytes, Bytes), i64>,
}

impl Replay {
    pub(super) fn run(history: History, log: &LogSurvey, dir: &Path) -> Result<Replay> {
        let mut replay = Replay::load(history, dir)?;
        replay.machine.set_response_awaited(false);
        let mut next = replay.machine.applied().index + 1;
        if replay.has_diverged {
            log.entries
                .iter()
                .take_while(|entry| entry.position.index < next)
                .for_each(|entry| replay.expect_keys(entry));
        }
        for entry in &log.entries {
            if entry.position.index < next || entry.position <= replay.machine.applied() {
                continue;
            }
            if entry.position.index > next {
                replay.on_lost_entries(next, Some(entry.position.index - 1))?;
            }
            replay.apply(entry)?;
            next = entry.position.index + 1;
        }
        if log.is_end_lost || log.last >= next {
            replay.on_lost_entries(next, (!log.is_end_lost).then_some(log.last))?;
        }
        while replay.machine.sweep(SWEEP_BATCH) {}
        Ok(replay)
    }

    /// Whether a lost or skipped write may have replaced this value.
    pub(super) fn is_uncertain(&self, kv: &KeyValue) -> bool {
        let contains = |(start, end): &(Bytes, Bytes)| match KeyRange::new(start, end) {
            KeyRange::One(key) => *key == kv.key,
            KeyRange::Span(start, end) => *start <= kv.key && end.is_none_or(|end| kv.key < *end),
        };
        kv.mod_revision <= self.outdated_upto
            || self.skipped_puts.get(&kv.key).is_some_and(|revision| kv.mod_revision <= *revision)
            || self
                .skipped_deletes
                .iter()
                .any(|(range, revision)| kv.mod_revision <= *revision && contains(range))
    }

    /// Flushes the working keyspace and returns its metadata. Also reports any earlier read error.
    pub(super) fn flush(&mut self) -> Result<SnapshotHead> {
        let head = flush_and_clean(&mut self.machine, CleaningGoal::Sparse)?;
        Ok(SnapshotHead::decode(&head)?)
    }

    fn load(mut history: History, dir: &Path) -> Result<Replay> {
        let mut report = Salvage { auth_uncertain: history.is_head_lost, ..Salvage::default() };
        let mut latest = BTreeMap::new();
        latest.extend(history.changes.values().map(|stored| (stored.mark.key(), &stored.mark)));
        for change in latest.into_values() {
            if let KeyChange::Put(kv) = change
                && kv.lease != 0
                && let btree_map::Entry::Vacant(lease) = history.lease_ttls.entry(kv.lease)
            {
                lease.insert(LOST_LEASE_TTL_SECONDS);
                report.lost_leases.insert(format!("{:016x}", kv.lease));
            }
        }
        let placeholder: Bytes =
            [random_u64(), random_u64()].into_iter().flat_map(u64::to_le_bytes).collect();
        let changes = history
            .changes
            .iter()
            .map(|(at, stored)| Ok((*at, history.load(stored, &placeholder)?)));
        let mut replay = Replay {
            machine: create(
                dir,
                Identity([0; 16]),
                HardState::default(),
                &history.head,
                &history.lease_ttls,
                changes,
            )?,
            placeholder,
            report,
            has_diverged: false,
            has_all_leases: history.has_all_leases,
            outdated_upto: 0,
            skipped_puts: BTreeMap::new(),
            skipped_deletes: BTreeMap::new(),
        };
        if let Some((first, last)) = history.unknown.map(|unknown| unknown.into_inner()) {
            replay.report.lost_writes.push(LostWrites {
                unit: Unit::Revision,
                first: first as u64,
                last: Some(last as u64),
            });
            replay.outdated_upto = last;
            replay.diverge()?;
        }
        Ok(replay)
    }

    /// Names keys whose changes the data file may have lost together with their index rows.
    fn expect_keys(&mut self, applied: &Entry) {
        let Some(command) = codec::decode(applied).ok().and_then(|decoded| decoded.command) else {
            return;
        };
        if let Command::DeleteRange(delete) = command.inner() {
            self.skipped_puts.remove(&delete.key);
        }
        self.skipped_puts.extend(Writes::of(&command).puts.iter().map(|put| (put.key.clone(), 0)));
    }

    fn on_lost_entries(&mut self, first: u64, last: Option<u64>) -> Result<()> {
        self.report.lost_writes.push(LostWrites { unit: Unit::Index, first, last });
        self.report.auth_uncertain |= !self.machine.auth().users.is_empty();
        self.outdated_upto = self.machine.revision();
        self.diverge()
    }

    fn diverge(&mut self) -> Result<()> {
        if !std::mem::replace(&mut self.has_diverged, true) {
            // No revision that a client has seen may get another meaning.
            let revision = self.machine.revision();
            let amount = revision_after_restore(revision, wall()) - revision;
            self.machine
                .bump_revision(amount)
                .map_err(|_| anyhow!("the revision is too high to be increased"))?;
        }
        Ok(())
    }

    fn apply(&mut self, entry: &Entry) -> Result<()> {
        let decoded = codec::decode(entry)
            .map_err(|error| anyhow!("cannot replay WAL entry {}: {error}", entry.position))?;
        if let Some(command) = decoded.command {
            self.apply_command(entry.position, &command)?;
        }
        if self.machine.values().waiting_bytes() >= FLUSH_BYTES {
            self.flush()?;
        }
        Ok(())
    }

    fn apply_command(&mut self, position: Position, command: &Command) -> Result<()> {
        // Authentication may have been set up entirely in the lost entries.
        let uses_auth = matches!(command.inner(), Command::Auth(_))
            || command.caller().is_some_and(|caller| !caller.user.is_empty());
        self.report.auth_uncertain |= uses_auth
            && self.report.lost_writes.iter().any(|lost| matches!(lost.unit, Unit::Index));
        let writes = Writes::of(command);
        let is_decidable = if self.has_diverged {
            writes.compares.is_empty()
                && !writes.puts.iter().any(|put| put.ignore_value || put.ignore_lease)
        } else {
            !writes.compares.iter().any(|compare| self.compares_lost_value(compare))
        };
        let is_reproduced = is_decidable
            && match self.machine.apply(position, command.clone(), &mut Vec::new()) {
                Ok(_) => true,
                Err(KeyspaceError::LeaseNotFound) if !self.has_all_leases => false,
                Err(_) => !self.has_diverged,
            };
        if is_reproduced || (writes.puts.is_empty() && writes.deletes.is_empty()) {
            return Ok(());
        }
        let revision = self.machine.revision();
        self.skipped_puts.extend(writes.puts.iter().map(|put| (put.key.clone(), revision)));
        self.skipped_deletes.extend(
            writes
                .deletes
                .iter()
                .map(|delete| ((delete.key.clone(), delete.range_end.clone()), revision)),
        );
        self.diverge()
    }

    fn compares_lost_value(&self, compare: &Compare) -> bool {
        if !matches!(compare.operand, CompareFieldAndValue::Value(_)) {
            return false;
        }
        let range = RangeRequest {
            key: compare.key.clone(),
            range_end: compare.range_end.clone(),
            ..RangeRequest::default()
        };
        match self.machine.read(Query::Range(range)) {
            Ok(KeyspaceResponse::Range(found)) => {
                found.kvs.iter().any(|kv| kv.value == self.placeholder)
            }
            _ => true,
        }
    }
}
