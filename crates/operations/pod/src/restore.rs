//! Gives a new cluster the data of a backup archive.
//!
//! The restore settings tend to stay in a release's values. If all volumes are lost later, they
//! must not discard the writes since the first restore. So a restored cluster's lineage descends
//! from a hash of those settings, and its own backup records that lineage.

use crate::args::MemberArgs;
use crate::product::Product;
use crate::run::runtime;
use crate::volume::{self, PodDir};
use anyhow::{Context, Result, anyhow};
use archive::Target;
use reconciler::Lineage;
use tracing::{info, warn};
use twox_hash::XxHash3_128;

/// The archive's errors name the options of `quorate backup restore`.
const OPTIONS_HINT: &str = "A pod selects the point with --restore-to-time, --restore-to-point and --restore-timeline, \
     and the Helm chart with restore.toTime, restore.toPoint and restore.timeline";

/// Restores `url` as the start of the cluster with the new `lineage`.
pub(crate) fn run<P: Product>(
    url: &str,
    args: &MemberArgs,
    lineage: Lineage,
    dir: &PodDir,
    product: &P,
) -> Result<()> {
    let origin = Lineage::new(XxHash3_128::oneshot(
        format!("{url} {}", args.restore_selection()).as_bytes(),
    ) as u64);
    dir.set_lineage(origin.recovered_as(lineage.id))?;

    let result = match continued_archive(origin, product)? {
        Some(own) => {
            warn!(
                "these restore settings were used before, and that cluster has written to {own}: \
                 restoring the end of that archive. To discard those writes, select the point in \
                 another way, such as with its timeline"
            );
            restore(&own, Target::Latest, None, dir, product)
        }
        None => restore(url, args.restore_target()?, args.restore_timeline, dir, product),
    };
    result.map_err(|error| anyhow!("cannot restore the backup: {error:#}. {OPTIONS_HINT}"))
}

/// Returns the URL of the product's own backup, if the cluster that has last written to it descends
/// from `origin`.
fn continued_archive<P: Product>(origin: Lineage, product: &P) -> Result<Option<String>> {
    let Some(backup) = product.backup() else { return Ok(None) };
    let owner = runtime()?.block_on(archive::find_owner(&backup.location, P::ARCHIVE));
    let is_continued = owner
        .and_then(|owner| owner.history.lineage)
        .is_some_and(|lineage| lineage.supersedes(origin));
    Ok(is_continued.then(|| backup.location.to_string()))
}

/// The data appears in one step, so an interrupted restore leaves an empty volume, and is repeated.
fn restore<P: Product>(
    url: &str,
    target: Target,
    timeline: Option<u64>,
    dir: &PodDir,
    product: &P,
) -> Result<()> {
    info!("restoring the backup");
    let scratch = dir.create_scratch()?;
    let snapshot =
        backup::restore_file(url, P::ARCHIVE, target, timeline, &scratch.join("snapshot"))?;
    let restored = scratch.join("data");
    product.restore(&snapshot, &restored)?;

    storage::Disk::real(product.data_dir())
        .create_dir("")
        .context("cannot create the data directory")?;
    // A failed start leaves its journal.
    let data = product.data();
    if data.exists() {
        volume::rename(&data, &scratch.join("incomplete"))?;
    }
    volume::rename(&restored.join(P::DATA), &data)?;
    info!("restored {}", snapshot.describe(P::ARCHIVE));
    dir.remove_scratch()
}
