//! Merges a leader's snapshot and the transactions after it into one snapshot.
//!
//! The leader's snapshot alone may be older than the transactions that this server has
//! acknowledged, so a crash after installing it could lose them (DESIGN: snapshot installation). It
//! is therefore staged until NEWLEADER, and only the merged snapshot is installed.

use crate::snapshot::{SnapshotError, Snapshots, SyncedTemporarySnapshot};
use bytes::Bytes;
use consensus::{Entry, RestoreError, StateMachine};
use storage::DiskError;

/// An error from [`merge`].
#[derive(Debug, thiserror::Error)]
pub enum MergeError<E> {
    /// A disk operation failed.
    #[error(transparent)]
    Disk(#[from] DiskError),
    /// The snapshot cannot be read back.
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    /// The snapshot is malformed.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// An entry could not be decoded.
    #[error("{0}")]
    Entry(E),
}

/// Restores a state machine from a leader's snapshot, applies `entries`, and writes the result as a
/// new snapshot for [`crate::Log::install`]. `restore` builds the state machine from snapshot
/// chunks; `apply` decodes and applies an entry. May be slow, but does not need access to the log.
pub fn merge<M: StateMachine, E>(
    snapshots: &Snapshots,
    received: SyncedTemporarySnapshot,
    entries: &[Entry],
    restore: impl FnOnce(&mut dyn Iterator<Item = Bytes>) -> Result<M, RestoreError>,
    mut apply: impl FnMut(&mut M, &Entry) -> Result<(), E>,
) -> Result<(SyncedTemporarySnapshot, M), MergeError<E>> {
    let mut machine = read(&received, restore)?;
    let Some(last) = entries.last() else {
        return Ok((received, machine));
    };
    for entry in entries {
        apply(&mut machine, entry).map_err(MergeError::Entry)?;
    }
    let mut writer = snapshots.take(last.position)?;
    let mut cursor = machine.begin_snapshot();
    while let Some(chunk) = machine.snapshot_chunk(&mut cursor, 1 << 20) {
        writer.write(&chunk)?;
    }
    machine.end_snapshot(cursor);
    let sealed = writer.finish()?;
    received.discard()?;
    Ok((sealed, machine))
}

fn read<M, E>(
    received: &SyncedTemporarySnapshot,
    restore: impl FnOnce(&mut dyn Iterator<Item = Bytes>) -> Result<M, RestoreError>,
) -> Result<M, MergeError<E>> {
    let mut reader = received.read()?;
    let mut read_error = None;
    let mut chunks = std::iter::from_fn(|| {
        reader.next_chunk().unwrap_or_else(|error| {
            read_error = Some(error);
            None
        })
    });
    let machine = restore(&mut chunks);
    // Read to the end to verify the checksums. A mismatch invalidates whatever `restore` returned,
    // including an error.
    chunks.by_ref().for_each(drop);
    match read_error {
        Some(error) => Err(error.into()),
        None => Ok(machine?),
    }
}
