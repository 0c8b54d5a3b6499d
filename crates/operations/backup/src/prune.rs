//! `quorate backup prune`.

use crate::args::{ArchiveArgs, duration};
use crate::output::print;
use anyhow::{Result, anyhow, bail};
use archive::format_duration;
use clap::Args;
use cli::progress::with_progress;
use inspect::parse_location;
use serde_json::json;
use std::time::Duration;

#[derive(Args, Clone, Debug)]
pub struct PruneArgs {
    #[command(flatten)]
    archive: ArchiveArgs,
    /// Keep only this much history before the archive's end, such as 2d [default: the members'
    /// shorter setting]
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    retention: Option<Duration>,
    /// Shorten the retention. Without this flag, only print the plan
    #[arg(long)]
    yes: bool,
}

pub(crate) fn run(args: &PruneArgs) -> Result<()> {
    const ADVICE: &str = "To shorten it, change the setting of every member, or pass --retention";
    let store = parse_location(&args.archive.url)?.open()?;
    let manifest = archive::read_retention(&*store)?;
    let describe = |millis| format_duration(Duration::from_millis(millis));
    let current = describe(manifest.retention_ms());

    let requested_ms =
        args.retention.map(|retention| u64::try_from(retention.as_millis()).unwrap_or(u64::MAX));
    if requested_ms > Some(manifest.retention_ms()) {
        bail!("the retention is only {current}. To lengthen it, change the members' setting");
    }
    let pending_ms = requested_ms.or(manifest.pending_retention_ms());

    let mut deleted = 0;
    let line = match pending_ms {
        None if args.yes => {
            let full = |error| {
                anyhow!(
                    "the archive may be full, and nothing was deleted: {error}. The retention is \
                     {current}. {ADVICE}"
                )
            };
            archive::probe(&*store).map_err(full)?;
            format!("The retention is {current}, and nothing was deleted. {ADVICE}.")
        }
        None => format!("The retention is {current}. {ADVICE}."),
        Some(pending_ms) if args.yes => {
            deleted =
                with_progress("deleting the older points", || archive::prune(&*store, pending_ms))?;
            format!("The retention is now {}. Deleted {deleted} objects.", describe(pending_ms))
        }
        Some(pending_ms) => format!(
            "The retention would drop from {current} to {}, which deletes the older points. To do \
             so, add --yes.",
            describe(pending_ms)
        ),
    };

    let applied = args.yes && pending_ms.is_some();
    let json = json!({"retention": current, "pending": pending_ms.map(describe), "applied": applied, "deleted": deleted});
    print(&args.archive, &[line], &json);
    Ok(())
}
