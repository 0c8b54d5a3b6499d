//! The arrival times of a connection's buffered input.

use alloc::vec::Vec;
use consensus::Instant;

/// Maximum number of socket reads that are remembered. The input of further ones counts as having
/// arrived with the latest.
const READS_MAX: usize = 32;

#[derive(Default)]
pub(crate) struct Arrivals {
    /// The end offset and time of each earlier socket read that has unprocessed bytes.
    earlier: Vec<(u64, Instant)>,
    latest: Instant,
    /// The time at which a relay read the input that is about to be received.
    pub(crate) relayed_at: Option<Instant>,
}

impl Arrivals {
    /// Records input that begins at stream offset `offset`, behind `buffered_bytes` of unprocessed
    /// input.
    pub(crate) fn record(&mut self, offset: u64, buffered_bytes: usize, now: Instant) {
        self.earlier.retain(|&(end, _)| end + buffered_bytes as u64 > offset);
        if buffered_bytes > 0 && self.earlier.len() < READS_MAX {
            self.earlier.push((offset, self.latest));
        }
        self.latest = self.relayed_at.take().unwrap_or(now);
    }

    /// The arrival time of the frame that ends at stream offset `frame_end`.
    pub(crate) fn of(&self, frame_end: u64) -> Instant {
        self.earlier.iter().find(|&&(end, _)| end >= frame_end).map_or(self.latest, |&(_, at)| at)
    }
}
