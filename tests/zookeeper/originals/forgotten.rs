//! The records of lost data lock no server out of an ensemble with Java servers.

use crate::support::zookeeper::{Ensemble, Kind, Server, peers};
use crate::zookeeper::forgotten::{assert_has_node, catch_up_from, create_and_record};
use crate::zookeeper::membership::zk;

#[test]
fn wiped_or_reverted_server_catches_up_from_java() {
    if peers() {
        catch_up_from(Kind::Java393);
    }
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
    crate::support::wait("a write with Java's vote", || zk(&ensemble, 2, &["set", "/before", "java"]).is_ok());

    ensemble.servers[1].restart_as(Kind::Quorate);
    ensemble.servers[..2].iter().for_each(Server::wait_serving);
    assert_has_node(&ensemble, "/before", &[1, 2]);
}
