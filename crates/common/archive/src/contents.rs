//! Reads what an archive contains, and changes its manifest for an operator.

use crate::format::{ReadError, decode_manifest, encode_manifest, read_segment};
use crate::{Result, Store, Version};
use archivist::{Catalog, Listing, Manifest};
use runtime::clock::random_u64;

/// Maximum number of listings while retention is deleting objects.
const LISTINGS_MAX: usize = 5;
/// Maximum number of attempts to write the manifest between the members' writes.
const EDITS_MAX: usize = 50;

pub struct Contents {
    pub catalog: Catalog,
    /// Whether the manifest is missing or corrupt, or is outdated and no segment has a later version.
    pub is_manifest_lost: bool,
}

impl Contents {
    /// Returns `None` if the archive is empty.
    pub fn read(store: &dyn Store) -> Result<Option<Contents>> {
        let mut contents = Contents::read_once(store)?;

        // An object is not lost if it has expired since the manifest was read.
        for _ in 1..LISTINGS_MAX {
            let Some(previous) = contents.take_if(|it| it.is_manifest_lost || !it.catalog.missing_objects().is_empty()) else {
                break;
            };
            contents = Contents::read_once(store)?;
            if contents.as_ref().is_some_and(|it| it.catalog.missing_objects() == previous.catalog.missing_objects()) {
                break;
            }
        }
        Ok(contents)
    }

    fn read_once(store: &dyn Store) -> Result<Option<Contents>> {
        let (mut stored, version) = fetch_manifest(store)?;
        let listing = list(store)?;
        let contained = contained_manifest(store, stored.as_ref(), &listing)?;

        // The members may have continued during the listing.
        let is_outdated = |manifest: &Option<Manifest>| manifest.as_ref().is_some_and(|it| it.is_older_than(&listing));
        if contained.is_none() && is_outdated(&stored) && is_outdated(&fetch_manifest(store)?.0) {
            stored = None;
        }

        let is_manifest_lost = stored.is_none() && (version.is_some() || listing.needs_manifest());
        Ok(Catalog::new(stored.as_ref(), contained, listing).map(|catalog| Contents { catalog, is_manifest_lost }))
    }
}

pub fn read_manifest(store: &dyn Store) -> Result<Manifest> {
    require(fetch_manifest(store)?.0)
}

/// Applies `edit` to the latest manifest, and returns the version that was written.
pub fn edit_manifest(store: &dyn Store, mut edit: impl FnMut(&mut Manifest)) -> Result<Manifest> {
    replace_manifest(store, |manifest| {
        let mut manifest = require(manifest)?;
        edit(&mut manifest);
        Ok(manifest)
    })
}

/// Gives the archive to the cluster of a process. Rebuilds a manifest that is lost or outdated.
pub fn offer(store: &dyn Store, process: u64) -> Result<Manifest> {
    let listing = list(store)?;
    replace_manifest(store, |manifest| {
        let manifest = match manifest.filter(|manifest| !manifest.is_older_than(&listing)) {
            Some(manifest) => Some(manifest),
            None => contained_manifest(store, None, &listing)?.map(Manifest::without_lease),
        };
        let mut manifest = manifest.unwrap_or_else(|| Manifest::rebuild(&listing, (random_u64() >> 16).max(1)));
        manifest.offer_to(process);
        Ok(manifest)
    })
}

fn replace_manifest(store: &dyn Store, mut next: impl FnMut(Option<Manifest>) -> Result<Manifest>) -> Result<Manifest> {
    for _ in 0..EDITS_MAX {
        let (manifest, version) = fetch_manifest(store)?;
        let manifest = next(manifest)?;
        if store.put_if(Manifest::NAME, encode_manifest(&manifest), version.as_ref())?.is_some() {
            return Ok(manifest);
        }
    }
    Err("the members have changed the manifest during every attempt to write it; try again".to_owned())
}

fn require(manifest: Option<Manifest>) -> Result<Manifest> {
    manifest.ok_or_else(|| {
        "the archive has no valid manifest. Check the URL, that the members run a version after 0.2.0, and their logs".to_owned()
    })
}

/// A corrupt manifest has only a version.
pub(crate) fn fetch_manifest(store: &dyn Store) -> Result<(Option<Manifest>, Option<Version>)> {
    let Some((object, version)) = store.get_versioned(Manifest::NAME)? else { return Ok((None, None)) };
    Ok((decode_manifest(&object)?, Some(version)))
}

fn contained_manifest(store: &dyn Store, stored: Option<&Manifest>, listing: &Listing) -> Result<Option<Manifest>> {
    Manifest::from_segments(stored, listing, |name| match read_segment(store, name) {
        Ok(segment) => Ok(segment.manifest.map(|manifest| *manifest)),
        Err(ReadError::Damaged(_)) => Ok(None),
        Err(ReadError::Unavailable(error)) => Err(error),
    })
}

pub(crate) fn list(store: &dyn Store) -> Result<Listing> {
    let dirs: Result<Vec<Vec<String>>> = Listing::DIRS.iter().map(|dir| store.list(dir)).collect();
    Ok(Listing::new(dirs?.iter().flatten()))
}
