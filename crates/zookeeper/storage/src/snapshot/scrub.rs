//! Verifies a snapshot for the scrub.

use super::catalog::CatalogEntry;
use super::reader::ReadPurpose;
use super::{SnapshotError, SnapshotReader};
use crate::directory::snapshot_zxid;
use consensus::Position;
use storage::Disk;
use storage::repair::{Component, Damage};
use storage::scrub::{ScrubError, Scrubber};

/// Reads a snapshot in full from the disk.
pub(crate) fn verify_uncached(
    scrubber: &mut Scrubber<'_>,
    disk: &Disk,
    path: &str,
) -> Result<(), ScrubError> {
    let unreadable = |error| ScrubError::of_read(Component::Snapshot, disk, path, error);
    let (zxid, compression) =
        path.rsplit('/').next().and_then(snapshot_zxid).expect("the path names a snapshot");
    let entry = CatalogEntry {
        disk: disk.clone(),
        path: path.to_owned(),
        compression,
        position: Position::from_zxid(zxid),
    };
    let mut reader = SnapshotReader::new(
        scrubber.open(disk, path).map_err(unreadable)?,
        entry,
        ReadPurpose::Learner,
    );
    loop {
        match reader.next_chunk() {
            Ok(Some(_)) => scrubber.pause()?,
            Ok(None) => return Ok(()),
            Err(SnapshotError::Disk(error)) => return Err(unreadable(error.source)),
            Err(error) => return Err(Damage::new(Component::Snapshot, path, error).into()),
        }
        // Do not hold the space of a purged file.
        disk.open(path).map_err(unreadable)?;
    }
}
