//! `quorate backup verify`.

use crate::args::{ArchiveArgs, duration};
use crate::output::{describe_point, moment_json, print};
use anyhow::{Result, anyhow, bail};
use archive::{Moment, Product, Range, VerifiedRange, format_duration};
use clap::Args;
use cli::progress::with_progress;
use cli::scratch::ScratchDir;
use inspect::{Archive, EtcdLoader, MANIFEST_LOST, REPEATS_MAX, TreeLoader};
use serde_json::{Value, json};
use std::time::{Duration, UNIX_EPOCH};

#[derive(Args, Clone, Debug)]
pub struct VerifyArgs {
    #[command(flatten)]
    pub(crate) archive: ArchiveArgs,
    /// Fail if the last restorable time is older than this, such as 5m. That time advances even
    /// while the cluster is idle, but a limit below 30 backup intervals may then have to wait for
    /// it
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub(crate) max_age: Option<Duration>,
    /// Do not replay the archive. Only check that no object is missing, and that a sample of the
    /// latest state is readable
    #[arg(long)]
    pub(crate) no_replay: bool,
}

/// A range that was replayed or sampled.
struct CheckedRange {
    timeline: u64,
    first: Moment,
    last: Moment,
    /// The point at which a replay has matched the recorded hash, if any.
    result: Result<Option<u64>>,
}

impl From<VerifiedRange> for CheckedRange {
    fn from(VerifiedRange { timeline, first, last, result }: VerifiedRange) -> CheckedRange {
        CheckedRange { timeline, first, last, result: result.map_err(Into::into) }
    }
}

/// Returns whether the archive is intact and recent enough.
pub(crate) fn run(args: &VerifyArgs) -> Result<bool> {
    let started = UNIX_EPOCH.elapsed().unwrap_or_default();
    let mut archive = Archive::open(&args.archive.url)?;
    let product = archive.product();
    let oldest = args.max_age.and_then(|max_age| started.checked_sub(max_age)).unwrap_or_default();
    if let Some(extended) = archive.wait_for_time(oldest.as_millis() as u64)? {
        archive.contents = extended;
    }
    let outdated = args.max_age.and_then(|max_age| check_age(&archive, started, max_age));

    let verified =
        if args.no_replay { check_latest(&archive) } else { verify_retained(&mut archive)? };
    let mut missing: Vec<String> =
        archive.contents.catalog.missing_objects().iter().map(ToString::to_string).collect();
    missing.extend(archive.contents.is_manifest_lost.then(|| MANIFEST_LOST.to_owned()));
    let is_intact = missing.is_empty() && verified.iter().all(|range| range.result.is_ok());
    if is_intact && outdated.is_none() && archive.contents.catalog.unrestorable_end().is_some() {
        bail!(
            "the archive has no base snapshot yet for its latest writes; try again when it is \
             uploaded"
        );
    }

    let (mut lines, ranges): (Vec<String>, Vec<Value>) =
        verified.iter().map(|range| describe(product, range, !args.no_replay)).unzip();
    lines.extend(missing.iter().map(|problem| format!("damaged  {problem}")));
    lines.extend(outdated.iter().map(|problem| format!("stale    {problem}")));
    let is_latest_lost = archive.contents.catalog.unrestorable_end().is_some()
        || verified.last().is_some_and(|it| it.result.is_err());
    if is_latest_lost {
        lines.push(
            "If the cluster runs, `quorate backup snapshot` makes its current state restorable."
                .to_owned(),
        );
    }

    let json = json!({"product": product.name(), "intact": is_intact, "ranges": ranges, "missing": missing, "stale": outdated});
    print(&args.archive, &lines, &json);
    Ok(is_intact && outdated.is_none())
}

/// Reads a sample of the objects from the newest base snapshot on.
fn check_latest(archive: &Archive) -> Vec<CheckedRange> {
    let catalog = &archive.contents.catalog;
    let latest =
        catalog.runs().last().and_then(|run| Some((run.bases.last()?.moment, run.range()?)));
    let check = |(first, Range { timeline, last, .. })| {
        let result = catalog
            .sample_of_latest()
            .iter()
            .try_for_each(|name| archive.store.check_readable(name));
        CheckedRange { timeline, first, last, result: result.map(|()| None).map_err(Into::into) }
    };
    latest.map(check).into_iter().collect()
}

/// Omits the ranges that retention deletes meanwhile.
fn verify_retained(archive: &mut Archive) -> Result<Vec<CheckedRange>> {
    let scratch = ScratchDir::inside(&std::env::temp_dir())?;
    for _ in 0..=REPEATS_MAX {
        let catalog = &archive.contents.catalog;
        let mut verified = with_progress("verifying the archive", || match catalog.product() {
            Product::Etcd => archive::verify(
                &*archive.store,
                catalog,
                &mut EtcdLoader(scratch.path().join("member")),
            ),
            Product::ZooKeeper => archive::verify(&*archive.store, catalog, &mut TreeLoader),
        })?;
        if verified.iter().all(|range| range.result.is_ok()) {
            return Ok(verified.into_iter().map(CheckedRange::from).collect());
        }

        archive.contents = archive.read_again()?;
        let bases = || archive.contents.catalog.runs().iter().flat_map(|run| &run.bases);
        verified.retain(|range| bases().any(|base| base.moment == range.first));
        if !verified.is_empty() {
            return Ok(verified.into_iter().map(CheckedRange::from).collect());
        }
    }
    Err(anyhow!("the archive expires faster than it can be verified; raise the members' retention"))
}

/// Returns the problem, if there is one. `started` is the time before the archive was read.
fn check_age(archive: &Archive, started: Duration, max_age: Duration) -> Option<String> {
    let Some(Range { timeline, last: end, .. }) = archive.contents.catalog.ranges().pop() else {
        return Some("nothing can be restored".to_owned());
    };

    let end_time = Duration::from_millis(end.time_ms);
    let (distance, advice) = match started.checked_sub(end_time) {
        Some(age) => (age, "ago; check the members' logs"),
        None => (
            end_time.saturating_sub(UNIX_EPOCH.elapsed().unwrap_or_default()),
            "in the future; check the clocks",
        ),
    };
    let end = describe_point(archive.product(), timeline, end);
    (distance > max_age).then(|| {
        format!("the archive ends with {end}, more than {} {advice}", format_duration(max_age))
    })
}

fn describe(product: Product, range: &CheckedRange, is_replayed: bool) -> (String, Value) {
    let (state, detail) = match &range.result {
        Ok(Some(point)) => {
            ("ok", format!("the hash at {} matches the cluster's", product.point(*point)))
        }
        Ok(None) if !is_replayed => {
            ("ok", "the objects exist, and a sample is readable".to_owned())
        }
        Ok(None) => {
            ("ok", "the checksums match; the cluster recorded no hash in this range".to_owned())
        }
        Err(error) => ("damaged", format!("{error:#}")),
    };

    let last = describe_point(product, range.timeline, range.last);
    let line = format!("{state:7}  from {} to {last}: {detail}", product.describe(range.first));
    let json = json!({
        "timeline": range.timeline,
        "from": moment_json(product, range.first),
        "to": moment_json(product, range.last),
        "state": state,
        "hash_checked": matches!(range.result, Ok(Some(_))),
        "detail": detail,
    });
    (line, json)
}
