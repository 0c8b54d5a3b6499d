//! `quorate backup`: lists, verifies and restores the archive of a continuous backup. It only reads the archive.

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

mod args;
mod etcd;
mod zookeeper;

pub use args::{ArchiveArgs, BackupCommand, RestoreArgs};

use archive::{Catalog, Loader, Location, Moment, Product, Restored, Result, Store, Target};
use cli::progress::{Progress, with_progress};
use cli::scratch::ScratchDir;
use etcd::EtcdLoader;
use etcd_client::OutputArgs;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use zookeeper::TreeLoader;

/// The exit code of `verify` if it could not check the archive.
const EXIT_UNCHECKED: u8 = 2;

/// A restored state that can become a snapshot file.
trait Export {
    /// Writes and syncs a file in `dir`.
    fn export(self, dir: &Path) -> Result<PathBuf>;
}

pub fn run(command: &BackupCommand) -> ExitCode {
    let result = match command {
        BackupCommand::List(args) => list(args).map(|()| true),
        BackupCommand::Verify(args) => verify(args),
        BackupCommand::Restore(args) => restore(args).map(|()| true),
    };
    result.map_or_else(
        |error| {
            eprintln!("quorate backup: {}", storage::escape_controls(&error, &[]));
            if matches!(command, BackupCommand::Verify(_)) { EXIT_UNCHECKED.into() } else { ExitCode::FAILURE }
        },
        |is_success| u8::from(!is_success).into(),
    )
}

/// Writes the snapshot of `url` at `time`, or at its end, to `output`. Fails if the archive is another product's.
pub fn restore_file(url: &str, product: Product, time: Option<&str>, output: &Path) -> Result<()> {
    let target = time.map_or(Ok(Target::Latest), |time| args::time_ms(time, jiff::Timestamp::now()).map(Target::Time))?;
    let (store, catalog) = open(&ArchiveArgs { url: url.to_owned(), format: OutputArgs::default() })?;
    if catalog.product() != product {
        return Err(format!("the archive is a backup of {}, not of {}", catalog.product().name(), product.name()));
    }
    let scratch = ScratchDir::beside(output)?;
    let (built, _) = build_snapshot(&*store, &catalog, target, &scratch)?;
    scratch.publish(&built, output)
}

fn open(args: &ArchiveArgs) -> Result<(Arc<dyn Store>, Catalog)> {
    let location = Location::parse(&args.url).map_err(|error| format!("invalid archive: {error}"))?;
    let store = location.open()?;
    let catalog = with_progress("listing the archive", || Catalog::read(&*store))?;
    Ok((store, catalog.ok_or_else(|| format!("{location} contains no archive; pass the backup URL of the members"))?))
}

fn list(args: &ArchiveArgs) -> Result<()> {
    let (_, catalog) = open(args)?;
    let (product, ranges, end) = (catalog.product(), catalog.ranges(), catalog.unrestorable_end());
    let (mut lines, mut gaps) = (Vec::new(), Vec::new());
    let mut add_gap = |lines: &mut Vec<String>, after: Option<Moment>, until: Moment, reason: &str| {
        let from = after.map_or_else(|| "the start".to_owned(), |after| product.describe(after));
        lines.push(format!("gap         from {from} to {}: {reason}", product.describe(until)));
        gaps.push(json!({"from": after.map(|it| moment_json(product, it)), "to": moment_json(product, until), "reason": reason}));
    };
    for (number, range) in ranges.iter().enumerate() {
        if let Some(previous) = number.checked_sub(1).map(|previous| ranges[previous].last) {
            let reason = if range.follows_missing_object { "an object is missing" } else { "the log had moved on" };
            add_gap(&mut lines, Some(previous), range.first, reason);
        }
        let [first, last] = [range.first, range.last].map(|moment| product.describe(moment));
        lines.push(format!("restorable  from {first} to {last}; base snapshots: {}", range.base_snapshots));
    }
    if let Some(end) = end {
        let reason = "an object is missing, or the base snapshot is still being uploaded";
        add_gap(&mut lines, ranges.last().map(|range| range.last), end, reason);
    }
    let ranges = ranges.iter().map(|range| {
        json!({"from": moment_json(product, range.first), "to": moment_json(product, range.last), "base_snapshots": range.base_snapshots})
    });
    print(args, &lines, &json!({"product": product.name(), "ranges": ranges.collect::<Value>(), "gaps": gaps}));
    Ok(())
}

