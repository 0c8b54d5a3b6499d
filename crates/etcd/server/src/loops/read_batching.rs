//! Holds the next read index request while the previous one is in flight, if many reads share each.
//!
//! While the request is held, further reads join it without waking either loop
//! (`etcd_member::SharedReadIndex`). That saves CPU time only at a high rate of reads, so the delay
//! grows with the number of reads in the previous request.

use crate::shared::handle::{Operation, ReplicaRequest};
use consensus::Instant;
use std::time::Duration;

/// Delay for each read that shared the previous request. Above 5,000 reads per second, the delay
/// grows to its maximum.
const DELAY_PER_READER: Duration = Duration::from_micros(200);
const DELAY_MAX: Duration = Duration::from_millis(3);
/// Number of requests in flight at which the delay is the maximum, so that an outage does not fill
/// the protocol's queue.
const BACKLOG_MIN: usize = 32;

/// A request that several reads can share.
pub(crate) trait SharedRequest {
    fn readers(&self) -> u32;
}

impl SharedRequest for ReplicaRequest {
    fn readers(&self) -> u32 {
        if let Operation::ReadIndex(request) = &self.operation { request.readers() } else { 1 }
    }
}

pub(crate) struct ReadBatching<Request> {
    held: Vec<Request>,
    hold_until: Instant,
}

impl<Request: SharedRequest> ReadBatching<Request> {
    pub(crate) fn new() -> Self {
        ReadBatching { held: Vec::new(), hold_until: Instant::ZERO }
    }

    pub(crate) fn hold(&mut self, requests: impl Iterator<Item = Request>) {
        self.held.extend(requests);
    }

    pub(crate) fn deadline(&self) -> Instant {
        if self.held.is_empty() { Instant::NEVER } else { self.hold_until }
    }

    /// Moves the held requests to `requests` if they must start now.
    pub(crate) fn release(&mut self, now: Instant, in_flight: usize, requests: &mut Vec<Request>) {
        if !self.held.is_empty() && (in_flight == 0 || self.deadline() <= now) {
            let readers: u32 = self.held.iter().map(SharedRequest::readers).sum();
            let delay =
                if in_flight < BACKLOG_MIN { DELAY_PER_READER * readers } else { DELAY_MAX };
            self.hold_until = now + delay.min(DELAY_MAX);
            requests.append(&mut self.held);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl SharedRequest for u32 {
        fn readers(&self) -> u32 {
            *self
        }
    }

    #[test]
    fn request_waits_for_the_previous_one_or_the_deadline() {
        let start = Instant::ZERO + Duration::from_secs(1);
        for (readers, delay) in [(1, DELAY_PER_READER), (100, DELAY_MAX)] {
            for (now, in_flight) in [(start, 0), (start + delay, 1)] {
                let mut batching = ReadBatching::<u32>::new();
                let mut started = Vec::new();
                for request in [readers, 2] {
                    batching.hold([request].into_iter());
                    batching.release(start, started.len(), &mut started);
                }
                assert_eq!((&started[..], batching.deadline()), (&[readers][..], start + delay));

                batching.release(now, in_flight, &mut started);
                assert_eq!(
                    (&started[..], batching.deadline()),
                    (&[readers, 2][..], Instant::NEVER)
                );
            }
        }
    }
}
