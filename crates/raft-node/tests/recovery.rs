//! Recovery from quorum loss.

use crate::cluster::{Cluster, soon, until};
use raft_node::{NodeError, recover};
use std::fs;
use std::time::Duration;

#[tokio::test]
async fn survivor_continues_with_higher_tokens_and_supersedes_the_others() {
    let mut cluster = Cluster::running(3, |options| options.snapshot_entries = 10).await;
    cluster.write(1, 15).await;
    cluster.verify().await;
    cluster.stop(1).await;

    // The survivor misses a write, a membership change and several terms.
    cluster.nodes[&2].write("lost").await.unwrap();
    cluster.nodes[&2].add_learner(6, cluster.address(6)).await.unwrap();
    for id in [2, 3, 2, 3] {
        cluster.nodes[&2].transfer_leadership(id).await.unwrap();
    }
    let (_, token) = cluster.leader().await;
    cluster.stop(2).await;
    cluster.stop(3).await;

    recover(&cluster.options[&1]).await.unwrap();
    cluster.start(1).await;
    assert!(cluster.leader().await.1 > token);
    cluster.add_voter(1, 4).await;
    cluster.write(4, 1).await;

    for id in [2, 3] {
        let returned = cluster.try_start(id, |_| {}).await.unwrap();
        assert!(matches!(soon(returned.stopped()).await, Err(NodeError::Superseded(_))));
    }
    cluster.verify().await;
    assert_eq!(
        cluster.nodes[&1].status().members.iter().map(|member| member.id).collect::<Vec<_>>(),
        [1, 4]
    );

    // They would be a quorum of the old cluster.
    cluster.stop(1).await;
    cluster.stop(4).await;
    for id in [2, 3] {
        assert!(matches!(cluster.try_start(id, |_| {}).await, Err(NodeError::Superseded(_))));
    }
}

#[tokio::test]
async fn later_voter_and_then_a_learner_are_recovered() {
    let mut cluster = Cluster::growable().await;
    cluster.add_voter(1, 2).await;
    for (lost, survivor) in [(1, 2), (2, 3)] {
        cluster.write(survivor.min(2), 1).await;
        cluster.verify().await;
        let (_, token) = cluster.leader().await;
        cluster.stop(survivor).await;
        cluster.stop(lost).await;

        recover(&cluster.options[&survivor]).await.unwrap();
        cluster.start(survivor).await;
        assert!(cluster.leader().await.1 > token);
        cluster.nodes[&survivor]
            .add_learner(survivor + 1, cluster.address(survivor + 1))
            .await
            .unwrap();
        cluster.start(survivor + 1).await;
    }
    cluster.write(4, 1).await;
    cluster.verify().await;
}

#[tokio::test]
async fn recovery_keeps_entries_whose_commit_the_survivor_has_not_seen() {
    let mut cluster =
        Cluster::running(2, |options| options.election_timeout = Duration::from_secs(2)).await;
    cluster.nodes[&1].transfer_leadership(1).await.unwrap();
    cluster.write(1, 1).await;
    cluster.crash(2).await;

    let leader = cluster.nodes[&1].clone();
    let (_, last) = leader.status().last_entry;
    tokio::select! {
        result = leader.write("uncommitted") => panic!("{result:?}"),
        () = until(|| leader.status().last_entry.1 > last) => cluster.written.push("uncommitted".to_owned()),
    }
    cluster.stop(1).await;

    recover(&cluster.options[&1]).await.unwrap();
    cluster.start(1).await;
    cluster.verify().await;
}

#[tokio::test]
async fn recovery_is_rejected_while_it_would_split_the_cluster() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    cluster.verify().await;
    assert!(matches!(recover(&cluster.options[&1]).await, Err(NodeError::AlreadyRunning(_))));
    assert!(matches!(recover(&cluster.options[&4]).await, Err(NodeError::InvalidOptions(_))));
    assert!(!cluster.dir(4).exists());

    cluster.stop(1).await;
    cluster.stop(2).await;
    assert!(
        matches!(recover(&cluster.options[&1]).await, Err(NodeError::CannotRecover(text)) if text.contains("quorum"))
    );

    cluster.stop(3).await;
    recover(&cluster.options[&1]).await.unwrap();
    cluster.start(1).await;
    assert!(
        matches!(recover(&cluster.options[&2]).await, Err(NodeError::CannotRecover(text)) if text.contains("member 1"))
    );
    cluster.verify().await;
}

#[tokio::test]
async fn interrupted_recovery_is_repeated() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    cluster.verify().await;
    for id in 1..=3 {
        cluster.stop(id).await;
    }

    // The metadata was stored, but the WAL is unchanged.
    cluster.copy_dir(1, 6);
    recover(&cluster.options[&1]).await.unwrap();
    fs::copy(cluster.dir(1).join("raft-node"), cluster.dir(6).join("raft-node")).unwrap();
    fs::remove_dir_all(cluster.dir(1)).unwrap();
    cluster.copy_dir(6, 1);

    for _ in 0..2 {
        recover(&cluster.options[&1]).await.unwrap();
    }
    cluster.start(1).await;
    cluster.write(1, 1).await;
    cluster.verify().await;
}

#[tokio::test]
async fn member_whose_writes_a_rollback_has_lost_stops_and_keeps_them() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    cluster.verify().await;
    for id in [1, 2, 3] {
        cluster.stop(id).await;
    }
    cluster.copy_dir(2, 6);

    cluster.start(1).await;
    cluster.start(2).await;
    cluster.write(1, 30).await;
    let (_, token) = cluster.leader().await;
    cluster.stop(1).await;
    cluster.stop(2).await;

    // Neither 2 nor 3 can know of those writes.
    fs::remove_dir_all(cluster.dir(2)).unwrap();
    cluster.copy_dir(6, 2);
    cluster.start(2).await;
    cluster.start(3).await;
    while cluster.leader().await.1 <= token {
        cluster.nodes[&2].transfer_leadership(5 - cluster.leader().await.0).await.unwrap();
    }
    cluster.nodes[&2].write("other history").await.unwrap();

    let returned = cluster.try_start(1, |_| {}).await.unwrap();
    let Err(NodeError::Diverged(marker)) = soon(returned.stopped()).await else {
        panic!("the member has not diverged")
    };
    cluster.stop(2).await;
    cluster.stop(3).await;
    assert!(matches!(cluster.try_start(1, |_| {}).await, Err(NodeError::Diverged(_))));

    fs::remove_file(marker).unwrap();
    recover(&cluster.options[&1]).await.unwrap();
    cluster.start(1).await;
    cluster.verify().await;
}
