//! Recovers the contents of the data file. The sources of a value, in order:
//!
//! 1. Its record.
//! 2. Any intact record of any data file, including those that repairs have set aside, if the change
//!    there agrees with the index. A revision is written only once.
//! 3. The WAL and its segments that were set aside, if the checksum in the index confirms the value.

use super::covers;
use anyhow::{Result, anyhow};
use bytes::Bytes;
use consensus::{Entry, Position, SmallSet};
use etcd_migrate::Writes;
use etcd_storage::{ChangeChecksum, DataError, DataFileSurvey, SurveyedChange};
use etcd_wire::codec;
use keyspace::{KeyChange, KeyValue, Revision, SnapshotHead};
use std::collections::BTreeMap;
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
    checksum: Option<ChangeChecksum>,
}

impl StoredChange {
    fn is_lost(&self) -> bool {
        self.value.is_none() && matches!(self.mark, KeyChange::Put(_))
    }
}

impl History {
    /// `files` are ordered by age, and `set_aside` has the entries of earlier WALs.
    pub(super) fn recover(
        mut files: Vec<&DataFileSurvey>,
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
        let applied = |file: &DataFileSurvey| {
            file.head.as_ref().filter(|_| !file.is_outdated).map(|head| head.applied)
        };
        if let Some(mut file) = files.pop() {
            for other in &mut files {
                if applied(file).is_some_and(|position| applied(other) > Some(position)) {
                    std::mem::swap(&mut file, other);
                }
            }
            history.read(file, &files, log, set_aside)?;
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
        file: &DataFileSurvey,
        others: &[&DataFileSurvey],
        log: &LogSurvey,
        set_aside: &[Entry],
    ) -> Result<(), DataError> {
        self.lease_ttls = file.lease_ttls.clone();
        // Outdated users are safer than none.
        if let Some(head) = &file.head {
            self.head = head.clone();
            let next = head.applied.index + 1;
            let wal_continues = next <= log.last + 1 && covers(log, next, log.last);
            self.is_head_lost = file.is_outdated && !wal_continues;
        }

        self.has_all_leases = file.has_all_leases && !self.is_head_lost;
        self.unknown = if self.is_head_lost {
            Some(1..=i64::MAX)
        } else {
            file.changes(&mut |at, change| self.add(at, change))?.unknown
        };
        if !self.is_complete() {
            for file in [file].iter().chain(others) {
                self.search_file(file)?;
            }
            let first = log.entries.first().map_or(u64::MAX, |entry| entry.position.index);
            let earlier = set_aside.iter().take_while(|entry| entry.position.index < first);
            self.search_log(earlier.chain(&log.entries));
        }

        if self.is_head_lost {
            self.head.revision = self.changes.last_key_value().map_or(1, |(at, _)| at.main);
            self.unknown = Some(1..=self.head.revision);
        }
        if self.unknown.is_some() {
            self.keep_latest();
        }
        Ok(())
    }

    fn add(&mut self, at: Revision, change: SurveyedChange) {
        match change {
            SurveyedChange::Intact(change) => self.store(at, &change),
            SurveyedChange::Lost(mark, checksum) => {
                self.changes.insert(at, StoredChange { mark, value: None, checksum });
            }
        }
    }

    fn search_file(&mut self, file: &DataFileSurvey) -> Result<(), DataError> {
        file.search_changes(&mut |at, change| {
            let is_wanted = match self.changes.get(&at) {
                Some(stored) => {
                    stored.is_lost() && stored.mark == with_value(&change, Bytes::new())
                }
                None => self.unknown.as_ref().is_some_and(|unknown| unknown.contains(&at.main)),
            };
            if is_wanted {
                self.store(at, &change);
            }
        })
    }

    /// Entries do not record their revision, so this tests the puts of a key against the checksums of
    /// its lost values.
    fn search_log<'a>(&mut self, entries: impl Iterator<Item = &'a Entry>) {
        let mut lost: BTreeMap<Bytes, Vec<Revision>> = BTreeMap::new();
        for (at, stored) in self.changes.iter().filter(|(_, stored)| stored.is_lost()) {
            lost.entry(stored.mark.key().clone()).or_default().push(*at);
        }

        for command in entries.filter_map(|entry| codec::decode(entry).ok()?.command) {
            for put in Writes::of(&command).puts {
                let Some(revisions) = lost.get_mut(&put.key) else { continue };
                revisions.retain(|at| {
                    let stored = &self.changes[at];
                    let guess = with_value(&stored.mark, put.value.clone());
                    let is_confirmed =
                        stored.checksum.is_some_and(|checksum| checksum.matches(*at, &guess));
                    if is_confirmed {
                        self.store(*at, &guess);
                    }
                    !is_confirmed
                });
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
            StoredChange {
                mark: with_value(change, Bytes::new()),
                value: Some(start..end),
                checksum: None,
            },
        );
    }
}

fn initial_head() -> SnapshotHead {
    SnapshotHead::new(Position::ZERO, 1, -1, SmallSet::new())
}

/// Also copies the key, which would otherwise keep its record in memory.
fn with_value(change: &KeyChange, value: Bytes) -> KeyChange {
    let key = Bytes::copy_from_slice(change.key());
    match change {
        KeyChange::Put(kv) => KeyChange::Put(KeyValue { key, value, ..*kv }),
        KeyChange::Delete { .. } => KeyChange::Delete { key },
    }
}
