//! Computes the status and the KV hash of a database without modifying it. Only the keys are held
//! in memory.

use super::{Buckets, Database, DatabaseError, io_error, storage_version};
use crate::backend::GoFileError;
use crate::bolt::Writer;
use crate::export::{ExportError, write_database};
use crate::snapshot_status::{SnapshotStatus, visit_snapshot};
use crc32c::{crc32c, crc32c_append};
use etcd_storage::duplicate_data_file;
use etcd_wire::backend::{KEY_BUCKET, key_row};
use etcd_wire::version::Version;
use keyspace::{HashKv, KeyChange, Revision};
use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs::{File, Permissions};
use std::os::unix::fs::PermissionsExt;
use twox_hash::XxHash3_128;

/// The status that etcdutl 3.6 reports.
#[derive(Debug)]
pub struct DatabaseStatus {
    pub snapshot: SnapshotStatus,
    /// Number of keys that exist at the last revision.
    pub keys: usize,
    /// Absent before etcd 3.6.
    pub storage_version: Option<Version>,
}

impl Database {
    pub fn status(&self) -> Result<DatabaseStatus, DatabaseError> {
        self.with_buckets(|buckets| {
            // Only the number matters, so a hash can stand for each key.
            let mut live = HashSet::with_hasher(foldhash::fast::RandomState::default());
            let snapshot = visit_snapshot(buckets.path, |change| {
                let key = XxHash3_128::oneshot(change.as_ref().map_or(&[], |change| change.key()));
                match change {
                    Some(KeyChange::Delete { .. }) => live.remove(&key),
                    Some(KeyChange::Put(_)) | None => live.insert(key),
                };
            })?;
            Ok(DatabaseStatus {
                snapshot,
                keys: live.len(),
                storage_version: storage_version(&buckets.meta()?),
            })
        })
    }

    /// Computes what a member's HashKV returns for a revision, or for the last one if `requested`
    /// is 0 (etcd: kvHasher).
    pub fn hash(&self, requested: i64) -> Result<HashKv, DatabaseError> {
        self.with_buckets(|buckets| {
            let meta = buckets.meta()?;
            let compaction = |name: &str| {
                meta.get(name.as_bytes())?.first_chunk().copied().map(i64::from_be_bytes)
            };
            let compact_revision = compaction("finishedCompactRev")
                .max(compaction("scheduledCompactRev"))
                .unwrap_or(-1);
            let (live, last) =
                buckets.live_revisions(if requested == 0 { i64::MAX } else { requested })?;
            let revision = last.max(compact_revision);
            let hash_revision = match requested {
                0 => revision,
                1.. if requested < compact_revision => return Err(DatabaseError::Compacted),
                _ if requested > revision => return Err(DatabaseError::FutureRevision),
                _ => requested,
            };
            let mut hash = crc32c(KEY_BUCKET.as_bytes());
            buckets.changes(|at, change, row| {
                let is_compacted_tombstone =
                    at.main == compact_revision && matches!(change, Some(KeyChange::Delete { .. }));
                let is_kept = at.main > compact_revision || live.is_empty() || live.contains(&at);
                if at.main <= hash_revision && is_kept && !is_compacted_tombstone {
                    hash = row.into_iter().fold(hash, crc32c_append);
                }
            })?;
            Ok(HashKv { revision, hash, compact_revision, hash_revision })
        })
    }

    /// Reads the file as an etcd database. A Quorate data file is converted in a temporary
    /// directory.
    fn with_buckets<T>(
        &self,
        read: impl FnOnce(&Buckets<'_>) -> Result<T, DatabaseError>,
    ) -> Result<T, DatabaseError> {
        if !self.is_quorate() {
            return read(&Buckets::open(&self.path)?);
        }
        let scratch = tempfile::Builder::new().permissions(Permissions::from_mode(0o700)).tempdir();
        let scratch = scratch.map_err(io_error("create a directory in", &std::env::temp_dir()))?;
        let machine = duplicate_data_file(&self.path, scratch.path())?
            .ok_or_else(|| DatabaseError::Incomplete(self.path.clone()))?;
        let converted = scratch.path().join("converted");
        let writer = File::create(&converted)
            .and_then(Writer::new)
            .map_err(io_error("create", &converted))?;
        let reader = machine.values().file().export_reader().map_err(ExportError::from)?;
        write_database(&reader, writer)?.finish().map_err(io_error("write", &converted))?;
        read(&Buckets::open(&converted)?)
    }
}

impl Buckets<'_> {
    /// Returns the latest change of each key that exists at `upto`, and the last revision of the
    /// file.
    fn live_revisions(&self, upto: i64) -> Result<(BTreeSet<Revision>, i64), DatabaseError> {
        let mut live = HashMap::new();
        let mut last = 1;
        self.changes(|at, change, _| {
            last = at.main;
            match change {
                _ if at.main > upto => None,
                Some(KeyChange::Put(kv)) => live.insert(kv.key.to_vec(), at),
                Some(KeyChange::Delete { key }) => live.remove(&key[..]),
                // etcd reads the row of a revision bump as the empty key.
                None => live.insert(Vec::new(), at),
            };
        })?;
        Ok((live.into_values().collect(), last))
    }

    /// Visits each change, along with the key and value of its row.
    fn changes(
        &self,
        mut visit: impl FnMut(Revision, Option<KeyChange>, [&[u8]; 2]),
    ) -> Result<(), DatabaseError> {
        self.scan(KEY_BUCKET.as_bytes(), |key, value| {
            let (at, change) = key_row(&key, value.clone())
                .map_err(|source| GoFileError::Row { path: self.path.to_owned(), source })?;
            visit(at, change, [&key, &value]);
            Ok(())
        })
    }
}
