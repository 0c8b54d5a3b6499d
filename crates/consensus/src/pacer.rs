//! Overlaps rounds of messages at a bounded rate.
//!
//! A read cannot join a round that started before it arrived. With one round at a time, it waits
//! half a round trip on average for its own round to start. With a round per read, the messages
//! grow with the load. So rounds overlap, and the gap between two is an eighth of the time that the
//! rounds in flight span. That span approaches the round-trip time, which therefore needs no
//! estimate. If the responses stop, the gaps grow geometrically.

use crate::Instant;
use alloc::collections::VecDeque;
use core::time::Duration;

/// Number of rounds per round trip under constant load.
const ROUNDS_PER_ROUND_TRIP: u32 = 8;
/// Minimum time between the starts of overlapping rounds. On a faster network, rounds do not
/// overlap.
const GAP_MIN: Duration = Duration::from_micros(500);
/// Maximum number of rounds in flight.
const IN_FLIGHT_MAX: usize = 64;

/// The rounds in flight, oldest first, and the time at which another may start. Safety never
/// depends on that time.
#[derive(Clone, Debug)]
pub struct RoundPacer<Round> {
    in_flight: VecDeque<(Instant, Round)>,
}

impl<Round> Default for RoundPacer<Round> {
    fn default() -> RoundPacer<Round> {
        RoundPacer { in_flight: VecDeque::new() }
    }
}

impl<Round> RoundPacer<Round> {
    /// The earliest time for the next round: [`Instant::ZERO`] if none is in flight, and
    /// [`Instant::NEVER`] if too many are.
    pub fn next_start(&self) -> Instant {
        let (Some(&(oldest, _)), Some(&(newest, _))) =
            (self.in_flight.front(), self.in_flight.back())
        else {
            return Instant::ZERO;
        };
        if self.in_flight.len() >= IN_FLIGHT_MAX {
            return Instant::NEVER;
        }
        newest + GAP_MIN.max(newest.since(oldest) / ROUNDS_PER_ROUND_TRIP)
    }

    /// Records that `round` has started.
    pub fn start(&mut self, now: Instant, round: Round) {
        self.in_flight.push_back((now, round));
    }

    /// Removes and returns the oldest round if `is_complete` accepts it.
    pub fn pop_if(&mut self, is_complete: impl FnOnce(&Round) -> bool) -> Option<Round> {
        self.in_flight.front().filter(|(_, round)| is_complete(round))?;
        self.in_flight.pop_front().map(|(_, round)| round)
    }

    /// Removes the rounds that `is_pending` rejects.
    pub fn retain(&mut self, mut is_pending: impl FnMut(&Round) -> bool) {
        self.in_flight.retain(|(_, round)| is_pending(round));
    }

    /// The rounds in flight, oldest first.
    pub fn rounds(&self) -> impl DoubleEndedIterator<Item = &Round> {
        self.in_flight.iter().map(|(_, round)| round)
    }

    /// The rounds in flight, oldest first.
    pub fn rounds_mut(&mut self) -> impl DoubleEndedIterator<Item = &mut Round> {
        self.in_flight.iter_mut().map(|(_, round)| round)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts rounds as early as possible for 100 round trips, and returns their number.
    fn count_rounds(round_trip: Duration) -> u32 {
        let mut pacer = RoundPacer::default();
        let mut now = Instant::ZERO;
        let mut count = 0;
        while now < Instant::ZERO + round_trip * 100 {
            while pacer.pop_if(|&end| end <= now).is_some() {}
            if now >= pacer.next_start() {
                pacer.start(now, now + round_trip);
                count += 1;
            }
            now = pacer.rounds().copied().fold(pacer.next_start(), Instant::min);
        }
        count
    }

    #[test]
    fn rate_follows_round_trip_time() {
        assert_eq!(count_rounds(Duration::from_micros(200)), 100);
        assert_eq!(count_rounds(Duration::from_millis(2)), 400);
        for millis in [10, 60, 1000] {
            let count = count_rounds(Duration::from_millis(millis));
            assert!((800..1100).contains(&count), "{count} rounds at {millis} ms");
        }
    }

    #[test]
    fn unanswered_rounds_are_bounded() {
        let mut pacer = RoundPacer::default();
        for _ in 0..IN_FLIGHT_MAX {
            pacer.start(pacer.next_start(), ());
        }
        assert_eq!(pacer.next_start(), Instant::NEVER);

        pacer.pop_if(|()| true);
        assert!(pacer.next_start() < Instant::ZERO + Duration::from_secs(5));
    }
}
