//! `quorate backup recover`: writes prefixes or subtrees of a source into a running cluster, as
//! an ordinary client.
//!
//! ```text
//!   connect ──▶ load the source ──▶ plan: compare with the cluster ──▶ execute, with --yes
//! ```
//!
//! Each write is conditional on the state that the plan has seen, so a concurrent write takes
//! precedence. The command keeps no state of its own, and can be repeated after an interruption.

mod command;
mod error;
mod keys;
mod nodes;
mod report;
mod selection;

pub(crate) use error::RecoverError;

use crate::args::{ArchiveArgs, TargetArgs};
use crate::output::{describe_point, point_json, print};
use archive::{Product, Target};
use clap::Args;
use cli::progress::with_progress;
use cli::scratch::ScratchDir;
use cli::source::SourceOptions;
use command::PlanCommand;
use error::Result;
use inspect::{ClusterArgs, Loaded, Source, printable_name};
use keys::KeyRecovery;
use nodes::NodeRecovery;
use report::{Category, Report};
use selection::{Selection, SelectionArgs};
use serde_json::{Value, json};
use std::path::PathBuf;

/// Maximum number of keys or nodes with a request in flight.
const PIPELINE_DEPTH: usize = 128;

#[derive(Args, Clone, Debug)]
#[command(
    mut_group("PointArgs", |group| group.required(false)),
    mut_args(|arg| match arg.get_id().as_str() {
        "url" => arg.value_name("SOURCE").help(cli::source::SOURCE_HELP),
        _ => arg,
    }),
    after_help = "Exit status with --yes: 0 if everything is back, except for leased keys and ephemeral \
         nodes; 1 after an error; 3 if other keys or nodes were kept or skipped."
)]
pub struct RecoverArgs {
    #[command(flatten)]
    archive: ArchiveArgs,
    #[command(flatten)]
    selection: SelectionArgs,
    #[command(flatten)]
    target: TargetArgs,
    /// The separate --wal-dir or dataLogDir of a data directory
    #[arg(long, visible_alias = "data-log-dir", value_name = "DIR")]
    wal_dir: Option<PathBuf>,
    /// Also replace values that differ from the archive, which destroys newer data. Leased keys,
    /// ephemeral nodes and recreated sequential nodes are kept
    #[arg(long)]
    overwrite: bool,
    /// Write to the cluster. Without this flag, only print the plan
    #[arg(long)]
    yes: bool,
    /// Also name the identical keys or nodes, and the written ones in the result. JSON always names
    /// them
    #[arg(long)]
    list_all: bool,
    #[command(flatten)]
    cluster: ClusterArgs,
}

/// The steps that differ between the products.
trait Recovery {
    const PRODUCT: Product;

    /// The addresses of the cluster.
    fn destination(&self) -> String;
    /// Whether the archive has this key or node, or with `is_prefix` any key that starts with
    /// `name`.
    fn is_archived(&self, name: &[u8], is_prefix: bool) -> Result<bool>;
    /// Compares the archive with the cluster, and stores the necessary writes.
    fn plan(&mut self, overwrite: bool) -> Result<Report>;
    /// Performs the planned writes. After an error, `done` has the confirmed ones.
    fn execute(&mut self, done: &mut Report) -> Result<()>;
}

pub(crate) fn run(args: &RecoverArgs) -> Result<()> {
    let options = SourceOptions { timeline: args.target.timeline, wal_dir: args.wal_dir.clone() };
    let source = Source::open(&args.archive.url, &options).map_err(RecoverError::Archive)?;
    source.check_options().map_err(RecoverError::Archive)?;
    if source.is_archive() && !args.target.has_point() {
        return Err(RecoverError::MissingPoint);
    }

    let product = source.product();
    let arguments = args.cluster.arguments(product)?;
    let selection = Selection::parse(&args.selection, product)?;
    let target = args.target.target(product).map_err(RecoverError::Archive)?;
    match product {
        Product::Etcd => recover_keys(args, &source, target, &selection, &arguments),
        Product::ZooKeeper => recover_nodes(args, &source, target, &selection, &arguments),
    }
}

fn recover_keys(
    args: &RecoverArgs,
    source: &Source,
    target: Target,
    selection: &Selection,
    arguments: &[String],
) -> Result<()> {
    let client = etcd_client::BatchClient::connect(arguments).map_err(RecoverError::Connect)?;
    // Detect a missing permission before the replay.
    for range in keys::ranges(selection) {
        client.count(range.key, range.range_end).map_err(RecoverError::Read)?;
    }

    let scratch = ScratchDir::inside(&std::env::temp_dir()).map_err(RecoverError::Archive)?;
    let Loaded { state, point, archived } =
        source.read_keys(target, scratch.path()).map_err(RecoverError::Archive)?;
    let state = KeyRecovery::new(client, state, selection);
    recover(args, selection, Loaded { state, point, archived })
}

