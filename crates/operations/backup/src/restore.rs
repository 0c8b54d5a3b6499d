//! `quorate backup restore`.

use crate::Export;
use crate::args::RestoreArgs;
use crate::etcd::EtcdLoader;
use crate::opened::Archive;
use crate::output::{moment_json, print};
use crate::zookeeper::TreeLoader;
use archive::{Product, Restored, Result, Target};
use cli::progress::with_progress;
use cli::scratch::ScratchDir;
use std::path::{Path, PathBuf};

/// Writes the snapshot of `url` at `target` to `output`. Fails if the archive is another product's.
pub fn restore_file(url: &str, product: Product, target: Target, timeline: Option<u64>, output: &Path) -> Result<()> {
    let archive = Archive::open(url)?;
    if archive.product() != product {
        return Err(format!("the archive is a backup of {}, not of {}", archive.product().name(), product.name()));
    }

    let scratch = ScratchDir::beside(output)?;
    let built = build(&archive, target, timeline, &scratch)?.machine;
    scratch.publish(&built, output)
}

pub(crate) fn run(args: &RestoreArgs) -> Result<()> {
    let archive = Archive::open(&args.archive.url)?;
    let product = archive.product();
    let target = args.target.target(product)?;

    let check_absent = |path: &Path| match path.symlink_metadata() {
        Ok(_) => Err(format!("{} exists; remove it, or choose another name with --output", path.display())),
        Err(_) => Ok(()),
    };
    args.output.as_deref().map_or(Ok(()), check_absent)?;
    let scratch = args.output.as_deref().map_or_else(|| ScratchDir::inside(Path::new(".")), ScratchDir::beside)?;

    let Restored { machine: built, moment, timeline, .. } = build(&archive, target, args.target.timeline, &scratch)?;
    let output = args.output.clone().unwrap_or_else(|| match product {
        Product::Etcd => format!("snapshot-{}.db", moment.point).into(),
        Product::ZooKeeper => format!("snapshot.{:x}", moment.point).into(),
    });
    check_absent(&output)?;
    scratch.publish(&built, &output)?;

    let file = output.to_string_lossy();
    let quoted = cli::text::shell_word(&file);
    let mut lines = vec![format!("Restored {} to {file}", product.describe(moment))];
    lines.extend(match product {
        Product::Etcd => [
            "Create each member of the new cluster from it. The revision bump makes Kubernetes and other watchers list their keys again:"
                .to_owned(),
            format!("  quorate snapshot restore {quoted} --bump-revision 1000000000 --mark-compacted --name NAME --initial-cluster ..."),
        ],
        Product::ZooKeeper => [
            "Create each server's dataDir from it, or replace the data of a running ensemble with --servers instead:".to_owned(),
            format!("  quorate zk snapshot restore {quoted} --data-dir DIR"),
        ],
    });

    let mut json = moment_json(product, moment);
    json["product"] = product.name().into();
    json["timeline"] = timeline.into();
    json["file"] = file.as_ref().into();
    print(&args.archive, &lines, &json);
    Ok(())
}

/// The result has the state as a file in `scratch`.
fn build(archive: &Archive, target: Target, timeline: Option<u64>, scratch: &ScratchDir) -> Result<Restored<PathBuf>> {
    match archive.product() {
        Product::Etcd => export(archive.restore(target, timeline, EtcdLoader(scratch.path().join("member")))?, scratch),
        Product::ZooKeeper => export(archive.restore(target, timeline, TreeLoader)?, scratch),
    }
}

fn export(restored: Restored<impl Export>, scratch: &ScratchDir) -> Result<Restored<PathBuf>> {
    let Restored { machine, moment, timeline, warnings } = restored;
    let file = with_progress("writing the snapshot", || machine.export(scratch.path()))?;
    Ok(Restored { machine: file, moment, timeline, warnings })
}
