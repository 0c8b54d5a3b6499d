//! An archive in a directory.

use super::error::ObjectTooLarge;
use super::{OBJECT_BYTES_MAX, Store, StoreError, Version, digest};
use archivist::Manifest;
use bytes::Bytes;
use rustix::fs::{Mode, OFlags};
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io::{self, ErrorKind, Read, Write};
use std::ops::RangeInclusive;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use storage::permissions::{self, create_dir as make_dir};

/// The directory of the files that are being written.
const TEMPORARY_DIR: &str = "tmp";
/// The file that conditional writes lock.
const LOCK_FILE: &str = "tmp/lock";
/// An empty directory that becomes the parent of an empty object on a full disk. In ext4, a new
/// directory needs a block.
const SPARE_DIR: &str = "tmp/spare";
/// Timeout for the lock, after which a write proceeds without it: the holder may be paused.
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(2);
/// Maximum number of retries of an operation that races with a deletion.
const RETRIES_MAX: u32 = 100;
/// Maximum error of a modification time with and without a fraction of a second.
const FINE_TIMESTAMP_ERROR_MS: u64 = 50;
const COARSE_TIMESTAMP_ERROR_MS: u64 = 2000;
/// The age at which a temporary file is taken for the remains of a crash.
const ABANDONED_AGE: Duration = Duration::from_secs(3600);
/// On a member's file system, the archive leaves this fraction free, but at most
/// `RESERVE_BYTES_MAX`.
const RESERVE_DIVISOR: u64 = 4;
const RESERVE_BYTES_MAX: u64 = 8 << 30;

pub(super) struct Directory {
    root: PathBuf,
    /// The space that is left to a member on the same file system.
    reserve_bytes: Option<u64>,
    /// Keeps a thread from using a directory that another thread has created, but not yet synced.
    dir_creation: Mutex<()>,
}

/// The path of a temporary file, which is removed unless it was renamed.
struct Temporary(PathBuf);

impl Directory {
    pub(super) fn open(
        root: &Path,
        is_new: bool,
        member_dirs: &[PathBuf],
    ) -> Result<Directory, StoreError> {
        let failed = |error: io::Error| StoreError::OpenDirectory { root: root.to_owned(), error };
        if is_new {
            permissions::create_dir_all(root).map_err(failed)?;
        }
        fs::read_dir(root).map_err(failed)?;
        let device = |dir: &Path| fs::metadata(dir).ok().map(|metadata| metadata.dev());
        let shares_member_disk = member_dirs.iter().any(|dir| device(dir) == device(root));
        let reserve_bytes =
            shares_member_disk.then(|| reserve_bytes(root)).transpose().map_err(failed)?;
        Ok(Directory { root: root.to_owned(), reserve_bytes, dir_creation: Mutex::new(()) })
    }

    /// Empty objects and the manifest are exempt from the reserve, so that a full archive can be
    /// pruned.
    fn write(&self, name: &str, contents: &[u8]) -> io::Result<()> {
        if contents.is_empty() && self.create_empty(name)? {
            return Ok(());
        }
        if !contents.is_empty() && name != Manifest::NAME {
            self.check_space(contents.len() as u64)?;
        }

        let temporary = self.stage(contents)?;
        let dir = self.publish(&temporary, name)?;
        self.sync_dir(&dir)
    }

    /// Needs no temporary file. Returns false if the object exists and has contents.
    fn create_empty(&self, name: &str) -> io::Result<bool> {
        let path = self.root.join(name);
        let dir = path.parent().expect("the path is below the root");
        let make_dir = |dir: &Path| make_dir(dir).or_else(|error| self.use_spare_dir(dir, error));
        let file = retry_while(is_deleted, || {
            self.ensure_dir(dir, &make_dir)?;
            self.create_file(&path).or_else(|error| {
                if error.kind() == ErrorKind::AlreadyExists {
                    File::open(&path)
                } else {
                    Err(error)
                }
            })
        })?;

        file.sync_all()?;
        self.sync_dir(dir)?;
        Ok(file.metadata()?.len() == 0)
    }