/// Returns whether the archive is intact.
fn verify(args: &ArchiveArgs) -> Result<bool> {
    let (store, catalog) = open(args)?;
    let (product, scratch) = (catalog.product(), ScratchDir::inside(&std::env::temp_dir())?);
    let verified = with_progress("verifying the archive", || match product {
        Product::Etcd => archive::verify(&*store, &catalog, &mut EtcdLoader(scratch.path().join("member"))),
        Product::ZooKeeper => archive::verify(&*store, &catalog, &mut TreeLoader),
    })?;
    let (mut lines, mut ranges, missing) = (Vec::new(), Vec::new(), catalog.missing_objects());
    for range in &verified {
        let (state, detail) = match &range.result {
            Ok(Some(point)) => ("ok", format!("the hash at {} matches the cluster's", product.point(*point))),
            Ok(None) => ("ok", "the checksums match; the cluster recorded no hash in this range".to_owned()),
            Err(error) => ("damaged", error.clone()),
        };
        lines.push(format!("{state:7}  from {} to {}: {detail}", product.describe(range.first), product.describe(range.last)));
        let [from, to] = [range.first, range.last].map(|moment| moment_json(product, moment));
        let is_hash_checked = matches!(range.result, Ok(Some(_)));
        ranges.push(json!({"from": from, "to": to, "state": state, "hash_checked": is_hash_checked, "detail": detail}));
    }
    lines.extend(missing.iter().map(|problem| format!("damaged  {problem}")));
    if verified.is_empty() && missing.is_empty() {
        return Err("the archive has no base snapshot yet; try again when it is uploaded".to_owned());
    }
    let is_intact = missing.is_empty() && verified.iter().all(|range| range.result.is_ok());
    print(args, &lines, &json!({"product": product.name(), "intact": is_intact, "ranges": ranges, "missing": missing}));
    Ok(is_intact)
}

fn restore(args: &RestoreArgs) -> Result<()> {
    let (store, catalog) = open(&args.archive)?;
    let product = catalog.product();
    let target = args.target.target(product)?;
    let check_absent = |path: &Path| match path.symlink_metadata() {
        Ok(_) => Err(format!("{} exists; remove it, or choose another name with --output", path.display())),
        Err(_) => Ok(()),
    };
    args.output.as_deref().map_or(Ok(()), check_absent)?;
    let scratch = args.output.as_deref().map_or_else(|| ScratchDir::inside(Path::new(".")), ScratchDir::beside)?;
    let (built, moment) = build_snapshot(&*store, &catalog, target, &scratch)?;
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
    (json["product"], json["file"]) = (product.name().into(), file.as_ref().into());
    print(&args.archive, &lines, &json);
    Ok(())
}

fn build_snapshot(store: &dyn Store, catalog: &Catalog, target: Target, scratch: &ScratchDir) -> Result<(PathBuf, Moment)> {
    match catalog.product() {
        Product::Etcd => build(store, catalog, target, EtcdLoader(scratch.path().join("member")), scratch),
        Product::ZooKeeper => build(store, catalog, target, TreeLoader, scratch),
    }
}

fn build<L>(
    store: &dyn Store,
    catalog: &Catalog,
    target: Target,
    mut loader: L,
    scratch: &ScratchDir,
) -> Result<(PathBuf, Moment)>
where
    L: Loader<Machine: Export>,
{
    let progress = Progress::start("replaying the archive");
    let Restored { machine, moment, warnings } = archive::restore(store, catalog, target, &mut loader)?;
    drop(progress);
    warnings.iter().for_each(|warning| eprintln!("Warning: {warning}; another base snapshot was used instead"));
    Ok((with_progress("writing the snapshot", || machine.export(scratch.path()))?, moment))
}

fn moment_json(product: Product, moment: Moment) -> Value {
    match product {
        Product::Etcd => json!({"time": moment.time(), "revision": moment.point}),
        Product::ZooKeeper => json!({"time": moment.time(), "zxid": format!("{:#x}", moment.point)}),
    }
}

fn print(args: &ArchiveArgs, lines: &[String], json: &Value) {
    if args.format.is_json() {
        println!("{json}");
    } else {
        lines.iter().for_each(|line| println!("{}", storage::escape_controls(line, &[])));
    }
}
