//! etcdutl's operations on one database file: a snapshot, or `member/snap/db` of a stopped Go etcd
//! or Quorate member.

mod inspect;
mod rewrite;

pub use inspect::DatabaseStatus;

use crate::backend::GoFileError;
use crate::bolt::{BoltFile, Value};
use crate::data_dir::{DataDirError, inspect_data_dir};
use crate::export::ExportError;
use bytes::Bytes;
use etcd_storage::layout::{Contents, Layout};
use etcd_storage::{OpenError, is_data_file};
use etcd_wire::version::Version;
use std::fs::{self, File, TryLockError};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

const META_BUCKET: &[u8] = b"meta";
const STORAGE_VERSION: &[u8] = b"storageVersion";

#[derive(Debug, thiserror::Error)]
pub enum DatabaseError {
    #[error("{} is in use by a running member; stop the member, or use etcdctl", .0.display())]
    InUse(PathBuf),
    #[error("stat {}: no such file or directory", .0.display())]
    Missing(PathBuf),
    #[error("{} has Quorate's format, which no version of Go etcd reads; convert its data directory \
         with `quorate to-etcd` first", .0.display())]
    QuorateFormat(PathBuf),
    #[error("{} is an incomplete Quorate data file; copy it again while the member is stopped", .0.display())]
    Incomplete(PathBuf),
    #[error(
        "cannot detect storage schema version: missing term information; start the member with \
         etcd 3.5 once"
    )]
    NoStorageVersion,
    #[error("cannot create migration plan: version \"{0}\" is not supported")]
    UnknownVersion(Version),
    #[error("mvcc: required revision has been compacted")]
    Compacted,
    #[error("mvcc: required revision is a future revision")]
    FutureRevision,
    #[error("could not {action} {}: {source}", .path.display())]
    Io { action: &'static str, path: PathBuf, r#source: io::Error },
    #[error(transparent)]
    GoFile(#[from] GoFileError),
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Export(#[from] ExportError),
}

/// A database file on which no member can start while this value exists.
#[derive(Debug)]
pub struct Database {
    path: PathBuf,
    _lock: File,
}

impl Database {
    /// Opens a file for reading.
    pub fn open(path: &Path) -> Result<Database, DatabaseError> {
        // `member/snap/db` may be only an excerpt of the member's data file.
        let path = match path.ancestors().nth(3) {
            Some(data_dir) if path.ends_with("member/snap/db") => {
                Layout::current(data_dir).data_file()
            }
            _ => path.to_owned(),
        };
        Database::lock(&path, |path| File::open(path), File::try_lock_shared)
    }

    /// Opens the database of a data directory exclusively.
    pub fn of_member(data_dir: &Path) -> Result<Database, DatabaseError> {
        let path = match inspect_data_dir(data_dir)? {
            Contents::Legacy => Layout::of(data_dir).data_file(),
            _ => Layout::current(data_dir).data_file(),
        };
        Database::lock(&path, storage::FileLock::open_for_exclusive, File::try_lock)
    }

    pub fn is_quorate(&self) -> bool {
        is_data_file(&self.path)
    }

    fn lock(
        path: &Path,
        open: fn(&Path) -> io::Result<File>,
        try_lock: fn(&File) -> Result<(), TryLockError>,
    ) -> Result<Database, DatabaseError> {
        if matches!(path.try_exists(), Ok(false)) {
            return Err(DatabaseError::Missing(path.to_owned()));
        }
        // Go etcd locks the database itself, and Quorate a file in the directory above it.
        let member_lock = path.with_file_name("../lock");
        let root_file = etcd_storage::root_file(path);
        let lock_path =
            if is_data_file(path) && member_lock.is_file() { &member_lock } else { &root_file };
        let file = open(lock_path).map_err(io_error("open", lock_path))?;
        let inode =
            |metadata: io::Result<fs::Metadata>| metadata.map(|metadata| metadata.ino()).ok();
        match try_lock(&file) {
            // A defragmentation may have replaced the file since it was opened.
            Ok(()) if inode(file.metadata()) == inode(fs::metadata(lock_path)) => {
                Ok(Database { path: path.to_owned(), _lock: file })
            }
            Ok(()) | Err(TryLockError::WouldBlock) => Err(DatabaseError::InUse(path.to_owned())),
            Err(TryLockError::Error(source)) => Err(io_error("lock", lock_path)(source)),
        }
    }
}

/// The top-level buckets of a bbolt file.
struct Buckets<'a> {
    path: &'a Path,
    file: BoltFile<File>,
}

impl Buckets<'_> {
    fn open(path: &Path) -> Result<Buckets<'_>, DatabaseError> {
        let file = BoltFile::open(File::open(path).map_err(io_error("open", path))?);
        let buckets = Buckets {
            path,
            file: file.map_err(|source| GoFileError::Bolt { path: path.to_owned(), source })?,
        };
        if buckets.names()?.iter().any(|name| name == crate::excerpt::MARKER_BUCKET) {
            return Err(GoFileError::Excerpt(path.to_owned()).into());
        }
        Ok(buckets)
    }

    fn names(&self) -> Result<Vec<Bytes>, GoFileError> {
        let mut rows = self.file.rows(&self.file.root());
        let names =
            std::iter::from_fn(|| rows.next().transpose()).map(|row| row.map(|row| row.key));
        names
            .collect::<Result<_, _>>()
            .map_err(|source| GoFileError::Bolt { path: self.path.to_owned(), source })
    }

    /// Visits the keys and values of a bucket in order.
    fn scan(
        &self,
        name: &[u8],
        mut visit: impl FnMut(Bytes, Bytes) -> Result<(), DatabaseError>,
    ) -> Result<(), DatabaseError> {
        let bolt_error = |source| GoFileError::Bolt { path: self.path.to_owned(), source };
        let not_etcd = || GoFileError::NotEtcd(self.path.to_owned());
        let mut rows =
            self.file.rows(&self.file.bucket(name).map_err(bolt_error)?.ok_or_else(not_etcd)?);
        while let Some(row) = rows.next().map_err(bolt_error)? {
            let Value::Bytes(value) = row.value else { return Err(not_etcd().into()) };
            visit(row.key, value)?;
        }
        Ok(())
    }

    fn meta(&self) -> Result<Meta, DatabaseError> {
        let mut meta = Meta::new();
        self.scan(META_BUCKET, |key, value| {
            meta.insert(key, value);
            Ok(())
        })?;
        Ok(meta)
    }
}

/// The rows of the `meta` bucket.
type Meta = std::collections::BTreeMap<Bytes, Bytes>;

fn storage_version(meta: &Meta) -> Option<Version> {
    Version::parse(str::from_utf8(meta.get(STORAGE_VERSION)?).ok()?)
}

fn io_error<'a>(action: &'static str, path: &'a Path) -> impl Fn(io::Error) -> DatabaseError + 'a {
    move |source| DatabaseError::Io { action, path: path.to_owned(), source }
}