    /// Recovers from the failure to create a directory, if the disk is full.
    fn use_spare_dir(&self, dir: &Path, error: io::Error) -> io::Result<()> {
        let is_full = matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded);
        if is_full && fs::rename(self.root.join(SPARE_DIR), dir).is_ok() {
            Ok(())
        } else {
            Err(error)
        }
    }

    /// Ignores the space reserve, so that retention can still run. The lock is not held during a
    /// sync.
    fn write_if(
        &self,
        name: &str,
        contents: &[u8],
        expected: Option<&Version>,
    ) -> io::Result<Option<Version>> {
        let temporary = self.stage(contents)?;

        let lock = self.lock();
        if self.read_versioned(name)?.as_ref().map(|(_, version)| version) != expected {
            return Ok(None);
        }
        let dir = self.publish(&temporary, name)?;
        drop(lock);

        self.sync_dir(&dir)?;
        Ok(Some(Version(digest(contents))))
    }

    fn stage(&self, contents: &[u8]) -> io::Result<Temporary> {
        let dir = self.root.join(TEMPORARY_DIR);
        self.ensure_dir(&dir, &make_dir)?;
        let temporary = Temporary::new(&dir);
        let mut file = self.create_file(&temporary.0)?;
        remove_abandoned(&dir, file.metadata()?.modified()?);

        file.write_all(contents)?;
        file.sync_all()?;
        // After a failure, the next write tries again.
        let _ = self.ensure_dir(&self.root.join(SPARE_DIR), &make_dir);
        Ok(temporary)
    }

    /// Returns the object's directory, which a deletion may remove for as long as it is empty.
    fn publish(&self, temporary: &Temporary, name: &str) -> io::Result<PathBuf> {
        let path = self.root.join(name);
        let dir = path.parent().expect("the path is below the root");
        retry_while(is_deleted, || {
            self.ensure_dir(dir, &make_dir).and_then(|()| fs::rename(&temporary.0, &path))
        })?;
        Ok(dir.to_owned())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.unless_deleted(|| File::open(dir)?.sync_all()).map(drop)
    }

    /// Returns `None` after the timeout, or if the file system has no locks.
    fn lock(&self) -> Option<File> {
        let path = self.root.join(LOCK_FILE);
        let file =
            self.create_file(&path).or_else(|_| OpenOptions::new().write(true).open(&path)).ok()?;
        let start = Instant::now();
        loop {
            match file.try_lock() {
                Ok(()) => return Some(file),
                Err(TryLockError::WouldBlock) if start.elapsed() < LOCK_TIMEOUT => {
                    std::thread::sleep(LOCK_POLL_INTERVAL)
                }
                Err(_) => return None,
            }
        }
    }

    fn check_space(&self, bytes: u64) -> io::Result<()> {
        let Some(reserve) = self.reserve_bytes else { return Ok(()) };
        let disk = rustix::fs::statvfs(&self.root)?;
        if disk.f_bavail.saturating_mul(disk.f_frsize) >= reserve.saturating_add(bytes) {
            return Ok(());
        }
        let reserve = cli::units::size(reserve);
        Err(io::Error::other(format!(
            "the last {reserve} of this disk are left to the member; move the archive to another \
             disk"
        )))
    }

    fn ensure_dir(
        &self,
        dir: &Path,
        make_dir: &impl Fn(&Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let _guard = self.dir_creation.lock().unwrap_or_else(PoisonError::into_inner);
        self.create_dir(dir, make_dir)
    }

    /// Durably creates a directory and its parents, but not the root.
    fn create_dir(
        &self,
        dir: &Path,
        make_dir: &impl Fn(&Path) -> io::Result<()>,
    ) -> io::Result<()> {
        let Some(parent) = dir.parent() else { return Ok(()) };
        if dir == self.root || dir.is_dir() {
            return Ok(());
        }
        self.create_dir(parent, make_dir)?;
        match make_dir(dir) {
            Ok(()) => {
                let flags = OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
                self.set_owner(&File::from(rustix::fs::open(dir, flags, Mode::empty())?));
            }
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            Err(error) => return Err(error),
        }
        File::open(parent)?.sync_all()
    }

    fn create_file(&self, path: &Path) -> io::Result<File> {
        permissions::open(OpenOptions::new().write(true).create_new(true), path)
            .inspect(|file| self.set_owner(file))
    }

    /// Gives a file that the superuser has created to the members' user. If the superuser owns the
    /// root, as with a Kubernetes volume, the temporary directory identifies that user.
    fn set_owner(&self, file: &File) {
        if !rustix::process::geteuid().is_root() {
            return;
        }
        let dirs = [fs::metadata(&self.root), fs::symlink_metadata(self.root.join(TEMPORARY_DIR))];
        if let Some(dir) = dirs.into_iter().flatten().find(|dir| dir.uid() != 0) {
            // A file system that maps all users to one rejects the change, and does not need it.
            let _ = fchown(file, Some(dir.uid()), Some(dir.gid()));
        }
    }

    fn read_versioned(&self, name: &str) -> io::Result<Option<(Bytes, Version)>> {
        // Opening the directory makes an NFS client revalidate its cached entries.
        File::open(&self.root)?;
        let Some(contents) = self.read(name)? else { return Ok(None) };
        let version = Version(digest(&contents));
        Ok(Some((contents, version)))
    }

    fn read(&self, name: &str) -> io::Result<Option<Bytes>> {
        self.unless_deleted(|| read_object(&self.root.join(name)))
    }

    /// The paths of the files below `dir`, relative to the root.
    fn files(&self, dir: &str) -> io::Result<Vec<String>> {
        let entries = self.unless_deleted(|| {
            fs::read_dir(self.root.join(dir))?.collect::<io::Result<Vec<_>>>()
        })?;
        let mut names = Vec::new();
        for entry in entries.unwrap_or_default() {
            let name = format!("{dir}/{}", entry.file_name().to_string_lossy());
            let Some(kind) = self.unless_deleted(|| entry.file_type())? else { continue };
            if kind.is_dir() || (kind.is_symlink() && entry.path().is_dir()) {
                names.extend(self.files(&name)?);
            } else {
                names.push(name);
            }
        }
        Ok(names)
    }

    /// Returns `None` if the operation's file is missing, but fails if the root is. A stale NFS
    /// handle means that the file was deleted or replaced, and a retry shows which.
    fn unless_deleted<T>(&self, operation: impl FnMut() -> io::Result<T>) -> io::Result<Option<T>> {
        match retry_while(is_stale, operation) {
            Err(error)
                if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) =>
            {
                fs::read_dir(&self.root).map(|_| None)
            }
            result => result.map(Some),
        }
    }

    fn error(&self, action: &'static str, name: &str, error: io::Error) -> StoreError {
        StoreError::Directory { action, path: self.root.join(name), error }
    }

    fn write_error(&self, error: io::Error) -> StoreError {
        StoreError::Directory { action: "write to", path: self.root.clone(), error }
    }
}

