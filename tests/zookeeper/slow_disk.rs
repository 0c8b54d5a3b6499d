//! Servers whose disk takes long to sync.

use crate::support::zookeeper::client::{Client, PERSISTENT, create};
use crate::support::zookeeper::{Ensemble, Kind, Setup};
use crate::scenarios::incidents::fault_injector::FaultInjector;
use std::time::Duration;
use zookeeper_wire::client::RequestWithHeader;

/// At one sync per MiB, the burst would take longer than syncLimit.
#[test]
fn observer_with_a_slow_disk_keeps_its_clients() {
    let faults = FaultInjector::new();
    let mut ensemble = Ensemble::prepare(&[Kind::Quorate; 4], &Setup { observers: 1, ..Setup::default() });
    ensemble.servers[3].environment.extend(faults.environment());
    ensemble.respawn_all();
    let mut client = Client::new(&ensemble.servers[3]);
    faults.slow_disk(ensemble.servers[3].pid(), Duration::from_millis(300));
    let write = |xid| RequestWithHeader::write(xid, create(&format!("/{xid}"), 200_000, PERSISTENT));
    let writes: Vec<RequestWithHeader> = (1..=75).map(write).collect();
    client.send(&writes);
    for write in &writes {
        client.read_reply(write).expect("connection is open").expect("write succeeds");
    }
}

/// The stall outlasts syncLimit, after which the leader would disconnect a client that is still waiting.
#[test]
fn leader_with_a_stalled_disk_responds_once_its_followers_have_synced() {
    let faults = FaultInjector::new();
    let mut ensemble = Ensemble::prepare(&[Kind::Quorate; 3], &Setup::default());
    ensemble.servers.iter_mut().for_each(|server| server.environment.extend(faults.environment()));
    ensemble.respawn_all();
    let leader = &ensemble.servers[ensemble.leader()];
    let mut client = Client::new(leader);
    faults.slow_disk(leader.pid(), Duration::from_secs(120));
    client.write(create("/a", 0, PERSISTENT));
}
