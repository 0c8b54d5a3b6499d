//! The layout of an etcd member's data directory.
//!
//! Runbooks back up, move and delete `<data-dir>/member`, and installers test for its `wal` and
//! `snap`. So formats 3 and 4 keep everything there, under etcd's names. Formats 1 and 2 have the same
//! files directly in the data directory, under the names that this crate uses.
//!
//! ```text
//!   formats 1 and 2                   formats 3 and 4
//!   quorate, births, lock, journal    member/quorate, …
//!   log/                              member/wal/
//!   data/keyspace.data                member/snap/db     Go etcd opens this file first, and refuses to start: it is not a bbolt file
//! ```
//!
//! In format 4, `db` is a directory. A tool that takes it for one file fails, and a recursive copy has
//! all of the data.

mod migration;
mod relocation;

pub use migration::migrate;

use crate::data::{self, is_data_file};
use crate::file_names::MARKER;
use crate::marker::copy_name;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use storage::{Disk, File, FileSystem, Lock};

/// The subdirectory that holds all of a member's data.
pub const MEMBER: &str = "member";

/// The file that exists if the previous start had `--force-new-cluster`.
pub const RECOVERY_FLAG: &str = "force-new-cluster";

/// The file that exists if the member's committed log has conflicted with its leader's. It contains
/// the evidence.
pub const DIVERGED_MARKER: &str = "diverged";

/// Path components in formats 1 and 2, and in format 3.
const RENAMED: [(&str, &str); 3] = [("log", "wal"), (data::DIR, "snap"), ("keyspace.data", "db")];

/// The kind of data in a data directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Contents {
    /// No member's data.
    Empty,
    /// Format 3 or 4.
    Current,
    /// Format 1 or 2.
    Legacy,
    /// Format 1 or 2, and the migration was interrupted.
    Migrating,
    /// Go etcd's data.
    GoEtcd,
}

/// A data directory on which a member must not start.
#[derive(Debug, thiserror::Error)]
pub enum LayoutError {
    /// The directory contains the data of two members.
    #[error(
        "{} contains data of two members: files of Quorate 0.1.0 (quorate, births, log, data, \
         journal) and other data in `member`. Move the data that you do not need out of the \
         directory",
        .0.display()
    )]
    Ambiguous(PathBuf),
    /// The directory was restored from a format 2 backup of only `member`.
    #[error(
        "{}/member is a file and holds no data: Quorate 0.1.0 kept its data beside it. Restore the \
         whole data directory or a snapshot, or delete the file to start an empty member",
        .0.display()
    )]
    PlaceholderOnly(PathBuf),
    /// The directory contains only part of a member's data.
    #[error(
        "{} is part of a member's data, but the rest is missing. Restore the whole directory or a \
         snapshot, or move it away to start an empty member",
        .0.display()
    )]
    Incomplete(PathBuf),
    /// The path is the `member` subdirectory rather than a data directory.
    #[error("{} is a `member` directory, not a data directory: name it `member` and pass its parent as \
         --data-dir", .0.display())]
    MemberDirectory(PathBuf),
}

impl Contents {
    /// Inspects a data directory without changing it.
    pub fn of(data_dir: &Path) -> Result<Contents, LayoutError> {
        let member = data_dir.join(MEMBER);
        if is_member_directory(data_dir) {
            return Err(LayoutError::MemberDirectory(data_dir.to_owned()));
        }
        if has_marker(data_dir) {
            return if migration::has_conflict(data_dir) {
                Err(LayoutError::Ambiguous(data_dir.to_owned()))
            } else if member.is_dir() {
                Ok(Contents::Migrating)
            } else {
                Ok(Contents::Legacy)
            };
        }
        if has_marker(&member) {
            return Ok(Contents::Current);
        }
        if member.is_file() {
            return Err(LayoutError::PlaceholderOnly(data_dir.to_owned()));
        }
        let db = Layout::current(data_dir).data_file();
        if db.is_file() && !is_data_file(&db) {
            return Ok(Contents::GoEtcd);
        }
        let parts = [
            member.join("wal"),
            member.join("snap"),
            data_dir.join("log"),
            data_dir.join(data::DIR),
        ];
        match parts.into_iter().find(|part| has_entries(part)) {
            None => Ok(Contents::Empty),
            // Startup restores the marker.
            Some(part) if part.starts_with(&member) && member.join(copy_name(MARKER)).is_file() => {
                Ok(Contents::Current)
            }
            Some(part) => Err(LayoutError::Incomplete(part)),
        }
    }
}

fn has_marker(directory: &Path) -> bool {
    directory.join(MARKER).is_file()
}

fn is_member_directory(directory: &Path) -> bool {
    has_marker(directory) && directory.join("snap").is_dir() && !directory.join(data::DIR).exists()
}

fn has_entries(directory: &Path) -> bool {
    fs::read_dir(directory)
        .is_ok_and(|entries| entries.flatten().any(|entry| entry.file_name() != "lost+found"))
}