impl Store for Directory {
    fn put(&self, name: &str, contents: Bytes) -> Result<(), StoreError> {
        self.write(name, &contents).map_err(|error| self.write_error(error))
    }

    fn put_if(
        &self,
        name: &str,
        contents: Bytes,
        expected: Option<&Version>,
    ) -> Result<Option<Version>, StoreError> {
        self.write_if(name, &contents, expected).map_err(|error| self.write_error(error))
    }

    fn get(&self, name: &str) -> Result<Option<Bytes>, StoreError> {
        self.read(name).map_err(|error| self.error("read", name, error))
    }

    fn check_readable(&self, name: &str) -> Result<(), StoreError> {
        let read = self.unless_deleted(|| File::open(self.root.join(name))?.read(&mut [0; 16]));
        read.map_err(|error| self.error("read", name, error))?
            .map(drop)
            .ok_or_else(|| StoreError::Missing(name.to_owned()))
    }

    fn get_versioned(&self, name: &str) -> Result<Option<(Bytes, Version)>, StoreError> {
        self.read_versioned(name).map_err(|error| self.error("read", name, error))
    }

    fn list(&self, dir: &str) -> Result<Vec<String>, StoreError> {
        self.files(dir).map_err(|error| self.error("list", dir, error))
    }

    fn delete(&self, name: &str) -> Result<(), StoreError> {
        let path = self.root.join(name);
        self.unless_deleted(|| fs::remove_file(&path))
            .map_err(|error| self.error("delete", name, error))?;
        if let Some(dir) = path.parent().filter(|&dir| dir != self.root) {
            // This succeeds only if the directory is empty.
            let _ = fs::remove_dir(dir);
        }
        Ok(())
    }

    /// The file stays empty, so that a full disk has a clock too.
    fn clock_ms(&self) -> Option<RangeInclusive<u64>> {
        let dir = self.root.join(TEMPORARY_DIR);
        let temporary = Temporary::new(if dir.is_dir() { &dir } else { &self.root });
        let start = Instant::now();
        let metadata = self.create_file(&temporary.0).and_then(|file| file.metadata()).ok()?;
        drop(temporary);

        let modified = metadata.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
        let error_ms = if modified.subsec_nanos() == 0 {
            COARSE_TIMESTAMP_ERROR_MS
        } else {
            FINE_TIMESTAMP_ERROR_MS
        };
        let earliest = (modified.as_millis() as u64).saturating_sub(error_ms);
        let latest = (modified + start.elapsed()).as_millis() as u64 + error_ms;
        Some(earliest..=latest)
    }
}

