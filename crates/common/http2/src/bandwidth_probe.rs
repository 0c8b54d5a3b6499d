//! Limits how often gRPC-Go measures the bandwidth of a connection that carries little data.
//!
//! To size its flow-control window, that client sends a PING whenever data arrives and none is
//! outstanding. With small responses, this doubles the system calls and wake-ups on both sides. RFC
//! 9113 §6.7 only recommends an immediate acknowledgement, so it is delayed until the window could
//! matter. Keep-alive pings have another payload and are never delayed.

use std::pin::Pin;
use std::task::Context;
use std::time::Duration;
use tokio::time::{Instant, Sleep, sleep_until};

/// `bdpPing` in gRPC-Go's `internal/transport/bdp_estimator.go`.
pub(crate) const PAYLOAD: [u8; 8] = [2, 4, 16, 16, 9, 14, 7, 7];
/// Minimum time between two acknowledgements, unless `BYTES_MIN` were written in between.
const INTERVAL: Duration = Duration::from_millis(100);
/// Half of the initial window. The client grows its window when a sample exceeds two thirds of it.
const BYTES_MIN: usize = 32 << 10;

#[derive(Default)]
pub(crate) struct BandwidthProbe {
    is_pending: bool,
    /// Bytes written since the last acknowledgement.
    pub(crate) written_bytes: usize,
    acknowledged_at: Option<Instant>,
    timer: Option<Pin<Box<Sleep>>>,
}

impl BandwidthProbe {
    /// Takes over the acknowledgement of a PING, or returns false.
    pub(crate) fn defer(&mut self, payload: [u8; 8]) -> bool {
        payload == PAYLOAD && !std::mem::replace(&mut self.is_pending, true)
    }

    /// Returns whether to acknowledge now, after `queued_bytes` of other output.
    pub(crate) fn poll_acknowledge(&mut self, cx: &mut Context<'_>, queued_bytes: usize) -> bool {
        if !self.is_pending {
            return false;
        }
        let now = Instant::now();
        if let Some(last) = self.acknowledged_at
            && now < last + INTERVAL
            && self.written_bytes + queued_bytes < BYTES_MIN
            // The timer fires late, so that on a busy connection the acknowledgement needs no
            // wake-up of its own.
            && self.timer.get_or_insert_with(|| Box::pin(sleep_until(last + 2 * INTERVAL))).as_mut().poll(cx).is_pending()
        {
            return false;
        }
        *self = BandwidthProbe { acknowledged_at: Some(now), ..BandwidthProbe::default() };
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::Waker;

    #[tokio::test]
    async fn large_output_ends_the_delay() {
        let cx = &mut Context::from_waker(Waker::noop());
        let mut probe = BandwidthProbe::default();
        assert!(!probe.defer([0; 8]));
        assert!(probe.defer(PAYLOAD) && probe.poll_acknowledge(cx, 0));
        probe.acknowledged_at = Some(Instant::now() + Duration::from_secs(3600));
        assert!(probe.defer(PAYLOAD) && !probe.defer(PAYLOAD));
        probe.written_bytes = BYTES_MIN - 1;
        assert_eq!(
            [0, 1, BYTES_MIN].map(|queued| probe.poll_acknowledge(cx, queued)),
            [false, true, false]
        );
    }
}
