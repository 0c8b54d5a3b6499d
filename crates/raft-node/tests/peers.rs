//! Processes that are not the expected peer, host names and TLS.

use crate::cluster::{Cluster, soon, until};
use consensus::NodeId;
use raft_node::{Cause, Error, NodeError, Tls};
use std::fs;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpSocket;

#[tokio::test]
async fn other_protocols_on_the_peer_port_are_rejected() {
    let mut cluster = Cluster::running(1, |_| {}).await;
    let greetings: [(&[u8], &str); 4] = [
        (b"GET / HTTP/1.1\r\n\r\n", "does not use raft-node's protocol"),
        (b"raft-node\x02", "protocol version 2"),
        (b"raft-node\x01\xff\xff\xff\xff\0\0\0\0", "the maximum is"),
        (b"raft-node\x01\0\0\0\0\0\0\0\0", "checksum mismatch"),
    ];
    for (greeting, reason) in greetings {
        let mut socket = tokio::net::TcpStream::connect(cluster.address(1)).await.unwrap();
        socket.write_all(greeting).await.unwrap();
        soon(socket.read_to_end(&mut Vec::new())).await.unwrap();
        until(|| cluster.journal(1).contains(reason)).await;
    }
    cluster.write(1, 1).await;
}

#[tokio::test]
async fn cluster_next_door_with_the_same_ids_is_rejected() {
    let mut cluster = Cluster::running(2, |_| {}).await;
    let mut neighbor = Cluster::growable().await;
    neighbor.nodes[&1].add_learner(2, cluster.address(2)).await.unwrap();
    until(|| {
        neighbor.reports(1, "another cluster") && cluster.journal(2).contains("another cluster")
    })
    .await;

    neighbor.write(1, 5).await;
    cluster.write(2, 1).await;
    cluster.verify().await;
}

#[tokio::test]
async fn wiped_member_does_not_return_under_its_id() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    cluster.stop(3).await;
    for join in [false, true] {
        fs::remove_dir_all(cluster.dir(3)).unwrap();
        assert!(matches!(cluster.rejected_start(3, join).await, NodeError::DataLost(_)));
    }

    cluster.stop(1).await;
    cluster.stop(2).await;
    assert!(matches!(cluster.try_start(3, |_| {}).await.unwrap_err(), NodeError::DataLost(_)));
    fs::remove_dir_all(cluster.dir(3)).unwrap();
    let wiped = cluster.try_start(3, |_| {}).await.unwrap();
    cluster.start(1).await;
    assert!(matches!(soon(wiped.stopped()).await, Err(NodeError::DataLost(_))));
    assert!(matches!(cluster.try_start(3, |_| {}).await.unwrap_err(), NodeError::DataLost(_)));
    cluster.start(2).await;
    cluster.verify().await;
}

#[tokio::test]
async fn intact_data_starts_in_a_directory_that_was_rejected_as_empty() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    cluster.stop(3).await;
    fs::rename(cluster.dir(3), cluster.dir(6)).unwrap();
    let error = cluster.rejected_start(3, false).await;
    let marker = cluster.dir(3).join("data-lost.3");
    assert!(marker.exists() && error.to_string().contains(marker.to_str().unwrap()), "{error}");

    assert!(
        std::process::Command::new("cp")
            .arg("-R")
            .args([cluster.dir(6).join("."), cluster.dir(3)])
            .status()
            .unwrap()
            .success()
    );
    cluster.start(3).await;
    cluster.verify().await;
}

#[tokio::test]
async fn wiped_sole_founder_cannot_bootstrap_again_while_its_peers_are_down() {
    let mut cluster = Cluster::running(1, |_| {}).await;
    let result = cluster.nodes[&1].add_learner(2, cluster.address(2)).await;
    assert!(
        matches!(result, Err(Error::NotApplied(Cause::InvalidMember(text))) if text.contains("join"))
    );

    cluster = Cluster::growable().await;
    cluster.add_voter(1, 2).await;
    cluster.stop(2).await;
    cluster.stop(1).await;
    assert!(matches!(
        cluster.try_start(1, |options| options.join = false).await,
        Err(NodeError::InvalidOptions(_))
    ));
    fs::remove_dir_all(cluster.dir(1)).unwrap();
    assert!(matches!(cluster.try_start(1, |_| {}).await, Err(NodeError::InvalidOptions(_))));
}

