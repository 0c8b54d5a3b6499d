//! `quorate backup snapshot` and `adopt`. They leave a request in the manifest, so they need no
//! access to the cluster.

use crate::args::{AdoptArgs, SnapshotArgs};
use crate::output::{describe_point, point_json, print};
use anyhow::{Context, Result, bail};
use archive::{Manifest, Store, edit_manifest, read_manifest};
use cli::progress::with_progress;
use inspect::{Archive, parse_location};
use serde_json::json;
use std::time::{Duration, Instant};

const POLL_INTERVAL_MIN: Duration = Duration::from_millis(100);
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(2);
/// A cluster counts as stopped if it has not written the manifest for this number of leases, and
/// this time.
const SILENT_LEASES: u32 = 4;
const SILENCE_MIN: Duration = Duration::from_secs(20);

pub(crate) fn snapshot(args: &SnapshotArgs) -> Result<()> {
    let archive = Archive::open(&args.archive.url)?;
    let store = &*archive.store;
    let request = || {
        let mut generation = 0;
        edit_manifest(store, |manifest| {
            generation = manifest.request_base(archive.contents.catalog.missing_objects())
        })?;
        anyhow::Ok(generation)
    };
    let generation = request()?;

    let mut seen = (generation, Instant::now());
    let base = wait("waiting for the base snapshot", store, args.timeout, |manifest| {
        if manifest.generation() != seen.0 {
            seen = (manifest.generation(), Instant::now());
        } else if seen.1.elapsed()
            > SILENCE_MIN.max(Duration::from_millis(manifest.lease_ms()) * SILENT_LEASES)
        {
            bail!(
                "no member writes to the archive; check the cluster and its logs. The request \
                 stays in place"
            );
        }

        // A server without conditional writes can lose the request.
        if !manifest.has_requested_base(generation) {
            request()?;
        }
        Ok(manifest.base_since(generation).zip(manifest.head()))
    })?;
    let (base, head) = base.context(
        "the base snapshot is not complete yet; check the members' logs, or raise --timeout",
    )?;

    let product = archive.product();
    let line =
        format!("Archived a base snapshot of {}", describe_point(product, head.timeline, base));
    print(&args.archive, &[line], &point_json(product, head.timeline, base));
    Ok(())
}

pub(crate) fn adopt(args: &AdoptArgs) -> Result<()> {
    let store = parse_location(&args.archive.url)?.open()?;
    let offered = archive::offer(&*store, args.member)?.generation();

    let head = wait("waiting for the member", &*store, args.timeout, |manifest| {
        // A server without conditional writes can lose the offer.
        if !manifest.is_offered() && !manifest.is_adopted_since(offered) {
            archive::offer(&*store, args.member)?;
        }
        Ok(if manifest.is_adopted_since(offered) { manifest.head() } else { None })
    })?;
    let head = head.context(
        "the member has not taken the archive yet. It needs a leader and a write in its log, and \
         its id changes when it restarts: take the latest command from its log",
    )?;

    let line = format!("The member's cluster continues the archive on timeline {}", head.timeline);
    print(&args.archive, &[line], &json!({"timeline": head.timeline}));
    Ok(())
}

/// Returns `None` after the timeout.
fn wait<T>(
    activity: &'static str,
    store: &dyn Store,
    timeout: Duration,
    mut check: impl FnMut(&Manifest) -> Result<Option<T>>,
) -> Result<Option<T>> {
    let start = Instant::now();
    with_progress(activity, || {
        loop {
            let result = check(&read_manifest(store)?)?;
            if result.is_some() || start.elapsed() >= timeout {
                return Ok(result);
            }
            std::thread::sleep((start.elapsed() / 4).clamp(POLL_INTERVAL_MIN, POLL_INTERVAL_MAX));
        }
    })
}
