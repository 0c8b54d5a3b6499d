//! The rules for lost data protect a Java server's data, and lock no server out of its ensemble.

use crate::support::zookeeper::{Ensemble, Kind, Server, peers};
use crate::zookeeper::forgotten::{
    assert_has_node, catch_up_from, create_and_record, start_led_by_last, wipe,
};
use crate::zookeeper::membership::zk;

#[test]
fn wiped_or_reverted_server_catches_up_from_java() {
    if peers() {
        catch_up_from(Kind::Java393);
    }
}

#[test]
fn two_wiped_servers_do_not_replace_the_tree_of_a_java_leader() {
    if !peers() {
        return;
    }
    let mut ensemble = start_led_by_last(&[Kind::Quorate, Kind::Quorate, Kind::Java393]);
    zk(&ensemble, 3, &["create", "/kept", "data"]).expect("create a node");

    // Java goes on leading until its next tick.
    ensemble.servers[..2].iter_mut().for_each(wipe);
    ensemble.respawn_all();
    assert_has_node(&ensemble, "/kept", &[1, 2, 3]);
}

#[test]
fn server_votes_after_a_rollback_to_java_and_back() {
    if !peers() {
        return;
    }
    let mut ensemble = Ensemble::start(&[Kind::Quorate; 3]);
    create_and_record(&ensemble, "/before", 1, 2);
    ensemble.servers[1].restart_as(Kind::Java393);
    ensemble.servers[2].kill();
    crate::support::wait("a write with Java's vote", || {
        zk(&ensemble, 2, &["set", "/before", "java"]).is_ok()
    });

    ensemble.servers[1].restart_as(Kind::Quorate);
    ensemble.servers[..2].iter().for_each(Server::wait_serving);
    assert_has_node(&ensemble, "/before", &[1, 2]);
}
