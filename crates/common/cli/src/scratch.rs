//! A private directory in which a command builds its result, so that the result appears complete or
//! not at all.

use crate::signals::Signals;
use anyhow::{Context, Result, bail};
use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

/// The exit code of a shell command that SIGINT has ended.
const EXIT_INTERRUPTED: i32 = 130;

/// Deletes the directory when it is dropped. SIGINT and SIGTERM delete it too, and end the process.
pub struct ScratchDir(PathBuf);

impl ScratchDir {
    /// Creates the directory on the file system of `target`.
    pub fn beside(target: &Path) -> Result<ScratchDir> {
        let is_file_or_absent = fs::metadata(target).ok().is_none_or(|metadata| metadata.is_file());
        if !is_file_or_absent
            || target.file_name().is_none()
            || target.as_os_str().as_encoded_bytes().ends_with(b"/")
        {
            bail!("cannot write {}: expected the name of a regular file", target.display());
        }
        ScratchDir::inside(parent(target))
    }

    /// Only the owner can read the result, even if `dir` is shared with a group.
    pub fn inside(dir: &Path) -> Result<ScratchDir> {
        ScratchDir::create(dir, |path| DirBuilder::new().mode(0o700).create(path))
    }

    /// The result has the permissions of a server's files in `dir`.
    pub fn inside_data_dir(dir: &Path) -> Result<ScratchDir> {
        ScratchDir::create(dir, storage::permissions::create_dir)
    }

    fn create(dir: &Path, create_dir: fn(&Path) -> std::io::Result<()>) -> Result<ScratchDir> {
        let unique = std::time::UNIX_EPOCH.elapsed().unwrap_or_default().subsec_nanos();
        let path = dir.join(format!(".quorate-{}-{unique}.part", std::process::id()));
        let created = remove_on_signal(path.clone()).and_then(|()| create_dir(&path));
        created.with_context(|| format!("cannot write to {}", dir.display()))?;
        Ok(ScratchDir(path))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    /// Durably moves a synced file or directory to `target`.
    pub fn publish(self, built: &Path, target: &Path) -> Result<()> {
        let moved = fs::rename(built, target).and_then(|()| File::open(parent(target))?.sync_all());
        moved.with_context(|| format!("cannot write {}", target.display()))
    }
}

impl Drop for ScratchDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(&self.0);
    }
}

fn parent(path: &Path) -> &Path {
    path.parent().filter(|parent| !parent.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

fn remove_on_signal(path: PathBuf) -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    let mut signals = {
        let _context = runtime.enter();
        Signals::listen()
    };
    std::thread::Builder::new().name("signals".to_owned()).spawn(move || {
        runtime.block_on(signals.wait_for_shutdown());
        // After the rename, the command can neither add files nor publish them.
        let removed = path.with_extension("removed");
        let _ = fs::rename(&path, &removed).and_then(|()| fs::remove_dir_all(&removed));
        std::process::exit(EXIT_INTERRUPTED);
    })?;
    Ok(())
}
