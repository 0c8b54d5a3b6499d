//! Writes commits.
//!
//! ```text
//!   append records ──▶ sync the segments ──▶ sync the directory, if one is new ──▶ append to the manifest, sync
//! ```
//!
//! Nothing that an earlier commit refers to is overwritten, so a crash at any point leaves that
//! commit or the new one.

use super::commit::Commit;
use super::error::DataError;
use super::file::DataFile;
use super::manifest::{self, Delta, FORMAT, Header};
use super::names::{self, FILE};
use super::segment::{Segment, SegmentWriter, Unsealed};
use bytes::Bytes;
use keyspace::row::{ChangeRef, lease_frame_bytes};
use keyspace::{FlushBatch, KeyChange, KeyChangeList, KeyValue, UnwrittenChanges};
use std::sync::Arc;
use storage::{DiskError, DiskOperation, DurablePosition, File, disk_error, list_dir};

/// Segments grow with the data file, because each takes a file descriptor. Up to this size, one has
/// an eighth of the data.
const MEDIUM_SEGMENT_BYTES: u64 = 64 << 20;
/// Beyond that size, a segment has this fraction of the data, up to the maximum.
const LARGE_SEGMENT_DIVISOR: u64 = 64;
const SEGMENT_BYTES_MAX: u64 = 1 << 30;
/// Estimated sizes in the manifest.
const LEASE_BYTES: u64 = 25;
const REMOVAL_BYTES: u64 = 3;

/// The state that only the writer needs.
#[derive(Default)]
pub(super) struct Writer {
    /// `None` until the first commit.
    pub(super) manifest: Option<ManifestFile>,
    /// Empty if the last segment is sealed.
    pub(super) unsealed: Unsealed,
    pub(super) last_segment_number: u64,
    /// Whether a segment was created since the directory was synced.
    pub(super) has_new_segments: bool,
}

pub(super) struct ManifestFile {
    pub(super) file: File,
    pub(super) length: u64,
    pub(super) inode: Option<String>,
}

impl DataFile {
    /// Durably writes a batch of changes.
    pub fn write(&self, flush: &FlushBatch) -> Result<DurablePosition, DataError> {
        self.write_flush(flush, false)
    }

    /// Like [`DataFile::write`]. `is_received` marks the final batch of a received snapshot.
    pub(super) fn write_flush(
        &self,
        flush: &FlushBatch,
        is_received: bool,
    ) -> Result<DurablePosition, DataError> {
        self.update(|writer, commit| {
            let index_offset = self.append_changes(writer, commit, &flush.changes)?;
            let mut removed = flush.removed.clone();
            removed.retain(|at| commit.remove(*at));
            self.count_leases(commit, &flush.leases);
            commit.head = flush.head.clone();
            commit.is_received = is_received;

            let delta = Delta { leases: &flush.leases, removed: &removed, index_offset };
            self.write_commit(writer, commit, &delta)
        })?;
        Ok(DurablePosition::assume_durable(flush.applied))
    }

    /// Writes changes to a data file that has no commit yet.
    pub(super) fn spill(&self, unwritten: &UnwrittenChanges) -> Result<(), DataError> {
        self.update(|writer, commit| {
            self.append_changes(writer, commit, &unwritten.changes)?;
            self.publish(commit, &[]);
            Ok(())
        })
    }

    /// Lets `change` modify a copy of the latest commit, unless the file has failed or was replaced.
    pub(super) fn update(
        &self,
        change: impl FnOnce(&mut Writer, &mut Commit) -> Result<(), DataError>,
    ) -> Result<(), DataError> {
        let mut writer = self.writer();
        if let Some(error) = self.error() {
            return Err(error);
        }
        if !self.is_replaced() {
            change(&mut writer, &mut Commit::clone(&self.commit()))
                .map_err(|error| self.fail(error))?;
        }
        // A snapshot may have replaced the file during the write, and missed its new segments.
        if self.is_replaced() {
            self.remove_files()?;
        }
        Ok(())
    }

