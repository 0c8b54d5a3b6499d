//! The appends that a follower has not acknowledged yet.

use alloc::collections::VecDeque;
use consensus::Instant;
use core::time::Duration;

/// Acknowledgement latency from which a follower counts as slow.
const SLOW_LATENCY: Duration = Duration::from_millis(5);

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Inflight {
    appends: VecDeque<SentAppend>,
    bytes: usize,
    /// The time that the last acknowledged append was in flight.
    latency: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct SentAppend {
    last_index: u64,
    bytes: usize,
    sent_at: Instant,
}

impl Inflight {
    pub(super) fn count(&self) -> usize {
        self.appends.len()
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn expects_ack_soon(&self) -> bool {
        !self.appends.is_empty() && self.latency < SLOW_LATENCY
    }

    pub(super) fn push(&mut self, last_index: u64, bytes: usize, now: Instant) {
        self.appends.push_back(SentAppend { last_index, bytes, sent_at: now });
        self.bytes += bytes;
    }

    /// Removes the appends up to `upto`. Returns true if there were any.
    pub(super) fn acknowledge(&mut self, upto: u64, now: Instant) -> bool {
        let count_before = self.count();
        while let Some(&append) = self.appends.front()
            && append.last_index <= upto
        {
            self.appends.pop_front();
            self.bytes -= append.bytes;
            self.latency = now.since(append.sent_at);
        }
        self.count() < count_before
    }
}
