//! The output directory. The new member is built in a subdirectory, and moved into place when it is
//! complete.

use crate::args::SalvageArgs;
use crate::report::{REPORT_FILE, Report};
use anyhow::{Result, bail};
use cli::paths::resolved;
use std::fs;
use std::path::PathBuf;
use storage::{Disk, DiskOperation, disk_error, list_dir, replace_file};

/// An etcd member does not start in a directory with this entry.
const STAGING: &str = ".restoring";

/// Removes unpublished files when it is dropped.
pub(crate) struct OutputDir {
    path: PathBuf,
    existed: bool,
}

impl OutputDir {
    pub(crate) fn create(args: &SalvageArgs) -> Result<OutputDir> {
        let path = resolved(&args.output);
        let existed = args.output.exists();
        if let Some(source) = args.source.dirs().find(|source| path.starts_with(resolved(source))) {
            bail!(
                "--output {} is inside {}; choose a directory outside it",
                path.display(),
                source.display()
            );
        }
        let disk = Disk::real(&path);
        if let Some(name) =
            list_dir(&disk, "")?.into_iter().flatten().find(|name| name != "lost+found")
        {
            bail!(
                "--output {} is not empty: it contains `{name}`; choose a new directory",
                path.display()
            );
        }
        // Creating the subdirectory fails if another salvage was faster.
        let created = disk
            .create_dir("")
            .and_then(|()| storage::permissions::create_dir(&path.join(STAGING)));
        created.map_err(disk_error(&disk, DiskOperation::Create, ""))?;
        Ok(OutputDir { path, existed })
    }

    /// The directory for temporary files.
    pub(crate) fn scratch(&self) -> PathBuf {
        self.path.join(STAGING)
    }

    /// The data directory to build.
    pub(crate) fn staged(&self) -> PathBuf {
        self.scratch().join("new")
    }

    pub(crate) fn publish(self, report: &Report) -> Result<()> {
        let disk = Disk::real(&self.path);
        replace_file(&disk, "report.tmp", REPORT_FILE, (report.json() + "\n").as_bytes())?;
        for name in list_dir(&Disk::real(&self.staged()), "")?.unwrap_or_default() {
            fs::rename(self.staged().join(&name), self.path.join(&name)).map_err(disk_error(
                &disk,
                DiskOperation::Rename,
                &name,
            ))?;
        }
        drop(self);
        Ok(disk.sync_dir("").map_err(disk_error(&disk, DiskOperation::Sync, ""))?)
    }
}

impl Drop for OutputDir {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(self.scratch());
        if !self.existed {
            // Succeeds only if the directory is empty.
            let _ = fs::remove_dir(&self.path);
        }
    }
}
