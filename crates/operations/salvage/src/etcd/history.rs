//! Recovers the contents of the data file. The sources of a value, in order:
//!
//! 1. The table of changes.
//! 2. Any intact page of any data file, including those that repairs have set aside, if the change
//!    there agrees with the index. A revision is written only once.
//! 3. The WAL and its segments that were set aside, if the checksum of the lost page confirms the
//!    value.

use super::covers;
use super::writes::Writes;
use anyhow::{Result, anyhow};
use bytes::Bytes;
use consensus::{Entry, Position, SmallSet};
use etcd_storage::{DataFileSurvey, LostRows, SurveyedCommit};
use etcd_wire::codec;
use keyspace::{CompareFieldAndValue, KeyChange, KeyValue, Revision, SnapshotHead};
use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::{Range, RangeInclusive};
use storage::{Disk, DiskOperation, File, LogSurvey, disk_error};

const VALUES_FILE: &str = "values";

pub(super) struct History {
    pub(super) head: SnapshotHead,
    /// Whether the applied index and the users are unknown.
    pub(super) is_head_lost: bool,
    pub(super) lease_ttls: BTreeMap<i64, i64>,
    pub(super) has_all_leases: bool,
    /// Revisions in which not even the keys of all changes are known.
    pub(super) unknown: Option<RangeInclusive<i64>>,
    pub(super) changes: BTreeMap<Revision, StoredChange>,
    /// The values may exceed memory, so they are kept in a temporary file.
    values: File,
    /// The length of that file, or the first error in writing it.
    values_end: io::Result<u64>,
}

pub(super) struct StoredChange {
    /// The change without its value.
    pub(super) mark: KeyChange,
    value: Option<Range<u64>>,
}

impl StoredChange {
    fn is_lost(&self) -> bool {
        self.value.is_none() && matches!(self.mark, KeyChange::Put(_))
    }
}

impl History {
    /// `files` are ordered by age, and `set_aside` has the entries of earlier WALs.
    pub(super) fn recover(
        mut files: Vec<&mut DataFileSurvey>,
        log: &LogSurvey,
        set_aside: &[Entry],
        scratch: &Disk,
    ) -> Result<History> {
        let mut history = History {
            head: initial_head(),
            is_head_lost: true,
            lease_ttls: BTreeMap::new(),
            has_all_leases: false,
            unknown: None,
            changes: BTreeMap::new(),
            values: scratch.create(VALUES_FILE).map_err(disk_error(
                scratch,
                DiskOperation::Create,
                VALUES_FILE,
            ))?,
            values_end: Ok(0),
        };
        // An unfinished repair may have replaced the data file with an empty one. A lost position
        // is probably the latest.
        let applied = |file: &mut DataFileSurvey| {
            file.last_commit().and_then(|commit| Some(commit.head?.applied))
        };
        if let Some(mut file) = files.pop() {
            for other in &mut files {
                if applied(file).is_some_and(|position| applied(other) > Some(position)) {
                    std::mem::swap(&mut file, other);
                }
            }
            history.read(file, &files, log, set_aside);
        }
        std::mem::replace(&mut history.values_end, Ok(0)).map_err(disk_error(
            scratch,
            DiskOperation::Write,
            VALUES_FILE,
        ))?;
        let applied =
            if history.is_head_lost { log.last.max(1) } else { history.head.applied.index };
        if !history.is_complete() && covers(log, 1, applied) {
            // The WAL was never compacted, so replaying it from the start recovers everything.
            history.head = initial_head();
            history.is_head_lost = false;
            history.has_all_leases = true;
            (history.lease_ttls, history.changes, history.unknown) = Default::default();
        }
        Ok(history)
    }

    /// Returns a change with its value, or with `placeholder` if that is lost.
    pub(super) fn load(&self, stored: &StoredChange, placeholder: &Bytes) -> Result<KeyChange> {
        let Some(range) = &stored.value else {
            return Ok(with_value(&stored.mark, placeholder.clone()));
        };
        let mut value = vec![0; (range.end - range.start) as usize];
        self.values
            .read_at(range.start, &mut value)
            .map_err(|error| anyhow!("cannot read a temporary file: {error}"))?;
        Ok(with_value(&stored.mark, value.into()))
    }

    fn is_complete(&self) -> bool {
        !self.is_head_lost
            && self.has_all_leases
            && self.unknown.is_none()
            && !self.changes.values().any(StoredChange::is_lost)
    }

    fn read(
        &mut self,
        file: &mut DataFileSurvey,
        others: &[&mut DataFileSurvey],
        log: &LogSurvey,
        set_aside: &[Entry],
    ) {
        let mut lost = Vec::new();
        if let Some(commit) = self.choose_commit(file, log) {
            (self.lease_ttls, self.has_all_leases) = file.leases(&commit);
            file.marks(&commit, |at, mark| {
                drop(self.changes.insert(at, StoredChange { mark, value: None }))
            });
            lost = file.changes(&commit, |at, change| self.store(at, &change));
            if commit.change_count != Some(self.changes.len() as u64) {
                let end = if self.is_head_lost { i64::MAX } else { self.head.revision };
                let bounds = lost.first().zip(lost.last());
                self.unknown = bounds.map(|(first, last)| {
                    first.revisions.start().main.max(1)..=last.revisions.end().main.min(end)
                });
            }
        } else {
            self.unknown = Some(1..=i64::MAX);
        }
        if self.unknown.is_some() || !lost.is_empty() {
            self.search_file(file, &lost);
            others.iter().for_each(|other| self.search_file(other, &lost));
            let first = log.entries.first().map_or(u64::MAX, |entry| entry.position.index);
            self.search_log(
                set_aside
                    .iter()
                    .take_while(|entry| entry.position.index < first)
                    .chain(&log.entries),
                &lost,
            );
        }
        if self.is_head_lost {
            self.head.revision = self.changes.last_key_value().map_or(1, |(at, _)| at.main);
            self.unknown = Some(1..=self.head.revision);
        }
        if self.unknown.is_some() {
            self.keep_latest();
        }
    }

