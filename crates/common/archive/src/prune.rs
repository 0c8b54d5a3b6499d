//! Shortens the retention for an operator. It needs neither a running cluster nor free space.

use crate::contents::{edit_manifest, list, read_manifest};
use crate::{ManifestError, Store, StoreError};
use archivist::{Catalog, Manifest, Note, SEGMENT_BYTES};
use bytes::Bytes;

/// The object that is written to find out whether the archive has room.
const PROBE_NAME: &str = "probe";

/// Why a retention was not applied, or not completely.
#[derive(Debug, thiserror::Error)]
pub enum PruneError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Manifest(#[from] ManifestError),
    #[error(
        "this would delete the latest restorable point, because later objects are missing. Pass a \
         longer --retention, or first run `quorate backup snapshot`"
    )]
    WouldDeleteLatest,
    #[error(
        "deleted {deleted} objects, but cannot write the manifest: {error}. If the archive is \
         still full, pass a shorter --retention. In a bucket with versions, only deleting the old \
         versions frees space"
    )]
    NotRecorded { deleted: usize, error: ManifestError },
}

/// The stored manifest, with what the members could not record in a full archive.
pub fn read_retention(store: &dyn Store) -> Result<Manifest, ManifestError> {
    let mut manifest = read_manifest(store)?;
    manifest.apply_notes(&list(store)?);
    Ok(manifest)
}

/// Applies a retention, and deletes what has expired. Returns the number of deleted objects.
pub fn prune(store: &dyn Store, retention_ms: u64) -> Result<usize, PruneError> {
    let mut manifest = read_manifest(store)?;
    let listing = list(store)?;
    let shorten = |manifest: &mut Manifest| {
        manifest.apply_notes(&listing);
        manifest.shorten_retention(retention_ms);
    };

    let latest = |manifest: &Manifest| {
        Some(Catalog::new(Some(manifest), None, listing.clone())?.ranges().pop()?.last.point)
    };
    let latest_before = latest(&manifest);
    shorten(&mut manifest);
    if latest(&manifest) != latest_before {
        return Err(PruneError::WouldDeleteLatest);
    }
    let garbage = manifest.garbage(&listing);

    // A full archive accepts the manifest only after the deletions.
    let is_recorded = edit_manifest(store, shorten).is_ok();
    let note = if is_recorded { None } else { manifest.expiry_note() };
    with_note(store, note, || garbage.iter().try_for_each(|name| store.delete(name)))?;
    if !is_recorded {
        edit_manifest(store, shorten)
            .map_err(|error| PruneError::NotRecorded { deleted: garbage.len(), error })?;
    }
    Ok(garbage.len())
}

/// Writes `note` before the deletions or, if it does not fit, after them.
pub(crate) fn with_note(
    store: &dyn Store,
    note: Option<Note>,
    delete: impl FnOnce() -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let Some(note) = note else { return delete() };
    let write = || store.put(&note.to_string(), Bytes::new());
    let written = write();
    let deleted = delete();
    deleted.and(written.or_else(|_| write()))
}

/// Fails unless the archive has room for a segment of the maximum size.
pub fn probe(store: &dyn Store) -> Result<(), StoreError> {
    store.put(PROBE_NAME, vec![0; SEGMENT_BYTES].into())?;
    // A bucket may forbid deletions. The next probe then replaces the object.
    let _ = store.delete(PROBE_NAME);
    Ok(())
}
