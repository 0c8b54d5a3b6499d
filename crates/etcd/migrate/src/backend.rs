//! Reads an etcd database file, including its keys: a snapshot, or `member/snap/db` of a stopped member.
//!
//! ```text
//!   bbolt pages │ SHA-256 of the pages (snapshots only)
//!     └── rows ──▶ Quorate snapshot frames ──▶ snapshot consumer, which validates each frame
//! ```

use crate::bolt::{BoltFile, BoltReadError, Bucket, ReadAt, Value};
use bytes::Bytes;
use etcd_wire::backend::{BackendStateWithoutKeys, KEYS, UnknownRow, key_row};
use keyspace::{KeyChange, KeyValue, Revision, SnapshotHead, row};
use ring::digest::{Context, SHA256};
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

const CHECKSUM_BYTES: u64 = 32;
/// A file has a checksum if its size modulo this value is `CHECKSUM_BYTES` (etcdutl: hasChecksum).
const SECTOR_BYTES: u64 = 512;
/// Target size of a snapshot chunk.
const PIECE_BYTES: usize = 1 << 20;

/// An error from reading an etcd database file.
#[derive(Debug, thiserror::Error)]
pub enum GoFileError {
    #[error("could not read {}: {source}", .path.display())]
    Disk {
        path: PathBuf,
        source: io::Error,
    },
    /// The file is corrupt or not in bbolt format.
    #[error("{} {source}", .path.display())]
    Bolt {
        path: PathBuf,
        source: BoltReadError,
    },
    /// A row cannot be decoded.
    #[error("{}: {source}", .path.display())]
    Row {
        path: PathBuf,
        source: UnknownRow,
    },
    /// The bbolt file belongs to another application.
    #[error("{} is a bbolt file but not an etcd database: bucket `{KEYS}` is missing; use a file written by `snapshot save`", .0.display())]
    Foreign(PathBuf),
    /// A copy of a Quorate member's `member/snap/db`.
    #[error("{} is a Quorate member's data file, not a snapshot: only `snapshot restore --skip-hash-check` reads it; use `snapshot save` for backups", .0.display())]
    DataFile(PathBuf),
    #[error("{} is corrupt: checksum mismatch; copy the original snapshot again", .0.display())]
    Changed(PathBuf),
    #[error("{} has no snapshot checksum; if it is a copy of a member's `db` file, pass --skip-hash-check", .0.display())]
    Unchecked(PathBuf),
}

/// An etcd database file and its metadata.
#[derive(Debug)]
pub struct GoFile<S = File> {
    path: PathBuf,
    file: BoltFile<S>,
    keys: Bucket,
    /// All buckets except the keys.
    pub contents: BackendStateWithoutKeys,
    /// Whether to keep the keyless rows that `--bump-revision` writes. They are needed within an existing cluster, because every
    /// member has them and members compare KV hashes.
    pub(crate) keeps_raises: bool,
}

impl GoFile {
    /// Opens the file and loads every bucket except the keys.
    pub fn open(path: &Path) -> Result<GoFile, GoFileError> {
        let file = File::open(path).map_err(|source| GoFileError::Disk { path: path.to_owned(), source })?;
        GoFile::read(path, file)
    }
}

impl<S: ReadAt> GoFile<S> {
    /// Like [`GoFile::open`], but reads from `file`. `path` is used only in errors.
    pub fn read(path: &Path, file: S) -> Result<GoFile<S>, GoFileError> {
        let bolt = |source| GoFileError::Bolt { path: path.to_owned(), source };
        let file = BoltFile::open(file).map_err(bolt)?;
        let mut contents = BackendStateWithoutKeys::default();
        let mut keys = None;
        let mut buckets = file.rows(&file.root());
        while let Some(named) = buckets.next().map_err(bolt)? {
            let Value::Bucket(bucket) = named.value else { return Err(GoFileError::Foreign(path.to_owned())) };
            if named.key == KEYS {
                keys = Some(bucket);
                continue;
            }
            let name = String::from_utf8_lossy(&named.key);
            let mut rows = file.rows(&bucket);
            while let Some(row) = rows.next().map_err(bolt)? {
                let Value::Bytes(value) = row.value else { return Err(GoFileError::Foreign(path.to_owned())) };
                let unknown = |source| GoFileError::Row { path: path.to_owned(), source };
                contents.take(&name, &row.key, &value).map_err(unknown)?;
            }
        }
        let Some(keys) = keys else { return Err(GoFileError::Foreign(path.to_owned())) };
        Ok(GoFile { path: path.to_owned(), file, keys, contents, keeps_raises: true })
    }

