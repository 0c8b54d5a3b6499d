//! `quorate diff`: compares two sources, two points of one source, or running clusters.

mod keys;
mod nodes;

use crate::cluster::ClusterArgs;
use crate::output::{Lines, fail, insert_bytes, json_line, printable_name, quoted};
use crate::point::parse_target;
use crate::selection::Selection;
use crate::source::Source;
use anyhow::{Result, bail};
use archive::{Product, Target};
use bytes::Bytes;
use clap::Args;
use cli::source::{SOURCE_HELP, SourceOptions};
use etcd_client::OutputArgs;
use serde_json::json;
use std::ffi::OsString;
use std::path::Path;
use std::process::ExitCode;

/// The exit code if the comparison failed. As with diff(1), 1 means that the sides differ.
const EXIT_ERROR: u8 = 2;
const ETCD_SCHEMES: [&str; 4] = ["http://", "https://", "unix://", "unixs://"];

#[derive(Args, Clone, Debug)]
#[command(
    mut_arg("endpoints", |arg| arg.hide(true)),
    after_help = "Compares values, and in ZooKeeper also ACLs, without /zookeeper. A running etcd \
        cluster is read at one revision, and a running ensemble node by node.\n\nExit status: 0 if \
        both sides are the same, 1 if they differ, 2 if they could not be compared.\n\nExample: \
        quorate diff snapshot.db http://127.0.0.1:2379 --prefix /app/"
)]
pub struct DiffArgs {
    #[arg(help = format!(
        "{SOURCE_HELP}. Or a running cluster: comma-separated etcd URLs, or ZooKeeper's HOST:PORT"
    ))]
    first: String,
    /// Another source or cluster [default: the first one]
    second: Option<String>,
    /// Read the first side at this revision, zxid or time [default: its end]
    #[arg(long, value_name = "POINT", value_parser = parse_target, required_unless_present = "second")]
    from: Option<Target>,
    /// Read the second side at this revision, zxid or time [default: its end]
    #[arg(long, value_name = "POINT", value_parser = parse_target)]
    to: Option<Target>,
    /// Compare only the etcd keys with this prefix, or this ZooKeeper subtree
    #[arg(long, value_name = "PREFIX_OR_PATH")]
    prefix: Option<OsString>,
    /// The prefix or subtree of the second side, if it differs
    #[arg(long, value_name = "PREFIX_OR_PATH")]
    second_prefix: Option<OsString>,
    /// Ignore ephemeral nodes, and keys with a lease
    #[arg(long)]
    skip_ephemeral: bool,
    /// Also print the values that differ
    #[arg(long)]
    values: bool,
    #[command(flatten)]
    options: SourceOptions,
    #[command(flatten)]
    format: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// After --, the connection options of the second cluster, if they differ from the first's
    #[arg(last = true, value_name = "CONNECTION_OPTIONS")]
    second_options: Vec<String>,
}

/// One side of the comparison.
struct Side {
    place: Place,
    target: Target,
    selection: Selection,
}

enum Place {
    Source(Source),
    /// The command line of the product's client.
    Cluster(Vec<String>),
}

/// A key or a node that differs. Its name is that on the first side.
struct Difference {
    name: Bytes,
    values: [Option<Bytes>; 2],
    /// The ACLs, if they differ.
    acls: Option<[String; 2]>,
}

struct Report<'a> {
    args: &'a DiffArgs,
    product: Product,
    lines: Lines,
    same: u64,
    different: u64,
}

/// Runs `quorate diff`.
pub fn diff(args: &DiffArgs) -> ExitCode {
    run(args).map_or_else(|error| fail("diff", &error, EXIT_ERROR), |same| u8::from(!same).into())
}

fn run(args: &DiffArgs) -> Result<bool> {
    let (product, sides) = open_sides(args)?;
    let mut report = Report { args, product, lines: Lines::new(), same: 0, different: 0 };
    let compared = match product {
        Product::Etcd => keys::compare(&sides, &mut report),
        Product::ZooKeeper => nodes::compare(&sides, &mut report),
    };
    report.lines.flush()?;

    let [first, second] = compared?;
    let Report { same, different, .. } = report;
    let unit = if product == Product::Etcd { "keys" } else { "nodes" };
    eprintln!("Compared {first} with {second}: {different} of {} {unit} differ", same + different);
    Ok(different == 0)
}

