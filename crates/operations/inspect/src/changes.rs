//! `quorate changes`: prints the changes in a source, oldest first.

mod etcd;
mod record;
mod zookeeper;

use crate::output::fail;
use crate::point::parse_target;
use crate::selection::Selection;
use crate::source::{Archive, Kind, Source};
use anyhow::{Context, Result, bail};
use archive::{Loader, Product, Target};
use clap::Args;
use cli::source::{SOURCE_HELP, SourceOptions};
use consensus::Entry;
use etcd_client::OutputArgs;
use record::Printer;
use std::ffi::OsString;
use std::process::ExitCode;

#[derive(Args, Clone, Debug)]
#[command(
    after_help = "An etcd line that starts with `entry` is a logged request, which may have \
    failed. A user with a question mark sent a request that matches the change, but another request \
    may have made it.\n\nExample: quorate changes /var/lib/etcd /app/config --values"
)]
pub struct ChangesArgs {
    #[arg(help = format!("{SOURCE_HELP}. Also a single ZooKeeper log file"))]
    source: String,
    /// Only the etcd keys with this prefix, or this ZooKeeper subtree [default: everything,
    /// including sessions, leases, members and permissions]
    #[arg(value_name = "PREFIX_OR_PATH")]
    prefix: Option<OsString>,
    /// Only that key or node itself
    #[arg(long, requires = "prefix")]
    exact: bool,
    /// Begin with this revision, zxid or time
    #[arg(long, value_name = "POINT", value_parser = parse_target)]
    from: Option<Target>,
    /// End with this revision, zxid or time
    #[arg(long, value_name = "POINT", value_parser = parse_target)]
    to: Option<Target>,
    /// Only the changes of this etcd user
    #[arg(long, value_name = "NAME")]
    user: Option<OsString>,
    /// Only the changes of this ZooKeeper session, or of the keys with this etcd lease, in
    /// hexadecimal
    #[arg(long, visible_alias = "lease", value_name = "ID", value_parser = parse_session)]
    session: Option<i64>,
    /// Also print each new value, and the one before it
    #[arg(long)]
    values: bool,
    #[command(flatten)]
    options: SourceOptions,
    #[command(flatten)]
    format: OutputArgs,
}

/// Runs `quorate changes`.
pub fn changes(args: &ChangesArgs) -> ExitCode {
    run(args).map_or_else(|error| fail("changes", &error, 1), |()| ExitCode::SUCCESS)
}

fn run(args: &ChangesArgs) -> Result<()> {
    let source = Source::open(&args.source, &args.options)?;
    source.check_options()?;
    let product = source.product();
    check_filters(args, &source)?;

    let selection = Selection::new(product, args.prefix.as_deref(), args.exact)?;
    let mut printer = Printer::new(args, product, selection);
    let printed = match product {
        Product::Etcd => etcd::print(&source, &mut printer),
        Product::ZooKeeper => zookeeper::print(&source, &mut printer),
    };
    printer.lines.flush()?;

    printed?;
    if printer.count == 0 {
        eprintln!("quorate changes: no change matches");
    }
    Ok(())
}

fn check_filters(args: &ChangesArgs, source: &Source) -> Result<()> {
    if source.product() == Product::ZooKeeper && args.user.is_some() {
        bail!("ZooKeeper's log records sessions and no users; use --session, or the audit log");
    }

    let has_time = [args.from, args.to].iter().any(|end| matches!(end, Some(Target::Time(_))));
    if has_time && matches!(source.kind, Kind::KeysFile(_) | Kind::MemberDir(_)) {
        return Err(source.without_times());
    }
    if args.user.is_some() && matches!(source.kind, Kind::KeysFile(_)) {
        bail!("a snapshot records no users; read a data directory or an archive");
    }

    match (args.from, args.to) {
        (Some(Target::Point(from)), Some(Target::Point(to)))
        | (Some(Target::Time(from)), Some(Target::Time(to)))
            if from > to =>
        {
            bail!("--from is after --to; swap them")
        }
        _ => Ok(()),
    }
}

/// Replays each run of the archive from its last base snapshot before `--from`. `apply` gets each
/// entry with its time.
fn walk_archive<L: Loader>(
    archive: &Archive,
    timeline: Option<u64>,
    mut loader: L,
    printer: &mut Printer,
    mut apply: impl FnMut(&mut L::Machine, &Entry, Option<u64>, &mut Printer) -> Result<()>,
) -> Result<()> {
    let mut catalog = archive.contents.catalog.clone();
    if let Some(timeline) = timeline
        && !catalog.select_timeline(timeline)
    {
        bail!("the archive has no timeline {timeline}; `quorate backup list` shows the timelines");
    }
    if !catalog.missing_objects().is_empty() {
        eprintln!("Warning: the archive has gaps, which `quorate backup list` shows");
    }

    for run in catalog.runs() {
        let Some(range) = run.range().filter(|range| !printer.is_before_range(range.last)) else {
            continue;
        };
        let base = run.bases.iter().rfind(|base| printer.is_before_range(base.moment));
        let [first, last] = [range.first, range.last].map(|end| archive.product().describe(end));
        printer.lines.flush()?;
        eprintln!("Note: timeline {} has the changes after {first}, up to {last}", run.timeline);

        printer.lines.show_progress("replaying the archive");
        printer.has_passed_range = false;
        let mut result = Ok(());
        let base = base.unwrap_or(&run.bases[0]);
        archive::walk(
            &*archive.store,
            &catalog,
            run,
            base,
            &mut loader,
            |machine, entry, time| {
                result = apply(machine, entry, time, printer);
                result.is_ok() && !printer.has_passed_range
            },
        )?;
        result?;
    }
    Ok(())
}

fn parse_session(text: &str) -> Result<i64> {
    let digits = text.trim().trim_start_matches("0x");
    let id = u64::from_str_radix(digits, 16).map(u64::cast_signed);
    id.ok().context("expected a hexadecimal id, such as 0x100000a2b3c0000")
}
