//! Finds the state that the cluster had at a given time. If the recorded commit times or the clocks
//! allow several states, the error lists them, and the operator chooses one.

use super::{Catalog, Run};
use crate::clock::Period;
use crate::{Mark, Moment, Product, Segment, SegmentName, TIME_TOLERANCE_MS};
use alloc::vec::Vec;
use consensus::{Entry, Position};

/// Number of legacy segments after the requested time that are searched for signs of a clock that
/// was ahead.
const LEGACY_LOOKAHEAD: usize = 16;

/// Fetches the segments whose marks the search needs.
pub trait SegmentReader {
    type Error;

    fn read(&mut self, name: &SegmentName) -> Result<Segment, Self::Error>;

    /// The reader's wall clock. A later timestamp comes from a clock that was ahead.
    fn now_ms(&self) -> u64;

    /// The time that the leader has put into the entry, if the product has one.
    fn time_ms(&self, entry: &Entry) -> Option<u64>;
}

/// The state that a time selects.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct TimeSelection {
    /// An index into [`Catalog::runs`].
    pub run: usize,
    /// The last entry to apply. The run has a base snapshot at or before it.
    pub position: Position,
    pub moment: Moment,
}

/// Why a time selects no state. Each variant has the nearest states, from which the operator can
/// choose.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TimeError<E> {
    /// The time is outside all restorable ranges.
    Outside(Vec<Moment>),
    /// The archive has the writes between two states, but not their times.
    Unknown(Moment, Moment),
    /// The clocks or the timelines disagree.
    Ambiguous(Vec<Moment>),
    /// A segment could not be read. The state is the last one before that segment.
    Read(E, Option<Moment>),
}

type Found<T, R> = Result<T, TimeError<<R as SegmentReader>::Error>>;

impl Catalog {
    /// Selects a state with no write that was committed after `time_ms`, and with every write that
    /// was committed at least [`TIME_TOLERANCE_MS`] before it.
    pub fn select_time<R: SegmentReader>(
        &self,
        time_ms: u64,
        reader: &mut R,
    ) -> Found<TimeSelection, R> {
        // Interpret the timestamps in three ways: as written, corrected by the archive's clock, and
        // corrected by later steps of the uploader's clock. All three must select the same state.
        let readings: [fn(&Period, i64) -> i64; 3] =
            [|_, _| 0, |period, _| period.skew_ms, |_, ahead_ms| ahead_ms];

        let mut found: Vec<TimeSelection> = Vec::new();
        let mut is_doubtful = false;
        let mut searched = Vec::new();
        for reading in readings {
            let candidates = self.periods_at(time_ms, reading);
            is_doubtful |= candidates.is_empty();
            for candidate @ (run, period, label_ms) in candidates {
                if !searched.contains(&candidate) {
                    searched.push(candidate);
                    let state = self.runs[run].state_at(&period, label_ms, reader)?;
                    is_doubtful |= state.is_none();
                    found.extend(state.map(|(position, moment)| TimeSelection {
                        run,
                        position,
                        moment,
                    }));
                }
            }
        }

        found.sort_by_key(|selection| core::cmp::Reverse((selection.run, selection.position)));
        found.dedup_by_key(|selection| (selection.run, selection.moment.point));
        match found[..] {
            [selection] if !is_doubtful => Ok(selection),
            [] => Err(self.nearest(time_ms)),
            _ => Err(TimeError::Ambiguous(
                found.iter().rev().map(|selection| selection.moment).collect(),
            )),
        }
    }

    /// The periods that contain `time_ms`. Each comes with the index of its run, and with that time
    /// by the period's own clock.
    fn periods_at(
        &self,
        time_ms: u64,
        reading: fn(&Period, i64) -> i64,
    ) -> Vec<(usize, Period, u64)> {
        let mut periods = Vec::new();
        for (index, run) in self.runs.iter().enumerate() {
            for &(period, ahead_ms) in &run.periods {
                let label_ms = time_ms.saturating_add_signed(reading(&period, ahead_ms));
                periods
                    .extend(run.contains(&period, label_ms).then_some((index, period, label_ms)));
            }
        }

        // During an upgrade, both formats have the same writes. The current one takes precedence if
        // it had an uploader at that time.
        let is_legacy = |index: &usize| self.runs[*index].timeline == 0;
        let has_uploader = periods
            .iter()
            .any(|(index, period, label_ms)| !is_legacy(index) && *label_ms >= period.began_ms);
        let prefers_legacy = !has_uploader && periods.iter().any(|(index, ..)| is_legacy(index));
        periods.retain(|(index, ..)| is_legacy(index) == prefers_legacy);
        periods
    }

