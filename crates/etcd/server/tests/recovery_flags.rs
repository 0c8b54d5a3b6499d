//! One-time startup flags do not split a cluster when they are left in the configuration.

use crate::membership::{add_when_healthy, configure_joiner, list, until, url};
use crate::support::Cluster;
use etcd_migrate::recover::{RecoverError, inspect_last_member, recover_last_member};
use etcd_server::{ClusterState, Config, FatalError, Server, StartError};

async fn grow(cluster: &mut Cluster) {
    let new = configure_joiner(cluster);
    add_when_healthy(&cluster.client(0), &url(cluster, new)).await;
    cluster.run(new).await;
    assert!(cluster.members[new].as_ref().unwrap().ready().await);
}

#[tokio::test]
async fn recovery_is_rejected_while_quorum_is_running() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster.stop(0).await;
    let data_dir = cluster.configs[0].data_dir.clone();
    let recovered = tokio::task::spawn_blocking(move || recover_last_member(&data_dir, None).err())
        .await
        .unwrap();
    assert!(matches!(recovered, Some(RecoverError::HasQuorum(_))), "{recovered:?}");
    // The remaining peer has a quorum together with this member.
    cluster.stop(1).await;
    cluster.configs[0].force_new_cluster = true;
    cluster.run(0).await;
    assert!(cluster.members[0].as_ref().unwrap().ready().await);
    assert_eq!(list(&cluster.client(0)).await.len(), 3);
}

#[tokio::test]
async fn force_new_cluster_is_rearmed_only_by_start_without_it() {
    let mut cluster = Cluster::start(1, |config| config.force_new_cluster = true).await;
    grow(&mut cluster).await;
    cluster.kill(1).await;
    cluster.kill(0).await;
    for (has_flag, others) in [(true, 1), (true, 1), (false, 1), (true, 0)] {
        cluster.configs[0].force_new_cluster = has_flag;
        cluster.run(0).await;
        cluster.kill(0).await;
        assert_eq!(
            inspect_last_member(&cluster.configs[0].data_dir, None).unwrap().others.len(),
            others
        );
    }
}

#[tokio::test]
async fn first_member_of_grown_cluster_does_not_rebootstrap_after_data_loss() {
    let mut cluster = Cluster::start(1, |_| {}).await;
    grow(&mut cluster).await;
    grow(&mut cluster).await;
    cluster.kill(0).await;
    std::fs::remove_dir_all(cluster.configs[0].data_dir.join("member")).unwrap();
    // Startup waits three heartbeat intervals for a peer to connect.
    let heartbeat_interval = std::time::Duration::from_millis(900);
    let started = Server::start(Config { heartbeat_interval, ..cluster.configs[0].clone() }).await;
    assert!(matches!(started, Err(StartError::AlreadyBootstrapped { .. })), "{started:?}");

    // While its peers are down, the member cannot detect the existing cluster. It stops when they
    // return.
    cluster.kill(1).await;
    cluster.kill(2).await;
    for index in 0..3 {
        cluster.run(index).await;
    }
    assert!(matches!(
        cluster.members[0].as_mut().unwrap().stopped().await,
        Err(FatalError::DuplicateCluster)
    ));
}

#[tokio::test]
async fn peer_without_data_does_not_block_recovery() {
    let mut cluster = Cluster::start(2, |_| {}).await;
    cluster.kill(0).await;
    cluster.kill(1).await;
    std::fs::remove_dir_all(&cluster.configs[1].data_dir).unwrap();
    tokio::spawn(Server::start(Config {
        initial_cluster_state: ClusterState::Existing,
        ..cluster.configs[1].clone()
    }));
    until("peer did not start", async || cluster.configs[1].data_dir.exists()).await;
    cluster.configs[0].force_new_cluster = true;
    cluster.run(0).await;
    assert_eq!(list(&cluster.client(0)).await.len(), 1);
}
