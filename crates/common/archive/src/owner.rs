//! Tells a member with an empty data directory whose data its archive has.

use crate::contents::fetch_manifest;
use crate::upload::hash_address;
use crate::{Location, Product, StoreError};
use consensus::Position;
use identity::History;
use std::collections::BTreeSet;
use std::time::Duration;
use tracing::warn;

/// Maximum time by which an unreachable archive delays a first start.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The cluster that has last written to an archive.
pub struct Owner {
    pub history: History,
    /// The last archived entry.
    pub end: Position,
    site: BTreeSet<u64>,
}

impl Owner {
    /// Whether the cluster had one of these [addresses](crate::Source::addresses).
    pub fn has_address(&self, addresses: &[String]) -> bool {
        addresses.iter().any(|address| self.site.contains(&hash_address(address)))
    }
}

/// Returns `None` unless the archive proves that it has data of `product`. An unreadable archive is
/// no evidence.
pub async fn find_owner(location: &Location, product: Product) -> Option<Owner> {
    let (sender, receiver) = tokio::sync::oneshot::channel();
    let owned = location.clone();
    // Not on the runtime's threads, whose shutdown may wait for a mount that hangs.
    let _ = std::thread::Builder::new()
        .name("backup-owner".to_owned())
        .spawn(move || drop(sender.send(read(&owned, product))));

    let error = match tokio::time::timeout(TIMEOUT, receiver).await {
        Ok(Ok(Ok(owner))) => return owner,
        Ok(Ok(Err(error))) => error.to_string(),
        Ok(Err(_)) | Err(_) => "no response".to_owned(),
    };
    warn!(
        "starting without data, although the backup archive {location} could not be checked for \
         earlier data: {error}"
    );
    None
}

fn read(location: &Location, product: Product) -> Result<Option<Owner>, StoreError> {
    if matches!(location, Location::Directory(root) if !root.exists()) {
        return Ok(None);
    }

    let (manifest, _) = fetch_manifest(&*location.open_for_member(false, &[])?)?;
    let manifest =
        manifest.filter(|manifest| manifest.head().is_some_and(|head| head.product == product));
    Ok(manifest.map(|manifest| {
        let (history, site) = manifest.owner();
        Owner { history, end: manifest.end(), site }
    }))
}