    fn nearest<E>(&self, time_ms: u64) -> TimeError<E> {
        for (run, range) in self.runs.iter().rev().filter_map(|run| Some((run, run.range()?))) {
            let ends = run.after(&run.bases[0]).iter().map(|segment| segment.end);
            let moments: Vec<Moment> =
                [range.first].into_iter().chain(ends).chain([range.last]).collect();
            let around = moments
                .windows(2)
                .filter(|pair| (pair[0].time_ms..=pair[1].time_ms).contains(&time_ms));
            if let Some(pair) = around.min_by_key(|pair| pair[1].time_ms - pair[0].time_ms) {
                return TimeError::Unknown(pair[0], pair[1]);
            }
        }

        let ranges = self.ranges();
        let before = ranges.iter().map(|range| range.last).rfind(|last| last.time_ms < time_ms);
        let after = ranges.iter().map(|range| range.first).find(|first| first.time_ms > time_ms);
        TimeError::Outside(before.into_iter().chain(after).collect())
    }
}

impl Run {
    /// Whether this run has the part of `period` with `time_ms`. A period may extend over several
    /// runs of a damaged timeline, and over segments that have expired.
    fn contains(&self, period: &Period, time_ms: u64) -> bool {
        let first = self.segments[0];
        let last = self.last();
        let from_ms =
            if first.sequence > period.after { first.end.time_ms } else { period.from_ms };
        let until_ms = if last.sequence < period.last { last.end.time_ms } else { period.until_ms };

        let overlaps = first.sequence <= period.last
            && (period.after < last.sequence || period.last == last.sequence);
        overlaps && (from_ms..=until_ms.min(period.until_ms)).contains(&time_ms)
    }

    /// Returns `None` if the state precedes the run's base snapshots.
    fn state_at<R: SegmentReader>(
        &self,
        period: &Period,
        time_ms: u64,
        reader: &mut R,
    ) -> Found<Option<(Position, Moment)>, R> {
        let Some(base) = self.bases.first() else { return Ok(None) };

        // Only legacy periods have no tenure. The sequence numbers of the two formats are
        // independent.
        let count_upto = |sequence: u64| {
            self.segments.partition_point(|segment| {
                (!segment.is_legacy(), segment.sequence) <= (period.tenure != 0, sequence)
            })
        };
        let start = count_upto(period.after);
        let end = count_upto(period.last).max(start);
        let next = start
            + self.segments[start..end].partition_point(|segment| segment.end.time_ms <= time_ms);

        // A gap before a period selects the earlier state. But if the period begins in the future,
        // the gap is a clock error.
        let now_ms = reader.now_ms().saturating_add_signed(period.skew_ms);
        if time_ms < period.began_ms && period.began_ms > now_ms.saturating_add(TIME_TOLERANCE_MS) {
            return Ok(None);
        }

        let current =
            self.periods.iter().map(|(period, _)| period).filter(|period| period.tenure != 0);
        let upgraded_ms =
            current.min_by_key(|period| period.age_ms).map_or(now_ms, |period| period.began_ms);
        let mut search = Search {
            segments: &self.segments[..end],
            time_ms,
            legacy_end_ms: upgraded_ms.min(now_ms),
            reader,
        };
        let state = search.state_in(next)?;
        if let Some(state) = state {
            self.check_next_epoch(state, time_ms, reader)?;
        }

        let is_just_after_base = time_ms
            .checked_sub(base.moment.time_ms)
            .is_some_and(|age_ms| age_ms <= TIME_TOLERANCE_MS);
        Ok(match state {
            Some(mark) if mark.position >= base.position => Some((mark.position, mark.moment)),
            Some(mark) if mark.moment.point == base.moment.point || is_just_after_base => {
                Some((base.position, base.moment))
            }
            _ => None,
        })
    }

    /// Fails if the next epoch began before `time_ms`. A deposed Java leader still responds to
    /// syncs, so the marks may date its successor's first writes too late.
    fn check_next_epoch<R: SegmentReader>(
        &self,
        state: Mark,
        time_ms: u64,
        reader: &mut R,
    ) -> Found<(), R> {
        let epoch = state.position.epoch;
        let next = self.segments.iter().find(|segment| segment.last > state.position);
        let Some(name) =
            next.filter(|name| name.product == Product::ZooKeeper && name.last.epoch > epoch)
        else {
            return Ok(());
        };

        let segment =
            reader.read(name).map_err(|error| TimeError::Read(error, Some(state.moment)))?;
        let first = segment.entries.iter().find(|entry| entry.position.epoch > epoch);
        match first.and_then(|entry| reader.time_ms(entry)) {
            Some(own_ms) if own_ms.saturating_add(TIME_TOLERANCE_MS) < time_ms => {
                Err(TimeError::Unknown(state.moment, name.end))
            }
            _ => Ok(()),
        }
    }
}

