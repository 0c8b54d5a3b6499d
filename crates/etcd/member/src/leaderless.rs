//! Decides how a member without a leader treats require-leader streams and snapshot requests.

use crate::LinkState;
use core::time::Duration;

/// Time, in election timeouts, that a require-leader stream survives without a leader. etcd needs up to two to notice the loss, and
/// then waits three (v3rpc's monitorLeader). We notice it much sooner, and clients abandon a watch that is closed.
const LEADERLESS_TIMEOUTS_MAX: u32 = 5;

/// Whether to close require-leader streams and reject new ones, given the time without a leader.
pub fn closes_require_leader_streams(leaderless: Duration, election_timeout: Duration) -> bool {
    leaderless >= leaderless_timeout(election_timeout)
}

/// Returns how long an open or new require-leader stream survives without a leader.
pub fn leaderless_timeout(election_timeout: Duration) -> Duration {
    LEADERLESS_TIMEOUTS_MAX * election_timeout
}

/// Whether the other voters, given the links to them, may form a quorum that acknowledges writes without this member. Only a voter
/// that refuses connections is known not to run.
pub fn others_may_have_quorum(links: &[LinkState], is_voter: bool) -> bool {
    let running = links.iter().filter(|&&link| link != LinkState::Refused).count();
    2 * running > links.len() + usize::from(is_voter)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_refused_connections_rule_out_a_quorum_of_the_others() {
        use LinkState::{Lost, New, Refused};
        assert!(others_may_have_quorum(&[Lost, New], true));
        assert!(others_may_have_quorum(&[Lost, Lost, Refused], false));
        assert!(!others_may_have_quorum(&[Lost, Refused], true));
        assert!(!others_may_have_quorum(&[Lost], true));
    }

    #[test]
    fn require_leader_streams_last_as_long_as_they_can_on_etcd() {
        let closes_after = |ms| closes_require_leader_streams(Duration::from_millis(ms), Duration::from_secs(1));
        assert!(!closes_after(4_999));
        assert!(closes_after(5_000));
    }
}