    /// The size at which a segment is sealed.
    pub(super) fn segment_bytes(&self, commit: &Commit) -> u64 {
        let medium = (commit.bytes / 8).min(MEDIUM_SEGMENT_BYTES);
        let large = (commit.bytes / LARGE_SEGMENT_DIVISOR).min(SEGMENT_BYTES_MAX);
        medium.max(large).max(self.0.dir.options().segment_bytes_min)
    }

    pub(super) fn create_segment(&self, writer: &mut Writer) -> Result<SegmentWriter, DiskError> {
        // If the directory was deleted, the open files may be the only copy. Keep running, so that the
        // scrub can save them.
        let disk = self.disk();
        if list_dir(disk, FILE)?.is_none() && list_dir(disk, names::DIR)?.is_some() {
            disk.create_dir(FILE).map_err(disk_error(disk, DiskOperation::Create, FILE))?;
        }

        writer.last_segment_number += 1;
        writer.has_new_segments = true;
        let number = writer.last_segment_number;
        let path = names::segment(self.0.generation, number);
        SegmentWriter::create(self.0.seed, disk, path, number)
    }

    /// Takes the last segment out of `commit` to append to it, unless it is sealed.
    pub(super) fn resume_segment(
        &self,
        writer: &mut Writer,
        commit: &mut Commit,
    ) -> Option<SegmentWriter> {
        let last = commit.segments.pop_if(|last| !last.meta.is_sealed)?;
        let unsealed = std::mem::take(&mut writer.unsealed);
        Some(SegmentWriter::resume(self.0.seed, Segment::clone(&last), unsealed))
    }

    /// Appends the changes. Returns the length of the last segment's index that is not new.
    fn append_changes(
        &self,
        writer: &mut Writer,
        commit: &mut Commit,
        changes: &KeyChangeList,
    ) -> Result<usize, DataError> {
        let previous = self.commit();
        let mut index_offset = writer.unsealed.index.len();
        let mut last = self.resume_segment(writer, commit);
        for (at, change) in changes.iter() {
            let completed;
            let change = match (change, changes.value_source(*at)) {
                (KeyChange::Put(kv), Some(source)) => {
                    let value = self.read_value(&previous, source)?;
                    completed = KeyChange::Put(KeyValue { value, ..kv.clone() });
                    ChangeRef::of(*at, &completed)
                }
                _ => ChangeRef::of(*at, change),
            };

            let segment = match &mut last {
                Some(segment) => segment,
                None => last.insert(self.create_segment(writer)?),
            };
            segment.append(change)?;
            commit.change_count += 1;
            commit.bytes += change.frame_bytes() as u64;

            if let Some(full) = last.take_if(|last| last.bytes() >= self.segment_bytes(commit)) {
                commit.segments.push(Arc::new(full.seal()?));
                index_offset = 0;
            }
        }

        if let Some(last) = last {
            let (segment, unsealed) = last.suspend()?;
            commit.segments.push(Arc::new(segment));
            writer.unsealed = unsealed;
        }
        Ok(index_offset)
    }

    fn count_leases(&self, commit: &mut Commit, changes: &[(i64, Option<Bytes>)]) {
        let latest = self.latest();
        for (id, row) in changes {
            let before = latest.leases.get(id);
            commit.bytes += row.as_ref().map_or(0, |row| lease_frame_bytes(row));
            commit.bytes -= before.map_or(0, |row| lease_frame_bytes(row));
            commit.lease_count += u64::from(row.is_some());
            commit.lease_count -= u64::from(before.is_some());
        }
    }

    /// Makes `commit` durable, and then visible.
    pub(super) fn write_commit(
        &self,
        writer: &mut Writer,
        commit: &Commit,
        delta: &Delta<'_>,
    ) -> Result<(), DataError> {
        if let Some(last) = commit.segments.last()
            && std::mem::take(&mut writer.unsealed.unsynced_bytes) > 0
        {
            last.file.sync()?;
        }
        if std::mem::take(&mut writer.has_new_segments) {
            names::sync_dir(self.disk(), FILE)?;
        }
        if let Some(manifest) = &mut writer.manifest {
            self.append_to_manifest(manifest, &writer.unsealed.index, commit, delta)?;
            self.publish(commit, delta.leases);
        } else {
            // No reader has this data file yet.
            self.publish(commit, delta.leases);
            return self.rewrite_manifest(writer);
        }

        if self.is_manifest_long(writer, commit) && self.is_in_place(writer) {
            self.rewrite_manifest(writer)?;
        }
        Ok(())
    }

