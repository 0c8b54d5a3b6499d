//! Decides when the server with the lower id may ask again for a connection.
//!
//! A request to connect back makes the peer drop its connection as stale
//! (`QuorumCnxManager.handleConnection`). The server with the lower id therefore waits for the peer
//! before it repeats a request, or each request would undo the previous one. The wait only delays
//! notifications, which the election tolerates.
//!
//! A proxy accepts at once, so the dial time can hide how long a connection takes to open. The wait
//! therefore also doubles with each request until a connection lasts, like the interval of the
//! notifications that cause Java's requests.

use std::time::{Duration, Instant};

/// A connection that closes before this age is redialed with backoff instead of immediately.
/// Exceeds a round trip, so that a connection that the peer replaces at this server's request does
/// not cause another request.
const STABLE_CONNECTION_AGE: Duration = Duration::from_secs(1);
/// Time allowed for a peer to connect back, in multiples of this server's own dial time. The peer
/// needs about two.
const DIAL_BACK_WAIT_FACTOR: u32 = 4;
/// Limit for that time. Retransmissions can inflate the dial time.
const DIAL_BACK_WAIT_MAX: Duration = Duration::from_secs(2);
const BACKOFF_MIN: Duration = Duration::from_millis(10);
/// Java's default `cnxTimeout`.
const BACKOFF_MAX: Duration = Duration::from_secs(5);

/// The wait for one peer to connect back.
#[derive(Default)]
pub(super) struct DialBackWait {
    deadline: Option<Instant>,
    backoff: Duration,
}

impl DialBackWait {
    pub(super) fn remaining(&self, now: Instant) -> Duration {
        self.deadline.map_or(Duration::ZERO, |deadline| deadline.saturating_duration_since(now))
    }

    pub(super) fn on_request(&mut self, now: Instant, dial_time: Duration) {
        self.backoff = (2 * self.backoff).clamp(BACKOFF_MIN, BACKOFF_MAX);
        self.deadline = Some(
            now + (dial_time * DIAL_BACK_WAIT_FACTOR).min(DIAL_BACK_WAIT_MAX).max(self.backoff),
        );
    }

    /// Returns whether the connection that closed at this `age` was stable. If not, a request may
    /// have ended it, and its replacement needs time to arrive.
    pub(super) fn on_close(&mut self, now: Instant, age: Duration) -> bool {
        let is_stable = age >= STABLE_CONNECTION_AGE.max(self.backoff);
        if is_stable {
            self.backoff = Duration::ZERO;
        }
        // Replacements arrive at the intervals of the requests, so an equal wait would race with
        // the next one.
        self.deadline = self.deadline.max(Some(now + self.backoff * 3 / 2));
        is_stable
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Asks whenever that is allowed and no connection is open. Returns the time of the last
    /// request in three minutes.
    fn last_request_ms(delay_ms: u64) -> u64 {
        let start = Instant::now();
        let ms = Duration::from_millis;
        let mut wait = DialBackWait::default();
        let mut requests = Vec::new();
        let mut open_since = None;
        for now in (0..180_000).step_by(10) {
            if open_since.is_none() && wait.remaining(start + ms(now)).is_zero() {
                wait.on_request(start + ms(now), Duration::ZERO);
                requests.push(now);
            }
            // A request reaches the peer after one delay, and the peer's connection arrives after
            // another.
            let arrival = requests.iter().position(|request| request + 2 * delay_ms == now);
            let was_dropped = arrival
                .and_then(|index| requests.get(index + 1))
                .is_some_and(|next| next + delay_ms < now);
            open_since = arrival.map(|_| now).or(open_since);
            if (was_dropped || requests.iter().any(|request| request + delay_ms == now))
                && let Some(since) = open_since.take()
            {
                wait.on_close(start + ms(now), ms(now - since));
            }
        }
        requests.pop().unwrap()
    }

    #[test]
    fn requests_end_if_connections_open_within_the_default_init_limit() {
        for delay_ms in (10..20_000).step_by(70) {
            assert!(last_request_ms(delay_ms) <= 4 * delay_ms, "{delay_ms} ms");
        }
    }

    #[test]
    fn peer_is_redialed_at_once_after_a_stable_connection() {
        let now = Instant::now();
        let mut wait = DialBackWait::default();
        (0..20).for_each(|_| wait.on_request(now, Duration::ZERO));
        assert_eq!(wait.remaining(now), BACKOFF_MAX);
        assert!(wait.on_close(now + BACKOFF_MAX, BACKOFF_MAX));
        assert!(wait.remaining(now + BACKOFF_MAX).is_zero());
    }
}
