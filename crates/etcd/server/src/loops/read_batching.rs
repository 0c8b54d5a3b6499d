//! Holds the next read index request while the previous one is in flight.
//!
//! Raft runs one round at a time, so the request would wait there anyway. While it is held here, further reads join it without
//! waking either loop (`etcd_member::SharedReadIndex`). The delay is bounded, so that on a slow network it misses no round.

use consensus::Instant;
use std::time::Duration;

const DELAY_MAX: Duration = Duration::from_millis(3);

pub(crate) struct ReadBatching<Request> {
    held: Vec<Request>,
    started_at: Instant,
}

impl<Request> ReadBatching<Request> {
    pub(crate) fn new() -> Self {
        ReadBatching { held: Vec::new(), started_at: Instant::ZERO }
    }

    pub(crate) fn hold(&mut self, requests: impl Iterator<Item = Request>) {
        self.held.extend(requests);
    }

    pub(crate) fn deadline(&self) -> Instant {
        if self.held.is_empty() { Instant::NEVER } else { self.started_at + DELAY_MAX }
    }

    /// Moves the held requests to `requests` if they must start now.
    pub(crate) fn release(&mut self, now: Instant, has_reads_in_flight: bool, requests: &mut Vec<Request>) {
        if !self.held.is_empty() && (!has_reads_in_flight || self.deadline() <= now) {
            self.started_at = now;
            requests.append(&mut self.held);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn request_waits_for_the_previous_one_or_the_deadline() {
        let start = Instant::ZERO + Duration::from_secs(1);
        for (now, has_reads_in_flight) in [(start, false), (start + DELAY_MAX, true)] {
            let (mut batching, mut started) = (ReadBatching::new(), Vec::new());
            for request in [1, 2] {
                batching.hold([request].into_iter());
                batching.release(start, !started.is_empty(), &mut started);
            }
            assert_eq!((&started[..], batching.deadline()), (&[1][..], start + DELAY_MAX));
            batching.release(now, has_reads_in_flight, &mut started);
            assert_eq!((&started[..], batching.deadline()), (&[1, 2][..], Instant::NEVER));
        }
    }
}
