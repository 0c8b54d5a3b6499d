//! Reads what an archive contains, and changes its manifest for an operator.

use crate::format::{ReadError, decode_manifest, encode_manifest, read_segment};
use crate::{Store, StoreError, Version};
use archivist::{Catalog, Listing, Manifest};
use runtime::clock::random_u64;

/// Maximum number of listings while retention is deleting objects.
const LISTINGS_MAX: usize = 5;
/// Maximum number of attempts to write the manifest between the members' writes.
const EDITS_MAX: usize = 50;

pub struct Contents {
    pub catalog: Catalog,
    /// Whether the manifest is missing or corrupt, or is outdated and no segment has a later
    /// version.
    pub is_manifest_lost: bool,
}

/// Why the manifest cannot be read or changed.
#[derive(Debug, thiserror::Error)]
pub enum ManifestError {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(
        "the archive has no valid manifest. Check the URL, that the members run a version after \
         0.2.0, and their logs"
    )]
    Missing,
    #[error("the members have changed the manifest during every attempt to write it; try again")]
    Contended,
}

impl Contents {
    /// Returns `None` if the archive is empty.
    pub fn read(store: &dyn Store) -> Result<Option<Contents>, StoreError> {
        let mut contents = Contents::read_once(store)?;

        // An object is not lost if it has expired since the manifest was read.
        for _ in 1..LISTINGS_MAX {
            let Some(previous) = contents
                .take_if(|it| it.is_manifest_lost || !it.catalog.missing_objects().is_empty())
            else {
                break;
            };
            contents = Contents::read_once(store)?;
            if contents.as_ref().is_some_and(|it| {
                it.catalog.missing_objects() == previous.catalog.missing_objects()
            }) {
                break;
            }
        }
        Ok(contents)
    }

    fn read_once(store: &dyn Store) -> Result<Option<Contents>, StoreError> {
        let (mut stored, version) = fetch_manifest(store)?;
        let listing = list(store)?;
        let contained = contained_manifest(store, stored.as_ref(), &listing)?;

        // The members may have continued during the listing.
        let is_outdated = |manifest: &Option<Manifest>| {
            manifest.as_ref().is_some_and(|it| it.is_older_than(&listing))
        };
        if contained.is_none() && is_outdated(&stored) && is_outdated(&fetch_manifest(store)?.0) {
            stored = None;
        }

        let is_manifest_lost = stored.is_none() && (version.is_some() || listing.needs_manifest());
        Ok(Catalog::new(stored.as_ref(), contained, listing)
            .map(|catalog| Contents { catalog, is_manifest_lost }))
    }
}

pub fn read_manifest(store: &dyn Store) -> Result<Manifest, ManifestError> {
    let (manifest, _) = fetch_manifest(store)?;
    manifest.ok_or(ManifestError::Missing)
}

/// Applies `edit` to the latest manifest, and returns the version that was written.
pub fn edit_manifest(
    store: &dyn Store,
    mut edit: impl FnMut(&mut Manifest),
) -> Result<Manifest, ManifestError> {
    replace_manifest(store, |manifest| {
        let mut manifest = manifest.ok_or(ManifestError::Missing)?;
        edit(&mut manifest);
        Ok(manifest)
    })
}

/// Gives the archive to the cluster of a process. Rebuilds a manifest that is lost or outdated.
pub fn offer(store: &dyn Store, process: u64) -> Result<Manifest, ManifestError> {
    let listing = list(store)?;
    replace_manifest(store, |manifest| {
        let manifest = match manifest.filter(|manifest| !manifest.is_older_than(&listing)) {
            Some(manifest) => Some(manifest),
            None => contained_manifest(store, None, &listing)?.map(Manifest::without_lease),
        };
        let mut manifest =
            manifest.unwrap_or_else(|| Manifest::rebuild(&listing, (random_u64() >> 16).max(1)));
        manifest.offer_to(process);
        Ok(manifest)
    })
}

fn replace_manifest(
    store: &dyn Store,
    mut next: impl FnMut(Option<Manifest>) -> Result<Manifest, ManifestError>,
) -> Result<Manifest, ManifestError> {
    for _ in 0..EDITS_MAX {
        let (manifest, version) = fetch_manifest(store)?;
        let manifest = next(manifest)?;
        if store.put_if(Manifest::NAME, encode_manifest(&manifest), version.as_ref())?.is_some() {
            return Ok(manifest);
        }
    }
    Err(ManifestError::Contended)
}

/// A corrupt manifest has only a version.
pub(crate) fn fetch_manifest(
    store: &dyn Store,
) -> Result<(Option<Manifest>, Option<Version>), StoreError> {
    let Some((object, version)) = store.get_versioned(Manifest::NAME)? else {
        return Ok((None, None));
    };
    Ok((decode_manifest(&object)?, Some(version)))
}

fn contained_manifest(
    store: &dyn Store,
    stored: Option<&Manifest>,
    listing: &Listing,
) -> Result<Option<Manifest>, StoreError> {
    Manifest::from_segments(stored, listing, |name| match read_segment(store, name) {
        Ok(segment) => Ok(segment.manifest.map(|manifest| *manifest)),
        Err(ReadError::Damaged(_)) => Ok(None),
        Err(ReadError::Unavailable(error)) => Err(error),
    })
}

pub(crate) fn list(store: &dyn Store) -> Result<Listing, StoreError> {
    let dirs: Result<Vec<Vec<String>>, StoreError> =
        Listing::DIRS.iter().map(|dir| store.list(dir)).collect();
    Ok(Listing::new(dirs?.iter().flatten()))
}
