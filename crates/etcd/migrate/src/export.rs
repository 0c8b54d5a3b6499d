//! Writes a consistent view of the data file as an etcd database file.

use crate::bolt::Writer;
use crate::salvage_hint;
use etcd_storage::DataFile;
use etcd_storage::{DataError, DataFileExportReader};
use etcd_wire::backend::{EncodedBucket, KEY_BUCKET, after_keys, before_keys};
use etcd_wire::v2_store::Membership;
use keyspace::SnapshotHead;
use keyspace::row::ChangeRef;
use std::fs::OpenOptions;
use std::hash::{DefaultHasher, Hasher};
use std::io::{self, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

/// An error from exporting a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The data file cannot be read.
    #[error("{}{}", .0, salvage_hint::for_data(.0))]
    Data(DataError),
    /// Writing the file or spawning the export thread failed.
    #[error("cannot write the snapshot: {0}")]
    Io(io::Error),
    /// The receiver of a streamed export read nothing within this timeout.
    #[error("the export was aborted, which happens if the receiver reads nothing for {} s", .0.as_secs())]
    Aborted(Duration),
}

impl From<DataError> for ExportError {
    fn from(error: DataError) -> ExportError {
        ExportError::Data(error)
    }
}

impl From<io::Error> for ExportError {
    fn from(error: io::Error) -> ExportError {
        ExportError::Io(error)
    }
}

/// The cluster's membership in the form that Go members receive.
pub fn cluster(head: &SnapshotHead) -> Membership {
    Membership {
        has_client_keys: false,
        position: head.applied,
        members: head.members.iter().map(|member| (member.id, member.clone())).collect(),
        removed: head.removed.clone(),
        cluster_version: head.cluster_version.clone(),
    }
}

/// Creates a private, synced snapshot file, as `etcdctl snapshot save` does.
pub fn write_snapshot_file(data: &DataFile, path: &Path) -> Result<(), ExportError> {
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    let mut file = write_database(&data.export_reader()?, Writer::new(file)?)?.finish()?;
    let checksum = crate::backend::checksum(path, true).map_err(io::Error::other)?;
    file.seek(SeekFrom::End(0))?;
    file.write_all(&checksum)?;
    Ok(file.sync_all()?)
}

/// Writes all buckets row by row. The caller must finish the returned writer.
pub fn write_database<W: Write>(
    reader: &DataFileExportReader,
    mut writer: Writer<W>,
) -> Result<Writer<W>, ExportError> {
    for bucket in before_keys(reader.head()) {
        write_bucket(&mut writer, &bucket)?;
    }
    writer.bucket(KEY_BUCKET.as_bytes())?;
    let mut compaction =
        CompactionCheck { compacted: reader.head().compacted, ..CompactionCheck::default() };
    reader.visit_rows(|row| {
        compaction.record(row.change);
        let (key, value) = row.bucket_row();
        Ok::<(), ExportError>(writer.put(key, value)?)
    })?;
    for bucket in after_keys(reader.head(), &reader.leases()?, compaction.must_resume()) {
        write_bucket(&mut writer, &bucket)?;
    }
    Ok(writer)
}

fn write_bucket<W: Write>(writer: &mut Writer<W>, bucket: &EncodedBucket) -> io::Result<()> {
    writer.bucket(bucket.name.as_bytes())?;
    bucket.rows.iter().try_for_each(|(key, value)| writer.put(key, value))
}

/// Detects rows that the last compaction has yet to remove. The data file does not record its
/// progress.
#[derive(Default)]
struct CompactionCheck {
    compacted: i64,
    last_revision: i64,
    has_old_tombstone: bool,
    /// One per row up to `compacted`. A collision only makes Go repeat a finished compaction.
    key_hashes: Vec<u64>,
}

impl CompactionCheck {
    fn record(&mut self, ChangeRef { at, is_deletion, key, .. }: ChangeRef<'_>) {
        let revision = at.main;
        self.last_revision = revision;
        self.has_old_tombstone |= is_deletion && revision < self.compacted;
        // The empty key represents a revision bump.
        if revision <= self.compacted && !key.is_empty() {
            let mut hasher = DefaultHasher::new();
            hasher.write(key);
            self.key_hashes.push(hasher.finish());
        }
    }

    fn must_resume(mut self) -> bool {
        self.key_hashes.sort_unstable();
        let has_old_version = self.key_hashes.windows(2).any(|pair| pair[0] == pair[1]);
        // Older Go versions take their revision only from the last row or a finished compaction
        // (etcd-io/etcd#17780).
        (self.has_old_tombstone || has_old_version) && self.last_revision >= self.compacted
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::{HardState, NodeId, Position, StateMachine};
    use etcd_storage::{DataFileOptions, Machine, OpenOutcome, open_keyspace};
    use keyspace::{Command, CompactRequest, KeyChange, PutRequest, Revision};
    use storage::{Disk, Identity, LogOptions};

    /// Whether an export marks a compaction as scheduled, and as finished.
    fn exported_markers(machine: &mut Machine) -> [bool; 2] {
        let flush = machine.flush();
        let file = machine.values().file().clone();
        file.write(&flush).unwrap();
        machine.flushed();

        let writer = Writer::new(io::Cursor::new(Vec::new())).unwrap();
        let bytes = write_database(&file.export_reader().unwrap(), writer)
            .unwrap()
            .finish()
            .unwrap()
            .into_inner();
        ["scheduledCompactRev", "finishedCompactRev"]
            .map(|key| String::from_utf8_lossy(&bytes).contains(key))
    }

    #[test]
    fn compaction_is_exported_as_finished_only_after_the_sweep() {
        let dir = tempfile::tempdir().unwrap();
        let opened = open_keyspace(
            Disk::real(dir.path()),
            LogOptions::default(),
            DataFileOptions::default(),
        );
        let Ok(OpenOutcome::Blank(blank)) = opened else { panic!("expected a blank directory") };
        let identity = Identity::of(1, NodeId(2));
        let mut machine = blank
            .create_keyspace(identity, HardState::default(), Vec::new(), DataFileOptions::default())
            .unwrap()
            .machine;

        let puts = ["a", "b", "a", "a"]
            .map(|key| Command::Put(PutRequest { key: key.into(), ..Default::default() }));
        for command in puts
            .into_iter()
            .chain([Command::Compact(CompactRequest { revision: 4, physical: false })])
        {
            machine
                .apply(Position::new(1, machine.applied().index + 1), command, &mut Vec::new())
                .unwrap();
        }
        assert_eq!(exported_markers(&mut machine), [true, false]);
        while machine.sweep(1_000) {}
        assert_eq!(exported_markers(&mut machine), [true, true]);
    }

    #[test]
    fn old_tombstone_resumes_the_compaction_unless_go_would_lose_the_revision() {
        for (revisions, expected) in [([4, 5], true), ([5, 6], false), ([3, 4], false)] {
            let mut compaction = CompactionCheck { compacted: 5, ..CompactionCheck::default() };
            for revision in revisions {
                let tombstone = KeyChange::Delete { key: format!("key{revision}").into() };
                compaction.record(ChangeRef::of(Revision::new(revision, 0), &tombstone));
            }
            assert_eq!(compaction.must_resume(), expected, "{revisions:?}");
        }
    }
}
