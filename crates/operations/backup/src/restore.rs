//! `quorate backup restore`.

use crate::Export;
use crate::args::RestoreArgs;
use crate::etcd::{revision_bump, skip_later_timelines};
use crate::output::{point_json, print};
use crate::zookeeper::{continue_above, epoch_floor_above};
use anyhow::{Result, anyhow, bail};
use archive::{Product, Restored, Target};
use cli::progress::with_progress;
use cli::scratch::ScratchDir;
use inspect::{Archive, EtcdLoader, TreeLoader};
use serde_json::Value;
use std::path::{Path, PathBuf};

/// Writes the snapshot of `url` at `target` to `output`. Fails if the archive is another product's.
pub fn restore_file(
    url: &str,
    product: Product,
    target: Target,
    timeline: Option<u64>,
    output: &Path,
) -> Result<Restored<PathBuf>> {
    let archive = Archive::open(url)?;
    if archive.product() != product {
        bail!("the archive is a backup of {}, not of {}", archive.product().name(), product.name());
    }

    let scratch = ScratchDir::beside(output)?;
    let restored = build(&archive, target, timeline, &scratch)?;
    scratch.publish(&restored.machine, output)?;
    Ok(Restored { machine: output.to_owned(), ..restored })
}

pub(crate) fn run(args: &RestoreArgs) -> Result<()> {
    let archive = Archive::open(&args.archive.url)?;
    let product = archive.product();
    let target = args.target.target(product)?;

    let check_absent = |path: &Path| match path.symlink_metadata() {
        Ok(_) => Err(anyhow!(
            "{} exists; remove it, or choose another name with --output",
            path.display()
        )),
        Err(_) => Ok(()),
    };
    if let Some(output) = &args.output {
        check_absent(output)?;
    }
    let scratch = args
        .output
        .as_deref()
        .map_or_else(|| ScratchDir::inside(Path::new(".")), ScratchDir::beside)?;

    let restored = build(&archive, target, args.target.timeline, &scratch)?;
    let output = args.output.clone().unwrap_or_else(|| match product {
        Product::Etcd => format!("snapshot-{}.db", restored.moment.point).into(),
        Product::ZooKeeper => format!("snapshot.{:x}", restored.moment.point).into(),
    });
    check_absent(&output)?;
    scratch.publish(&restored.machine, &output)?;

    let (lines, json) = report(product, &restored, &output.to_string_lossy());
    print(&args.archive, &lines, &json);
    Ok(())
}

/// Names the result, and the commands that create a cluster from it.
fn report(product: Product, restored: &Restored<PathBuf>, file: &str) -> (Vec<String>, Value) {
    let mut lines = vec![format!("Restored {} to {file}", restored.describe(product))];
    let mut json = point_json(product, restored.timeline, restored.moment);
    json["product"] = product.name().into();
    json["file"] = file.into();
    json["warnings"] = restored.warnings.clone().into();

    let file = cli::text::shell_word(file);
    let highest = product.point(restored.highest_point);
    match product {
        Product::Etcd => {
            let bump = revision_bump(restored);
            json["bump_revision"] = bump.into();
            lines.extend([
                "Create each member of the new cluster from it:".to_owned(),
                format!("  quorate snapshot restore {file} --name NAME --initial-cluster ..."),
                format!(
                    "It continues above {highest}, the archive's highest. Go's etcdutl needs \
                     --bump-revision {bump} --mark-compacted for that."
                ),
            ]);
        }
        Product::ZooKeeper => {
            json["accepted_epoch"] = epoch_floor_above(restored.highest_point).into();
            lines.extend([
                "Create each server's dataDir from it:".to_owned(),
                format!("  quorate zk snapshot restore {file} --data-dir DIR"),
                format!(
                    "The ensemble continues above {highest}, the archive's highest, and its old \
                     sessions expire."
                ),
                "To replace the data of a running ensemble instead, replace --data-dir with \
                 --servers."
                    .to_owned(),
            ]);
        }
    }
    (lines, json)
}

/// The result has the state as a file in `scratch`.
fn build(
    archive: &Archive,
    target: Target,
    timeline: Option<u64>,
    scratch: &ScratchDir,
) -> Result<Restored<PathBuf>> {
    match archive.product() {
        Product::Etcd => {
            let restored =
                archive.restore(target, timeline, EtcdLoader(scratch.path().join("member")))?;
            export(skip_later_timelines(restored), scratch)
        }
        Product::ZooKeeper => {
            let mut restored = archive.restore(target, timeline, TreeLoader)?;
            continue_above(&mut restored.machine, restored.highest_point);
            export(restored, scratch)
        }
    }
}

fn export(restored: Restored<impl Export>, scratch: &ScratchDir) -> Result<Restored<PathBuf>> {
    let Restored { machine, moment, timeline, highest_point, warnings } = restored;
    let file = with_progress("writing the snapshot", || machine.export(scratch.path()))?;
    Ok(Restored { machine: file, moment, timeline, highest_point, warnings })
}
