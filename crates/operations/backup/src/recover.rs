//! `quorate backup recover`: writes a prefix or subtree of the archive into a running cluster, as an ordinary client.
//!
//! ```text
//!   connect ──▶ replay the archive ──▶ plan: compare with the cluster ──▶ execute, with --yes
//! ```
//!
//! Each write is conditional on the state that the plan has seen, so a concurrent write takes precedence. The command keeps no
//! state of its own, and can be repeated after an interruption.

mod connection;
mod error;
mod keys;
mod nodes;
mod report;

use crate::args::{ArchiveArgs, TargetArgs};
use crate::etcd::EtcdLoader;
use crate::opened::Archive;
use crate::output::{moment_json, print};
use crate::zookeeper::TreeLoader;
use archive::{Moment, Product};
use clap::Args;
use cli::progress::with_progress;
use cli::scratch::ScratchDir;
use connection::ClusterArgs;
use error::{RecoverError, Result};
use keys::KeyRecovery;
use nodes::NodeRecovery;
use report::{Category, Report, printable_name};
use serde_json::Value;
use std::ffi::OsString;

/// Maximum number of keys or nodes with a request in flight.
const PIPELINE_DEPTH: usize = 128;

#[derive(Args, Clone, Debug)]
pub struct RecoverArgs {
    #[command(flatten)]
    archive: ArchiveArgs,
    /// An etcd key prefix, or the path of a ZooKeeper subtree, including any chroot
    #[arg(value_name = "PREFIX_OR_PATH")]
    selection: OsString,
    #[command(flatten)]
    target: TargetArgs,
    /// Also replace values that differ from the archive, which destroys newer data. Leased keys and ephemeral nodes are kept
    #[arg(long)]
    overwrite: bool,
    /// Write to the cluster. Without this flag, only print the plan
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// The steps that differ between the products.
trait Recovery {
    const PRODUCT: Product;

    /// The addresses of the cluster.
    fn destination(&self) -> String;
    /// Compares the archive with the cluster, and stores the necessary writes.
    fn plan(&mut self, overwrite: bool) -> Result<Report>;
    /// Performs the planned writes. After an error, `done` has the confirmed ones.
    fn execute(&mut self, done: &mut Report) -> Result<()>;
}

pub(crate) fn run(args: &RecoverArgs) -> Result<()> {
    let archive = Archive::open(&args.archive.url).map_err(RecoverError::Archive)?;
    let arguments = args.cluster.arguments(archive.product())?;
    match archive.product() {
        Product::Etcd => recover_keys(args, &archive, &arguments),
        Product::ZooKeeper => recover_nodes(args, &archive, &arguments),
    }
}

fn recover_keys(args: &RecoverArgs, archive: &Archive, arguments: &[String]) -> Result<()> {
    let (key, range_end) = etcd_client::prefix_range(args.selection.as_encoded_bytes());
    let client = etcd_client::BatchClient::connect(arguments).map_err(RecoverError::Connect)?;
    // Detect a missing permission before the replay.
    client.count(key.clone(), range_end.clone()).map_err(RecoverError::Read)?;

    let scratch = ScratchDir::inside(&std::env::temp_dir()).map_err(RecoverError::Archive)?;
    let loader = EtcdLoader(scratch.path().join("member"));
    let (machine, moment) = archive.replay(&args.target, loader).map_err(RecoverError::Archive)?;
    let mut recovery = KeyRecovery::new(client, machine, key, range_end);
    recover(args, moment, &mut recovery)
}

fn recover_nodes(args: &RecoverArgs, archive: &Archive, arguments: &[String]) -> Result<()> {
    let root = nodes::parse_root(&args.selection.to_string_lossy())?;
    let mut client = zookeeper_client::BatchClient::connect(arguments).map_err(RecoverError::Connect)?;

    let (machine, moment) = archive.replay(&args.target, TreeLoader).map_err(RecoverError::Archive)?;
    let result = recover(args, moment, &mut NodeRecovery::new(&mut client, machine.into_tree(), root));
    client.close();
    result
}

fn recover<R: Recovery>(args: &RecoverArgs, moment: Moment, recovery: &mut R) -> Result<()> {
    let selection = printable_name(args.selection.as_encoded_bytes());
    let point = R::PRODUCT.describe(moment);
    let plan = with_progress("comparing with the cluster", || recovery.plan(args.overwrite))?;
    if plan.is_empty() {
        return Err(RecoverError::EmptySelection { selection, point });
    }

    let mut lines = plan.lines(format!("Plan to recover \"{selection}\" as of {point} into {}:", recovery.destination()));
    let mut json = moment_json(R::PRODUCT, moment);
    json["product"] = R::PRODUCT.name().into();
    json["plan"] = plan.json();
    json["result"] = Value::Null;
    if !args.yes {
        lines.push("Nothing was written. To execute this plan, add --yes.".to_owned());
        print(&args.archive, &lines, &json);
        return Ok(());
    }
    // The JSON output is a single document, at the end.
    if !args.archive.format.is_json() {
        print(&args.archive, &lines, &json);
    }

    let mut done = Report::default();
    let result = with_progress("writing to the cluster", || recovery.execute(&mut done));
    let heading = if done.is_empty() && result.is_ok() { "Nothing to write." } else { "Result:" };
    json["result"] = done.json();
    print(&args.archive, &done.lines(heading.to_owned()), &json);

    let cause = match (result, done.first(Category::Failed).or(plan.first(Category::Failed))) {
        (Err(error), _) => error.to_string(),
        (Ok(()), Some(failure)) => format!("cannot recover {failure}"),
        (Ok(()), None) => match plan.first(Category::NeedsCredentials) {
            Some(path) => format!("cannot recover {path} without a digest or SASL: its archived ACL denies CREATE"),
            None => return Ok(()),
        },
    };
    Err(RecoverError::Incomplete { cause, written: done.writes(), planned: plan.writes() })
}
