//! Reads what is intact in a data file without modifying it, for offline verification and salvage.

mod correction;
mod old_format;

use super::error::DataError;
use super::index::{self, IndexEntry, row_checksum};
use super::legacy;
use super::load::check_format;
use super::locations::Location;
use super::manifest::Manifest;
use super::names::{self, DIR, FILE, MANIFEST};
use super::record::{self, RecordReader, Seed};
use super::segment::{SegmentFile, SegmentMeta};
use bytes::Bytes;
use keyspace::row::{self, ChangeRef, WireRow};
use keyspace::{KeyChange, Revision, SnapshotHead};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use storage::repair::{Component, Damage, set_aside_files};
use storage::{Disk, DiskOperation, File, Identity, disk_error, is_unreadable};

/// The unit in which unreadable data is skipped.
const BLOCK_BYTES: usize = 4096;

/// A data file that may be corrupt.
pub struct DataFileSurvey {
    /// The metadata of the last readable commit.
    pub head: Option<SnapshotHead>,
    /// Whether a later commit may be lost.
    pub is_outdated: bool,
    /// Whether the file is a received snapshot, which may be ahead of the WAL.
    pub is_received: bool,
    /// The TTL of each readable lease.
    pub lease_ttls: BTreeMap<i64, i64>,
    pub has_all_leases: bool,
    disk: Disk,
    identity: Identity,
    source: Source,
}

enum Source {
    Segments {
        /// `None` if the manifest is missing.
        manifest: Option<Manifest>,
        is_set_aside: bool,
    },
    /// The path of a file of format 3.
    OldFormat(String),
}

/// A change in a data file that may be corrupt.
pub enum SurveyedChange {
    Intact(KeyChange),
    /// The change without its value. The checksum, if it is known, can confirm a value from
    /// elsewhere.
    Lost(KeyChange, Option<ChangeChecksum>),
}

/// The checksum of a lost change.
#[derive(Clone, Copy)]
pub struct ChangeChecksum(u32);

impl ChangeChecksum {
    /// Whether this is the checksum of `change`.
    pub fn matches(self, at: Revision, change: &KeyChange) -> bool {
        let mut row = Vec::new();
        WireRow::encode(ChangeRef::of(at, change), &mut row);
        row_checksum(&row) == self.0
    }
}

/// The problems that a pass over a data file has found.
#[derive(Default)]
pub struct Findings {
    /// Revisions in which not even the keys of all changes are known.
    pub unknown: Option<RangeInclusive<i64>>,
    /// The first corrupt file, and the number of corrupt parts in all files.
    first: Option<(String, String)>,
    count: usize,
}

impl Findings {
    fn record(&mut self, file: String, detail: String) {
        self.first.get_or_insert((file, detail));
        self.count += 1;
    }

    fn record_corruption(&mut self, disk: &Disk, path: &str, offset: u64) {
        self.record(disk.describe(path), format!("corrupt at byte {offset}"));
    }

    fn record_unknown(&mut self, first: i64, last: i64) {
        let known = self.unknown.take().unwrap_or(first..=last);
        self.unknown = Some(first.min(*known.start())..=last.max(*known.end()));
    }
}

impl DataFileSurvey {
    /// Returns the data files that repairs have set aside, oldest first, and the active one.
    pub fn all(
        disk: &Disk,
        identity: Identity,
    ) -> Result<(Vec<DataFileSurvey>, Option<DataFileSurvey>), DataError> {
        let old_format = |path: &str| old_format::open(disk, identity, path);
        let mut set_aside: Vec<_> =
            set_aside_files(disk, DIR)?.iter().map(|(_, path)| old_format(path)).collect();
        set_aside.extend(DataFileSurvey::of_segments(disk, identity, true)?);

        // The segments of an unfinished migration have no manifest yet.
        let has_manifest = names::paths(disk, FILE)?.iter().any(|path| path == MANIFEST);
        let active = match legacy::find(disk)? {
            Some(path) if !has_manifest => Some(old_format(path)),
            _ => DataFileSurvey::of_segments(disk, identity, false)?,
        };
        Ok((set_aside, active))
    }

    fn of_segments(
        disk: &Disk,
        identity: Identity,
        is_set_aside: bool,
    ) -> Result<Option<DataFileSurvey>, DataError> {
        let path = if is_set_aside { names::set_aside(MANIFEST) } else { MANIFEST.to_owned() };
        let manifest = if names::paths(disk, FILE)?.contains(&path) {
            let file = disk.open(&path).map_err(disk_error(disk, DiskOperation::Open, &path))?;
            let bytes =
                read_readable(&file).map_err(disk_error(disk, DiskOperation::Read, &path))?;
            check_format(disk, &path, &bytes)?;
            Some(Manifest::replay(identity, &bytes))
        } else if segment_paths(disk, is_set_aside)?.is_empty() {
            return Ok(None);
        } else {
            None
        };

        let record = manifest.as_ref().and_then(|manifest| manifest.commit.as_ref());
        let has_no_leases = record.is_some_and(|record| record.lease_count == 0);
        let leases =
            manifest.iter().filter(|_| !has_no_leases).flat_map(|manifest| &manifest.leases);
        Ok(Some(DataFileSurvey {
            head: record.and_then(|record| SnapshotHead::decode(&record.head).ok()),
            is_outdated: manifest.as_ref().is_none_or(|manifest| manifest.is_outdated),
            is_received: record.is_some_and(|record| record.is_received),
            lease_ttls: lease_ttls(leases),
            has_all_leases: has_no_leases
                || manifest.as_ref().is_some_and(|manifest| !manifest.may_lack_leases),
            disk: disk.clone(),
            identity,
            source: Source::Segments { manifest, is_set_aside },
        }))
    }

