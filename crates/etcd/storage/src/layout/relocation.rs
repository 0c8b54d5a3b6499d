//! Vacates `member/snap/db` for an installer that opens this file with Go etcd's library.
//!
//! ```text
//!   member/snap/quorate.db     the data file, whenever this name exists
//!   member/snap/db             an excerpt in Go etcd's format, which Quorate never reads
//!   member/wal/quorate.wal     an invalid segment; without it, Go etcd would bootstrap a new cluster on the excerpt
//! ```
//!
//! The guard segment is created first and removed last, so Go etcd also refuses to start after a
//! crash in between.

use super::{Layout, etcd_name};
use crate::data;
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::Path;

/// The name of the relocated data file.
pub(super) const DATA_FILE: &str = "quorate.db";
pub(super) const GUARD_SEGMENT: &str = "quorate.wal";
const GUARD_TEXT: &[u8] =
    b"This is a Quorate data directory. Run `quorate to-etcd` on it before you start Go etcd.\n";

impl Layout {
    /// Moves the data file away from `member/snap/db`, or back. The caller must hold the directory
    /// lock.
    pub fn set_relocated(&self, relocate: bool) -> io::Result<()> {
        let snap = self.root.join("snap");
        let wal = self.root.join("wal");
        let usual = snap.join("db");
        let relocated = snap.join(DATA_FILE);
        let guard = wal.join(GUARD_SEGMENT);
        match (self.is_relocated()?, relocate) {
            (false, true) => {
                write_synced(&guard, GUARD_TEXT)?;
                sync(&wal)?;
                fs::rename(usual, relocated)?;
                sync(&snap)
            }
            (true, false) => {
                // A directory cannot be renamed over a file.
                if usual.is_file() {
                    fs::remove_file(&usual)?;
                }
                fs::rename(relocated, usual)?;
                sync(&snap)?;
                // A leftover guard is harmless.
                let _ = fs::remove_file(guard);
                Ok(())
            }
            _ => Ok(()),
        }
    }

    /// Atomically replaces the excerpt. Fails unless the data file is relocated.
    pub fn write_excerpt(&self, bytes: &[u8]) -> io::Result<()> {
        let snap = self.root.join("snap");
        let temporary = snap.join("excerpt.tmp");
        write_synced(&temporary, bytes)?;
        if !self.is_relocated()? {
            return Err(io::Error::other(
                "the data directory was replaced while the member was running",
            ));
        }
        fs::rename(temporary, snap.join("db"))?;
        sync(&snap)
    }

    pub(super) fn is_relocated(&self) -> io::Result<bool> {
        let exists = |path: &str| self.root.join(path).try_exists();
        // A migration vacates the name for a moment.
        Ok(exists(&format!("snap/{DATA_FILE}"))?
            || exists(&format!("wal/{GUARD_SEGMENT}"))? && exists(&etcd_name(data::OLD_FILE))?)
    }
}

fn write_synced(path: &Path, bytes: &[u8]) -> io::Result<()> {
    let mut file =
        storage::permissions::open(File::options().write(true).create(true).truncate(true), path)?;
    file.write_all(bytes)?;
    file.sync_all()
}

fn sync(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}