    /// Chooses the last commit or, if its metadata is lost, an earlier one that the WAL continues.
    fn choose_commit(
        &mut self,
        file: &mut DataFileSurvey,
        log: &LogSurvey,
    ) -> Option<SurveyedCommit> {
        let mut last = file.last_commit();
        if let Some(head) = last.as_mut().and_then(|commit| commit.head.take()) {
            self.head = head;
            self.is_head_lost = false;
            return last;
        }
        let mut earlier = file.search_commit();
        let Some(head) = earlier.as_mut().and_then(|commit| commit.head.take()) else {
            return last;
        };
        self.is_head_lost =
            head.applied.index > log.last || !covers(log, head.applied.index + 1, log.last);
        // Outdated users are safer than none.
        self.head = head;
        if self.is_head_lost { last } else { earlier }
    }

    fn search_file(&mut self, file: &DataFileSurvey, lost: &[LostRows]) {
        file.search_changes(|at, change| {
            let is_wanted = match self.changes.get(&at) {
                Some(stored) => {
                    stored.is_lost() && stored.mark == with_value(&change, Bytes::new())
                }
                None => {
                    self.unknown.as_ref().is_some_and(|unknown| unknown.contains(&at.main))
                        && (lost.is_empty() || lost.iter().any(|rows| rows.revisions.contains(&at)))
                }
            };
            if is_wanted {
                self.store(at, &change);
            }
        });
    }

    /// Entries do not record their revision. This guesses that the last puts of a key made its last
    /// changes, and tests the guess.
    fn search_log<'a>(&mut self, entries: impl Iterator<Item = &'a Entry>, lost: &[LostRows]) {
        let lost_changes = self.changes.values().filter(|stored| stored.is_lost());
        let mut puts: BTreeMap<Bytes, Vec<Bytes>> =
            lost_changes.map(|stored| (stored.mark.key().clone(), Vec::new())).collect();
        let mut swapped = BTreeSet::new();
        let applied = entries.take_while(|entry| entry.position.index <= self.head.applied.index);
        for command in applied.filter_map(|entry| codec::decode(entry).ok()?.command) {
            let writes = Writes::of(&command);
            for put in writes.puts {
                let Some(values) = puts.get_mut(&put.key) else { continue };
                // Only the first compare-and-swap of a revision succeeds.
                let has_failed = writes.compares.iter().filter(|compare| compare.key == put.key).any(|compare| {
                    matches!(compare.operand, CompareFieldAndValue::Mod(revision @ 1..) if !swapped.insert((put.key.clone(), revision)))
                });
                values.extend((!has_failed).then(|| put.value.clone()));
            }
        }
        let stored_puts = self
            .changes
            .iter()
            .rev()
            .filter(|(_, stored)| matches!(stored.mark, KeyChange::Put(_)));
        let guesses: BTreeMap<Revision, Bytes> = stored_puts
            .filter_map(|(at, stored)| Some((*at, puts.get_mut(stored.mark.key())?.pop()?)))
            .collect();
        for rows in lost.iter().filter(|rows| !rows.revisions.is_empty()) {
            let stored = self.changes.range(rows.revisions.clone());
            if !stored.clone().any(|(at, stored)| stored.is_lost() && guesses.contains_key(at)) {
                continue;
            }
            let guess = |at| guesses.get(at).cloned().unwrap_or_default();
            let changes: Vec<_> = stored
                .filter_map(|(at, stored)| Some((*at, self.load(stored, &guess(at)).ok()?)))
                .collect();
            if rows.matches(&changes) {
                changes.iter().for_each(|(at, change)| self.store(*at, change));
            }
        }
    }

    /// Compacts a history with gaps, which is otherwise not a valid keyspace.
    fn keep_latest(&mut self) {
        let mut latest = BTreeMap::new();
        latest.extend(self.changes.iter().map(|(at, stored)| (stored.mark.key().clone(), *at)));
        self.changes.retain(
            |at, stored| matches!(&stored.mark, KeyChange::Put(kv) if latest[&kv.key] == *at),
        );
        self.head.compacted = self.head.revision;
    }

    fn store(&mut self, at: Revision, change: &KeyChange) {
        let Ok(start) = self.values_end else { return };
        let value: &[u8] = if let KeyChange::Put(kv) = change { &kv.value } else { &[] };
        let end = start + value.len() as u64;
        self.values_end = self.values.write_at(start, value).map(|()| end);
        self.changes.insert(
            at,
            StoredChange { mark: with_value(change, Bytes::new()), value: Some(start..end) },
        );
    }
}

fn initial_head() -> SnapshotHead {
    SnapshotHead::new(Position::ZERO, 1, -1, SmallSet::new())
}

/// Also copies the key, which would otherwise keep its page in memory.
fn with_value(change: &KeyChange, value: Bytes) -> KeyChange {
    let key = Bytes::copy_from_slice(change.key());
    match change {
        KeyChange::Put(kv) => KeyChange::Put(KeyValue { key, value, ..*kv }),
        KeyChange::Delete { .. } => KeyChange::Delete { key },
    }
}