    /// Reads everything that is in use, and describes the corrupt parts.
    pub fn verify(&self) -> Result<Option<Damage>, DataError> {
        let mut findings = Findings::default();
        if let Source::OldFormat(path) = &self.source {
            old_format::verify(self, path, &mut findings)?;
        } else {
            findings = self.changes(&mut |_, _| {})?;
        }
        Ok(findings.first.map(|(file, mut detail)| {
            if findings.count > 1 {
                detail += &format!("; other corrupt or missing parts: {}", findings.count - 1);
            }
            Damage { component: Component::DataFile, file, detail }
        }))
    }

    /// Visits the changes of the last readable commit, in order.
    pub fn changes(
        &self,
        visit: &mut dyn FnMut(Revision, SurveyedChange),
    ) -> Result<Findings, DataError> {
        let mut findings = Findings::default();
        let (manifest, is_set_aside) = match &self.source {
            Source::OldFormat(path) => return Ok(old_format::changes(self, path, visit)),
            Source::Segments { manifest: Some(manifest), is_set_aside } => {
                (manifest, *is_set_aside)
            }
            Source::Segments { manifest: None, .. } => {
                findings.record(self.disk.describe(MANIFEST), "the file is missing".to_owned());
                findings.record_unknown(1, i64::MAX);
                return Ok(findings);
            }
        };
        if let Some(offset) = manifest.corrupt_offset {
            findings.record_corruption(&self.disk, MANIFEST, offset);
        }
        let (Some(record), Some(head)) = (&manifest.commit, &self.head) else {
            findings.record_unknown(1, i64::MAX);
            return Ok(findings);
        };

        let mut count = 0;
        let mut pass = SegmentPass {
            disk: &self.disk,
            seed: Seed::of(self.identity),
            manifest,
            findings: &mut findings,
            visit: &mut |at, change| {
                count += 1;
                visit(at, change);
            },
        };
        for meta in &record.segments {
            // A crash may have interrupted the renames of a repair.
            let path = names::segment(record.generation, meta.number);
            let set_aside = names::set_aside(&path);
            let is_renamed = is_set_aside && self.disk.open(&set_aside).is_ok();
            pass.read(meta, if is_renamed { set_aside } else { path })?;
        }

        // Without its removal, a compacted put would revive a key whose tombstone is gone.
        let is_count_confirmed = findings.unknown.is_none() && count == record.change_count;
        if manifest.may_lack_removals && !is_count_confirmed && head.compacted > 0 {
            findings.record_unknown(1, head.compacted);
        }
        Ok(findings)
    }

    /// Searches all files for intact changes. Also finds compacted ones, and may visit a change
    /// repeatedly.
    pub fn search_changes(
        &self,
        visit: &mut dyn FnMut(Revision, KeyChange),
    ) -> Result<(), DataError> {
        let Source::Segments { is_set_aside, .. } = self.source else {
            let mut visit_intact = |at, change| {
                if let SurveyedChange::Intact(change) = change {
                    visit(at, change);
                }
            };
            return self.changes(&mut visit_intact).map(drop);
        };
        for path in segment_paths(&self.disk, is_set_aside)? {
            let segment = SegmentFile::open(&self.disk, path)?;
            scan(&segment, Seed::of(self.identity), u64::MAX, &mut |_, _, at, change| {
                visit(at, change)
            })?;
        }
        Ok(())
    }
}

/// Reads the segments of a commit.
struct SegmentPass<'a> {
    disk: &'a Disk,
    seed: Seed,
    manifest: &'a Manifest,
    findings: &'a mut Findings,
    visit: &'a mut dyn FnMut(Revision, SurveyedChange),
}

