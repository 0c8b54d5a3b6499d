//! Finds the run and the entry at which a restore ends.

use super::Machine;
use crate::format::{ReadError, read_segment};
use crate::{Result, Store};
use archivist::{BaseName, Catalog, Moment, Range, Run, Segment, SegmentName, SegmentReader, TimeError};
use consensus::{Entry, Position};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    /// Milliseconds since the Unix epoch.
    Time(u64),
    /// A revision or a zxid, on the newest timeline that has it.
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
    pub(super) fn resolve<'a, M: Machine>(self, store: &dyn Store, catalog: &'a Catalog) -> Result<(&'a Run, Stop)> {
        let runs = catalog.runs();
        match self {
            Target::Time(time_ms) => match catalog.select_time(time_ms, &mut Reader { store, time_ms: M::time_ms }) {
                Ok(selection) => Ok((&runs[selection.run], Stop::Position(selection.position))),
                Err(error) => Err(explain(catalog, time_ms, error)),
            },
            Target::Point(point) => match runs.iter().rfind(|run| run.range().is_some_and(|range| contains(&range, point))) {
                Some(run) => Ok((run, Stop::Point(point))),
                None => Err(point_outside(catalog, point)),
            },
            Target::Latest => match runs.last().filter(|run| !run.bases.is_empty()) {
                Some(run) => Ok((run, Stop::End)),
                None => Err(format!(
                    "the archive ends with {}, but the base snapshot or a segment before it is missing or still being uploaded{}",
                    catalog.product().describe(catalog.unrestorable_end().unwrap_or_default()),
                    nearest(catalog, catalog.ranges().last().map(|range| range.last))
                )),
            },
        }
    }

    /// A warning if the target could also have meant another state than that of `run`.
    pub(super) fn other_timeline(self, catalog: &Catalog, run: &Run) -> Option<String> {
        let Target::Point(point) = self else { return None };
        let other =
            catalog.ranges().into_iter().rfind(|range| range.timeline != run.timeline && contains(range, point))?.timeline;
        let point = catalog.product().point(point);
        Some(format!("this is {point} of timeline {}. Timeline {other} has one too; --timeline {other} selects it", run.timeline))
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

    fn read(&mut self, name: &SegmentName) -> std::result::Result<Segment, ReadError> {
        read_segment(self.store, name)
    }

    fn now_ms(&self) -> u64 {
        jiff::Timestamp::now().as_millisecond().try_into().unwrap_or(0)
    }

    fn time_ms(&self, entry: &Entry) -> Option<u64> {
        (self.time_ms)(entry)
    }
}

/// The end of an error message.
pub(super) fn nearest(catalog: &Catalog, moments: impl IntoIterator<Item = Moment>) -> String {
    match moments.into_iter().map(|moment| catalog.product().describe(moment)).collect::<Vec<_>>().as_slice() {
        [] => ". No other point can be restored".to_owned(),
        [one] => format!(". The nearest restorable point is {one}"),
        all => format!(". The nearest restorable points are {}", all.join(" and ")),
    }
}

fn explain(catalog: &Catalog, time_ms: u64, error: TimeError<ReadError>) -> String {
    let time = Moment { time_ms, point: 0 }.time();
    match error {
        TimeError::Outside(moments) => format!("{time} is outside the archive{}", nearest(catalog, moments)),
        TimeError::Unknown(before, after) => format!(
            "the times of the writes around {time} are unknown, because the uploading member was stopped, lagged, had no leader or \
             had a wrong clock{}. Restore one of them, or any between them, by its number",
            nearest(catalog, [before, after])
        ),
        TimeError::Ambiguous(moments) => format!(
            "{time} is ambiguous, because the clock of the uploading member or of the archive was wrong, or two timelines overlap{}. \
             Restore one by its number",
            nearest(catalog, moments)
        ),
        TimeError::Read(ReadError::Damaged(error), before) => error + &nearest(catalog, before),
        TimeError::Read(ReadError::Unavailable(error), _) => error,
    }
}

fn point_outside(catalog: &Catalog, point: u64) -> String {
    let ranges = catalog.ranges();
    let before = ranges.iter().map(|range| range.last).filter(|last| last.point < point).max_by_key(|last| last.point);
    let after = ranges.iter().map(|range| range.first).filter(|first| first.point > point).min_by_key(|first| first.point);
    format!("{} is outside the archive{}", catalog.product().point(point), nearest(catalog, before.into_iter().chain(after)))
}

fn contains(range: &Range, point: u64) -> bool {
    (range.first.point..=range.last.point).contains(&point)
}
