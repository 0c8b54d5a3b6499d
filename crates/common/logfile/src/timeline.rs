//! Divides the duration of a slow write into phases. A server records one timestamp per batch and
//! stage, and searches them only for a request that it logs.
//!
//! ```text
//!   leader     received ─queue─▶ Appended ─fsync─▶ Synced ─replication─▶ Committed ─apply─▶ Applied ─send─▶ finished
//!   follower   received ─queue─▶ Forwarded ─replication─▶ Appended ─fsync─▶ … as above
//! ```
//!
//! Replication runs in parallel with the local fsync. The overlap counts as fsync, so the phases
//! add up to the total. A write that is applied before its fsync has not waited for it.

use std::collections::VecDeque;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Batches within this interval share a mark.
const RESOLUTION: Duration = Duration::from_millis(1);
/// Maximum number of marks per stage. They cover at least eight seconds.
const MARKS_MAX: usize = 8192;

/// A step of a batch of writes on this member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Stage {
    /// Sent to the leader. The batch has no position yet.
    Forwarded,
    /// Submitted to the log thread.
    Appended,
    Synced,
    Committed,
    Applied,
}

/// The parts of a request's duration.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Phases {
    pub queue: Duration,
    pub fsync: Duration,
    pub replication: Duration,
    pub apply: Duration,
    pub send: Duration,
}

/// The recent batches of a member. Each stage has one writer, so its lock is uncontended.
#[derive(Debug, Default)]
pub struct Timeline([Marks; 5]);

#[derive(Debug, Default)]
#[repr(align(128))]
struct Marks(Mutex<VecDeque<Mark>>);

#[derive(Clone, Copy, Debug)]
struct Mark {
    position: u64,
    /// The times of the first and the last batch.
    opened: Instant,
    at: Instant,
}

impl Timeline {
    /// Records that the entries up to `position`, a log index or a zxid, have reached `stage`.
    pub fn record(&self, stage: Stage, position: u64, at: Instant) {
        let mut marks = self.marks(stage);
        if let Some(last) = marks.back_mut().filter(|last| at < last.opened + RESOLUTION) {
            last.position = position;
            last.at = at;
            return;
        }
        if marks.len() == MARKS_MAX {
            marks.pop_front();
        }
        marks.push_back(Mark { position, opened: at, at });
    }

    /// The phases of a write. Without a `position`, as after a timeout, the write is taken to be in
    /// the next batch, and the phase in which it waited extends to `finished`.
    pub fn phases(&self, received: Instant, position: Option<u64>, finished: Instant) -> Phases {
        let find = |stage, position, since| {
            self.find(stage, position, since).filter(|mark| mark.at <= finished)
        };
        let time = |mark: Option<Mark>| mark.map_or(finished, |mark| mark.at);
        let batch = find(Stage::Appended, position.unwrap_or(0), received);
        let entry = position.or(batch.map(|mark| mark.position)).unwrap_or(u64::MAX);
        let appended = time(batch);
        let submitted = time(find(Stage::Forwarded, 0, received)).min(appended);
        let synced = find(Stage::Synced, entry, received);
        let is_early = position.is_some()
            && find(Stage::Applied, entry, received)
                .is_some_and(|applied| synced.is_none_or(|synced| synced.at > applied.at));
        let synced = if is_early { received } else { time(synced) };
        let (committed, applied) = match find(Stage::Applied, entry, received) {
            // That batch did not contain the write.
            Some(_) if position.is_none() => (finished, finished),
            applied => {
                let applied = time(applied).max(submitted);
                // An entry that the other members have committed may still wait for the local
                // fsync.
                (
                    time(find(Stage::Committed, entry, received))
                        .max(synced)
                        .clamp(submitted, applied),
                    applied,
                )
            }
        };
        let fsync = synced.min(committed).saturating_duration_since(appended);
        Phases {
            queue: submitted - received,
            fsync,
            replication: committed - submitted - fsync,
            apply: applied - committed,
            send: finished - applied,
        }
    }

