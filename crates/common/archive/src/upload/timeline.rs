//! The positions that a member has applied and does not know to be archived, with their times.

use crate::Moment;
use crate::format::Mark;
use consensus::Position;
use std::collections::VecDeque;

/// Writes that are applied within this time share a mark.
const RESOLUTION_MS: u64 = 5;
/// After a longer interruption, the member needs some time to catch up. Its writes in that time share a mark.
const INTERRUPTION_MS_MAX: u64 = 1000;
const CATCH_UP_MS: u64 = 250;
/// Above this number, every second mark is dropped.
const MARKS_MAX: usize = 1 << 16;

#[derive(Debug, Default)]
pub(super) struct Timeline {
    marks: VecDeque<Mark>,
    /// The last mark, even if it is archived.
    latest: Option<Mark>,
    /// When the member lost its leader, or 0 if it has not caught up since its start. `None` while it is up to date.
    interrupted_ms: Option<u64>,
    /// The start of the last long interruption, and the end of its catch-up.
    catch_up_ms: (u64, u64),
}

impl Timeline {
    pub(super) fn record(&mut self, applied: Option<(Position, u64)>, now_ms: u64) {
        let Some((position, point)) = applied else {
            self.interrupted_ms.get_or_insert(now_ms);
            return;
        };
        // The clock may be set back.
        let time_ms = self.latest.map_or(now_ms, |latest| latest.moment.time_ms.max(now_ms));
        let interrupted_ms = self.interrupted_ms.take().or(self.latest.is_none().then_some(0));
        if let Some(since_ms) = interrupted_ms.filter(|since_ms| since_ms + INTERRUPTION_MS_MAX < time_ms) {
            self.catch_up_ms = (since_ms, time_ms + CATCH_UP_MS);
        }
        let interrupted_ms = if time_ms < self.catch_up_ms.1 { Some(self.catch_up_ms.0) } else { interrupted_ms };
        if self.latest.is_some_and(|latest| latest.position == position) {
            return;
        }
        let mut mark = Mark { position, moment: Moment { time_ms, point }, earliest_ms: interrupted_ms.unwrap_or(time_ms) };
        if let Some(&last) = self.marks.back().filter(|last| mark.earliest_ms < last.earliest_ms + RESOLUTION_MS) {
            mark.earliest_ms = last.earliest_ms;
            self.marks.pop_back();
        }
        if self.marks.len() == MARKS_MAX {
            let pairs = self.marks.make_contiguous().chunks_exact(2);
            self.marks = pairs.map(|pair| Mark { earliest_ms: pair[0].earliest_ms, ..pair[1] }).collect();
        }
        self.marks.push_back(mark);
        self.latest = Some(mark);
    }

    pub(super) fn latest(&self) -> Option<Mark> {
        self.latest
    }

    /// Whether the member applies writes as they are committed.
    pub(super) fn is_up_to_date(&self) -> bool {
        self.latest.is_some() && self.interrupted_ms.is_none()
    }

    pub(super) fn oldest_ms(&self) -> Option<u64> {
        self.marks.front().map(|mark| mark.moment.time_ms)
    }

    pub(super) fn marks_upto(&self, position: Position) -> Vec<Mark> {
        self.marks.iter().copied().take_while(|mark| mark.position <= position).collect()
    }

    pub(super) fn forget_upto(&mut self, position: Position) {
        let count = self.marks.partition_point(|mark| mark.position <= position);
        self.marks.drain(..count);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn applied(index: u64) -> Option<(Position, u64)> {
        Some((Position::new(1, index), index))
    }

    #[test]
    fn marks_are_bounded_and_show_when_the_time_is_unknown() {
        let mut timeline = Timeline::default();
        for (applied, now_ms) in [(applied(1), 100), (applied(2), 200), (applied(3), 202), (None, 300), (applied(9), 900)] {
            timeline.record(applied, now_ms);
        }
        let spans = timeline.marks.iter().map(|mark| (mark.moment.point, mark.earliest_ms, mark.moment.time_ms));
        assert_eq!(spans.collect::<Vec<_>>(), [(1, 0, 100), (3, 200, 202), (9, 300, 900)]);
        // A paused member first finds that nothing has changed.
        for (applied, now_ms) in [(None, 1000), (applied(9), 6000), (applied(10), 6010), (applied(11), 6020)] {
            timeline.record(applied, now_ms);
        }
        assert_eq!(
            timeline.marks.iter().skip(3).map(|mark| (mark.moment.point, mark.earliest_ms)).collect::<Vec<_>>(),
            [(11, 1000)]
        );
        (1000..200_000).for_each(|index| timeline.record(applied(index), index * 10));
        assert!(timeline.marks.len() <= MARKS_MAX);
        assert_eq!((timeline.marks[0].earliest_ms, timeline.marks.back().unwrap().moment.point), (0, 199_999));
    }
}