#[tokio::test]
async fn wiped_later_voter_stops_although_a_lagging_member_accepted_it() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    cluster.nodes[&3].add_learner(4, cluster.address(4)).await.unwrap();
    cluster.stop(3).await;
    cluster.add_voter(1, 4).await;
    cluster.write(1, 1).await;
    for id in [4, 2, 1] {
        cluster.stop(id).await;
    }

    fs::remove_dir_all(cluster.dir(4)).unwrap();
    cluster.start(3).await;
    let wiped = cluster.try_start(4, |_| {}).await.unwrap();
    until(|| wiped.status().members[2].error.is_none()).await;
    cluster.start(1).await;
    assert!(matches!(soon(wiped.stopped()).await, Err(NodeError::DataLost(_))));
    cluster.start(2).await;
    cluster.verify().await;
}

#[tokio::test]
async fn reverted_member_elects_no_leader_until_it_has_caught_up() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    cluster.write(2, 1).await;
    cluster.stop(2).await;
    cluster.copy_dir(2, 6);
    cluster.start(2).await;

    // Member 3 records that 2 has more than the copy, and misses the last write.
    cluster.write(2, 1).await;
    let synced = cluster.nodes[&2].status().applied;
    let records = cluster.dir(3).join("peers");
    let recorded = || {
        consensus::PeerRecords::parse(fs::read_to_string(&records).ok()?.split(' ').next()?)?
            .get(NodeId(2))
    };
    until(|| recorded().is_some_and(|record| record.position.index >= synced)).await;
    cluster.stop(3).await;
    cluster.leader().await;
    cluster.write(2, 1).await;
    cluster.stop(1).await;
    cluster.stop(2).await;

    cluster.options.get_mut(&2).unwrap().dir = cluster.dir(6);
    cluster.start(2).await;
    cluster.start(3).await;

    // The copied journal may have a rejected vote of the first election.
    until(|| {
        let journal = cluster.journal(2);
        journal.split_once("data_forgotten").is_some_and(|(_, rest)| rest.contains("vote_rejected"))
    })
    .await;
    assert_eq!(cluster.nodes[&3].status().leader, None);

    cluster.start(1).await;
    cluster.leader().await;
    cluster.verify().await;
    until(|| !fs::read_to_string(cluster.dir(2).join("peers")).unwrap().starts_with("forgotten"))
        .await;
    cluster.stop(1).await;
    cluster.leader().await;
    cluster.write(2, 1).await;
}

#[tokio::test]
async fn majority_bootstraps_beside_a_misconfigured_member() {
    let mut cluster = Cluster::plan(3, |_| {});
    cluster.options.get_mut(&3).unwrap().peers.remove(&1);
    for id in [3, 2, 1] {
        cluster.start(id).await;
    }
    cluster.write(1, 1).await;
}

#[tokio::test]
async fn idle_connections_make_room_for_new_ones() {
    let mut cluster =
        Cluster::plan(1, |options| options.election_timeout = Duration::from_secs(600));
    cluster.start(1).await;
    let mut sockets = Vec::new();
    for _ in 0..70 {
        sockets.push(tokio::net::TcpStream::connect(cluster.address(1)).await.unwrap());
    }
    assert_eq!(soon(sockets[0].read(&mut [0])).await.unwrap(), 0);
    sockets[69].write_all(b"raft-node").await.unwrap();
    assert_eq!(soon(sockets[69].read_u8()).await.unwrap(), b'r');
}

