//! Determines which states an archive can restore, by comparing its manifest with the objects that
//! exist.

mod legacy;
mod time;

pub use time::{SegmentReader, TimeError, TimeSelection};

use crate::clock::Period;
use crate::manifest::Timeline;
use crate::{BaseName, Listing, Manifest, Moment, Origin, PartName, Product, SegmentName};
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

/// Maximum time, in lease durations, for another member to replace a failed holder. An idle
/// holder's delay comes on top.
const TAKEOVER_LEASES: u64 = 4;

/// The restorable contents of an archive, and its lost objects.
#[derive(Clone, Debug)]
pub struct Catalog {
    product: Product,
    /// Oldest first.
    runs: Vec<Run>,
    missing: Vec<Missing>,
    listing: Listing,
    generation: u64,
    point_max: u64,
    /// The end of the archive according to the stored manifest, if that segment is lost and an
    /// earlier version describes the runs.
    lost_end: Option<Moment>,
    /// The time after the archive's end within which a running cluster extends it.
    renewal_ms: u64,
}

/// A gapless chain of segments. An intact timeline is one run, and each lost segment splits it.
#[derive(Clone, Debug)]
pub struct Run {
    /// The timeline's number, or 0 for the legacy format.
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

/// A range of states that can all be restored.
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
    /// The last segment of a timeline.
    Head(SegmentName),
    /// The segment before this one.
    ParentOf(SegmentName),
    /// A base snapshot, or a part of it.
    Base { id: u64, time_ms: u64 },
}

impl Catalog {
    /// `listing` must have begun after `stored` was read. `contained` is the result of
    /// [`Manifest::from_segments`]. Returns `None` if the archive is empty.
    pub fn new(
        stored: Option<&Manifest>,
        contained: Option<Manifest>,
        listing: Listing,
    ) -> Option<Catalog> {
        let manifest =
            contained.or_else(|| stored.cloned()).unwrap_or_else(|| Manifest::rebuild(&listing, 0));
        let mut catalog = Catalog::of_timelines(&manifest, listing)?;
        if !manifest.has_expired_legacy(&catalog.listing) {
            let (runs, missing) = legacy::find_runs(&catalog.listing);
            catalog.runs = legacy::join(runs, catalog.runs, &manifest);
            catalog.missing.splice(..0, missing);
        }

        if let Some(head) =
            stored.and_then(Manifest::head).filter(|head| Some(*head) > manifest.head())
        {
            catalog.missing.push(Missing::Head(head));
            catalog.lost_end = Some(head.end);
            catalog.renewal_ms = 0;
            catalog.point_max = catalog.point_max.max(head.end.point);
        }
        Some(catalog)
    }

    /// Like [`Self::new`], but omits the legacy objects, which members of version 0.2.0 may delete
    /// at any time.
    pub(crate) fn of_timelines(manifest: &Manifest, listing: Listing) -> Option<Catalog> {
        let mut manifest = manifest.clone();
        manifest.apply_notes(&listing);

        let lease = &manifest.lease;
        let mut catalog = Catalog {
            product: manifest.head()?.product,
            runs: Vec::new(),
            missing: Vec::new(),
            listing,
            generation: manifest.generation,
            point_max: manifest.highest_point(),
            lost_end: None,
            renewal_ms: lease
                .idle_ms
                .saturating_add(lease.duration_ms.saturating_mul(TAKEOVER_LEASES)),
        };
        manifest.timelines.iter().for_each(|timeline| catalog.add(timeline));
        Some(catalog)
    }

