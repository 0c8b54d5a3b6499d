//! Servers whose disk takes long to sync.

use crate::harness::{Cluster, Fault, Product, Spec};
use crate::support::wait;
use crate::support::zookeeper::client::{Client, PERSISTENT, create};
use zookeeper_wire::client::RequestWithHeader;

/// At one sync per MiB, the burst would take longer than syncLimit.
#[test]
fn observer_with_a_slow_disk_keeps_its_clients() {
    let mut cluster = Cluster::start(Spec {
        size: 4,
        observers: 1,
        has_shim: true,
        ..Spec::new(Product::ZooKeeper)
    });
    let mut client = Client::new(&cluster.members.zookeeper().servers[3]);
    let _fault = Fault::SlowDisk(300).inject(&mut cluster, &[3]);
    let write =
        |xid| RequestWithHeader::write(xid, create(&format!("/{xid}"), 200_000, PERSISTENT));
    let writes: Vec<RequestWithHeader> = (1..=75).map(write).collect();
    client.send(&writes);
    for write in &writes {
        client.read_reply(write).expect("connection is open").expect("write succeeds");
    }
}

/// The stall outlasts syncLimit, after which the leader would disconnect a client that is still
/// waiting.
#[test]
fn leader_with_a_stalled_disk_responds_once_its_followers_have_synced() {
    let mut cluster = Cluster::start(Spec { has_shim: true, ..Spec::new(Product::ZooKeeper) });
    let leader = cluster.leader();
    let mut client = Client::new(&cluster.members.zookeeper().servers[leader]);
    let _fault = Fault::HungDisk.inject(&mut cluster, &[leader]);
    client.write(create("/a", 0, PERSISTENT));
}

/// Java keeps running, so a liveness probe must not restart the server.
#[test]
fn follower_with_a_stalled_disk_keeps_its_client_port() {
    let mut cluster = Cluster::start(Spec { has_shim: true, ..Spec::new(Product::ZooKeeper) });
    let leader = cluster.leader();
    let follower = (leader + 1) % 3;
    let _fault = Fault::HungDisk.inject(&mut cluster, &[follower]);
    let servers = &cluster.members.zookeeper().servers;
    Client::new(&servers[leader]).write(create("/a", 0, PERSISTENT));

    wait("the follower to leave its leader", || servers[follower].mode().is_none());
    wait("the verdict", || cluster.status(&[leader]).contains("stalled disk"));
    assert_eq!(servers[follower].four_letter_word("ruok").as_deref(), Some("imok"));
}
