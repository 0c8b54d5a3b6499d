//! The scenarios of [`crate::zookeeper::consistency`] with Java servers.

use crate::support::zookeeper::{Kind, peers};
use crate::zookeeper::consistency::{
    assert_read_only_mode_shows_the_log, assert_sync_needs_a_quorum,
};

/// Excludes 3.8.0, where a lost wake-up can stall a server's only client until the next commit
/// (ZOOKEEPER-4537).
#[test]
fn java_followers_confirm_a_sync() {
    if peers() {
        assert_sync_needs_a_quorum([Kind::Java393; 3]);
    }
}

#[test]
fn a_java_leader_replaces_uncommitted_state_from_read_only_mode() {
    if peers() {
        assert_read_only_mode_shows_the_log([Kind::Java380, Kind::Java393, Kind::Quorate]);
    }
}
