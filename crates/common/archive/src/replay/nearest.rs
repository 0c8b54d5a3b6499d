//! Explains why a target cannot be restored, and names the states that can, each with its timeline.

use super::RestoreError;
use crate::format::ReadError;
use archivist::{Catalog, Missing, Moment, Product, Range, SegmentReader, TimeError};
use std::collections::BTreeSet;

/// A state of the archive. A revision or zxid alone does not identify one, because a recovery
/// reuses them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Point {
    pub(super) timeline: u64,
    pub(super) moment: Moment,
}

impl Point {
    pub(super) fn first_of(range: &Range) -> Point {
        Point { timeline: range.timeline, moment: range.first }
    }

    pub(super) fn last_of(range: &Range) -> Point {
        Point { timeline: range.timeline, moment: range.last }
    }

    pub(super) fn unrestorable_end(catalog: &Catalog) -> Option<Point> {
        let moment = catalog.unrestorable_end()?;
        // A copy may lack a whole timeline.
        let timeline = match catalog.missing_objects().last() {
            Some(Missing::Head(head)) if head.end == moment => head.timeline,
            _ => catalog.runs().last()?.timeline,
        };
        Some(Point { timeline, moment })
    }

    pub(super) fn describe(self, product: Product) -> String {
        format!("{} on timeline {}", product.describe(self.moment), self.timeline)
    }
}

/// The end of an error message.
pub(super) fn nearest(catalog: &Catalog, points: impl IntoIterator<Item = Point>) -> String {
    match points
        .into_iter()
        .map(|point| point.describe(catalog.product()))
        .collect::<Vec<_>>()
        .as_slice()
    {
        [] => ". No other point can be restored".to_owned(),
        [one] => format!(". The nearest restorable point is {one}"),
        all => format!(". The nearest restorable points are {}", all.join(" and ")),
    }
}

pub(super) fn explain_outside(catalog: &Catalog, point: u64) -> RestoreError {
    let ranges = catalog.ranges();
    let before = ranges
        .iter()
        .map(Point::last_of)
        .filter(|it| it.moment.point < point)
        .max_by_key(|it| it.moment.point);
    let after = ranges
        .iter()
        .map(Point::first_of)
        .filter(|it| it.moment.point > point)
        .min_by_key(|it| it.moment.point);
    RestoreError::Outside {
        target: catalog.product().point(point),
        nearest: nearest(catalog, before.into_iter().chain(after)),
    }
}

pub(super) fn explain_time(
    catalog: &Catalog,
    time_ms: u64,
    error: TimeError<ReadError>,
    reader: &mut impl SegmentReader,
) -> RestoreError {
    // Search no further in an archive that is unavailable.
    if let TimeError::Read(ReadError::Unavailable(error), _) = error {
        return error.into();
    }

    let candidates = points_near(catalog, time_ms, reader);
    let find = |moment| candidates.iter().rfind(|point| point.moment == moment).copied();
    let nearest = nearest(catalog, moments_of(&error).into_iter().filter_map(find));

    let time = Moment { time_ms, point: 0 }.time();
    match error {
        TimeError::Outside(_) => RestoreError::Outside { target: time, nearest },
        TimeError::Unknown(..) => RestoreError::UnknownTime { time, nearest },
        TimeError::Ambiguous(_) => RestoreError::AmbiguousTime { time, nearest },
        TimeError::Read(ReadError::Damaged(damage), _) => {
            RestoreError::Damaged { damage: vec![damage], nearest }
        }
        TimeError::Read(ReadError::Unavailable(error), _) => error.into(),
    }
}

/// The states that a [`TimeError`] can name. Timelines may overlap in both time and numbers, so
/// each is searched alone.
fn points_near(catalog: &Catalog, time_ms: u64, reader: &mut impl SegmentReader) -> Vec<Point> {
    let mut points: Vec<Point> =
        catalog.ranges().iter().flat_map(|it| [Point::first_of(it), Point::last_of(it)]).collect();
    for timeline in catalog.runs().iter().map(|run| run.timeline).collect::<BTreeSet<u64>>() {
        let mut alone = catalog.clone();
        alone.select_timeline(timeline);
        let moments = alone
            .select_time(time_ms, reader)
            .map_or_else(|error| moments_of(&error), |found| vec![found.moment]);
        points.extend(moments.into_iter().map(|moment| Point { timeline, moment }));
    }
    points
}

fn moments_of<E>(error: &TimeError<E>) -> Vec<Moment> {
    match error {
        TimeError::Outside(moments) | TimeError::Ambiguous(moments) => moments.clone(),
        TimeError::Unknown(before, after) => vec![*before, *after],
        TimeError::Read(_, before) => Vec::from_iter(*before),
    }
}
