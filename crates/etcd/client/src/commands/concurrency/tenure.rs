//! Renews a contender's lease, and sets the times by which it must have given up.
//!
//! ```text
//!   the last acknowledged      next                           stop        kill   the lease
//!   renewal was sent           renewal                                           can expire
//!   0 ──────────────────────── 0.1 ────── retries ─────────── 0.75 ────── 0.95 ── 1 × TTL
//! ```

use crate::commands::lease;
use crate::connection::Client;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use tokio::time::{sleep, sleep_until, timeout_at};

/// Maximum time that a command has to exit after SIGTERM.
pub(super) const TERMINATION_TIMEOUT: Duration = Duration::from_secs(5);

/// The period in which a lease cannot expire. It starts when the grant or renewal is sent, not when
/// the response arrives.
#[derive(Clone, Copy)]
pub(super) struct Tenure {
    sent: Instant,
    ttl: Duration,
}

impl Tenure {
    pub(super) fn new(sent: Instant, ttl_seconds: i64) -> Tenure {
        Tenure { sent, ttl: Duration::from_secs(ttl_seconds.unsigned_abs()) }
    }

    /// Whether enough time remains to start a command.
    pub(super) fn is_fresh(self) -> bool {
        self.sent.elapsed() < self.ttl / 2
    }

    pub(super) fn stop_at(self) -> Instant {
        self.kill_at() - (self.ttl / 5).min(TERMINATION_TIMEOUT)
    }

    /// The margin covers the delivery of the signal, and a leader whose clock runs faster.
    pub(super) fn kill_at(self) -> Instant {
        self.sent + self.ttl - self.ttl / 20
    }
}

/// Why a contender gives up.
pub(super) enum Loss {
    /// The lease can expire soon. Has the last error.
    Unrenewed(String),
    /// The lease or the key is gone, so there may be another holder already.
    Deleted,
}

/// Renews the lease until it is lost, and publishes each tenure.
pub(super) async fn keep(client: &Client, id: i64, tenures: &watch::Sender<Tenure>) -> Loss {
    let mut client = client.clone();
    loop {
        let tenure = *tenures.borrow();
        // Frequent renewals leave most of the TTL for a leader change.
        sleep_until((tenure.sent + tenure.ttl / 10).into()).await;

        let mut cause = "the renewal received no response".to_owned();
        let renewal = async {
            loop {
                client.policy.timeout = tenure.stop_at().saturating_duration_since(Instant::now());
                // Leave time for another attempt if the member or its leader hangs.
                match lease::renew(&client, id, tenure.ttl / 4).await {
                    Ok(renewed) => return renewed,
                    Err(error) => cause = error.cause.unwrap_or(error.message),
                }
                sleep(client.policy.retry_delay).await;
            }
        };
        match timeout_at(tenure.stop_at().into(), renewal).await {
            Ok((response, _)) if response.ttl <= 0 => return Loss::Deleted,
            Ok((response, sent)) => _ = tenures.send_replace(Tenure::new(sent, response.ttl)),
            Err(_) => return Loss::Unrenewed(cause),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_is_killed_before_the_lease_can_expire() {
        let sent = Instant::now();
        for (ttl, stop_ms, kill_ms) in [(1, 750, 950), (10, 7500, 9500), (600, 565_000, 570_000)] {
            let tenure = Tenure::new(sent, ttl);
            let times = [tenure.stop_at(), tenure.kill_at()].map(|at| (at - sent).as_millis());
            assert_eq!(times, [stop_ms, kill_ms]);
        }
    }
}