impl SegmentPass<'_> {
    fn read(&mut self, meta: &SegmentMeta, path: String) -> Result<(), DataError> {
        let segment = match SegmentFile::open(self.disk, path) {
            Err(DataError::MissingFile { file }) => {
                self.findings.record(file, "the file is missing".to_owned());
                None
            }
            opened => Some(opened?),
        };

        let index = if meta.is_sealed {
            segment.as_ref().and_then(|segment| meta.read_index(self.seed, &segment.file).ok())
        } else {
            Some(self.manifest.index.clone()).filter(|index| meta.matches(self.seed, index))
        };
        match (index, &segment) {
            (Some(index), _) => self.read_indexed(meta, segment.as_ref(), &index),
            (None, Some(segment)) => self.read_unindexed(meta, segment)?,
            (None, None) => self.findings.record_unknown(meta.first.main, meta.last_main),
        }
        Ok(())
    }

    fn read_indexed(&mut self, meta: &SegmentMeta, segment: Option<&SegmentFile>, index: &[u8]) {
        let mut reader = RecordReader::new(self.seed);
        for (offset, entry) in index::entries(index) {
            if self.is_removed(entry.at) {
                continue;
            }
            let bytes = offset..offset + u64::from(entry.record_bytes);
            let location = Location { at: entry.at, bytes, frame_bytes: entry.frame_bytes };
            let intact = segment.and_then(|segment| {
                reader.change(meta.number, &segment.file, &location).ok().or_else(|| {
                    self.findings.record_corruption(self.disk, &segment.path, offset);
                    let record = reader.bytes(meta.number, &segment.file, &location.bytes).ok()?;
                    correction::correct(self.seed, record, entry.row_checksum)
                })
            });

            match intact.map(SurveyedChange::Intact).or_else(|| lost(&entry)) {
                Some(change) => (self.visit)(entry.at, change),
                None => self.findings.record_unknown(entry.at.main, entry.at.main),
            }
        }
    }

    fn read_unindexed(
        &mut self,
        meta: &SegmentMeta,
        segment: &SegmentFile,
    ) -> Result<(), DataError> {
        if meta.is_sealed {
            self.findings.record_corruption(self.disk, &segment.path, meta.records_bytes);
        }

        let mut expected_offset = 0;
        let mut previous_main = meta.first.main;
        scan(segment, self.seed, meta.records_bytes, &mut |offset, end, at, change| {
            if offset != expected_offset {
                self.findings.record_corruption(self.disk, &segment.path, expected_offset);
                self.findings.record_unknown(previous_main.min(at.main), at.main);
            }
            expected_offset = end;
            previous_main = at.main;
            if !self.is_removed(at) {
                (self.visit)(at, SurveyedChange::Intact(change));
            }
        })?;

        if expected_offset != meta.records_bytes {
            self.findings.record_corruption(self.disk, &segment.path, expected_offset);
            self.findings.record_unknown(previous_main, meta.last_main);
        }
        Ok(())
    }

    fn is_removed(&self, at: Revision) -> bool {
        self.manifest.removed.binary_search(&at).is_ok()
    }
}

fn lost(entry: &IndexEntry<'_>) -> Option<SurveyedChange> {
    let mark = row::decode_mark_as_change(entry.at, entry.mark)?;
    Some(SurveyedChange::Lost(mark, Some(ChangeChecksum(entry.row_checksum))))
}

/// Finds the intact records before `end` without an index. `visit` also gets their byte ranges.
fn scan(
    segment: &SegmentFile,
    seed: Seed,
    end: u64,
    visit: &mut dyn FnMut(u64, u64, Revision, KeyChange),
) -> Result<(), DataError> {
    let read = read_readable(&segment.file);
    let mut bytes = read.map_err(|error| segment.disk_error(DiskOperation::Read, error))?;
    bytes.truncate(usize::try_from(end).unwrap_or(usize::MAX));
    let bytes = Bytes::from(bytes);

    let mut offset = 0;
    while offset < bytes.len() {
        let Some(row) = record::decode(seed, &bytes[offset..]) else {
            offset += 1;
            continue;
        };
        let next = offset + record::HEADER_BYTES + row.bytes().len();
        visit(offset as u64, next as u64, row.change.at, row.change.share(&bytes));
        offset = next;
    }
    Ok(())
}

/// Reads a file, with zeros in place of its unreadable blocks.
fn read_readable(file: &File) -> std::io::Result<Vec<u8>> {
    let mut bytes = vec![0; file.len()? as usize];
    for (offset, block) in (0..).step_by(BLOCK_BYTES).zip(bytes.chunks_mut(BLOCK_BYTES)) {
        match file.read_at(offset, block) {
            Err(error) if !is_unreadable(&error) => return Err(error),
            _ => {}
        }
    }
    Ok(bytes)
}

/// The segments that were set aside, or those of the active data file.
fn segment_paths(disk: &Disk, is_set_aside: bool) -> Result<Vec<String>, DataError> {
    let mut paths = if is_set_aside {
        set_aside_files(disk, FILE)?.into_iter().map(|(_, path)| path).collect()
    } else {
        let files = names::generation_files(disk)?.into_iter();
        files.filter(|file| !file.is_inactive).map(|file| file.path).collect::<Vec<_>>()
    };
    paths.retain(|path| names::is_segment(path));
    Ok(paths)
}

fn lease_ttls<'a>(rows: impl Iterator<Item = (&'a i64, &'a Bytes)>) -> BTreeMap<i64, i64> {
    rows.filter_map(|(id, terms)| Some((*id, row::decode_lease(terms)?.ttl))).collect()
}
