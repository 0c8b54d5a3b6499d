//! Decides whether a peer may have abandoned the stream on which this member sends.
//!
//! A reader closes a silent stream. During a partition, the sender does not notice that, and what
//! it sends just after the repair is lost. Raft repeats its own messages, but not a forwarded
//! write, and a member that finds a leader forwards all its writes at once.

use consensus::Instant;
use core::time::Duration;

/// Idle timeout of a stream: three link heartbeat intervals.
pub const STREAM_IDLE_TIMEOUT: Duration = Duration::from_secs(5);

/// The gaps in a peer's own stream since it has opened this member's.
#[derive(Clone, Copy, Debug)]
pub struct StreamSilence {
    received_at: Instant,
    suspect_until: Instant,
}

impl StreamSilence {
    /// Starts when the peer opens this member's stream.
    pub fn new(now: Instant) -> StreamSilence {
        StreamSilence { received_at: now, suspect_until: Instant::ZERO }
    }

    /// Records that data has arrived on the peer's stream.
    pub fn on_received(&mut self, now: Instant) {
        if self.is_silent(now) {
            self.suspect_until = now + STREAM_IDLE_TIMEOUT;
        }
        self.received_at = now;
    }

    /// Whether a forwarded write should wait for a new stream.
    pub fn may_be_abandoned(&self, now: Instant) -> bool {
        self.is_silent(now) || now < self.suspect_until
    }

    /// The two directions can differ by a heartbeat interval and a retransmission timeout.
    fn is_silent(&self, now: Instant) -> bool {
        now > self.received_at + STREAM_IDLE_TIMEOUT / 2
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stream_is_suspect_during_and_shortly_after_a_silence() {
        let at = |seconds| Instant::ZERO + Duration::from_secs(seconds);
        let mut silence = StreamSilence::new(at(0));
        assert!(silence.may_be_abandoned(at(3)));
        for (second, is_suspect) in
            [(2, false), (4, false), (8, true), (10, true), (12, true), (14, false)]
        {
            silence.on_received(at(second));
            assert_eq!(silence.may_be_abandoned(at(second)), is_suspect, "at {second} s");
        }
    }
}
