//! Adding, promoting and removing members.

use crate::cluster::{Cluster, block, soon, until};
use raft_node::{Cause, Error, NodeError};
use std::time::Duration;

#[tokio::test]
async fn member_is_replaced_through_a_snapshot() {
    let mut cluster = Cluster::running(3, |options| options.snapshot_entries = 20).await;
    cluster.crash(3).await;
    for _ in 0..3 {
        cluster.write_line(1, "x".repeat(1 << 20)).await;
    }
    cluster.write(1, 25).await;
    until(|| cluster.nodes.values().all(|node| node.status().snapshot > 0)).await;

    // The new member takes over the address, and makes no snapshot of its own.
    let address = cluster.address(3);
    let options = cluster.options.get_mut(&4).unwrap();
    options.snapshot_entries = u64::MAX;
    options.peers.remove(&3);
    options.peers.insert(4, address);
    let follower = 3 - cluster.leader().await.0;
    cluster.nodes[&follower].remove(3).await.unwrap();
    cluster.add_voter(follower, 4).await;
    assert!(cluster.nodes[&4].status().snapshot > 0);

    cluster.crash(4).await;
    cluster.start(4).await;
    cluster.crash(1).await;
    cluster.write(4, 1).await;
    cluster.verify().await;
}

#[tokio::test]
async fn leader_removes_itself_and_the_last_voter_restarts_alone() {
    let mut cluster = Cluster::growable().await;
    cluster.add_voter(1, 2).await;
    let first = cluster.nodes.remove(&1).unwrap();
    first.remove(1).await.unwrap();
    assert_eq!(soon(first.stopped()).await, Err(NodeError::Removed));
    assert_eq!(cluster.try_start(1, |_| {}).await.unwrap_err(), NodeError::Removed);

    cluster.crash(2).await;
    cluster.start(2).await;
    cluster.write(2, 1).await;
    cluster.verify().await;
}

#[tokio::test]
async fn member_that_was_removed_while_down_stops() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    cluster.stop(2).await;
    for _ in 0..2 {
        cluster.nodes[&1].remove(2).await.unwrap();
    }
    assert_eq!(
        soon(cluster.try_start(2, |_| {}).await.unwrap().stopped()).await,
        Err(NodeError::Removed)
    );

    let result = cluster.nodes[&3].add_learner(2, cluster.address(2)).await;
    assert!(matches!(result, Err(Error::NotApplied(Cause::InvalidMember(_)))));
    std::fs::remove_dir_all(cluster.dir(2)).unwrap();
    assert_eq!(cluster.rejected_start(2, false).await, NodeError::Removed);
}

#[tokio::test]
async fn returning_member_finds_a_cluster_of_members_that_it_never_knew() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    cluster.stop(3).await;
    for (old, new) in [(1, 4), (2, 5)] {
        cluster.add_voter(old, new).await;
        cluster.nodes[&new].remove(old).await.unwrap();
        assert_eq!(
            soon(cluster.nodes.remove(&old).unwrap().stopped()).await,
            Err(NodeError::Removed)
        );
    }

    cluster.start(3).await;
    cluster.write(3, 1).await;
    cluster.verify().await;
    assert_eq!(
        cluster.nodes[&3].status().members.iter().map(|member| member.id).collect::<Vec<_>>(),
        [3, 4, 5]
    );
}

#[tokio::test]
async fn no_change_loses_the_quorum() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    cluster.stop(3).await;
    assert_eq!(cluster.nodes[&1].remove(2).await, Err(Error::NotApplied(Cause::WouldLoseQuorum)));
    assert!(matches!(cluster.nodes[&1].transfer_leadership(3).await, Err(Error::NotApplied(_))));

    cluster.nodes[&1].add_learner(4, cluster.address(4)).await.unwrap();
    let impatient = cluster
        .try_start(3, |options| options.request_timeout = Duration::from_secs(1))
        .await
        .unwrap();
    soon(async {
        while impatient.promote(4).await.unwrap_err() != Error::NotApplied(Cause::NotCaughtUp) {}
    })
    .await;
    impatient.stop().await.unwrap();
    cluster.write(1, 1).await;
}

