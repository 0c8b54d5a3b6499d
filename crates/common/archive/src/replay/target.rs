//! Finds the run and the entry at which a restore ends.

use super::nearest::{Point, explain_outside, explain_time, nearest};
use super::{Machine, RestoreError};
use crate::Store;
use crate::format::{ReadError, read_segment};
use archivist::{BaseName, Catalog, Origin, Range, Run, Segment, SegmentName, SegmentReader};
use consensus::{Entry, Position};
use std::collections::BTreeMap;

/// The timeline of the objects that version 0.2.0 has written.
const LEGACY_TIMELINE: u64 = 0;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    /// Milliseconds since the Unix epoch.
    Time(u64),
    /// A revision or a zxid, which only one timeline of the catalog may have.
    Point(u64),
    Latest,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Stop {
    Position(Position),
    Point(u64),
    End,
}

struct Reader<'a> {
    store: &'a dyn Store,
    time_ms: fn(&Entry) -> Option<u64>,
}

impl Target {
    pub(super) fn resolve<'a, M: Machine>(
        self,
        store: &dyn Store,
        catalog: &'a Catalog,
    ) -> Result<(&'a Run, Stop), RestoreError> {
        match self {
            Target::Time(time_ms) => {
                let mut reader = Reader { store, time_ms: M::time_ms };
                match catalog.select_time(time_ms, &mut reader) {
                    Ok(selection) => {
                        Ok((&catalog.runs()[selection.run], Stop::Position(selection.position)))
                    }
                    Err(error) => Err(explain_time(catalog, time_ms, error, &mut reader)),
                }
            }
            Target::Point(point) => Ok((run_with(catalog, point)?, Stop::Point(point))),
            Target::Latest => Ok((last_run(catalog)?, Stop::End)),
        }
    }

    /// A warning if `restored` precedes the end that was requested.
    pub(super) fn lost_end(self, catalog: &Catalog, restored: Point) -> Option<String> {
        if self != Target::Latest {
            return None;
        }
        let end = Point::unrestorable_end(catalog)?;
        Some(format!(
            "the result is {}, but the cluster had archived up to {}. The later segments are \
             missing; if this archive is a copy, copy them and restore again",
            restored.describe(catalog.product()),
            end.describe(catalog.product())
        ))
    }
}

impl Stop {
    /// Whether a replay can start from `base`.
    pub(super) fn admits(self, base: &BaseName) -> bool {
        match self {
            Stop::Position(position) => base.position <= position,
            Stop::Point(point) => base.moment.point <= point,
            Stop::End => true,
        }
    }
}

impl SegmentReader for Reader<'_> {
    type Error = ReadError;

    fn read(&mut self, name: &SegmentName) -> Result<Segment, ReadError> {
        read_segment(self.store, name)
    }

    fn now_ms(&self) -> u64 {
        jiff::Timestamp::now().as_millisecond().try_into().unwrap_or(0)
    }

    fn time_ms(&self, entry: &Entry) -> Option<u64> {
        (self.time_ms)(entry)
    }
}

fn last_run(catalog: &Catalog) -> Result<&Run, RestoreError> {
    if let Some(run) = catalog.runs().last().filter(|run| !run.bases.is_empty()) {
        return Ok(run);
    }

    let end = Point::unrestorable_end(catalog).ok_or(RestoreError::NoLog)?;
    Err(RestoreError::NoBase {
        end: end.describe(catalog.product()),
        nearest: nearest(catalog, catalog.ranges().last().map(Point::last_of)),
    })
}

fn run_with(catalog: &Catalog, point: u64) -> Result<&Run, RestoreError> {
    let run =
        catalog.runs().iter().rfind(|run| run.range().is_some_and(|range| contains(&range, point)));
    let run = run.ok_or_else(|| explain_outside(catalog, point))?;

    let timelines = timelines_with(catalog, point);
    match timelines[..] {
        [_] => Ok(run),
        [LEGACY_TIMELINE, other] if continues_legacy(catalog, other) => Ok(run),
        _ => Err(explain_ambiguity(catalog, point, &timelines)),
    }
}

/// The timelines that have passed `point`, in order. One that cannot restore it still counts: the
/// operator may mean that one.
fn timelines_with(catalog: &Catalog, point: u64) -> Vec<u64> {
    let mut spans = BTreeMap::new();
    for run in catalog.runs() {
        let restorable = run.range().into_iter().flat_map(|range| [range.first, range.last]);
        for moment in restorable.chain([run.segments[0].end, run.last().end]) {
            let (first, last) = spans.entry(run.timeline).or_insert((moment.point, moment.point));
            *first = moment.point.min(*first);
            *last = moment.point.max(*last);
        }
    }
    spans
        .into_iter()
        .filter(|(_, (first, last))| (*first..=*last).contains(&point))
        .map(|(timeline, _)| timeline)
        .collect()
}

/// Around an upgrade from 0.2.0 or a rollback, both formats have the same writes, unless a recovery
/// lies between them.
fn continues_legacy(catalog: &Catalog, timeline: u64) -> bool {
    let ranges = catalog.ranges();
    ranges.iter().any(|range| range.timeline == timeline)
        && !ranges
            .iter()
            .any(|range| range.timeline <= timeline && range.origin == Some(Origin::Recovery))
}

fn explain_ambiguity(catalog: &Catalog, point: u64, timelines: &[u64]) -> RestoreError {
    let ranges = catalog.ranges();
    let choice = |timeline: &u64| match ranges
        .iter()
        .find(|range| range.timeline == *timeline && contains(range, point))
    {
        Some(range) => {
            format!("--timeline {timeline} (from {} to {})", range.first.time(), range.last.time())
        }
        None => format!("--timeline {timeline} (which cannot restore it)"),
    };
    RestoreError::AmbiguousPoint {
        point: catalog.product().point(point),
        choices: timelines.iter().map(choice).collect(),
    }
}

fn contains(range: &Range, point: u64) -> bool {
    (range.first.point..=range.last.point).contains(&point)
}
