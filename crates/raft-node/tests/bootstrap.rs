//! Initial members with empty directories, beside one that is silent.

use crate::cluster::{Cluster, soon, until};
use raft_node::NodeError;
use std::fs;
use std::net::TcpListener;

/// The kernel still accepts the connections of a paused process.
fn pause(cluster: &Cluster, id: u64) -> TcpListener {
    TcpListener::bind(cluster.address(id)).unwrap()
}

async fn resume(paused: TcpListener, target: String) {
    paused.set_nonblocking(true).unwrap();
    let listener = tokio::net::TcpListener::from_std(paused).unwrap();
    while let Ok((mut caller, _)) = listener.accept().await {
        let mut member = tokio::net::TcpStream::connect(&target).await.unwrap();
        tokio::spawn(async move { tokio::io::copy_bidirectional(&mut caller, &mut member).await });
    }
}

async fn start_two(cluster: &mut Cluster) {
    let (one, two) = tokio::join!(cluster.try_start(1, |_| {}), cluster.try_start(2, |_| {}));
    cluster.nodes.extend([(1, one.unwrap()), (2, two.unwrap())]);
}

#[tokio::test]
async fn wiped_founders_wait_for_a_paused_survivor_and_then_stop() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    cluster.verify().await;
    let (_, token) = cluster.leader().await;
    for id in 1..=3 {
        cluster.stop(id).await;
    }
    let paused = pause(&cluster, 3);
    [1, 2].into_iter().for_each(|id| fs::remove_dir_all(cluster.dir(id)).unwrap());

    start_two(&mut cluster).await;
    let is_waiting = |id| {
        cluster.reports(id, "waits for member 3") && cluster.journal(id).contains("force_bootstrap")
    };
    until(|| is_waiting(1) && is_waiting(2) || cluster.nodes[&1].status().term > 0).await;
    assert!(cluster.nodes.values().all(|node| node.status().term == 0));

    // A port that closes for a moment would look like a member that has never started.
    let behind_proxy = cluster.address(6);
    cluster.options.get_mut(&3).unwrap().listen = Some(behind_proxy.parse().unwrap());
    cluster.start(3).await;
    let proxy = tokio::spawn(resume(paused, behind_proxy));
    for id in [1, 2] {
        assert!(matches!(
            soon(cluster.nodes.remove(&id).unwrap().stopped()).await,
            Err(NodeError::DataLost(_))
        ));
    }

    proxy.abort();
    cluster.stop(3).await;
    raft_node::recover(&cluster.options[&3]).await.unwrap();
    cluster.start(3).await;
    cluster.verify().await;
    assert!(cluster.leader().await.1 > token);
}

#[tokio::test]
async fn wiped_founders_beside_a_stopped_survivor_continue_above_its_tokens() {
    let mut cluster = Cluster::running(3, |_| {}).await;
    let (_, token) = cluster.leader().await;
    for id in 1..=3 {
        cluster.stop(id).await;
    }
    [1, 2].into_iter().for_each(|id| fs::remove_dir_all(cluster.dir(id)).unwrap());

    start_two(&mut cluster).await;
    assert!((token + 1000..1 << 53).contains(&cluster.leader().await.1));
}

#[tokio::test]
async fn one_member_can_force_a_bootstrap_beside_a_silent_one() {
    let mut cluster = Cluster::plan(3, |options| options.force_bootstrap = options.id == 2);
    let _silent = pause(&cluster, 3);
    start_two(&mut cluster).await;
    cluster.write(1, 1).await;
}

#[tokio::test]
async fn late_founder_joins_a_bootstrapped_member_although_another_is_silent() {
    let mut cluster = Cluster::plan(3, |_| {});
    start_two(&mut cluster).await;
    cluster.write(1, 1).await;
    cluster.verify().await;
    cluster.stop(2).await;

    let _silent = pause(&cluster, 2);
    cluster.start(3).await;
    cluster.write(3, 1).await;
    cluster.verify().await;
}
