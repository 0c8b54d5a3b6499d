//! What an archive can restore, from its manifest and a listing.

mod legacy;
mod time;

pub use time::{SegmentReader, TimeError, TimeSelection};

use crate::clock::Period;
use crate::manifest::Timeline;
use crate::{BaseName, Listing, Manifest, Moment, Origin, PartName, Product, SegmentName};
use alloc::vec::Vec;
use core::fmt;

#[derive(Clone, Debug)]
pub struct Catalog {
    product: Product,
    /// Oldest first.
    runs: Vec<Run>,
    missing: Vec<Missing>,
    listing: Listing,
}

/// Segments of which each continues the previous one. An intact timeline is one run.
#[derive(Clone, Debug)]
pub struct Run {
    /// 0 for the legacy format.
    pub timeline: u64,
    pub segments: Vec<SegmentName>,
    /// The complete base snapshots on which the segments can be replayed, oldest first.
    pub bases: Vec<BaseName>,
    /// `None` if the run follows a missing segment.
    origin: Option<Origin>,
    end: Moment,
    /// See [`crate::clock::Periods::with_corrections`].
    periods: Vec<(Period, i64)>,
}

/// States that can all be restored.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Range {
    pub timeline: u64,
    pub first: Moment,
    pub last: Moment,
    pub base_snapshots: usize,
    /// `None` if an object is missing before this range.
    pub origin: Option<Origin>,
}

/// An object that was lost.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Missing {
    Head(SegmentName),
    ParentOf(SegmentName),
    Base { id: u64, time_ms: u64 },
}

impl Catalog {
    /// `listing` must have begun after `manifest` was read. Returns `None` if the archive is empty.
    pub fn new(manifest: &Manifest, listing: Listing) -> Option<Catalog> {
        let mut catalog = Catalog::of_timelines(manifest, listing)?;
        if !manifest.has_expired_legacy(&catalog.listing) {
            let (runs, missing) = legacy::find_runs(&catalog.listing);
            catalog.runs = legacy::join(runs, catalog.runs, manifest);
            catalog.missing.splice(..0, missing);
        }
        Some(catalog)
    }

    /// Omits the legacy objects, which members of the earlier version may delete at any time.
    pub(crate) fn of_timelines(manifest: &Manifest, listing: Listing) -> Option<Catalog> {
        let mut catalog = Catalog { product: manifest.head()?.product, runs: Vec::new(), missing: Vec::new(), listing };
        manifest.timelines.iter().for_each(|timeline| catalog.add(timeline));
        Some(catalog)
    }

    fn add(&mut self, timeline: &Timeline) {
        let (bases, lost): (Vec<BaseName>, Vec<BaseName>) =
            timeline.bases.iter().map(|base| base.name).partition(|base| self.listing.parts_of(base).is_some());
        self.missing.extend(lost.iter().map(|base| Missing::Base { id: base.id, time_ms: base.moment.time_ms }));

        let head = timeline.head;
        let oldest = timeline.bases.first().filter(|_| timeline.is_trimmed);
        let segments = timeline.segments(&self.listing);
        for (number, chain) in chains(&segments).enumerate() {
            let first = chain[0];
            let is_start = number == 0 && oldest.map_or(first.id == timeline.id, |base| first.start() <= base.name.position);
            self.missing.extend((!is_start).then_some(Missing::ParentOf(first)));

            let mut run = Run::new(head.timeline, chain, &bases, is_start.then_some(timeline.origin));
            run.periods = timeline.periods.with_corrections();
            if let Some(period) = timeline.periods.last().filter(|period| run.last() == head && period.last == head.sequence) {
                run.end.time_ms = period.until_ms.max(period.from_ms);
            }
            self.runs.push(run);
        }

        if segments.last() != Some(&head) {
            self.missing.push(Missing::Head(head));
            self.runs.push(Run::new(head.timeline, &[head], &[], None));
        }
    }

    pub fn product(&self) -> Product {
        self.product
    }

    pub fn runs(&self) -> &[Run] {
        &self.runs
    }

    pub fn parts_of(&self, base: &BaseName) -> &[PartName] {
        self.listing.parts_of(base).unwrap_or_default()
    }

    /// Keeps only one timeline. Returns whether it exists.
    pub fn select_timeline(&mut self, timeline: u64) -> bool {
        self.runs.retain(|run| run.timeline == timeline);
        !self.runs.is_empty()
    }

    /// The restorable ranges, oldest first.
    pub fn ranges(&self) -> Vec<Range> {
        self.runs.iter().filter_map(Run::range).collect()
    }

    /// The end of the archived log, if it cannot be restored: its base snapshot is still being uploaded, or an object is missing.
    pub fn unrestorable_end(&self) -> Option<Moment> {
        self.runs.last().filter(|run| run.bases.is_empty()).map(|run| run.end)
    }

    /// Oldest timeline first.
    pub fn missing_objects(&self) -> &[Missing] {
        &self.missing
    }
}

impl Run {
    /// Takes those of the `bases` that the `segments` continue.
    fn new(timeline: u64, segments: &[SegmentName], bases: &[BaseName], origin: Option<Origin>) -> Run {
        let last = segments[segments.len() - 1];
        // Entries without data may lie between the last segment and a base snapshot.
        let is_reached = |base: &BaseName| base.position <= last.last || segments.iter().any(|it| it.base_id == base.id);
        let mut bases: Vec<BaseName> =
            bases.iter().copied().filter(|base| segments[0].start() <= base.position && is_reached(base)).collect();
        bases.sort_by_key(|base| base.position);

        let point = bases.last().map_or(0, |base| base.moment.point).max(last.end.point);
        Run { timeline, segments: segments.to_vec(), bases, origin, end: Moment { point, ..last.end }, periods: Vec::new() }
    }

    pub fn last(&self) -> SegmentName {
        *self.segments.last().expect("a run has a segment")
    }

    /// Returns `None` if the run has no base snapshot.
    pub fn range(&self) -> Option<Range> {
        let first = self.bases.first()?.moment;
        // The last sync may have begun just before the snapshot.
        let is_just_before =
            (self.end.time_ms..self.end.time_ms.saturating_add(crate::TIME_TOLERANCE_MS)).contains(&first.time_ms);
        let last = if is_just_before { Moment { time_ms: first.time_ms, ..self.end } } else { self.end };
        Some(Range { timeline: self.timeline, first, last, base_snapshots: self.bases.len(), origin: self.origin })
    }

    /// The segments to replay on `base`.
    pub fn after(&self, base: &BaseName) -> &[SegmentName] {
        let first = self.segments.iter().position(|segment| segment.follows(base));
        &self.segments[first.unwrap_or(self.segments.len())..]
    }
}

impl Missing {
    pub(crate) fn id(&self) -> u64 {
        match self {
            Missing::Head(segment) => segment.id,
            Missing::ParentOf(segment) => segment.parent,
            Missing::Base { id, .. } => *id,
        }
    }
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Missing::Head(segment) => write!(f, "{segment} is missing"),
            Missing::ParentOf(segment) => write!(f, "the segment before {segment} is missing"),
            Missing::Base { time_ms, .. } => {
                write!(f, "the base snapshot of {} is missing or incomplete", Moment { time_ms, point: 0 }.time())
            }
        }
    }
}

fn chains(segments: &[SegmentName]) -> impl Iterator<Item = &[SegmentName]> {
    segments.chunk_by(|parent, child| child.parent == parent.id)
}
