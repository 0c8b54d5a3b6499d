//! What an archive contains, from its listing alone.

use crate::name::{BASE_DIR, BaseName, LOG_DIR, PartName, SegmentName};
use crate::{Moment, Product, Result, Store};
use std::collections::{BTreeMap, BTreeSet};

/// The objects of an archive.
pub struct Catalog {
    product: Product,
    /// Oldest first.
    pub(crate) runs: Vec<Run>,
    /// All segments, including those that lost a race between two uploads.
    segments: Vec<SegmentName>,
    /// The parts of all base snapshots, complete or not.
    parts: BTreeMap<BaseName, Vec<PartName>>,
}

/// Segments of which each continues the previous one.
pub(crate) struct Run {
    pub(crate) segments: Vec<SegmentName>,
    /// The complete base snapshots on which the segments can be replayed, oldest first.
    pub(crate) bases: Vec<BaseName>,
}

/// States that can all be restored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Range {
    pub first: Moment,
    pub last: Moment,
    pub base_snapshots: usize,
    /// Whether an object is missing before this range. Otherwise the archive starts with it, or the members recorded a gap.
    pub follows_missing_object: bool,
}

impl Catalog {
    /// Returns `None` if the archive is empty.
    pub fn read(store: &dyn Store) -> Result<Option<Catalog>> {
        // A base snapshot is complete before a segment refers to it, so the segments must be listed first.
        let mut segments: Vec<_> = store.list(LOG_DIR, "")?.iter().filter_map(|name| SegmentName::parse(name)).collect();
        segments.sort_unstable();
        let mut parts: BTreeMap<BaseName, Vec<PartName>> = BTreeMap::new();
        for part in store.list(BASE_DIR, "")?.iter().filter_map(|name| PartName::parse(name)).collect::<BTreeSet<_>>() {
            parts.entry(part.base).or_default().push(part);
        }
        let Some(&head) = segments.last() else { return Ok(None) };
        let mut catalog = Catalog { product: head.product, runs: Vec::new(), segments, parts };
        catalog.runs = catalog.find_runs(head.archive);
        Ok(Some(catalog))
    }

    /// Follows the parents back from the head.
    fn find_runs(&self, archive: u64) -> Vec<Run> {
        let mut runs: Vec<Run> = Vec::new();
        for candidates in self.segments.chunk_by(|a, b| a.sequence == b.sequence).rev() {
            let candidates = || candidates.iter().rev().filter(|segment| segment.archive == archive);
            let parent = runs.last().and_then(|run| run.segments.last()).map(|child| child.parent);
            match (runs.last_mut(), candidates().find(|segment| Some(segment.id) == parent)) {
                (Some(run), Some(&segment)) => run.segments.push(segment),
                _ => runs.extend(candidates().next().map(|&segment| Run { segments: vec![segment], bases: Vec::new() })),
            }
        }
        runs.reverse();
        let referenced: BTreeSet<(u64, u64)> =
            runs.iter().flat_map(|run| &run.segments).map(|it| (it.chain, it.base_ms)).collect();
        for run in &mut runs {
            run.segments.reverse();
            let (first, last) = (run.segments[0], run.last());
            let fits = |base: &BaseName| {
                let is_within = base.position <= last.last || base.moment.time_ms == last.base_ms;
                referenced.contains(&(first.chain, base.moment.time_ms)) && first.last <= base.position && is_within
            };
            run.bases = self.parts.keys().copied().filter(|base| fits(base) && self.parts_of(base).is_some()).collect();
            run.bases.sort_by_key(|base| base.position);
        }
        // A segment that lost a race can outlast the deletion of its neighbors, or arrive after it. Nothing is missing between it
        // and a run that still continues the oldest base snapshot.
        let oldest = self.parts.keys().filter(|base| self.parts_of(base).is_some()).map(|base| base.position).min();
        let first_needed = runs.iter().rposition(|run| run.bases.first().is_some_and(|base| Some(base.position) == oldest));
        runs.split_off(first_needed.unwrap_or(0))
    }

    /// Returns `None` if a part is missing.
    pub(crate) fn parts_of(&self, base: &BaseName) -> Option<&[PartName]> {
        let parts = self.parts.get(base)?;
        let last = parts.last()?;
        (last.is_last && last.number + 1 == parts.len() as u64).then_some(parts)
    }

    pub fn product(&self) -> Product {
        self.product
    }