    fn append_to_manifest(
        &self,
        manifest: &mut ManifestFile,
        index: &[u8],
        commit: &Commit,
        delta: &Delta<'_>,
    ) -> Result<(), DiskError> {
        let error = |operation| disk_error(self.disk(), operation, names::MANIFEST);
        let record = commit.record(self.0.generation);
        let frames = manifest::encode_commit(self.0.seed, manifest.length, delta, index, &record);
        manifest.file.write_at(manifest.length, &frames).map_err(error(DiskOperation::Write))?;
        manifest.file.sync().map_err(error(DiskOperation::Sync))?;
        manifest.length += frames.len() as u64;

        let identity = self.0.dir.identity();
        let header = Header { format: FORMAT, identity, synced_bytes: manifest.length };
        manifest.file.write_at(0, &header.encode()).map_err(error(DiskOperation::Write))
    }

    fn publish(&self, commit: &Commit, leases: &[(i64, Option<Bytes>)]) {
        let commit = Arc::new(commit.clone());
        let mut latest = self.latest();
        for (id, row) in leases {
            match row {
                Some(row) => latest.leases.insert(*id, row.clone()),
                None => latest.leases.remove(id),
            };
        }
        latest.commit = commit;
    }

    /// Whether more than half of the manifest is obsolete, and that is worth a new file.
    fn is_manifest_long(&self, writer: &Writer, commit: &Commit) -> bool {
        let needed = (writer.unsealed.index.len() + 2 * commit.head.len()) as u64
            + commit.lease_count * LEASE_BYTES
            + commit.dead_count * REMOVAL_BYTES;
        let allowed = 2 * needed + (self.0.dir.options().segment_bytes_min / 4).max(6 << 10);
        writer.manifest.as_ref().is_some_and(|manifest| manifest.length > allowed)
    }

    /// Whether the manifest's path still names the open file. If an operator has replaced the
    /// directory, the paths belong to other data, and must not be renamed over or removed.
    pub(super) fn is_in_place(&self, writer: &Writer) -> bool {
        let inode = self.with_manifest_path(|path| Some(self.disk().inode(path?).ok()));
        writer.manifest.as_ref().is_some_and(|manifest| inode.as_ref() == Some(&manifest.inode))
    }

    /// Durably replaces the manifest with one that has only the latest commit.
    pub(super) fn rewrite_manifest(&self, writer: &mut Writer) -> Result<(), DataError> {
        let (latest, _) = self.state()?;
        let leases: Vec<_> = latest.leases.into_iter().map(|(id, row)| (id, Some(row))).collect();
        let delta = Delta { leases: &leases, removed: &latest.commit.removed(), index_offset: 0 };
        let record = latest.commit.record(self.0.generation);
        let bytes =
            manifest::encode_file(self.0.dir.identity(), &delta, &writer.unsealed.index, &record);

        let disk = self.disk();
        let temp_path = names::rewritten_manifest(self.0.generation);
        let error = |operation| disk_error(disk, operation, &temp_path);
        names::remove(disk, &temp_path)?;
        let file = disk.create(&temp_path).map_err(error(DiskOperation::Create))?;
        file.write_at(0, &bytes).map_err(error(DiskOperation::Write))?;
        file.sync().map_err(error(DiskOperation::Sync))?;

        self.with_manifest_path(|path| {
            path.map_or(Ok(()), |path| names::rename(disk, &temp_path, path))
        })?;
        names::sync_dir(disk, FILE)?;
        writer.manifest = Some(ManifestFile { file, length: bytes.len() as u64, inode: None });
        self.record_inode(writer);
        Ok(())
    }

    /// Call this once the manifest has a new path, and its directory is synced.
    pub(super) fn record_inode(&self, writer: &mut Writer) {
        if let Some(manifest) = &mut writer.manifest {
            manifest.inode = self.with_manifest_path(|path| self.disk().inode(path?).ok());
        }
    }
}
