//! Exports a restored etcd state in Go etcd's format.

use crate::Export;
use anyhow::{Error, Result};
use archive::Restored;
use inspect::EtcdMachine;
use keyspace::{LOST_REVISIONS_MAX, revision_after_restore};
use runtime::clock::wall;
use std::path::{Path, PathBuf};

/// The revision of the snapshot file. It is the restored one, unless an earlier restore has taken
/// the archive far beyond that. The file then skips those revisions itself, so that even a member
/// with a wrong clock continues above them.
fn snapshot_revision<M>(restored: &Restored<M>) -> i64 {
    let point = restored.moment.point.cast_signed();
    let highest = restored.highest_point.cast_signed();
    if highest - point > LOST_REVISIONS_MAX / 2 { highest + 1 } else { point }
}

/// Makes the state end at the revision of its snapshot file.
pub(crate) fn skip_later_timelines(mut restored: Restored<EtcdMachine>) -> Restored<EtcdMachine> {
    let revision = snapshot_revision(&restored);
    restored.machine.0.skip_revisions(revision);
    restored
}

/// The `--bump-revision` with which Go's etcdutl restores the snapshot file above every revision
/// that a client may have seen.
pub(crate) fn revision_bump<M>(restored: &Restored<M>) -> i64 {
    revision_after_restore(restored.highest_point.cast_signed() + 1, wall())
        - snapshot_revision(restored)
}

impl Export for EtcdMachine {
    fn export(mut self, dir: &Path) -> Result<PathBuf> {
        self.flush().map_err(Error::msg)?;
        let path = dir.join("snapshot.db");
        etcd_migrate::export::write_snapshot_file(self.0.values().file(), &path)
            .map_err(Error::msg)?;
        Ok(path)
    }
}