    /// The restorable ranges, oldest first. Nothing between two of them can be restored.
    pub fn ranges(&self) -> Vec<Range> {
        let range = |(number, run): (usize, &Run)| {
            let (first, last) = run.bounds()?;
            let follows_missing_object = number > 0 && run.segments[0].parent != 0;
            Some(Range { first, last, base_snapshots: run.bases.len(), follows_missing_object })
        };
        self.runs.iter().enumerate().filter_map(range).collect()
    }

    /// The end of the archived log, if it cannot be restored: its base snapshot is still being uploaded, or an object is missing.
    pub fn unrestorable_end(&self) -> Option<Moment> {
        self.runs.last().filter(|run| run.bases.is_empty()).map(|run| run.last().end)
    }

    /// Describes the objects that were lost, as far as the remaining ones show it.
    pub fn missing_objects(&self) -> Vec<String> {
        let mut problems = Vec::new();
        // Retention removes everything before the oldest base snapshot.
        let oldest_ms = self.runs.iter().find_map(|run| run.bases.first()).map(|base| base.moment.time_ms);
        for (number, run) in self.runs.iter().enumerate() {
            let first = run.segments[0];
            if first.parent != 0 && (number > 0 || run.bases.is_empty()) {
                problems.push(format!("the segment before {first} is missing"));
            }
            let is_complete =
                |time_ms| self.parts.keys().any(|base| base.moment.time_ms == time_ms && self.parts_of(base).is_some());
            let referenced: BTreeSet<u64> =
                run.segments.iter().map(|segment| segment.base_ms).filter(|time_ms| *time_ms != 0).collect();
            for time_ms in referenced.into_iter().filter(|time_ms| Some(*time_ms) > oldest_ms && !is_complete(*time_ms)) {
                problems.push(format!("the base snapshot of {} is missing or incomplete", Moment { time_ms, point: 0 }.time()));
            }
        }
        problems
    }

    /// Whether the objects that the head needs are there.
    pub(crate) fn is_head_restorable(&self) -> bool {
        self.runs.last().is_some_and(|run| run.last().base_ms == 0 || !run.bases.is_empty())
    }

    /// The objects that no point from `oldest_ms` on needs. Deleting any prefix of the list leaves a valid archive.
    pub(crate) fn expired(&self, oldest_ms: u64) -> Vec<String> {
        let bases = || self.runs.iter().flat_map(|run| run.bases.iter().map(move |base| (run, base)));
        let Some(newest_ms) = bases().map(|(_, base)| base.moment.time_ms).max() else { return Vec::new() };
        let is_retained = |run: &Run, base: &BaseName| base.moment.time_ms == newest_ms || run.last().end.time_ms >= oldest_ms;
        let Some((run, _)) = bases().find(|(run, base)| is_retained(run, base)) else { return Vec::new() };
        let kept = run.bases.iter().rfind(|base| base.moment.time_ms <= oldest_ms).unwrap_or(&run.bases[0]);
        // The segment that ends at or before the base snapshot shows that the following ones cover it.
        let is_needed = |segment: &&SegmentName| segment.last > kept.position || segment.base_ms == kept.moment.time_ms;
        let first_needed = run.segments.iter().find(is_needed).map_or(0, |segment| segment.sequence.saturating_sub(1));
        // An upload that a later one has overtaken was interrupted.
        let is_expired = |base: &BaseName| match self.parts_of(base) {
            Some(_) => base.position < kept.position || (base.position == kept.position && base.moment < kept.moment),
            None => base.moment.time_ms < newest_ms,
        };
        let parts = self.parts.iter().filter(|(base, _)| is_expired(base)).flat_map(|(_, parts)| parts.iter().rev());
        let segments = self.segments.iter().take_while(|segment| segment.sequence < first_needed);
        parts.map(ToString::to_string).chain(segments.map(ToString::to_string)).collect()
    }
}

impl Run {
    pub(crate) fn last(&self) -> SegmentName {
        *self.segments.last().expect("a run has a segment")
    }

    /// The first and the last restorable state.
    pub(crate) fn bounds(&self) -> Option<(Moment, Moment)> {
        let (first, newest, end) = (self.bases.first()?.moment, self.bases.last()?.moment, self.last().end);
        Some((first, Moment { time_ms: end.time_ms.max(newest.time_ms), point: end.point.max(newest.point) }))
    }
}
