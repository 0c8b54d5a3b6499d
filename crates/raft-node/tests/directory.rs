//! Restarts, snapshots, and directories or options that are wrong.

use crate::cluster::{Cluster, until};
use raft_node::{NodeError, Options, parse_peers};
use std::fs;
use std::time::Duration;

#[tokio::test]
async fn cluster_restarts_from_snapshots_and_logs() {
    let mut cluster = Cluster::running(3, |options| options.snapshot_entries = 10).await;
    cluster.write(cluster.leader().await.0, 25).await;
    until(|| cluster.nodes.values().all(|node| node.status().snapshot > 0)).await;
    let (_, token) = cluster.leader().await;

    for id in 1..=3 {
        cluster.stop(id).await;
    }
    for id in 1..=3 {
        cluster.start(id).await;
    }
    cluster.verify().await;
    assert!(cluster.leader().await.1 > token);
}

#[tokio::test]
async fn snapshot_compacts_the_wal_and_is_then_required() {
    let mut cluster = Cluster::running(1, |options| {
        options.command_bytes_max = 16 << 20;
        options.snapshot_entries = 20;
    })
    .await;
    for _ in 0..4 {
        cluster.write_line(1, "x".repeat(16 << 20)).await;
    }
    cluster.write(1, 20).await;
    until(|| fs::read_dir(cluster.dir(1).join("log")).unwrap().count() == 1).await;
    cluster.stop(1).await;

    fs::remove_file(cluster.dir(1).join("snapshot")).unwrap();
    assert!(matches!(cluster.try_start(1, |_| {}).await, Err(NodeError::Corrupt(_))));
}

#[tokio::test]
async fn interrupted_installation_is_completed() {
    let mut cluster = Cluster::running(3, |options| options.snapshot_entries = 10).await;
    cluster.stop(3).await;
    cluster.write(1, 15).await;
    until(|| cluster.nodes[&1].status().snapshot > 0).await;

    // The snapshot was published, but the WAL was not reset.
    fs::copy(cluster.dir(1).join("snapshot"), cluster.dir(3).join("snapshot")).unwrap();
    fs::write(cluster.dir(3).join("snapshot.new"), "partial").unwrap();
    cluster.start(3).await;
    cluster.write(cluster.leader().await.0, 15).await;
    cluster.verify().await;
}

#[tokio::test]
async fn interrupted_first_start_is_repeated() {
    let mut cluster = Cluster::plan(2, |_| {});
    cluster.start(1).await;
    cluster.stop(1).await;
    fs::rename(cluster.dir(1).join("raft-node"), cluster.dir(1).join("raft-node.new")).unwrap();

    cluster.start(1).await;
    cluster.start(2).await;
    cluster.write(1, 1).await;
}

#[tokio::test]
async fn corrupt_or_missing_file_is_reported_and_left_alone() {
    let mut cluster = Cluster::running(1, |options| options.snapshot_entries = 50).await;
    cluster.write(1, 60).await;
    until(|| cluster.nodes[&1].status().snapshot > 0).await;
    cluster.stop(1).await;

    for (name, offset) in
        [("raft-node", 30), ("snapshot", 20), ("snapshot", 400), ("log/0000000000000001.log", 1000)]
    {
        let path = cluster.dir(1).join(name);
        let original = fs::read(&path).unwrap();
        let mut flipped = original.clone();
        flipped[offset] ^= 1;
        for corrupt in [&flipped[..], &original[..offset]] {
            fs::write(&path, corrupt).unwrap();
            let error = cluster.try_start(1, |_| {}).await.unwrap_err();
            assert!(
                matches!(&error, NodeError::Corrupt(text) if text.contains(name)),
                "{name}: {error}"
            );
            assert!(fs::read(&path).unwrap() == corrupt);
        }
        fs::write(&path, original).unwrap();
    }
    for name in ["raft-node", "log", "log/0000000000000001.log"] {
        let aside = cluster.root.path().join("aside");
        fs::rename(cluster.dir(1).join(name), &aside).unwrap();
        let error = cluster.try_start(1, |_| {}).await.unwrap_err();
        assert!(matches!(error, NodeError::Corrupt(_)), "{name}: {error}");
        fs::rename(aside, cluster.dir(1).join(name)).unwrap();
    }

    cluster.start(1).await;
    cluster.verify().await;
}

#[tokio::test]
async fn directory_belongs_to_one_process_id_and_address() {
    let mut cluster = Cluster::running(1, |_| {}).await;
    assert!(matches!(cluster.try_start(1, |_| {}).await, Err(NodeError::AlreadyRunning(_))));
    cluster.stop(1).await;

    let other_id = cluster.try_start(2, |options| options.dir = cluster.dir(1)).await;
    assert!(matches!(other_id, Err(NodeError::InvalidOptions(_))));
    let other_address =
        cluster.try_start(1, |options| options.peers = [(1, cluster.address(2))].into()).await;
    assert!(matches!(other_address, Err(NodeError::InvalidOptions(_))));
}

#[tokio::test]
async fn invalid_options_create_nothing() {
    let cluster = Cluster::plan(1, |_| {});
    let mistakes: [fn(&mut Options); 8] = [
        |options| options.id = 2,
        |options| options.join = true,
        |options| options.peers = parse_peers("1=localhost").unwrap(),
        |options| drop(options.peers.insert(2, options.peers[&1].clone())),
        |options| options.heartbeat_interval = Duration::MAX,
        |options| options.request_timeout = Duration::MAX,
        |options| options.snapshot_entries = 0,
        |options| options.command_bytes_max = usize::MAX,
    ];
    for mistake in mistakes {
        assert!(matches!(cluster.try_start(1, mistake).await, Err(NodeError::InvalidOptions(_))));
    }
    assert!(!cluster.dir(1).exists());
    assert!(parse_peers("1=a:1,1=b:1").is_err() && parse_peers("a:1").is_err());
}

#[tokio::test]
async fn snapshot_bytes_also_limits_the_retained_entries() {
    let mut cluster = Cluster::running(3, |options| options.snapshot_bytes = 1).await;
    cluster.stop(3).await;
    cluster.compact().await;
    cluster.start(3).await;
    cluster.verify().await;
    until(|| [1, 2].iter().any(|&id| cluster.journal(id).contains("sending_snapshot"))).await;
}
