//! Rebuilds the state machine from the manifest and the segments' indexes. No value is read.

use super::Machine;
use super::commit::Commit;
use super::directory::DataFileDir;
use super::error::DataError;
use super::file::{DataFile, Latest};
use super::index;
use super::locations::Locations;
use super::manifest::{FORMAT, Header, Manifest};
use super::names::{self, FILE, MANIFEST};
use super::record::{RecordError, Seed};
use super::segment::{Segment, SegmentFile, SegmentMeta, Unsealed};
use super::values::DataValues;
use super::writer::{ManifestFile, Writer};
use keyspace::row::lease_frame_bytes;
use keyspace::{KeyspaceBuilder, Revision, RowError};
use std::io;
use std::sync::Arc;
use storage::{Disk, DiskOperation, File, disk_error};

/// Loads the active data file, and removes what an interrupted write has left.
pub(super) fn load(dir: &DataFileDir) -> Result<Machine, DataError> {
    let disk = dir.disk();
    let file = disk.open(MANIFEST).map_err(disk_error(disk, DiskOperation::Open, MANIFEST))?;
    let bytes = read_whole(&file).map_err(disk_error(disk, DiskOperation::Read, MANIFEST))?;
    check_format(disk, MANIFEST, &bytes)?;
    let mut manifest = Manifest::replay(dir.identity(), &bytes);
    drop(bytes);
    let (Some(record), None) = (manifest.commit.take(), manifest.corrupt_offset) else {
        let offset = manifest.corrupt_offset.unwrap_or(0);
        return Err(DataError::Corrupt { file: disk.describe(MANIFEST), offset });
    };

    let mut loader = Loader {
        disk,
        seed: Seed::of(dir.identity()),
        builder: KeyspaceBuilder::new(&record.head).map_err(|error| invalid_row(disk, error))?,
        commit: Commit { head: record.head, is_received: record.is_received, ..Commit::default() },
        removed: &manifest.removed,
        newest: Revision::default(),
    };
    for (id, row) in &manifest.leases {
        loader.builder.lease(*id, row);
        loader.commit.lease_count += 1;
        loader.commit.bytes += lease_frame_bytes(row);
    }
    for meta in &record.segments {
        loader.add_segment(record.generation, meta, &manifest.index)?;
    }
    let Loader { builder, commit, newest, .. } = loader;
    if (commit.change_count, commit.lease_count) != (record.change_count, record.lease_count) {
        let expected = "as many changes and leases as the manifest counts".to_owned();
        return Err(invalid_row(disk, RowError { at: None, expected }));
    }

    let is_last_unsealed = record.segments.last().is_some_and(|last| !last.is_sealed);
    let index = if is_last_unsealed { manifest.index } else { Vec::new() };
    let writer = Writer {
        manifest: Some(ManifestFile { file, length: manifest.end, inode: None }),
        unsealed: Unsealed { index, unsynced_bytes: 0 },
        last_segment_number: record.segments.iter().map(|meta| meta.number).max().unwrap_or(0),
        has_new_segments: false,
    };
    let latest = Latest { commit: Arc::new(commit), leases: manifest.leases };
    let data = DataFile::new(dir, record.generation, writer, latest);
    let machine = builder.finish(DataValues::open(&data, newest));
    let machine = machine.map_err(|error| invalid_row(disk, error))?;

    data.activate(|_| Ok(()))?;
    recover(&data, manifest.is_clean)?;
    Ok(machine)
}

fn recover(data: &DataFile, is_manifest_clean: bool) -> Result<(), DataError> {
    // The last commit may be only in the OS cache, or be followed by a part of another.
    let mut writer = data.writer();
    if is_manifest_clean {
        data.record_inode(&mut writer);
    } else {
        data.rewrite_manifest(&mut writer)?;
    }

    let commit = data.commit();
    let is_used = |path: &str| commit.segments.iter().any(|segment| segment.file.path == path);
    Ok(names::remove_where(data.disk(), |file| !is_used(&file.path))?)
}

struct Loader<'a> {
    disk: &'a Disk,
    seed: Seed,
    builder: KeyspaceBuilder,
    commit: Commit,
    /// The removed revisions that are not before `newest`.
    removed: &'a [Revision],
    newest: Revision,
}

impl Loader<'_> {
    fn add_segment(
        &mut self,
        generation: u64,
        meta: &SegmentMeta,
        unsealed_index: &[u8],
    ) -> Result<(), DataError> {
        let file = SegmentFile::open(self.disk, names::segment(generation, meta.number))?;
        let corrupt = |offset| file.read_error(offset, RecordError::Corrupt);
        let length =
            file.file.len().map_err(|error| file.disk_error(DiskOperation::Read, error))?;
        if length < meta.records_bytes {
            return Err(corrupt(length));
        }

        let sealed_index;
        let index = if meta.is_sealed {
            let read = meta.read_index(self.seed, &file.file);
            sealed_index = read.map_err(|error| file.read_error(meta.records_bytes, error))?;
            &sealed_index
        } else if meta.matches(self.seed, unsealed_index) {
            unsealed_index
        } else {
            return Err(DataError::Corrupt { file: self.disk.describe(MANIFEST), offset: 0 });
        };

        let locations = self.add_index(index).map_err(|error| invalid_row(self.disk, error))?;
        if locations.end() != meta.records_bytes {
            return Err(corrupt(locations.end()));
        }
        self.commit.segments.push(Arc::new(Segment {
            meta: *meta,
            file: Arc::new(file),
            locations,
        }));
        Ok(())
    }

    fn add_index(&mut self, index: &[u8]) -> Result<Locations, RowError> {
        let mut locations = Locations::default();
        for (_, entry) in index::entries(index) {
            let earlier = self.removed.iter().take_while(|at| **at < entry.at).count();
            self.removed = &self.removed[earlier..];
            self.newest = entry.at;

            if self.removed.first() == Some(&entry.at) {
                locations.push(entry.at, entry.record_bytes, 0);
                self.commit.dead_count += 1;
            } else {
                self.builder.mark(entry.at, entry.mark, entry.frame_bytes)?;
                locations.push(entry.at, entry.record_bytes, entry.frame_bytes);
                self.commit.change_count += 1;
                self.commit.bytes += u64::from(entry.frame_bytes);
            }
        }
        Ok(locations)
    }
}

/// Fails if the manifest with these `bytes` was written by a later release.
pub(super) fn check_format(disk: &Disk, path: &str, bytes: &[u8]) -> Result<(), DataError> {
    match Header::decode(bytes) {
        Some(Header { format: found, .. }) if found != FORMAT => {
            Err(DataError::Version { file: disk.describe(path), found, supported: FORMAT })
        }
        _ => Ok(()),
    }
}

pub(super) fn read_whole(file: &File) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; file.len()? as usize];
    let count = file.read_at(0, &mut bytes)?;
    bytes.truncate(count);
    Ok(bytes)
}

fn invalid_row(disk: &Disk, error: RowError) -> DataError {
    DataError::InvalidRow { file: disk.describe(FILE), error }
}
