//! The pod's own files on the data volume.
//!
//! ```text
//!   cluster            the lineage of the server's data, as JSON
//!   forming            exists from a bootstrap until the cluster has reached its size
//!   foreign            exists while the data must not be used, because the other pods run another cluster
//!   outdated           exists while the data is an old copy; holds the ordinal of a pod with later data
//!   new                exists from a recovery until the server has started
//!   recover            the lineage after a requested recovery; renamed to `cluster` when the recovery is complete
//!   recover-failed     the reason why the last recovery failed
//!   previous-data/     the data that this pod had when it last left the cluster
//!   scratch/           files of a restore, or of an incomplete first start
//! ```

use anyhow::{Context, Result, anyhow};
use reconciler::{Lineage, Marks};
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use storage::Disk;

const LINEAGE: &str = "cluster";
const FORMING: &str = "forming";
const FOREIGN: &str = "foreign";
const OUTDATED: &str = "outdated";
const RECOVERY: &str = "recover";
const RECOVERY_FAILURE: &str = "recover-failed";
const PREVIOUS_DATA: &str = "previous-data";
const SCRATCH: &str = "scratch";

#[derive(Clone, Debug)]
pub(crate) struct PodDir(PathBuf);

impl PodDir {
    pub(crate) fn create(path: &Path) -> Result<PodDir> {
        Disk::real(path)
            .create_dir("")
            .with_context(|| format!("cannot create {}", path.display()))?;
        Ok(PodDir(path.to_owned()))
    }

    /// Data that `quorate pod` did not create has the default lineage.
    pub(crate) fn lineage(&self) -> Result<Lineage> {
        self.read(LINEAGE).map(Option::unwrap_or_default)
    }

    pub(crate) fn set_lineage(&self, lineage: Lineage) -> Result<()> {
        self.write(LINEAGE, &serde_json::to_string(&lineage).expect("a lineage has only numbers"))
    }

    pub(crate) fn marks(&self) -> Marks {
        Marks {
            is_forming: self.0.join(FORMING).exists(),
            is_foreign: self.0.join(FOREIGN).exists(),
            outdated_by: storage::whole_file::read_to_string(self.0.join(OUTDATED))
                .ok()
                .and_then(|text| text.trim().parse().ok()),
        }
    }

    pub(crate) fn set_marks(&self, marks: Marks) -> Result<()> {
        let files = [
            (FORMING, marks.is_forming.then(String::new)),
            (FOREIGN, marks.is_foreign.then(String::new)),
            (OUTDATED, marks.outdated_by.map(|ordinal| ordinal.to_string())),
        ];
        files.into_iter().try_for_each(|(name, text)| {
            let path = self.0.join(name);
            match (path.exists(), text) {
                (false, Some(text)) => self.write(name, &text),
                (true, None) => fs::remove_file(&path)
                    .and_then(|()| sync(&self.0))
                    .with_context(|| format!("cannot remove {}", path.display())),
                _ => Ok(()),
            }
        })
    }

    pub(crate) fn request_recovery(&self, lineage: Lineage) -> Result<()> {
        self.write(RECOVERY_FAILURE, "")?;
        self.write(RECOVERY, &serde_json::to_string(&lineage).expect("a lineage has only numbers"))
    }

    pub(crate) fn is_recovery_requested(&self) -> bool {
        self.0.join(RECOVERY).exists()
    }

    pub(crate) fn finish_recovery(&self, result: &Result<()>) -> Result<()> {
        let request = self.0.join(RECOVERY);
        match result {
            Ok(()) => self
                .set_marks(Marks::default())
                .and_then(|()| rename(&request, &self.0.join(LINEAGE))),
            Err(error) => {
                self.write(RECOVERY_FAILURE, &format!("{error:#}"))?;
                fs::remove_file(&request)
                    .and_then(|()| sync(&self.0))
                    .with_context(|| format!("cannot remove {}", request.display()))
            }
        }
    }

    pub(crate) fn recovery_failure(&self) -> Option<String> {
        storage::whole_file::read_to_string(self.0.join(RECOVERY_FAILURE))
            .ok()
            .filter(|reason| !reason.is_empty())
    }

    /// Moves `data` here in one step, in place of the data that was set aside before. Returns its
    /// new path.
    pub(crate) fn set_aside(&self, data: &Path) -> Result<PathBuf> {
        let target = self.vacate(PREVIOUS_DATA)?;
        rename(data, &target).map(|()| target)
    }

    /// Removes `data` in one step.
    pub(crate) fn discard(&self, data: &Path) -> Result<()> {
        rename(data, &self.vacate(SCRATCH)?)?;
        self.remove_scratch()
    }

    pub(crate) fn create_scratch(&self) -> Result<PathBuf> {
        let scratch = self.vacate(SCRATCH)?;
        storage::permissions::create_dir(&scratch)
            .with_context(|| format!("cannot create {}", scratch.display()))?;
        Ok(scratch)
    }

    pub(crate) fn remove_scratch(&self) -> Result<()> {
        self.vacate(SCRATCH).map(drop)
    }

    fn vacate(&self, name: &str) -> Result<PathBuf> {
        let path = self.0.join(name);
        match fs::remove_dir_all(&path) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(error).with_context(|| format!("cannot remove {}", path.display()))
            }
            _ => Ok(path),
        }
    }

    fn read(&self, name: &str) -> Result<Option<Lineage>> {
        let path = self.0.join(name);
        match storage::whole_file::read(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            read => serde_json::from_slice(
                &read.with_context(|| format!("cannot read {}", path.display()))?,
            )
            .map(Some)
            .map_err(|error| {
                anyhow!(
                    "{} is corrupt: {error}. Copy it from another pod of this cluster, or remove \
                     it",
                    path.display()
                )
            }),
        }
    }

    fn write(&self, name: &str, text: &str) -> Result<()> {
        storage::replace_file(&Disk::real(&self.0), &format!("{name}.tmp"), name, text.as_bytes())?;
        Ok(())
    }
}

/// Renames durably.
pub(crate) fn rename(from: &Path, to: &Path) -> Result<()> {
    let renamed = fs::rename(from, to)
        .and_then(|()| [to, from].into_iter().filter_map(Path::parent).try_for_each(sync));
    renamed.with_context(|| format!("cannot move {} to {}", from.display(), to.display()))
}

fn sync(dir: &Path) -> io::Result<()> {
    File::open(dir)?.sync_all()
}