#[tokio::test]
async fn concurrent_changes_all_take_effect() {
    let cluster = Cluster::running(3, |_| {}).await;
    let add = |via: u64| cluster.nodes[&via].add_learner(via + 3, cluster.address(via + 3));
    assert_eq!(tokio::join!(add(1), add(2), add(3)), (Ok(()), Ok(()), Ok(())));
    until(|| cluster.nodes[&1].status().members.len() == 6).await;
}

#[tokio::test]
async fn invalid_changes_and_joins_are_rejected() {
    let cluster = Cluster::growable().await;
    let node = &cluster.nodes[&1];
    for result in [
        node.remove(1).await,
        node.remove(2).await,
        node.promote(2).await,
        node.transfer_leadership(2).await,
        node.add_learner(1, cluster.address(2)).await,
        node.add_learner(2, cluster.address(1)).await,
        node.add_learner(2, "no port").await,
    ] {
        assert!(matches!(result, Err(Error::NotApplied(Cause::InvalidMember(_)))), "{result:?}");
    }

    let not_added =
        cluster.try_start(2, |options| options.request_timeout = Duration::from_millis(1)).await;
    assert!(matches!(not_added, Err(NodeError::CannotJoin(_))));
    node.add_learner(2, cluster.address(2)).await.unwrap();
    assert!(matches!(cluster.rejected_start(2, false).await, NodeError::CannotJoin(_)));
    cluster.try_start(2, |_| {}).await.unwrap().stop().await.unwrap();
}

#[tokio::test]
async fn removed_voter_runs_until_the_last_voter_has_stored_the_removal() {
    let mut cluster = Cluster::running(2, |_| {}).await;
    cluster.nodes[&1].transfer_leadership(1).await.unwrap();
    // The leader commits the removal, and fails to store its metadata.
    let obstacle = cluster.dir(1).join("raft-node.tmp");
    std::fs::create_dir(&obstacle).unwrap();
    cluster.nodes[&2].remove(2).await.unwrap();
    assert!(matches!(soon(cluster.nodes[&1].stopped()).await, Err(NodeError::System(_))));
    assert_eq!(soon(cluster.nodes.remove(&2).unwrap().stop()).await, Err(NodeError::Removed));

    std::fs::remove_dir(obstacle).unwrap();
    let removed = cluster.try_start(2, |_| {}).await.unwrap();
    cluster.start(1).await;
    assert_eq!(soon(removed.stopped()).await, Err(NodeError::Removed));
    cluster.write(1, 1).await;
    cluster.verify().await;
}

#[tokio::test]
async fn lagging_voter_is_neither_a_successor_nor_part_of_the_remaining_quorum() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    cluster.stop(1).await;
    cluster.options.get_mut(&1).unwrap().request_timeout = Duration::from_secs(2);
    cluster.start(1).await;
    cluster.nodes[&2].transfer_leadership(2).await.unwrap();
    let _release = block(&cluster.nodes[&3]).await;
    cluster.write(2, 1).await;

    let node = &cluster.nodes[&1];
    soon(async {
        while node.remove(2).await.unwrap_err() != Error::NotApplied(Cause::WouldLoseQuorum) {}
    })
    .await;
    soon(async {
        while node.transfer_leadership(3).await.unwrap_err()
            != Error::NotApplied(Cause::NotCaughtUp)
        {}
    })
    .await;
}

#[tokio::test]
async fn canceled_start_releases_the_directory() {
    let cluster = Cluster::plan(1, |options| options.request_timeout = Duration::from_secs(3600));
    let peer = tokio::net::TcpListener::bind(cluster.address(1)).await.unwrap();
    tokio::select! {
        result = cluster.try_start(2, |_| {}) => panic!("{result:?}"),
        _ = soon(peer.accept()) => {}
    }
    until(|| storage::Disk::real(&cluster.dir(2)).lock("lock").is_ok()).await;
}