fn recover_nodes(
    args: &RecoverArgs,
    source: &Source,
    target: Target,
    selection: &Selection,
    arguments: &[String],
) -> Result<()> {
    let mut client =
        zookeeper_client::BatchClient::connect(arguments).map_err(RecoverError::Connect)?;

    let result = source.read_tree(target).map_err(RecoverError::Archive).and_then(|loaded| {
        let Loaded { state, point, archived } = loaded;
        let state = NodeRecovery::new(&mut client, state, selection);
        recover(args, selection, Loaded { state, point, archived })
    });
    client.close();
    result
}

fn recover<R: Recovery>(
    args: &RecoverArgs,
    selection: &Selection,
    loaded: Loaded<R>,
) -> Result<()> {
    let Loaded { state: mut recovery, point: number, archived } = loaded;
    let (point, mut json) = match archived {
        Some((timeline, moment)) => {
            (describe_point(R::PRODUCT, timeline, moment), point_json(R::PRODUCT, timeline, moment))
        }
        None if R::PRODUCT == Product::Etcd => {
            (R::PRODUCT.point(number), json!({"revision": number}))
        }
        None => (R::PRODUCT.point(number), json!({"zxid": format!("{number:#x}")})),
    };
    check_archived(selection, &recovery, &point)?;
    let plan = with_progress("comparing with the cluster", || recovery.plan(args.overwrite))?;
    let timeline = archived.map(|(timeline, _)| timeline);
    let command = PlanCommand::new(args, selection, R::PRODUCT, timeline, number);

    let mut lines = plan.lines(
        format!("Plan to recover from {point} into {}:", recovery.destination()),
        args.list_all,
    );
    json["product"] = R::PRODUCT.name().into();
    json["command"] = command.line.as_str().into();
    json["plan"] = plan.json();
    json["result"] = Value::Null;
    json["complete"] = Value::Null;
    if !args.yes {
        lines.push(match command.variables.as_slice() {
            [] => "Nothing was written. To execute this plan, run:".to_owned(),
            variables => format!(
                "Nothing was written. To execute this plan, set {}, and run:",
                variables.join(" and ")
            ),
        });
        lines.push(format!("  {}", command.line));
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
    let outcome = outcome(&plan, &done, result);
    json["result"] = done.json();
    json["complete"] = outcome.is_ok().into();
    print(&args.archive, &done.lines(heading.to_owned(), args.list_all), &json);
    outcome
}

/// A misspelled prefix would leave keys missing, and a misspelled exclusion would bring unwanted
/// ones back.
fn check_archived(selection: &Selection, recovery: &impl Recovery, point: &str) -> Result<()> {
    for (names, is_prefix) in [(&selection.prefixes, true), (&selection.exact_keys, false)] {
        for name in names {
            if !recovery.is_archived(name, is_prefix)? {
                return Err(RecoverError::EmptySelection {
                    selection: printable_name(name),
                    point: point.to_owned(),
                });
            }
        }
    }
    for name in &selection.exclusions {
        if !recovery.is_archived(name, true)? {
            return Err(RecoverError::EmptyExclusion {
                exclusion: printable_name(name),
                point: point.to_owned(),
            });
        }
    }
    Ok(())
}

/// Succeeds only if everything is back. `result` is that of the execution.
fn outcome(plan: &Report, done: &Report, result: Result<()>) -> Result<()> {
    let incomplete = |cause: String| {
        Err(RecoverError::Incomplete { cause, written: done.writes(), planned: plan.writes() })
    };
    if let Err(error) = result {
        return incomplete(error.to_string());
    }
    if let Some(failure) = done.first(Category::Failed).or(plan.first(Category::Failed)) {
        return incomplete(format!("cannot recover {failure}"));
    }
    if let Some(path) = plan.first(Category::NeedsCredentials) {
        return incomplete(format!(
            "cannot recover {path} without a digest or SASL: its archived ACL denies CREATE"
        ));
    }

    let shortfalls: Vec<String> = plan.shortfalls().chain(done.shortfalls()).collect();
    if shortfalls.is_empty() { Ok(()) } else { Err(RecoverError::NotBack(shortfalls.join(". "))) }
}