    fn add(&mut self, timeline: &Timeline) {
        let (bases, lost): (Vec<BaseName>, Vec<BaseName>) = timeline
            .bases
            .iter()
            .map(|base| base.name)
            .partition(|base| self.listing.parts_of(base).is_some());
        self.missing.extend(
            lost.iter().map(|base| Missing::Base { id: base.id, time_ms: base.moment.time_ms }),
        );

        let head = timeline.head;
        let oldest = timeline.trimmed_to();
        let segments = timeline.segments(&self.listing);
        for (number, chain) in chains(&segments).enumerate() {
            let first = chain[0];
            let is_start = number == 0
                && oldest
                    .map_or(first.id == timeline.id, |base| first.start() <= base.name.position);
            self.missing.extend((!is_start).then_some(Missing::ParentOf(first)));

            let mut run =
                Run::new(head.timeline, chain, &bases, is_start.then_some(timeline.origin));
            run.periods = timeline.periods.with_corrections();
            if let Some(period) = timeline
                .periods
                .last()
                .filter(|period| run.last() == head && period.last == head.sequence)
            {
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

    /// The generation of the manifest that describes the runs.
    pub fn generation(&self) -> u64 {
        self.generation
    }

    pub fn runs(&self) -> &[Run] {
        &self.runs
    }

    pub fn parts_of(&self, base: &BaseName) -> &[PartName] {
        self.listing.parts_of(base).unwrap_or_default()
    }

    /// Keeps only one timeline. Returns whether it exists.
    pub fn select_timeline(&mut self, timeline: u64) -> bool {
        if self.runs.last().is_none_or(|run| run.timeline != timeline) {
            self.lost_end = None;
        }
        self.runs.retain(|run| run.timeline == timeline);
        !self.runs.is_empty()
    }

    /// The restorable ranges, oldest first.
    pub fn ranges(&self) -> Vec<Range> {
        self.runs.iter().filter_map(Run::range).collect()
    }

    /// The end of the archived log, if it cannot be restored: its base snapshot is still being
    /// uploaded, or an object is missing.
    pub fn unrestorable_end(&self) -> Option<Moment> {
        self.runs.last().filter(|run| run.bases.is_empty()).map(|run| run.end).or(self.lost_end)
    }

    /// How long a restore to `time_ms` should wait for a running cluster to extend the archive that
    /// far. Both arguments are wall times.
    pub fn renewal_wait_ms(&self, time_ms: u64, now_ms: u64) -> u64 {
        let end_ms = self
            .runs
            .last()
            .map(|run| run.end.time_ms)
            .filter(|end_ms| *end_ms < time_ms && time_ms <= now_ms);
        end_ms.map_or(0, |end_ms| end_ms.saturating_add(self.renewal_ms).saturating_sub(now_ms))
    }

    /// A few objects that a restore of the latest state needs, to check that they are readable.
    /// These are the oldest and the largest, which a bucket's lifecycle rules would affect first.
    pub fn sample_of_latest(&self) -> Vec<String> {
        let Some((run, base)) = self.runs.last().and_then(|run| Some((run, run.bases.last()?)))
        else {
            return Vec::new();
        };
        let segments = run.after(base);
        let largest = segments.iter().skip(1).max_by_key(|segment| segment.bytes());

        let part = self.parts_of(base).first().map(ToString::to_string);
        part.into_iter()
            .chain(segments.first().into_iter().chain(largest).map(ToString::to_string))
            .collect()
    }

    /// The highest revision or zxid that the archive has ever had, on any timeline.
    pub fn highest_point(&self) -> u64 {
        let segments = self
            .listing
            .segments
            .iter()
            .chain(&self.listing.legacy_segments)
            .map(|segment| segment.end);
        let bases = self.listing.parts.keys().map(|base| base.moment);
        segments.chain(bases).map(|moment| moment.point).fold(self.point_max, u64::max)
    }

    /// The lost objects, oldest timeline first.
    pub fn missing_objects(&self) -> &[Missing] {
        &self.missing
    }
}

impl Run {
    /// Creates a run with those of the `bases` on which the `segments` can be replayed.
    fn new(
        timeline: u64,
        segments: &[SegmentName],
        bases: &[BaseName],
        origin: Option<Origin>,
    ) -> Run {
        let last = segments[segments.len() - 1];
        // Entries without data may lie between the last segment and a base snapshot.
        let is_reached = |base: &BaseName| {
            base.position <= last.last || segments.iter().any(|it| it.base_id == base.id)
        };
        let mut bases: Vec<BaseName> = bases
            .iter()
            .copied()
            .filter(|base| segments[0].start() <= base.position && is_reached(base))
            .collect();
        bases.sort_by_key(|base| base.position);

        let point = bases.last().map_or(0, |base| base.moment.point).max(last.end.point);
        Run {
            timeline,
            segments: segments.to_vec(),
            bases,
            origin,
            end: Moment { point, ..last.end },
            periods: Vec::new(),
        }
    }

    pub fn last(&self) -> SegmentName {
        *self.segments.last().expect("a run has a segment")
    }

    /// Returns `None` if the run has no base snapshot.
    pub fn range(&self) -> Option<Range> {
        let first = self.bases.first()?.moment;
        // The run ends at the start of its last sync, which may be just before the snapshot was
        // taken.
        let is_just_before = (self.end.time_ms
            ..self.end.time_ms.saturating_add(crate::TIME_TOLERANCE_MS))
            .contains(&first.time_ms);
        let last =
            if is_just_before { Moment { time_ms: first.time_ms, ..self.end } } else { self.end };
        Some(Range {
            timeline: self.timeline,
            first,
            last,
            base_snapshots: self.bases.len(),
            origin: self.origin,
        })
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
                write!(
                    f,
                    "the base snapshot of {} is missing or incomplete",
                    Moment { time_ms, point: 0 }.time()
                )
            }
        }
    }
}

fn chains(segments: &[SegmentName]) -> impl Iterator<Item = &[SegmentName]> {
    segments.chunk_by(|parent, child| child.parent == parent.id)
}
