//! Writes a consistent view of the data file as an etcd database file.

use crate::bolt::Writer;
use crate::salvage_hint;
use etcd_storage::DataFile;
use etcd_storage::{DataError, DataFileExportReader};
use etcd_wire::backend::{EncodedBucket, KEY_BUCKET, after_keys, before_keys};
use etcd_wire::v2_store::Membership;
use keyspace::{SnapshotHead, etcd_row};
use std::fs::OpenOptions;
use std::io::{self, Seek, SeekFrom, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::time::Duration;

/// An error from exporting a snapshot.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    /// The data file cannot be read.
    #[error("{}{}", .0, salvage_hint::for_data(.0))]
    Data(#[from] DataError),
    /// Writing the file or spawning the export thread failed.
    #[error("cannot write the snapshot: {0}")]
    Io(#[from] io::Error),
    /// The receiver of a streamed export read nothing within this timeout.
    #[error("the export was aborted, which happens if the receiver reads nothing for {} s", .0.as_secs())]
    Aborted(Duration),
}

/// The cluster's membership in the form that Go members receive.
pub fn cluster(head: &SnapshotHead) -> Membership {
    Membership {
        position: head.applied,
        members: head.members.iter().map(|member| (member.id, member.clone())).collect(),
        removed: head.removed.clone(),
        cluster_version: head.cluster_version.clone(),
    }
}

/// Creates a private, synced snapshot file, as `etcdctl snapshot save` does.
pub fn write_snapshot_file(data: &DataFile, path: &Path) -> Result<(), ExportError> {
    let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)?;
    let mut file = write_database(&mut data.export_reader()?, Writer::new(file)?)?.finish()?;
    let checksum = crate::backend::checksum(path, true).map_err(io::Error::other)?;
    file.seek(SeekFrom::End(0))?;
    file.write_all(&checksum)?;
    Ok(file.sync_all()?)
}

/// Writes all buckets row by row. The caller must finish the returned writer.
pub fn write_database<W: Write>(reader: &mut DataFileExportReader, mut writer: Writer<W>) -> Result<Writer<W>, ExportError> {
    for bucket in before_keys(reader.head()) {
        write_bucket(&mut writer, &bucket)?;
    }
    writer.bucket(KEY_BUCKET.as_bytes())?;
    let mut row = Vec::new();
    while let Some((revision, change)) = reader.next_change()? {
        row.clear();
        let length = etcd_row(revision, &change, &mut row);
        let (key, value) = row.split_at(length);
        writer.put(key, value)?;
    }
    for bucket in after_keys(reader.head(), &reader.leases()?) {
        write_bucket(&mut writer, &bucket)?;
    }
    Ok(writer)
}

fn write_bucket<W: Write>(writer: &mut Writer<W>, bucket: &EncodedBucket) -> io::Result<()> {
    writer.bucket(bucket.name.as_bytes())?;
    bucket.rows.iter().try_for_each(|(key, value)| writer.put(key, value))
}
