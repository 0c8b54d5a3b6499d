//! One pass of the background scrub: the metadata files, the data file and the WAL.
//!
//! Metadata files are rewritten from memory. The manifest, and a part of a segment that is intact
//! in the page cache, are written back. Other corruption restarts the member, unless that would
//! lose the last copy. If all files were moved or replaced, as for a restore, the pass changes
//! nothing and reports an error.

use super::{LogCommand, SnapshotTransfers};
use consensus::Position;
use etcd_migrate::export::{ExportError, write_snapshot_file};
use runtime::clock::random_u64;
use runtime::integrity::Integrity;
use std::fs::{self, File};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::mpsc::{Sender, channel};
use storage::repair::{Component, Damage};
use storage::scrub::{Mirror, ScrubError, Scrubber, and_then_scrub};
use storage::{Disk, Log};
use tracing::error;

/// The snapshot that a sole member saves in its data directory if its files would not survive a
/// restart.
const RESCUED: &str = "rescued.db";
const RESCUED_TEMP: &str = "rescued.db.part";

/// A member's files.
pub(crate) struct MemberFiles {
    pub(crate) root: Disk,
    /// The metadata of the data directory, and of a separate WAL directory.
    pub(crate) mirrors: Vec<Mirror>,
    pub(crate) snapshots: Arc<SnapshotTransfers>,
    /// The log thread keeps the directory locked for as long as this sender exists.
    pub(crate) log: Sender<LogCommand>,
    pub(crate) integrity: Integrity,
    pub(crate) data_dir: PathBuf,
    /// Whether a pass has found that only this process may have the data.
    pub(crate) is_only_copy: bool,
}

impl MemberFiles {
    pub(crate) fn scrub(
        &mut self,
        scrubber: &mut Scrubber<'_>,
        is_sole_member: bool,
    ) -> Result<(), ScrubError> {
        for mirror in &self.mirrors {
            if let Some(damage) = mirror.scrub(scrubber, &[])? {
                self.integrity.record_rewrite(&self.root, &damage)?;
            }
        }
        if let Some(damage) = self.on_log_thread(Log::scrub_summary)?? {
            self.integrity.record_rewrite(&self.root, &damage)?;
        }
        // Startup has read the whole WAL, so a member that restarts often gains more from the data
        // file.
        let result = and_then_scrub(self.scrub_data_file(scrubber), || self.scrub_log(scrubber));
        if let Err(ScrubError::Damaged(damage)) = &result {
            self.mirrors.iter().try_for_each(Mirror::check_in_place)?;
            if is_sole_member && !self.survives_restart(damage, scrubber)? {
                let _ = self.log.send(LogCommand::KeepEntries);
                self.is_only_copy = true;
                let advice = match self.rescue() {
                    Ok(path) => format!(
                        "Stop it gracefully, and restore the snapshot saved in {}",
                        path.display()
                    ),
                    Err(error) => format!(
                        "It could not save a snapshot ({error}). Run `quorate snapshot save` \
                         before it stops, and restore that snapshot. If that fails, stop it and \
                         run `quorate salvage`"
                    ),
                };
                return Err(ScrubError::Incomplete(format!(
                    "{damage}. This process may have the only copy. {advice}"
                )));
            }
        }
        result
    }

    /// Saves a snapshot from the open data file. An earlier one is replaced only by a complete one.
    fn rescue(&self) -> Result<PathBuf, ExportError> {
        let [path, temp] = [RESCUED, RESCUED_TEMP].map(|name| self.data_dir.join(name));
        let _ = fs::remove_file(&temp);
        write_snapshot_file(&self.snapshots.file(), &temp)
            .inspect_err(|_| drop(fs::remove_file(&temp)))?;

        fs::rename(&temp, &path)?;
        File::open(&self.data_dir)?.sync_all()?;
        Ok(path)
    }

    /// Whether the files suffice to repair the damage without a peer. A restart discards what is
    /// still intact in memory.
    fn survives_restart(
        &self,
        damage: &Damage,
        scrubber: &mut Scrubber<'_>,
    ) -> Result<bool, ScrubError> {
        if self.mirrors.iter().all(|mirror| mirror.disk().open(&damage.file).is_err()) {
            return Ok(false);
        }
        if damage.component != Component::DataFile {
            return Ok(true);
        }
        Ok(self.on_log_thread(|log| log.base() == Position::ZERO)?
            && self.scrub_log(scrubber).is_ok())
    }

    fn scrub_log(&self, scrubber: &mut Scrubber<'_>) -> Result<(), ScrubError> {
        self.on_log_thread(|log| log.plan_scrub())?.run(scrubber)
    }

    fn scrub_data_file(&self, scrubber: &mut Scrubber<'_>) -> Result<(), ScrubError> {
        // The corrupt file stays in place until a peer's snapshot has arrived.
        if self.snapshots.is_repairing() {
            return Ok(());
        }
        match self.snapshots.file().scrub(scrubber, random_u64())? {
            Some(damage) => self.integrity.record_rewrite(&self.root, &damage),
            None => Ok(()),
        }
    }

    fn on_log_thread<T: Send + 'static>(&self, work: fn(&mut Log) -> T) -> Result<T, ScrubError> {
        let (reply, result) = channel();
        let _ = self.log.send(LogCommand::Scrub(Box::new(move |log| drop(reply.send(work(log))))));
        result.recv().map_err(|_| ScrubError::Stopped)
    }
}

/// The scrub ends after a graceful shutdown has flushed the data file, and the process waits for it
/// through [`MemberFiles::log`].
impl Drop for MemberFiles {
    fn drop(&mut self) {
        if self.is_only_copy
            && let Err(error) = self.rescue()
        {
            error!(%error, "cannot update {RESCUED}, which may lack the last writes; run `quorate salvage` \
                 for those");
        }
    }
}
