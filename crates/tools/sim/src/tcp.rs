//! TCP's retransmission timeout (RTO, RFC 6298), with the socket options that the servers set.

use std::time::Duration;

/// Number of timeouts before the backoff starts (`TCP_THIN_LINEAR_TIMEOUTS`).
const LINEAR_TIMEOUTS: u32 = 6;

/// A kernel's limits for the RTO.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RtoLimits {
    pub(crate) min: Duration,
    pub(crate) max: Duration,
}

impl RtoLimits {
    /// The limits that the servers request.
    pub(crate) const TUNED: RtoLimits =
        RtoLimits { min: Duration::from_millis(20), max: Duration::from_secs(1) };
    /// A kernel that ignores the request. Its real maximum of two minutes would outlast a run.
    pub(crate) const UNTUNED: RtoLimits =
        RtoLimits { min: Duration::from_millis(200), max: Duration::from_secs(2) };

    /// Time until the next retransmission of a segment that was first sent `elapsed` ago.
    pub(crate) fn timeout(self, round_trip: Duration, elapsed: Duration) -> Duration {
        let initial = round_trip + self.min;
        elapsed.saturating_sub(initial * (LINEAR_TIMEOUTS - 2)).max(initial).min(self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeout_is_linear_then_doubles_up_to_the_maximum() {
        let mut elapsed = Duration::ZERO;
        let timeouts = [(); 11].map(|()| {
            let timeout = RtoLimits::TUNED.timeout(Duration::from_millis(30), elapsed);
            elapsed += timeout;
            timeout.as_millis()
        });
        assert_eq!(timeouts, [50, 50, 50, 50, 50, 50, 100, 200, 400, 800, 1_000]);
    }
}