/// A search for the last mark at or before `time_ms`.
struct Search<'a, R> {
    segments: &'a [SegmentName],
    time_ms: u64,
    /// The time by which the legacy segments were written.
    legacy_end_ms: u64,
    reader: &'a mut R,
}

impl<R: SegmentReader> Search<'_, R> {
    /// Searches the segment `next`, which is the first that ends after the requested time, and then
    /// the earlier ones.
    fn state_in(&mut self, next: usize) -> Found<Option<Mark>, R> {
        let marks = self.marks(next)?;
        let count = marks.iter().take_while(|mark| mark.moment.time_ms <= self.time_ms).count();
        let state = match marks[..count].last() {
            Some(mark) => Some(*mark),
            None => self.state_before(next)?,
        };

        let Some(state) = state else { return Ok(None) };
        self.check_legacy_clock(state.moment, next)?;
        if count < marks.len() {
            self.check_later_marks(state.moment, marks[count..].to_vec(), next)?;
        }
        Ok(Some(state))
    }

    fn state_before(&mut self, next: usize) -> Found<Option<Mark>, R> {
        for index in (1..next).rev() {
            if let Some(mark) = self.marks(index)?.pop() {
                return Ok(Some(mark));
            }
        }
        let first = self.segments[..next].first();
        Ok(first.map(|first| Mark { position: first.last, moment: first.end, earliest_ms: 0 }))
    }

    /// Fails if a write after `state` may have been committed before the requested time. `marks`
    /// are the remaining marks of the segment `index`.
    fn check_later_marks(
        &mut self,
        state: Moment,
        mut marks: Vec<Mark>,
        index: usize,
    ) -> Found<(), R> {
        let mut latest = state;
        for next in index + 1..=self.segments.len() {
            let doubtful = marks
                .iter()
                .take_while(|it| it.earliest_ms.saturating_add(TIME_TOLERANCE_MS) < self.time_ms)
                .count();
            latest = marks[..doubtful].last().map_or(latest, |mark| mark.moment);
            if doubtful < marks.len() || latest.point != state.point {
                break;
            }
            marks = self.marks(next)?;
        }
        if latest.point == state.point { Ok(()) } else { Err(TimeError::Unknown(state, latest)) }
    }

    /// Fails if the legacy timestamps are unreliable. After a clock was ahead, version 0.2.0 gave
    /// all writes the same timestamp until the real time had caught up.
    fn check_legacy_clock(&self, state: Moment, next: usize) -> Found<(), R> {
        let is_in_future = |it: &&SegmentName| {
            it.is_legacy() && it.end.time_ms > self.legacy_end_ms.saturating_add(TIME_TOLERANCE_MS)
        };
        if let Some(last) = self.segments[next..]
            .iter()
            .take_while(is_in_future)
            .last()
            .filter(|it| it.end.point != state.point)
        {
            return Err(TimeError::Unknown(state, last.end));
        }

        let is_frozen = |window: &&[SegmentName]| {
            window[2].is_legacy()
                && window[0].end.time_ms == window[2].end.time_ms
                && window[0].end.point < window[2].end.point
        };
        let is_jump = self
            .segments
            .get(next)
            .is_some_and(|it| it.end.time_ms > self.time_ms.saturating_add(TIME_TOLERANCE_MS));
        match self.segments[next..].windows(3).take(LEGACY_LOOKAHEAD).rfind(is_frozen) {
            Some(window) if is_jump => Err(TimeError::Unknown(state, window[2].end)),
            _ => Ok(()),
        }
    }

    fn marks(&mut self, index: usize) -> Found<Vec<Mark>, R> {
        let previous = index.checked_sub(1).map(|previous| self.segments[previous]);
        let has_entries =
            |name: &&SegmentName| previous.is_none_or(|previous| previous.last != name.last);
        let Some(name) = self.segments.get(index).filter(has_entries) else {
            return Ok(Vec::new());
        };
        let segment = self
            .reader
            .read(name)
            .map_err(|error| TimeError::Read(error, previous.map(|previous| previous.end)))?;

        let own_mark = |entry: &Entry| {
            let time_ms = self.reader.time_ms(entry)?;
            Some(Mark {
                position: entry.position,
                moment: Moment { time_ms, point: entry.position.zxid() },
                earliest_ms: time_ms,
            })
        };
        let own_marks =
            name.is_legacy().then(|| segment.entries.iter().map(own_mark).collect()).flatten();
        Ok(own_marks.unwrap_or(segment.marks))
    }
}
