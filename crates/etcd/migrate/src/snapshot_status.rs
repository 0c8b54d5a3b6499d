//! Statistics of a snapshot file, as `etcdutl snapshot status` reports them.

use crate::backend::{GoFileError, checksum};
use crate::bolt::{BoltFile, Value};
use etcd_wire::backend::{KEY_BUCKET, key_row};
use keyspace::KeyChange;
use std::fs::File;
use std::path::Path;

/// The statistics of a snapshot.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct SnapshotStatus {
    /// CRC-32C of all buckets: name, then keys and values.
    pub hash: u32,
    /// Revision of the last change.
    pub revision: i64,
    /// Number of rows in all buckets, which etcdutl 3.5 reports as keys.
    pub rows: u64,
    /// File size, excluding the checksum.
    pub bytes: u64,
}

/// Computes the statistics. This reads the whole file, so it also detects corruption.
pub fn snapshot_status(path: &Path) -> Result<SnapshotStatus, GoFileError> {
    visit_snapshot(path, |_| {})
}

/// Like [`snapshot_status`], and passes each change to `visit`. `None` is a revision bump.
pub(crate) fn visit_snapshot(
    path: &Path,
    mut visit: impl FnMut(Option<KeyChange>),
) -> Result<SnapshotStatus, GoFileError> {
    if etcd_storage::is_data_file(path) {
        return Err(GoFileError::DataFile(path.to_owned()));
    }
    match checksum(path, false) {
        // A copy of a member's `db` has no checksum.
        Ok(_) | Err(GoFileError::MissingChecksum(_)) => {}
        Err(error) => return Err(error),
    }
    let bolt_error = |source| GoFileError::Bolt { path: path.to_owned(), source };
    let file =
        File::open(path).map_err(|source| GoFileError::Io { path: path.to_owned(), source })?;
    let file = BoltFile::open(file).map_err(bolt_error)?;
    let mut status = SnapshotStatus { bytes: file.content_bytes(), ..SnapshotStatus::default() };
    let mut buckets = file.rows(&file.root());
    while let Some(bucket_row) = buckets.next().map_err(bolt_error)? {
        let Value::Bucket(bucket) = bucket_row.value else {
            return Err(GoFileError::NotEtcd(path.to_owned()));
        };
        status.update_hash(&bucket_row.key);
        let mut rows = file.rows(&bucket);
        while let Some(row) = rows.next().map_err(bolt_error)? {
            let Value::Bytes(value) = row.value else {
                return Err(GoFileError::NotEtcd(path.to_owned()));
            };
            status.update_hash(&row.key);
            status.update_hash(&value);
            status.rows += 1;
            if bucket_row.key == KEY_BUCKET {
                let row_error = |source| GoFileError::Row { path: path.to_owned(), source };
                let (at, change) = key_row(&row.key, value).map_err(row_error)?;
                status.revision = at.main;
                visit(change);
            }
        }
    }
    Ok(status)
}

impl SnapshotStatus {
    fn update_hash(&mut self, bytes: &[u8]) {
        self.hash = crc32c::crc32c_append(self.hash, bytes);
    }
}
