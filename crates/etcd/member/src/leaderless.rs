//! Decides when require-leader streams end.

use core::time::Duration;

/// Time, in election timeouts, that a require-leader stream survives without a leader. etcd needs
/// up to two to notice the loss, and then waits three (v3rpc's monitorLeader). We notice it much
/// sooner, and clients abandon a watch that is closed.
const LEADERLESS_TIMEOUTS_MAX: u32 = 5;

/// Whether to close require-leader streams and reject new ones, given the time without a leader.
pub fn closes_require_leader_streams(leaderless: Duration, election_timeout: Duration) -> bool {
    leaderless >= leaderless_timeout(election_timeout)
}

/// Returns how long an open or new require-leader stream survives without a leader.
pub fn leaderless_timeout(election_timeout: Duration) -> Duration {
    LEADERLESS_TIMEOUTS_MAX * election_timeout
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn require_leader_streams_last_as_long_as_they_can_on_etcd() {
        let closes_after =
            |ms| closes_require_leader_streams(Duration::from_millis(ms), Duration::from_secs(1));
        assert!(!closes_after(4_999));
        assert!(closes_after(5_000));
    }
}