#[tokio::test]
async fn survivor_stays_apart_from_a_second_bootstrap() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    for id in 1..=3 {
        cluster.stop(id).await;
    }
    for id in [2, 3] {
        fs::remove_dir_all(cluster.dir(id)).unwrap();
        cluster.start(id).await;
    }
    cluster.write(2, 1).await;

    cluster.start(1).await;
    until(|| [1, 2].iter().all(|&id| cluster.reports(id, "another data directory"))).await;
    cluster.write(2, 1).await;
    assert_eq!(cluster.nodes[&1].status().leader, None);
}

#[tokio::test]
async fn copy_of_a_directory_is_not_the_member() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    cluster.stop(1).await;
    cluster.copy_dir(1, 6);
    let mut options = cluster.options[&1].clone();
    options.dir = cluster.dir(6);
    options.listen = Some(cluster.address(6).parse().unwrap());
    cluster.options.insert(6, options);

    cluster.start(6).await;
    until(|| cluster.journal(2).contains("cannot be verified")).await;
    cluster.start(1).await;
    until(|| cluster.journal(2).contains("stop the copy")).await;
    cluster.write(1, 1).await;
    assert_eq!(cluster.nodes[&6].status().leader, None);

    cluster.stop(6).await;
    assert!(matches!(cluster.rejected_start(6, false).await, NodeError::AlreadyRunning(_)));
    cluster.verify().await;
}

#[tokio::test]
async fn address_can_be_a_host_name() {
    let mut cluster = Cluster::growable().await;
    // A bound socket that does not listen reserves the port, and Linux lets the member bind it too.
    let address = std::net::TcpListener::bind("localhost:0").unwrap().local_addr().unwrap();
    let reservation =
        if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }.unwrap();
    reservation.set_reuseaddr(true).unwrap();
    reservation.bind((address.ip(), 0).into()).unwrap();
    let port = reservation.local_addr().unwrap().port();
    let _reservation = cfg!(target_os = "linux").then_some(reservation);

    cluster.options.get_mut(&2).unwrap().peers.insert(2, format!("localhost:{port}"));
    cluster.add_voter(1, 2).await;
    cluster.verify().await;
}

#[tokio::test]
async fn tls_carries_messages_and_snapshots_and_requires_the_ca() {
    let mut cluster = Cluster::plan(3, |options| options.snapshot_entries = 10);
    let hosts = [cluster.address(1).rsplit_once(':').unwrap().0.to_owned()];
    let [trusted, mut untrusted] = ["trusted", "untrusted"].map(|name| {
        let validity = Duration::from_secs(86_400);
        let issuer = tls::Issuer::new(name, validity).unwrap();
        let ca = issuer.issued.write(cluster.root.path(), &format!("{name}-ca")).unwrap();
        let issued = issuer
            .issue(tls::CertificateParams { common_name: "member", hosts: &hosts, validity })
            .unwrap();
        let files = issued.write(cluster.root.path(), name).unwrap();
        Tls::new(files.certificate, files.key, ca.certificate)
    });
    untrusted.ca.clone_from(&trusted.ca);
    cluster.options.values_mut().for_each(|options| options.tls = Some(trusted.clone()));
    cluster.start(2).await;
    cluster.start(3).await;
    cluster.write_line(2, "x".repeat(1 << 20)).await;
    cluster.write(3, 1).await;
    cluster.compact().await;

    for tls in [None, Some(untrusted)] {
        until(|| cluster.reports(2, "refused")).await;
        let rejected = cluster.try_start(1, |options| options.tls = tls).await.unwrap();
        until(|| cluster.reports(2, "TLS failed")).await;
        assert_eq!(rejected.status().applied, 0);
        rejected.stop().await.unwrap();
    }
    let missing =
        cluster.try_start(1, |options| options.tls.as_mut().unwrap().key = cluster.dir(6)).await;
    assert!(matches!(missing, Err(NodeError::InvalidOptions(_))));

    cluster.start(1).await;
    cluster.verify().await;
    until(|| [2, 3].iter().any(|&id| cluster.journal(id).contains("sending_snapshot"))).await;
}
