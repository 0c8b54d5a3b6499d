//! Reads an etcd database file, including its keys: a snapshot, or `member/snap/db` of a stopped
//! member.
//!
//! ```text
//!   bbolt pages │ SHA-256 of the pages (snapshots only)
//!     └── rows ──▶ Quorate snapshot frames ──▶ snapshot consumer, which validates each frame
//! ```

use crate::bolt::{BoltFile, BoltReadError, Bucket, ReadAt, Value};
use bytes::Bytes;
use etcd_wire::backend::{BackendStateWithoutKeys, KEY_BUCKET, UnknownRow, key_row};
use keyspace::{KeyChange, KeyValue, Revision, SnapshotHead, row};
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use tls::crypto::Sha256;

const CHECKSUM_BYTES: u64 = 32;
/// A file has a checksum if its size modulo this value is `CHECKSUM_BYTES` (etcdutl: hasChecksum).
const SECTOR_BYTES: u64 = 512;
/// Target size of a snapshot chunk. A larger one leaves the CPU cache before it is consumed.
const CHUNK_BYTES: usize = 128 << 10;

/// An error from reading an etcd database file.
#[derive(Debug, thiserror::Error)]
pub enum GoFileError {
    #[error("could not read {}: {source}", .path.display())]
    Io { path: PathBuf, r#source: io::Error },
    /// The file is corrupt or not in bbolt format.
    #[error("{} {source}", .path.display())]
    Bolt { path: PathBuf, r#source: BoltReadError },
    /// A row cannot be decoded.
    #[error("{}: {source}", .path.display())]
    Row { path: PathBuf, r#source: UnknownRow },
    /// The bbolt file belongs to another application.
    #[error("{} is a bbolt file but not an etcd database: bucket `{KEY_BUCKET}` is missing; use a file \
         written by `snapshot save`", .0.display())]
    NotEtcd(PathBuf),
    /// A copy of a Quorate member's `member/snap/db`.
    #[error("{} is a Quorate member's data file, not a snapshot: only `snapshot restore \
         --skip-hash-check` reads it; use `snapshot save` for backups", .0.display())]
    DataFile(PathBuf),
    #[error("{} contains only RKE2's bootstrap keys; use a snapshot, or the member's data file, \
         member/snap/quorate.db", .0.display())]
    Excerpt(PathBuf),
    #[error("{} is corrupt: checksum mismatch; copy the original snapshot again", .0.display())]
    ChecksumMismatch(PathBuf),
    #[error("{} has no snapshot checksum; if it is a copy of a member's `db` file, pass \
         --skip-hash-check", .0.display())]
    MissingChecksum(PathBuf),
}

/// An etcd database file and its metadata.
#[derive(Debug)]
pub struct GoFile<S = File> {
    path: PathBuf,
    file: BoltFile<S>,
    keys: Bucket,
    /// All buckets except the keys.
    pub contents: BackendStateWithoutKeys,
}

impl GoFile {
    /// Opens the file and loads every bucket except the keys.
    pub fn open(path: &Path) -> Result<GoFile, GoFileError> {
        let file =
            File::open(path).map_err(|source| GoFileError::Io { path: path.to_owned(), source })?;
        GoFile::read(path, file)
    }
}

impl<S: ReadAt> GoFile<S> {
    /// Like [`GoFile::open`], but reads from `file`. `path` is used only in errors.
    pub fn read(path: &Path, file: S) -> Result<GoFile<S>, GoFileError> {
        let bolt_error = |source| GoFileError::Bolt { path: path.to_owned(), source };
        let file = BoltFile::open(file).map_err(bolt_error)?;
        let mut contents = BackendStateWithoutKeys::default();
        let mut keys = None;
        let mut buckets = file.rows(&file.root());
        while let Some(bucket_row) = buckets.next().map_err(bolt_error)? {
            let Value::Bucket(bucket) = bucket_row.value else {
                return Err(GoFileError::NotEtcd(path.to_owned()));
            };
            if bucket_row.key == crate::excerpt::MARKER_BUCKET {
                return Err(GoFileError::Excerpt(path.to_owned()));
            }
            if bucket_row.key == KEY_BUCKET {
                keys = Some(bucket);
                continue;
            }
            let name = String::from_utf8_lossy(&bucket_row.key);
            let mut rows = file.rows(&bucket);
            while let Some(row) = rows.next().map_err(bolt_error)? {
                let Value::Bytes(value) = row.value else {
                    return Err(GoFileError::NotEtcd(path.to_owned()));
                };
                let row_error = |source| GoFileError::Row { path: path.to_owned(), source };
                contents.load_row(&name, &row.key, &value).map_err(row_error)?;
            }
        }
        let Some(keys) = keys else { return Err(GoFileError::NotEtcd(path.to_owned())) };
        Ok(GoFile { path: path.to_owned(), file, keys, contents })
    }

    /// Streams the database as chunks of a Quorate snapshot. On an error, the iterator ends early
    /// and stores the error in `failure`.
    pub fn chunks<'a>(
        &'a self,
        failure: &'a mut Option<GoFileError>,
    ) -> Result<impl Iterator<Item = Bytes> + 'a, GoFileError> {
        let last = self.file.last(&self.keys).map_err(|source| self.bolt_error(source))?;
        let last_revision = match last {
            Some(crate::bolt::Row { key, value: Value::Bytes(value) }) => {
                key_row(&key, value).map_err(|source| self.row_error(source))?.0.main
            }
            _ => 0,
        };
        let mut first_chunk = self.head(last_revision).encode();
        let mut lease_row = Vec::new();
        for (&id, &terms) in &self.contents.leases {
            lease_row.clear();
            row::encode_lease(terms, &mut lease_row);
            row::lease_frame(id, &lease_row, &mut first_chunk);
        }
        let mut rows = self.file.rows(&self.keys);
        let mut next = Some(first_chunk);
        let mut checksum = 0;
        let mut last_bump = None;
        Ok(std::iter::from_fn(move || {
            let mut chunk = next.take()?;
            while chunk.len() < CHUNK_BYTES {
                let next_row = rows.next().map_err(|source| self.bolt_error(source));
                match next_row.and_then(|next_row| {
                    next_row
                        .map(|row| self.encode_frame(row, &mut last_bump, &mut chunk))
                        .transpose()
                }) {
                    Ok(Some(())) => {}
                    Ok(None) => {
                        checksum = crc32c::crc32c_append(checksum, &chunk);
                        row::snapshot_end(checksum, &mut chunk);
                        return Some(chunk.into());
                    }
                    Err(error) => {
                        *failure = Some(error);
                        return None;
                    }
                }
            }
            checksum = crc32c::crc32c_append(checksum, &chunk);
            next = Some(Vec::with_capacity(2 * CHUNK_BYTES));
            Some(chunk.into())
        }))
    }

    fn head(&self, last_revision: i64) -> SnapshotHead {
        self.contents.head(last_revision)
    }

    fn encode_frame(
        &self,
        row: crate::bolt::Row,
        last_bump: &mut Option<KeyValue>,
        out: &mut Vec<u8>,
    ) -> Result<(), GoFileError> {
        let Value::Bytes(value) = row.value else {
            return Err(GoFileError::NotEtcd(self.path.clone()));
        };
        let (revision, change): (Revision, _) =
            key_row(&row.key, value).map_err(|source| self.row_error(source))?;
        let change = change.unwrap_or_else(|| revision_bump(revision, last_bump));
        row::ChangeRef::of(revision, &change).encode_frame(out);
        Ok(())
    }

    fn bolt_error(&self, source: BoltReadError) -> GoFileError {
        GoFileError::Bolt { path: self.path.clone(), source }
    }

    fn row_error(&self, source: UnknownRow) -> GoFileError {
        GoFileError::Row { path: self.path.clone(), source }
    }
}

/// Represents a revision bump as a put of the empty key. Clients cannot request that key, and it
/// encodes to a row with an empty value, as in Go etcd.
fn revision_bump(revision: Revision, last_bump: &mut Option<KeyValue>) -> KeyChange {
    let first = KeyValue { create_revision: revision.main, ..KeyValue::default() };
    let last = last_bump.take().unwrap_or(first);
    let kv = KeyValue { mod_revision: revision.main, version: last.version + 1, ..last };
    *last_bump = Some(kv.clone());
    KeyChange::Put(kv)
}

/// Returns the SHA-256 of the file, excluding the trailing checksum. Unless `skip_hash_check` is
/// set, that checksum must be present and match.
pub(super) fn checksum(path: &Path, skip_hash_check: bool) -> Result<[u8; 32], GoFileError> {
    let io_error = |source| GoFileError::Io { path: path.to_owned(), source };
    let mut file = File::open(path).map_err(io_error)?;
    let length = file.metadata().map_err(io_error)?.len();
    let has_checksum = length % SECTOR_BYTES == CHECKSUM_BYTES;
    if !has_checksum && !skip_hash_check {
        return Err(GoFileError::MissingChecksum(path.to_owned()));
    }
    let mut remaining = if has_checksum { length - CHECKSUM_BYTES } else { length };
    let mut hash = Sha256::new();
    let mut buffer = vec![0; CHUNK_BYTES];
    while remaining > 0 {
        let part = &mut buffer[..usize::try_from(remaining)
            .map_or(CHUNK_BYTES, |remaining| remaining.min(CHUNK_BYTES))];
        file.read_exact(part).map_err(io_error)?;
        hash.update(part);
        remaining -= part.len() as u64;
    }
    let actual = hash.finish();
    let mut expected = actual;
    if !skip_hash_check {
        file.read_exact(&mut expected).map_err(io_error)?;
    }
    if actual == expected {
        Ok(actual)
    } else {
        Err(GoFileError::ChecksumMismatch(path.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bolt::Writer;
    use consensus::StateMachine;
    use keyspace::{Keyspace, KeyspaceResponse, MemoryValues, Query};

    /// Builds the relevant parts of a five-key database restored `times` times by etcdutl 3.6.14
    /// with `--bump-revision=1000000 --mark-compacted`.
    fn file_with_bumps(times: i64) -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().expect("create temp file");
        let mut writer =
            Writer::new(file.reopen().expect("reopen temp file")).expect("create writer");
        let mut put = |bucket: &str, rows: Vec<(Vec<u8>, Vec<u8>)>| {
            writer.bucket(bucket.as_bytes()).expect("start bucket");
            rows.iter().for_each(|(key, value)| writer.put(key, value).expect("write row"));
        };
        let revision = |main: i64| [&main.to_be_bytes()[..], b"_", &[0; 8]].concat();
        let text = |key: &str, value: &str| (key.as_bytes().to_vec(), value.as_bytes().to_vec());
        put(
            "cluster",
            vec![
                text("clusterVersion", "3.6.0"),
                text("downgrade", r#"{"target-version":"","enabled":false}"#),
            ],
        );
        let mut keys = Vec::new();
        for main in 2..7 {
            let key = format!("k{}", main - 2).into();
            let value = "v".into();
            let kv = KeyValue {
                key,
                value,
                create_revision: main,
                mod_revision: main,
                version: 1,
                lease: 0,
            };
            let mut row = Vec::new();
            let length = keyspace::etcd_row(Revision::new(main, 0), &KeyChange::Put(kv), &mut row);
            let value = row.split_off(length);
            keys.push((row, value));
        }
        keys.extend((1..=times).map(|time| (revision(6 + time * 1_000_000), Vec::new())));
        put("key", keys);
        let numbers = [("consistent_index", 1u64), ("term", 1)]
            .map(|(key, number)| (key.as_bytes().to_vec(), number.to_be_bytes().to_vec()));
        let mut meta: Vec<_> = numbers.into();
        meta.extend([
            (b"scheduledCompactRev".to_vec(), revision(6 + times * 1_000_000)),
            text("storageVersion", "3.6.0"),
        ]);
        meta.sort();
        put("meta", meta);
        writer.finish().expect("finish file");
        file
    }

    fn keyspace(file: &GoFile) -> Keyspace<MemoryValues> {
        let mut failure = None;
        let keyspace = Keyspace::restore_into(
            MemoryValues::default(),
            &mut file.chunks(&mut failure).expect("read keys"),
        );
        assert!(failure.is_none(), "{failure:?}");
        keyspace.expect("valid key history")
    }

    #[test]
    fn hash_after_revision_bump_matches_go() {
        let file = file_with_bumps(1);
        let file = GoFile::open(file.path()).expect("open database");
        let Ok(KeyspaceResponse::HashKv(hash)) =
            keyspace(&file).read(Query::HashKv { revision: 0 })
        else {
            panic!("expected a HashKv response")
        };
        // The values that etcd 3.5.16 and 3.6.14 return.
        assert_eq!(
            (hash.hash, hash.compact_revision, hash.revision),
            (313_846_857, 1_000_006, 1_000_006)
        );
        assert!(keyspace(&file).ends_with_bump());
        let status = keyspace(&file).status();
        assert_eq!((status.keys, status.revision), (5, 1_000_006));
    }

    #[test]
    fn revision_can_be_bumped_repeatedly() {
        let file = file_with_bumps(3);
        let file = GoFile::open(file.path()).expect("open database");
        let mut keyspace = keyspace(&file);
        while keyspace.sweep(100) {}
        assert_eq!(keyspace.status().revision, 3_000_006);
    }
}