/// The location of a member's files.
#[derive(Clone, Debug)]
pub struct Layout {
    data_dir: PathBuf,
    root: PathBuf,
    has_etcd_names: bool,
}

impl Layout {
    /// Format 3 in `data_dir`, which need not exist.
    pub fn current(data_dir: &Path) -> Layout {
        Layout { data_dir: data_dir.to_owned(), root: data_dir.join(MEMBER), has_etcd_names: true }
    }

    /// Detects the layout of a data directory of any format, a copy of `member`, or a WAL
    /// directory.
    pub fn of(directory: &Path) -> Layout {
        if has_marker(&directory.join(MEMBER)) && !has_marker(directory) {
            return Layout::current(directory);
        }
        Layout {
            data_dir: directory.to_owned(),
            root: directory.to_owned(),
            has_etcd_names: is_member_directory(directory),
        }
    }

    /// The directory with the marker, the lock and the journal.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// Resolves a [`Disk`] path to a real path.
    pub fn path(&self, name: &str) -> PathBuf {
        if !self.has_etcd_names {
            return self.root.join(name);
        }
        // If the directory is inaccessible, using the path reports that.
        self.root.join(self.on_disk(name).unwrap_or_else(|_| etcd_name(name)))
    }

    /// The path of the data file.
    pub fn data_file(&self) -> PathBuf {
        self.path(data::FILE)
    }

    /// Returns the member's disk. `open` creates the underlying disk at [`Layout::root`].
    pub fn disk(&self, open: impl FnOnce(&Path) -> Disk) -> Disk {
        let root = open(&self.root);
        if self.has_etcd_names { Disk::new(EtcdNames { root, layout: self.clone() }) } else { root }
    }

    /// Translates the path of a file to format 3.
    fn on_disk(&self, path: &str) -> io::Result<String> {
        Ok(match path.strip_prefix(data::FILE) {
            Some(rest) if self.is_relocated()? => format!("snap/{}{rest}", relocation::DATA_FILE),
            _ => etcd_name(path),
        })
    }
}

fn etcd_name(path: &str) -> String {
    let rename = |component| {
        RENAMED
            .iter()
            .find(|(internal, _)| *internal == component)
            .map_or(component, |&(_, on_disk)| on_disk)
    };
    path.split('/').map(rename).collect::<Vec<_>>().join("/")
}

/// Translates this crate's file names to those of format 3.
struct EtcdNames {
    root: Disk,
    layout: Layout,
}

impl FileSystem for EtcdNames {
    fn open(&self, path: &str) -> io::Result<File> {
        self.root.open(&self.layout.on_disk(path)?)
    }

    fn create(&self, path: &str) -> io::Result<File> {
        self.root.create(&self.layout.on_disk(path)?)
    }

    fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        // A migration leaves only the excerpt under the data file's names.
        let has_data_file = directory != data::DIR || self.layout.data_file().exists();
        let rename = |name: String| {
            let name = if name == relocation::DATA_FILE { "db".to_owned() } else { name };
            RENAMED
                .iter()
                .find(|(_, on_disk)| *on_disk == name)
                .map_or(name, |(internal, _)| (*internal).to_owned())
        };
        let mut names: Vec<String> =
            self.root.list(&self.layout.on_disk(directory)?)?.into_iter().map(rename).collect();
        names.retain(|name| {
            name != relocation::GUARD_SEGMENT
                && (has_data_file || !data::FILE.ends_with(name.as_str()))
        });
        names.sort_unstable();
        // A relocated data file hides the excerpt.
        names.dedup();
        Ok(names)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.root.rename(&self.layout.on_disk(from)?, &self.layout.on_disk(to)?)
    }

    fn remove_large(&self, path: &str) -> io::Result<()> {
        self.root.remove_large(&self.layout.on_disk(path)?)
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        self.root.remove(&self.layout.on_disk(path)?)
    }

    fn create_dir(&self, path: &str) -> io::Result<()> {
        self.root.create_dir(&self.layout.on_disk(path)?)
    }

    fn sync_dir(&self, directory: &str) -> io::Result<()> {
        self.root.sync_dir(&self.layout.on_disk(directory)?)
    }

    fn lock(&self, path: &str) -> io::Result<Lock> {
        self.root.lock(&etcd_name(path))
    }

    /// In every format, messages and WAL directories identify a member by its data directory.
    fn describe(&self, path: &str) -> String {
        if path.is_empty() {
            self.layout.data_dir.display().to_string()
        } else {
            self.root.describe(&self.layout.on_disk(path).unwrap_or_else(|_| etcd_name(path)))
        }
    }

    fn open_other(&self, directory: &str) -> Option<Disk> {
        Some(Layout::of(Path::new(directory)).disk(Disk::real))
    }

    fn inode(&self, directory: &str) -> io::Result<String> {
        self.root.inode(&self.layout.on_disk(directory)?)
    }
}