fn open_sides(args: &DiffArgs) -> Result<(Product, [Side; 2])> {
    let names = [&args.first, args.second.as_ref().unwrap_or(&args.first)];
    let open = |name: &str| (!is_cluster(name)).then(|| Source::open(name, &args.options));
    let sources = [open(names[0]).transpose()?, open(names[1]).transpose()?];

    // An address without a scheme is of the other side's product.
    let product_of = |side: usize| match &sources[side] {
        Some(source) => Some(source.product()),
        None => has_etcd_scheme(names[side]).then_some(Product::Etcd),
    };
    let product = match [product_of(0), product_of(1)] {
        [Some(first), Some(second)] if first != second => {
            bail!("cannot compare the data of {} with that of {}", first.name(), second.name())
        }
        [first, second] => first.or(second).unwrap_or(Product::ZooKeeper),
    };
    check_options(args, product, &sources)?;

    let shared_options = args.cluster.arguments(product)?;
    let second_options =
        if args.second_options.is_empty() { &shared_options } else { &args.second_options };
    let side =
        |source: Option<Source>, name, options: &[String], target, prefix: Option<&OsString>| {
            let arguments = || [options, &[format!("--endpoints={name}")]].concat();
            anyhow::Ok(Side {
                place: source.map_or_else(|| Place::Cluster(arguments()), Place::Source),
                target: Option::unwrap_or(target, Target::Latest),
                selection: Selection::new(product, prefix.map(OsString::as_os_str), false)?,
            })
        };

    let [first, second] = sources;
    let second_prefix = args.second_prefix.as_ref().or(args.prefix.as_ref());
    let first = side(first, names[0], &shared_options, args.from, args.prefix.as_ref())?;
    let second = side(second, names[1], second_options, args.to, second_prefix)?;
    Ok((product, [first, second]))
}

/// Fails if an option would have no effect.
fn check_options(args: &DiffArgs, product: Product, sources: &[Option<Source>; 2]) -> Result<()> {
    if !args.cluster.endpoints.is_empty() {
        bail!(
            "diff does not accept --endpoints: give the endpoints as the first or second argument"
        );
    }
    let uses_shared =
        sources[0].is_none() || sources[1].is_none() && args.second_options.is_empty();
    if !uses_shared && !args.cluster.options(product).is_empty()
        || sources[1].is_some() && !args.second_options.is_empty()
    {
        bail!("connection options apply only to a running cluster, and a source needs none");
    }

    let stored = || sources.iter().flatten();
    if args.options.timeline.is_some() && !stored().any(Source::is_archive) {
        bail!("--timeline applies only to an archive");
    }
    let data_dirs = stored().filter(|source| source.is_data_dir()).count();
    if args.options.wal_dir.is_some() && (data_dirs == 0 || data_dirs == 2 && args.second.is_some())
    {
        bail!("--wal-dir applies only if exactly one argument is a data directory");
    }
    Ok(())
}

/// An existing path is a source, even if its name looks like an address.
fn is_cluster(name: &str) -> bool {
    let has_port = |address: &str| {
        address.rsplit_once(':').is_some_and(|(_, port)| port.parse::<u16>().is_ok())
    };
    let addresses = name.split('/').next().unwrap_or_default();
    has_etcd_scheme(name) || addresses.split(',').any(has_port) && !Path::new(name).exists()
}

fn has_etcd_scheme(name: &str) -> bool {
    ETCD_SCHEMES.iter().any(|scheme| name.starts_with(scheme))
}

impl Report<'_> {
    fn print(&mut self, Difference { name, values, acls }: &Difference) -> Result<()> {
        self.different += 1;
        let change = match values {
            [None, _] => "added",
            [_, None] => "removed",
            [first, second] if first == second => "acl",
            _ => "changed",
        };

        if self.args.format.is_json() {
            let mut object = json!({ "change": change });
            let field = if self.product == Product::Etcd { "key" } else { "path" };
            insert_bytes(&mut object, field, Some(name));
            if self.args.values {
                insert_bytes(&mut object, "first", values[0].as_deref());
                insert_bytes(&mut object, "second", values[1].as_deref());
            }
            if let Some(acls) = acls.as_ref().filter(|_| self.args.values) {
                object["acls"] = json!(acls);
            }
            return Ok(self.lines.print(&json_line(&object))?);
        }

        let mut line = format!("{change:7}  {}", printable_name(name));
        if self.args.values {
            line +=
                &format!("  {} -> {}", quoted(values[0].as_deref()), quoted(values[1].as_deref()));
            line.extend(
                acls.iter().map(|[first, second]| format!("  ACL {first:?} -> {second:?}")),
            );
        }
        Ok(self.lines.print(&line)?)
    }
}