    /// The phases of a wait for a read index. Apart from syncing and applying the entries committed
    /// before, it is replication.
    pub fn read_phases(&self, received: Instant, finished: Instant) -> Phases {
        let position = |stage| {
            self.marks(stage).iter().rfind(|mark| mark.at < received).map(|mark| mark.position)
        };
        let committed = position(Stage::Committed);
        let reached = |stage| match committed {
            Some(entry) if committed > position(stage) => {
                self.find(stage, entry, received).map_or(finished, |mark| mark.at.min(finished))
            }
            _ => received,
        };
        let applied = reached(Stage::Applied);
        let synced =
            Some(reached(Stage::Synced)).filter(|&synced| synced <= applied).unwrap_or(received);
        Phases {
            fsync: synced - received,
            apply: applied - synced,
            replication: finished - applied,
            ..Phases::default()
        }
    }

    fn find(&self, stage: Stage, position: u64, since: Instant) -> Option<Mark> {
        let marks = self.marks(stage);
        marks
            .range(marks.partition_point(|mark| mark.at < since)..)
            .find(|mark| mark.position >= position)
            .copied()
    }

    fn marks(&self, stage: Stage) -> MutexGuard<'_, VecDeque<Mark>> {
        self.0[stage as usize].0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::Stage::{Appended, Applied, Committed, Forwarded, Synced};
    use super::*;

    /// The phases of a write that lasts from millisecond 10 to 110.
    fn phases(position: Option<u64>, marks: &[(Stage, u64, u64)]) -> [u128; 5] {
        let timeline = Timeline::default();
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        marks
            .iter()
            .for_each(|&(stage, position, millis)| timeline.record(stage, position, at(millis)));
        let Phases { queue, fsync, replication, apply, send } =
            timeline.phases(at(10), position, at(110));
        [queue, fsync, replication, apply, send].map(|phase| phase.as_millis())
    }

    #[test]
    fn write_is_timed_by_its_own_batch() {
        let leader = [
            (Appended, 4, 11),
            (Synced, 4, 13),
            (Appended, 7, 15),
            (Synced, 7, 25),
            (Committed, 7, 85),
            (Applied, 9, 89),
        ];
        assert_eq!(phases(Some(5), &leader), [5, 10, 60, 4, 21]);
        assert_eq!(
            phases(Some(5), &[&leader[..], &[(Forwarded, 0, 2), (Forwarded, 0, 12)]].concat()),
            [2, 10, 63, 4, 21]
        );
        assert_eq!(
            phases(
                Some(5),
                &[(Appended, 5, 10), (Committed, 5, 30), (Synced, 5, 90), (Applied, 5, 110)]
            ),
            [0, 80, 0, 20, 0]
        );
        assert_eq!(
            phases(
                Some(5),
                &[(Appended, 5, 10), (Committed, 5, 80), (Applied, 5, 90), (Synced, 5, 95)]
            ),
            [0, 0, 70, 10, 20]
        );
    }

    #[test]
    fn unfinished_write_is_charged_to_the_phase_in_which_it_waits() {
        let marks = [(Appended, 5, 11), (Synced, 5, 13), (Committed, 5, 16), (Applied, 5, 20)];
        assert_eq!(
            [0, 1, 2, 3, 4].map(|count| phases(None, &marks[..count])),
            [
                [100, 0, 0, 0, 0],
                [1, 99, 0, 0, 0],
                [1, 2, 97, 0, 0],
                [1, 2, 3, 94, 0],
                [1, 2, 97, 0, 0]
            ]
        );
        assert_eq!(phases(None, &[(Forwarded, 0, 11)]), [1, 0, 99, 0, 0]);
    }

    #[test]
    fn read_waits_only_for_earlier_commits() {
        let timeline = Timeline::default();
        let start = Instant::now();
        let at = |millis| start + Duration::from_millis(millis);
        timeline.record(Committed, 5, at(10));
        timeline.record(Synced, 5, at(45));
        timeline.record(Applied, 5, at(50));
        let phases = [5, 20, 47, 60].map(|received| timeline.read_phases(at(received), at(100)));
        let phases = phases.map(|phases| {
            [phases.fsync, phases.apply, phases.replication].map(|phase| phase.as_millis())
        });
        assert_eq!(phases, [[0, 0, 95], [25, 5, 50], [0, 3, 50], [0, 0, 40]]);
    }

    #[test]
    fn marks_are_merged_and_bounded() {
        let timeline = Timeline::default();
        let start = Instant::now();
        (0..20_000).for_each(|batch| {
            timeline.record(Synced, batch.into(), start + RESOLUTION / 2 * batch)
        });
        assert_eq!(
            timeline.find(Synced, 0, start).unwrap().position,
            20_001 - 2 * MARKS_MAX as u64
        );
    }
}