impl Temporary {
    fn new(dir: &Path) -> Temporary {
        Temporary(dir.join(format!("{:016x}", runtime::clock::random_u64())))
    }

    fn is_name(name: &str) -> bool {
        name.len() == 16 && name.bytes().all(|byte| byte.is_ascii_hexdigit())
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.0);
    }
}

fn reserve_bytes(root: &Path) -> io::Result<u64> {
    let disk = rustix::fs::statvfs(root)?;
    Ok((disk.f_blocks.saturating_mul(disk.f_frsize) / RESERVE_DIVISOR).min(RESERVE_BYTES_MAX))
}

/// `now` is the file system's time, because a member with a fast clock would remove files that are
/// being written.
fn remove_abandoned(dir: &Path, now: SystemTime) {
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    for entry in entries.filter(|entry| entry.file_name().to_str().is_some_and(Temporary::is_name))
    {
        let modified = entry.metadata().and_then(|metadata| metadata.modified()).unwrap_or(now);
        if now.duration_since(modified).is_ok_and(|age| age > ABANDONED_AGE) {
            let _ = fs::remove_file(entry.path());
        }
    }
}

fn retry_while<T>(
    is_retryable: fn(&io::Error) -> bool,
    mut operation: impl FnMut() -> io::Result<T>,
) -> io::Result<T> {
    for _ in 0..RETRIES_MAX {
        match operation() {
            Err(error) if is_retryable(&error) => {}
            result => return result,
        }
    }
    operation()
}

fn read_object(path: &Path) -> io::Result<Bytes> {
    let file = File::open(path)?;
    let length = file.metadata()?.len();
    if length > OBJECT_BYTES_MAX as u64 {
        return Err(io::Error::new(ErrorKind::FileTooLarge, ObjectTooLarge));
    }

    // A device has no length, and perhaps no end.
    let mut contents = Vec::with_capacity(length as usize);
    file.take(OBJECT_BYTES_MAX as u64).read_to_end(&mut contents)?;
    Ok(contents.into())
}

fn is_deleted(error: &io::Error) -> bool {
    error.kind() == ErrorKind::NotFound || is_stale(error)
}