    /// Streams the database as chunks of a Quorate snapshot. On an error, the iterator ends early and stores the error in
    /// `failure`.
    pub fn pieces<'a>(&'a self, failed: &'a mut Option<GoFileError>) -> Result<impl Iterator<Item = Bytes> + 'a, GoFileError> {
        let last = self.file.last(&self.keys).map_err(|source| self.damaged(source))?;
        let newest = match last {
            Some(crate::bolt::Row { key, value: Value::Bytes(value) }) => {
                key_row(&key, value).map_err(|source| self.unknown(source))?.0.main
            }
            _ => 0,
        };
        let mut small = self.head(newest).encode();
        let mut lease_row = Vec::new();
        for (&id, &terms) in &self.contents.leases {
            lease_row.clear();
            row::encode_lease(terms, &mut lease_row);
            row::lease_frame(id, &lease_row, &mut small);
        }
        let (mut rows, mut next, mut checksum) = (self.file.rows(&self.keys), Some(small), 0);
        let mut raised = None;
        Ok(std::iter::from_fn(move || {
            let mut piece = next.take()?;
            while piece.len() < PIECE_BYTES {
                let changed = rows.next().map_err(|source| self.damaged(source));
                match changed.and_then(|changed| changed.map(|row| self.frame(row, &mut raised, &mut piece)).transpose()) {
                    Ok(Some(())) => {}
                    Ok(None) => {
                        checksum = crc32c::crc32c_append(checksum, &piece);
                        row::snapshot_end(checksum, &mut piece);
                        return Some(piece.into());
                    }
                    Err(error) => {
                        *failed = Some(error);
                        return None;
                    }
                }
            }
            checksum = crc32c::crc32c_append(checksum, &piece);
            next = Some(Vec::new());
            Some(piece.into())
        }))
    }

    fn head(&self, newest: i64) -> SnapshotHead {
        self.contents.head(newest)
    }

    fn frame(&self, row: crate::bolt::Row, raised: &mut Option<KeyValue>, out: &mut Vec<u8>) -> Result<(), GoFileError> {
        let Value::Bytes(value) = row.value else { return Err(GoFileError::Foreign(self.path.clone())) };
        let (at, change): (Revision, _) = key_row(&row.key, value).map_err(|source| self.unknown(source))?;
        if let Some(change) = change.or_else(|| self.keeps_raises.then(|| raise(at, raised))) {
            let mut encoded = Vec::new();
            row::encode_change(&change, &mut encoded);
            row::change_frame(at, &encoded, out);
        }
        Ok(())
    }

    fn damaged(&self, source: BoltReadError) -> GoFileError {
        GoFileError::Bolt { path: self.path.clone(), source }
    }

    fn unknown(&self, source: UnknownRow) -> GoFileError {
        GoFileError::Row { path: self.path.clone(), source }
    }
}

/// Represents a revision bump as a put of the empty key. Clients cannot request that key, and it encodes to a row with an empty
/// value, as in Go etcd.
fn raise(at: Revision, before: &mut Option<KeyValue>) -> KeyChange {
    let first = KeyValue { create_revision: at.main, ..KeyValue::default() };
    let last = before.take().unwrap_or(first);
    let kv = KeyValue { mod_revision: at.main, version: last.version + 1, ..last };
    *before = Some(kv.clone());
    KeyChange::Put(kv)
}

