//! An archive in a directory, which only its owner can read.

use super::Store;
use crate::Result;
use bytes::Bytes;
use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The directory of the files that are being written.
const TEMPORARY_DIR: &str = "tmp";
/// The age at which a temporary file is taken for the remains of a crash.
const ABANDONED_AGE: Duration = Duration::from_secs(3600);
/// On a member's file system, the archive leaves this fraction free, but at most `RESERVE_BYTES_MAX`.
const RESERVE_DIVISOR: u64 = 4;
const RESERVE_BYTES_MAX: u64 = 8 << 30;

pub(super) struct Directory {
    root: PathBuf,
    shares_member_disk: bool,
}

impl Directory {
    pub(super) fn open(root: &Path, is_new: bool, member_dirs: &[PathBuf]) -> Result<Directory> {
        let failed =
            |error: io::Error| format!("cannot open {}: {error}; check the path, and that it is mounted", root.display());
        if is_new {
            DirBuilder::new().recursive(true).mode(0o700).create(root).map_err(failed)?;
        }
        fs::read_dir(root).map_err(failed)?;
        let device = |dir: &Path| fs::metadata(dir).ok().map(|metadata| metadata.dev());
        Ok(Directory { root: root.to_owned(), shares_member_disk: member_dirs.iter().any(|dir| device(dir) == device(root)) })
    }

    fn write(&self, name: &str, contents: &[u8]) -> io::Result<()> {
        self.check_space(contents.len() as u64)?;
        let (temporary_dir, path) = (self.root.join(TEMPORARY_DIR), self.root.join(name));
        let dir = path.parent().expect("the path is below the root");
        self.create_dir(&temporary_dir).and_then(|()| self.create_dir(dir))?;
        remove_abandoned(&temporary_dir);
        let temporary = temporary_dir.join(format!("{:016x}", runtime::clock::random_u64()));
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
        let written = file.write_all(contents).and_then(|()| file.sync_all()).and_then(|()| fs::rename(&temporary, &path));
        written.inspect_err(|_| drop(fs::remove_file(&temporary)))?;
        File::open(dir)?.sync_all()
    }

    fn check_space(&self, bytes: u64) -> io::Result<()> {
        if !self.shares_member_disk {
            return Ok(());
        }
        let disk = rustix::fs::statvfs(&self.root)?;
        let reserve = (disk.f_blocks.saturating_mul(disk.f_frsize) / RESERVE_DIVISOR).min(RESERVE_BYTES_MAX);
        if disk.f_bavail.saturating_mul(disk.f_frsize) >= reserve + bytes {
            return Ok(());
        }
        let reserve = cli::units::size(reserve);
        Err(io::Error::other(format!("the last {reserve} of this disk are left to the member; move the archive to another disk")))
    }

    /// Durably creates a directory and its parents, but not the root.
    fn create_dir(&self, dir: &Path) -> io::Result<()> {
        let Some(parent) = dir.parent().filter(|_| dir != self.root && !dir.is_dir()) else { return Ok(()) };
        self.create_dir(parent)?;
        match DirBuilder::new().mode(0o700).create(dir) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
            _ => File::open(parent)?.sync_all(),
        }
    }

    /// The paths in `dir`, relative to the root.
    fn children(&self, dir: &str) -> io::Result<Vec<String>> {
        let entries = match fs::read_dir(self.root.join(dir)) {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                return fs::read_dir(&self.root).map(|_| Vec::new());
            }
            entries => entries?,
        };
        entries.map(|entry| Ok(format!("{dir}/{}", entry?.file_name().to_string_lossy()))).collect()
    }

    fn error(&self, action: &str, name: &str, error: &io::Error) -> String {
        format!("cannot {action} {}: {error}", self.root.join(name).display())
    }
}

impl Store for Directory {
    fn put(&self, name: &str, contents: Bytes) -> Result<()> {
        self.write(name, &contents).map_err(|error| format!("cannot write to {}: {error}", self.root.display()))
    }

    fn get(&self, name: &str) -> Result<Option<Bytes>> {
        match fs::read(self.root.join(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => read.map(|bytes| Some(bytes.into())).map_err(|error| self.error("read", name, &error)),
        }
    }

    fn list(&self, dir: &str, after: &str) -> Result<Vec<String>> {
        let children = |dir: &str| self.children(dir).map_err(|error| self.error("list", dir, &error));
        let mut names = Vec::new();
        for group in children(dir)?.iter().filter(|group| group.as_str() > after || after.starts_with(group.as_str())) {
            names.extend(children(group)?.into_iter().filter(|name| name.as_str() > after));
        }
        Ok(names)
    }

    fn delete(&self, name: &str) -> Result<()> {
        let path = self.root.join(name);
        match fs::remove_file(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(self.error("delete", name, &error)),
            // This succeeds only if the directory is empty.
            _ => path.parent().into_iter().for_each(|dir| drop(fs::remove_dir(dir))),
        }
        Ok(())
    }
}

fn remove_abandoned(dir: &Path) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let age = entry.metadata().and_then(|metadata| metadata.modified()).ok().and_then(|modified| modified.elapsed().ok());
        if age.is_some_and(|age| age > ABANDONED_AGE) {
            let _ = fs::remove_file(entry.path());
        }
    }
}
