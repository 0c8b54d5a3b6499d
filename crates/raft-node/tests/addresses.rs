//! New addresses for one member or for all.

use crate::cluster::{Cluster, soon, until};
use raft_node::{Cause, Error, NodeError, change_address};

fn addresses(cluster: &Cluster, id: u64) -> Vec<String> {
    cluster.nodes[&id].status().members.into_iter().map(|member| member.address).collect()
}

fn set_peer(cluster: &mut Cluster, id: u64, peer: u64, address: &str) {
    cluster.options.get_mut(&id).unwrap().peers.insert(peer, address.to_owned());
}

#[tokio::test]
async fn members_move_one_at_a_time_while_the_others_keep_their_options() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    // The lower id of two dials the link, so both directions are needed. Member 3 has an outdated
    // address of member 1.
    for (id, spare) in [(1, 5), (3, 6)] {
        let address = cluster.address(spare);
        cluster.stop(id).await;
        set_peer(&mut cluster, id, id, &address);
        assert!(matches!(cluster.try_start(id, |_| {}).await, Err(NodeError::InvalidOptions(_))));

        change_address(&cluster.options[&id]).await.unwrap();
        cluster.start(id).await;
        cluster.write(id, 1).await;
    }

    let expected: Vec<_> = (1..=3).map(|id| cluster.address(id)).collect();
    until(|| (1..=3).all(|id| addresses(&cluster, id) == expected)).await;
    cluster.stop(2).await;
    cluster.write(3, 1).await;
    cluster.start(2).await;
    cluster.verify().await;
}

#[tokio::test]
async fn all_members_move_at_once() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    let (_, token) = cluster.leader().await;
    // Two members also exchange their addresses.
    let peers = [(1, cluster.address(2)), (2, cluster.address(1)), (3, cluster.address(6))];
    for id in 1..=3 {
        cluster.stop(id).await;
    }
    for id in 1..=3 {
        cluster.options.get_mut(&id).unwrap().peers = peers.clone().into();
        change_address(&cluster.options[&id]).await.unwrap();
        change_address(&cluster.options[&id]).await.unwrap();
        cluster.start(id).await;
    }

    cluster.write(1, 1).await;
    cluster.verify().await;
    assert!(cluster.leader().await.1 > token);
}

#[tokio::test]
async fn new_member_takes_the_address_that_another_has_left() {
    let mut cluster = Cluster::running(2, |_| {}).await;
    let vacated = cluster.address(2);
    let moved = cluster.address(6);
    cluster.stop(2).await;
    set_peer(&mut cluster, 2, 2, &moved);
    change_address(&cluster.options[&2]).await.unwrap();
    cluster.start(2).await;
    cluster.write(2, 1).await;
    assert!(matches!(
        cluster.nodes[&1].add_learner(3, &moved).await,
        Err(Error::NotApplied(Cause::InvalidMember(_)))
    ));

    set_peer(&mut cluster, 3, 2, &moved);
    set_peer(&mut cluster, 3, 3, &vacated);
    cluster.add_voter(1, 3).await;
    cluster.verify().await;
    assert_eq!(addresses(&cluster, 3), [cluster.address(1), moved, vacated]);
}

#[tokio::test]
async fn directory_that_a_move_left_behind_is_superseded() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    cluster.stop(3).await;
    cluster.copy_dir(3, 6);
    let original = cluster.options[&3].clone();
    let mut copy = original.clone();
    copy.dir = cluster.dir(6);
    copy.peers.insert(3, cluster.address(6));

    cluster.start(3).await;
    assert!(matches!(change_address(&copy).await, Err(NodeError::AlreadyRunning(_))));
    cluster.stop(3).await;

    // The original has run since the copy was made.
    std::fs::remove_dir_all(cluster.dir(6)).unwrap();
    cluster.copy_dir(3, 6);
    change_address(&copy).await.unwrap();
    cluster.options.insert(3, copy);
    cluster.start(3).await;
    cluster.write(3, 1).await;

    let left_behind = cluster.try_start(3, |options| *options = original).await.unwrap();
    assert!(matches!(soon(left_behind.stopped()).await, Err(NodeError::Superseded(_))));
    cluster.verify().await;
}