/// Returns the SHA-256 of the file, excluding the trailing checksum. Unless `skip_hash_check` is set, that checksum must be
/// present and match.
pub(super) fn checksum(path: &Path, unchecked: bool) -> Result<[u8; 32], GoFileError> {
    let disk = |source| GoFileError::Disk { path: path.to_owned(), source };
    let mut file = File::open(path).map_err(disk)?;
    let length = file.metadata().map_err(disk)?.len();
    let has_checksum = length % SECTOR_BYTES == CHECKSUM_BYTES;
    if !has_checksum && !unchecked {
        return Err(GoFileError::Unchecked(path.to_owned()));
    }
    let mut left = if has_checksum { length - CHECKSUM_BYTES } else { length };
    let mut hash = Context::new(&SHA256);
    let mut buffer = vec![0; PIECE_BYTES];
    while left > 0 {
        let part = &mut buffer[..usize::try_from(left).map_or(PIECE_BYTES, |left| left.min(PIECE_BYTES))];
        file.read_exact(part).map_err(disk)?;
        hash.update(part);
        left -= part.len() as u64;
    }
    let mut found = [0; CHECKSUM_BYTES as usize];
    found.copy_from_slice(hash.finish().as_ref());
    let mut expected = found;
    if !unchecked {
        file.read_exact(&mut expected).map_err(disk)?;
    }
    if found == expected { Ok(found) } else { Err(GoFileError::Changed(path.to_owned())) }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bolt::Writer;
    use consensus::StateMachine;
    use keyspace::{Answer, Keyspace, MemoryValues, Query};

    /// Builds the relevant parts of a five-key database restored `times` times by etcdutl 3.6.14 with `--bump-revision=1000000
    /// --mark-compacted`.
    fn raised(times: i64) -> tempfile::NamedTempFile {
        let file = tempfile::NamedTempFile::new().expect("create temp file");
        let mut writer = Writer::new(file.reopen().expect("reopen temp file")).expect("create writer");
        let mut put = |bucket: &str, rows: Vec<(Vec<u8>, Vec<u8>)>| {
            writer.bucket(bucket.as_bytes()).expect("start bucket");
            rows.iter().for_each(|(key, value)| writer.put(key, value).expect("write row"));
        };
        let revision = |main: i64| [&main.to_be_bytes()[..], b"_", &[0; 8]].concat();
        let text = |key: &str, value: &str| (key.as_bytes().to_vec(), value.as_bytes().to_vec());
        put("cluster", vec![text("clusterVersion", "3.6.0"), text("downgrade", r#"{"target-version":"","enabled":false}"#)]);
        let mut keys = Vec::new();
        for main in 2..7 {
            let (key, value) = (format!("k{}", main - 2).into(), "v".into());
            let kv = KeyValue { key, value, create_revision: main, mod_revision: main, version: 1, lease: 0 };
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
        meta.extend([(b"scheduledCompactRev".to_vec(), revision(6 + times * 1_000_000)), text("storageVersion", "3.6.0")]);
        meta.sort();
        put("meta", meta);
        writer.finish().expect("finish file");
        file
    }

    fn machine(file: &GoFile) -> Keyspace<MemoryValues> {
        let mut failed = None;
        let machine = Keyspace::restore_into(MemoryValues::default(), &mut file.pieces(&mut failed).expect("read keys"));
        assert!(failed.is_none(), "{failed:?}");
        machine.expect("valid key history")
    }

    #[test]
    fn members_of_a_cluster_with_raised_revisions_have_gos_checksum() {
        let file = raised(1);
        let mut file = GoFile::open(file.path()).expect("open database");
        let Ok(Answer::HashKv(hash)) = machine(&file).read(Query::HashKv { revision: 0 }) else { panic!("expected a HashKv response") };
        // The values that etcd 3.5.16 and 3.6.14 return.
        assert_eq!((hash.hash, hash.compact_revision, hash.revision), (313_846_857, 1_000_006, 1_000_006));
        // A new cluster drops the revision bump row.
        file.keeps_raises = false;
        let status = machine(&file).status();
        assert_eq!((status.keys, status.revision), (5, 1_000_006));
    }

    #[test]
    fn a_revision_can_be_raised_more_than_once() {
        let file = raised(3);
        let file = GoFile::open(file.path()).expect("open database");
        let mut machine = machine(&file);
        while machine.sweep(100) {}
        assert_eq!(machine.status().revision, 3_000_006);
    }
}
