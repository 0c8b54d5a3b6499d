//! Java servers count as having the default leader priority.

use crate::support::wait;
use crate::support::zookeeper::{Ensemble, Kind, Setup, peers};
use crate::zookeeper::priority::spawn_with_priority;

#[test]
fn servers_of_low_priority_transfer_leadership_to_java() {
    if !peers() {
        return;
    }
    let mut ensemble =
        Ensemble::prepare(&[Kind::Java393, Kind::Quorate, Kind::Quorate], &Setup::default());
    ensemble.servers[1..].iter_mut().for_each(|server| spawn_with_priority(server, 0));
    assert_ne!(ensemble.leader(), 0);
    ensemble.servers[0].spawn();
    wait("the Java server to lead", || ensemble.leader() == 0);
    ensemble.wait_serving();
}
