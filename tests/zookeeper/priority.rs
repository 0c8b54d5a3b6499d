//! Leadership follows `quorate.leaderPriority`.

use crate::support::wait;
use crate::support::zookeeper::client::{Client, set};
use crate::support::zookeeper::{Ensemble, Kind, Server, Setup};
use std::fs;

#[test]
fn leadership_moves_to_a_preferred_server_that_joins_an_idle_ensemble() {
    let mut ensemble = Ensemble::prepare(&[Kind::Quorate; 3], &Setup::default());
    ensemble.servers[1..].iter_mut().for_each(Server::spawn);
    ensemble.servers[1].wait_serving();
    let mut client = Client::new(&ensemble.servers[1]);
    client.write(set("/"));
    // The lowest id wins no election on its own.
    spawn_with_priority(&mut ensemble.servers[0], 100);
    wait("the preferred server to lead", || ensemble.leader() == 0);
    assert_eq!(Client::new(&ensemble.servers[0]).version("/"), Some(1));
}

pub fn spawn_with_priority(server: &mut Server, priority: u32) {
    let config = fs::read_to_string(&server.config).expect("read zoo.cfg");
    fs::write(&server.config, format!("{config}\nquorate.leaderPriority={priority}\n"))
        .expect("write zoo.cfg");
    server.spawn();
}
