//! Decides when require-leader streams end.

use core::time::Duration;

/// Time, in election timeouts, that a require-leader stream survives without a leader, as in etcd (v3rpc's monitorLeader).
/// Reopening a stream costs the client much more than waiting.
const LEADERLESS_TIMEOUTS_MAX: u32 = 3;

/// Whether to close require-leader streams and reject new ones, given the time without a leader.
pub fn closes_require_leader_streams(leaderless: Duration, election_timeout: Duration) -> bool {
    leaderless >= leaderless_timeout(election_timeout)
}

/// Returns how long an open or new require-leader stream survives without a leader.
pub fn leaderless_timeout(election_timeout: Duration) -> Duration {
    LEADERLESS_TIMEOUTS_MAX * election_timeout
}