fn is_stale(error: &io::Error) -> bool {
    error.kind() == ErrorKind::StaleNetworkFileHandle
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::PermissionsExt;
    use tempfile::TempDir;

    fn open() -> (TempDir, Directory) {
        let dir = tempfile::tempdir().unwrap();
        let store = Directory::open(&dir.path().join("archive"), true, &[]).unwrap();
        (dir, store)
    }

    #[test]
    fn conditional_write_notices_another_writer_and_outlasts_a_paused_one() {
        let (_dir, store) = open();
        let first = store.put_if("manifest", "1".into(), None).unwrap().unwrap();
        assert_eq!(store.put_if("manifest", "other".into(), None).unwrap(), None);

        let paused = store.lock().unwrap();
        let start = Instant::now();
        let second = store.put_if("manifest", "2".into(), Some(&first)).unwrap().unwrap();
        assert!(start.elapsed() >= LOCK_TIMEOUT);
        drop(paused);

        assert_eq!(store.put_if("manifest", "other".into(), Some(&first)).unwrap(), None);
        assert_eq!(store.get_versioned("manifest").unwrap(), Some((Bytes::from("2"), second)));
        assert_eq!(store.files(TEMPORARY_DIR).unwrap(), [LOCK_FILE]);
    }

    #[test]
    fn root_is_never_removed_or_recreated_and_its_absence_is_an_error() {
        let (_dir, store) = open();
        store.delete("manifest").unwrap();
        assert_eq!(store.get("manifest").unwrap(), None);

        fs::remove_dir(&store.root).unwrap();
        assert!(store.put_if("manifest", "1".into(), None).is_err());
        assert_eq!(store.clock_ms(), None);
        assert!(
            store.get("manifest").is_err()
                && store.get_versioned("manifest").is_err()
                && store.list("log").is_err()
        );
    }

    #[test]
    fn writers_and_readers_survive_deletions_in_their_directory() {
        let (_dir, store) = open();
        let churn = |name: &str| {
            for _ in 0..30 {
                store.put(name, "x".into()).unwrap();
                assert!(store.list("log").unwrap().iter().any(|listed| listed == name));
                store.delete(name).unwrap();
                assert_eq!(store.get(name).unwrap(), None);
                store.list("log").unwrap();
            }
        };
        std::thread::scope(|scope| {
            scope.spawn(|| churn("log/0/a"));
            churn("log/0/b");
        });
    }

    #[test]
    fn reserve_permits_empty_objects_the_manifest_and_deletions() {
        let (_dir, mut store) = open();
        store.put("log/0/a", "x".into()).unwrap();
        store.put("log/0/b", "x".into()).unwrap();
        store.reserve_bytes = Some(u64::MAX);
        assert!(
            store
                .put("log/0/c", "x".into())
                .unwrap_err()
                .to_string()
                .contains("left to the member")
        );

        for name in ["marks/a", "marks/a", "log/0/a"] {
            store.put(name, Bytes::new()).unwrap();
            assert_eq!(store.get(name).unwrap(), Some(Bytes::new()));
        }
        store.put("manifest", "1".into()).unwrap();
        assert!(
            store.put_if("manifest", "2".into(), Some(&Version(digest(b"1")))).unwrap().is_some()
        );
        store.delete("log/0/b").unwrap();
    }

    #[test]
    fn spare_directory_serves_a_full_disk_and_is_replaced() {
        let (_dir, store) = open();
        let create_on_full_disk = |name: &str| {
            store.ensure_dir(&store.root.join(name), &|dir: &Path| {
                store.use_spare_dir(dir, ErrorKind::StorageFull.into())
            })
        };
        store.put("log/0/a", "x".into()).unwrap();
        create_on_full_disk("marks").unwrap();
        assert_eq!(create_on_full_disk("other").unwrap_err().kind(), ErrorKind::StorageFull);

        store.put("log/0/b", "x".into()).unwrap();
        create_on_full_disk("other").unwrap();
    }

    #[test]
    fn objects_are_listed_and_checked_at_any_depth() {
        let (_dir, store) = open();
        let names = ["marks/0/1/a", "marks/0/b", "marks/c"];
        for (name, contents) in names.into_iter().zip(["x", "", "x"]) {
            store.put(name, contents.into()).unwrap();
            store.check_readable(name).unwrap();
        }

        let mut listed = store.list("marks").unwrap();
        listed.sort();
        assert_eq!(listed, names);
        assert_eq!(store.list("other").unwrap(), Vec::<String>::new());
        assert_eq!(store.check_readable("marks/d").unwrap_err().to_string(), "marks/d is missing");
        assert!(
            store.check_readable("marks/0").unwrap_err().to_string().starts_with("cannot read")
        );
    }

    #[test]
    fn files_are_private_to_the_owner_of_the_root() {
        let (_dir, store) = open();
        fs::set_permissions(&store.root, fs::Permissions::from_mode(0o755)).unwrap();
        // Only the superuser can give the directory away.
        let _ = std::os::unix::fs::chown(&store.root, Some(1234), None);
        let owner = fs::metadata(&store.root).unwrap().uid();
        store.put_if("manifest", "1".into(), None).unwrap();
        store.put("log/0/a", "x".into()).unwrap();

        for name in ["manifest", TEMPORARY_DIR, LOCK_FILE, "log", "log/0", "log/0/a"] {
            let metadata = fs::metadata(store.root.join(name)).unwrap();
            assert_eq!((metadata.uid(), metadata.mode() & 0o077), (owner, 0), "{name}");
        }
    }

    #[test]
    fn oversized_object_is_rejected() {
        let (_dir, store) = open();
        File::create(store.root.join("a")).unwrap().set_len(OBJECT_BYTES_MAX as u64 + 1).unwrap();
        assert!(store.get("a").unwrap_err().to_string().contains("limit of 1 GiB"));
    }

    #[test]
    fn clock_has_the_current_time_and_leaves_no_file() {
        let (_dir, store) = open();
        let now_ms = || UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
        let before = now_ms();
        let bounds = store.clock_ms().unwrap();
        assert!(before <= *bounds.end() && *bounds.start() <= now_ms(), "{before} {bounds:?}");
        assert_eq!(fs::read_dir(&store.root).unwrap().count(), 0);
    }
}
