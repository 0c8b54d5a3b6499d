//! Reads the part of an archive that version 0.2.0 has written. That format has no manifest, so the
//! objects' names describe it.
//!
//! A past rolling upgrade from that version, or a rollback to it, has left the same writes in both
//! formats.

use super::{Missing, Run, chains};
use crate::clock::Period;
use crate::{BaseName, Listing, Manifest, Origin, SegmentName};
use alloc::collections::BTreeSet;
use alloc::vec::Vec;

/// Maximum time, in lease durations, by which one format is ahead of the other while members of
/// both versions upload.
const LEAD_LEASES_MAX: u64 = 3;

pub(super) fn find_runs(listing: &Listing) -> (Vec<Run>, Vec<Missing>) {
    let segments =
        listing.legacy_segments.last().map(|head| listing.ancestry(head)).unwrap_or_default();
    let complete: Vec<BaseName> = listing.complete_bases().filter(|base| base.is_legacy).collect();
    let referenced: BTreeSet<(u64, u64)> =
        segments.iter().map(|segment| (segment.timeline, segment.base_id)).collect();

    let new_run = |chain: &[SegmentName]| {
        let bases: Vec<BaseName> = complete
            .iter()
            .copied()
            .filter(|it| referenced.contains(&(chain[0].timeline, it.id)))
            .collect();
        let mut run = Run::new(0, chain, &bases, (chain[0].parent == 0).then_some(Origin::Gap));
        run.end.time_ms =
            run.bases.last().map_or(0, |base| base.moment.time_ms).max(run.end.time_ms);
        run.periods.push((period(chain, run.end.time_ms), 0));
        run
    };
    let mut runs: Vec<Run> = chains(&segments).map(new_run).collect();

    // A duplicate segment from a concurrent upload can remain after its neighbors have expired, or
    // arrive later. The gap after it is no loss if a later run still continues the oldest base
    // snapshot.
    let oldest = complete.iter().map(|base| base.position).min();
    if let Some(first) = runs
        .iter()
        .rposition(|run| run.bases.first().is_some_and(|base| Some(base.position) == oldest))
    {
        runs.drain(..first);
    }
    if let Some(run) = runs.first_mut().filter(|run| !run.bases.is_empty()) {
        run.origin = Some(Origin::Start);
    }

    let missing = find_missing(&runs, &complete);
    (runs, missing)
}

fn find_missing(runs: &[Run], complete: &[BaseName]) -> Vec<Missing> {
    // Retention removes everything before the oldest base snapshot.
    let oldest_id = runs.iter().find_map(|run| run.bases.first()).map_or(0, |base| base.id);
    let referenced: BTreeSet<u64> =
        runs.iter().flat_map(|run| &run.segments).map(|segment| segment.base_id).collect();
    let bases = referenced
        .into_iter()
        .filter(|id| *id > oldest_id && complete.iter().all(|base| base.id != *id));

    let segments = runs
        .iter()
        .filter(|run| run.origin.is_none())
        .map(|run| Missing::ParentOf(run.segments[0]));
    segments.chain(bases.map(|id| Missing::Base { id, time_ms: id })).collect()
}

/// Puts the runs of both formats in order. The timeline that an upgrade began includes the legacy
/// segments before it.
pub(super) fn join(mut legacy: Vec<Run>, mut current: Vec<Run>, manifest: &Manifest) -> Vec<Run> {
    if let Some(upgrade) = current.first_mut().filter(|run| run.origin == Some(Origin::Upgrade)) {
        // Match by position: the parent segment may be a duplicate that the legacy chain does not
        // include.
        let start = upgrade.segments[0].start();
        if let Some(index) =
            legacy.iter().rposition(|run| run.segments[0].last <= start && start <= run.last().last)
        {
            prepend(&legacy[index], upgrade);

            let lead_ms = manifest.lease_ms().saturating_mul(LEAD_LEASES_MAX);
            let branch = &legacy[index];
            let is_covered = branch.last().last <= upgrade.last().last
                && branch.end.time_ms <= upgrade.end.time_ms.saturating_add(lead_ms);
            // Only the legacy format has the times between a rollback and the next upgrade.
            let follows_rollback = |period: &Period| {
                period.from_ms.saturating_add(lead_ms) < period.began_ms.min(branch.end.time_ms)
            };
            if is_covered && !upgrade.periods.iter().any(|(period, _)| follows_rollback(period)) {
                legacy.remove(index);
            }
        }
    }

    // After a rollback, the legacy format has the latest writes.
    let is_newer = |run: &mut Run| {
        let has_grown = manifest.legacy.is_none_or(|known| !known.includes(&run.last()));
        has_grown && current.last().is_some_and(|newest| run.end.time_ms > newest.end.time_ms)
    };
    let newer: Vec<Run> = legacy.extract_if(.., is_newer).collect();
    legacy.into_iter().chain(current).chain(newer).collect()
}

fn prepend(legacy: &Run, upgrade: &mut Run) {
    let first = upgrade.segments[0];
    let reaches_first =
        |segment: &SegmentName| segment.id == first.parent || segment.last > first.start();
    let count = legacy
        .segments
        .iter()
        .position(reaches_first)
        .map_or(legacy.segments.len(), |index| index + 1);
    let earlier = &legacy.segments[..count];
    let last = earlier[count - 1];

    let is_reached = |base: &&BaseName| base.position <= last.last || base.id <= last.base_id;
    upgrade.bases.extend(legacy.bases.iter().filter(is_reached));
    upgrade.bases.sort_by_key(|base| (base.position, !base.is_legacy));

    // End the legacy period at the upgrade. Its timestamps can reach further after concurrent
    // uploads, or if a clock was ahead.
    let next = upgrade
        .periods
        .iter()
        .map(|(period, _)| period)
        .filter(|period| period.after < first.sequence)
        .min_by_key(|period| period.age_ms);
    let upgraded_ms = next.map(|period| period.from_ms.saturating_sub_signed(period.skew_ms));
    let until_ms = upgraded_ms
        .filter(|time_ms| *time_ms >= earlier[0].end.time_ms)
        .unwrap_or(u64::MAX)
        .min(last.end.time_ms);
    upgrade.periods.push((period(earlier, until_ms), 0));
    upgrade.segments.splice(..0, earlier.iter().copied());
    upgrade.origin = legacy.origin;
}

/// One period covers all legacy segments, because that format never gives a segment an earlier
/// timestamp than its parent.
fn period(segments: &[SegmentName], until_ms: u64) -> Period {
    let last = segments[segments.len() - 1].sequence;
    Period {
        after: segments[0].sequence,
        last,
        from_ms: segments[0].end.time_ms,
        until_ms,
        ..Period::default()
    }
}
