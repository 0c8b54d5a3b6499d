//! A running cluster rejects peers with a divergent history and clones of its own members.

use crate::support::{Cluster, free_port, local};
use etcd_server::{Config, Server};
use etcd_wire::pb::etcdserverpb::RangeRequest;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Reads a key from one member's local state, which works without a leader.
async fn serializable_get(cluster: &Cluster, index: usize, key: &str) -> Option<String> {
    let request =
        RangeRequest { key: key.to_owned().into(), serializable: true, ..RangeRequest::default() };
    let response = KvClient::new(cluster.client(index).channel)
        .range(request)
        .await
        .expect("range request")
        .into_inner();
    response.kvs.first().map(|pair| String::from_utf8(pair.value.to_vec()).expect("valid UTF-8"))
}

/// Waits until a member's status lists `count` rejected peers, and returns the status.
async fn wait_for_rejected_peers(cluster: &Cluster, index: usize, count: usize) -> String {
    loop {
        let (_, status) = cluster.http(index, "/quorate/status").await;
        let rejected_peers = status
            .split_once("\"strangers\":[")
            .expect("status lists rejected peers")
            .1
            .split_once(']')
            .expect("end of JSON array")
            .0;
        if rejected_peers.matches("\"id\"").count() == count {
            return status;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Returns a stopped cluster that stored `key` = `old` before two of its members lost their data
/// directories.
async fn cluster_with_two_wiped_members() -> Cluster {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster.client(0).put("key", "old").await.unwrap();
    while serializable_get(&cluster, 2, "key").await.is_none() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    for index in 0..3 {
        cluster.stop(index).await;
    }
    for index in 0..2 {
        std::fs::remove_dir_all(&cluster.configs[index].data_dir).unwrap();
    }
    cluster
}

async fn assert_keeps_old_data_and_does_not_serve(cluster: &Cluster) {
    let status = cluster.client(2).status().await.unwrap();
    assert_eq!((status.leader, status.header.unwrap().revision), (0, 2));
    assert!(status.errors.concat().contains("this member is starting"), "{:?}", status.errors);
}

async fn bootstrap_wiped_members(cluster: &mut Cluster, rebootstrap: bool) {
    let [first, second] =
        [0, 1].map(|index| Config { rebootstrap, ..cluster.configs[index].clone() });
    let (first, second) = tokio::join!(Server::start(first), Server::start(second));
    for (index, member) in [first, second].into_iter().enumerate() {
        let member = cluster.members[index].insert(member.expect("bootstrap member"));
        assert!(member.ready().await);
    }
}

#[tokio::test]
async fn surviving_member_does_not_replicate_from_rebootstrapped_cluster() {
    let mut cluster = cluster_with_two_wiped_members().await;
    bootstrap_wiped_members(&mut cluster, false).await;
    cluster.client(0).put("key", "new").await.unwrap();
    cluster.run(2).await;

    let status = wait_for_rejected_peers(&cluster, 2, 2).await;
    assert!(
        status.contains("m1 (")
            && status.contains("m2 (")
            && status.contains("has a different history"),
        "{status}"
    );
    wait_for_rejected_peers(&cluster, 0, 1).await;
    cluster.client(1).put("key", "newer").await.unwrap();
    assert_keeps_old_data_and_does_not_serve(&cluster).await;
    let (code, health) = cluster.http(2, "/health").await;
    assert!(code == 503 && health.contains("has a different history"), "{code} {health}");
    assert_eq!(cluster.http(0, "/health").await.0, 200);

    // As the warning advises, the member can join once its data directory has been moved away.
    cluster.stop(2).await;
    std::fs::remove_dir_all(&cluster.configs[2].data_dir).unwrap();
    cluster.run(2).await;
    assert!(cluster.members[2].as_ref().unwrap().ready().await);
    assert_eq!(cluster.client(2).value("key").await, "newer");
    wait_for_rejected_peers(&cluster, 0, 0).await;
}

#[tokio::test]
async fn surviving_member_blocks_rebootstrap() {
    let mut cluster = cluster_with_two_wiped_members().await;
    cluster.run(2).await;
    assert!(
        timeout(Duration::from_secs(3), bootstrap_wiped_members(&mut cluster, false))
            .await
            .is_err(),
        "bootstrap should block"
    );
}

#[tokio::test]
async fn operator_can_force_rebootstrap() {
    let mut cluster = cluster_with_two_wiped_members().await;
    cluster.run(2).await;
    bootstrap_wiped_members(&mut cluster, true).await;
    cluster.client(0).put("key", "new").await.unwrap();
    cluster.client(0).put("key", "newer").await.unwrap();
    wait_for_rejected_peers(&cluster, 2, 2).await;
    assert_keeps_old_data_and_does_not_serve(&cluster).await;
}

#[tokio::test]
async fn rebootstrap_fails_if_survivor_has_no_dir_id() {
    let mut cluster = cluster_with_two_wiped_members().await;
    // Simulate an upgrade from a release without data directory ids.
    for name in ["member/births", "member/births.copy"] {
        std::fs::remove_file(cluster.configs[2].data_dir.join(name)).unwrap();
    }
    cluster.run(2).await;
    let config = Config { rebootstrap: true, ..cluster.configs[0].clone() };
    let error =
        Server::start(config).await.expect_err("bootstrap would mix two histories").to_string();
    assert!(
        error.contains("m3 is running with data")
            && error.contains("move its data directory aside first"),
        "{error}"
    );
}

#[tokio::test]
async fn initial_corrupt_check_detects_divergent_data() {
    let mut cluster = cluster_with_two_wiped_members().await;
    let dir = cluster.configs[2].data_dir.clone();
    let other = dir.with_extension("other");
    std::fs::rename(&dir, &other).unwrap();
    bootstrap_wiped_members(&mut cluster, false).await;
    cluster.client(0).put("key", "new").await.unwrap();
    cluster.run(2).await;
    assert!(cluster.members[2].as_ref().unwrap().ready().await);
    cluster.stop(2).await;
    // Keep the data directory id that the peers know, so that only the data differs.
    std::fs::copy(dir.join("member/births"), other.join("member/births")).unwrap();
    std::fs::remove_dir_all(&dir).unwrap();
    std::fs::rename(&other, &dir).unwrap();
    let config = Config { initial_corrupt_check: true, ..cluster.configs[2].clone() };
    let error = Server::start(config).await.expect_err("data is inconsistent").to_string();
    assert!(error.contains("found data inconsistency with peers"), "{error}");
}

fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_dir(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// Copies every member's data directory and returns configurations that use new ports.
fn clone_members(cluster: &Cluster) -> Vec<Config> {
    let clone_member = |config: &Config| {
        let data_dir = config.data_dir.with_extension("copy");
        copy_dir(&config.data_dir, &data_dir);
        let client = vec![local(free_port())];
        let peer = vec![local(free_port())];
        Config {
            data_dir,
            listen_peer_urls: peer,
            listen_client_urls: client.clone(),
            advertise_client_urls: client,
            ..config.clone()
        }
    };
    cluster.configs.iter().map(clone_member).collect()
}

#[tokio::test]
async fn cloned_cluster_does_not_disrupt_original() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster.client(0).put("key", "0").await.unwrap();
    for index in 0..3 {
        cluster.stop(index).await;
    }
    let copies = clone_members(&cluster);
    for index in 0..3 {
        cluster.run(index).await;
    }
    let leader = cluster.leader().await;
    let term = cluster.client(leader).status().await.unwrap().raft_term;

    let mut clones = Vec::new();
    for config in copies {
        clones.push(Server::start(config).await.expect("start clone"));
    }
    let start = Instant::now();
    for number in 1.. {
        cluster
            .client(number % 3)
            .put("key", &number.to_string())
            .await
            .expect("put is unaffected by the clones");
        if start.elapsed() > Duration::from_secs(3) {
            break;
        }
    }
    assert_eq!(
        cluster.client(leader).status().await.unwrap().raft_term,
        term,
        "unexpected election"
    );
    let status = wait_for_rejected_peers(&cluster, leader, 2).await;
    assert!(
        status.contains("another process claims to be m")
            && status.contains("listening on http://127.0.0.1:"),
        "{status}"
    );

    // A clone may replace a member that is down, as in Go etcd. The original takes its place back
    // when it restarts.
    let down = (leader + 1) % 3;
    cluster.kill(down).await;
    assert!(timeout(Duration::from_secs(30), clones[down].ready()).await.expect("clone joins"));
    cluster.run(down).await;
    assert!(
        timeout(Duration::from_secs(30), cluster.members[down].as_ref().unwrap().ready())
            .await
            .expect("original member rejoins")
    );
    for copy in clones {
        copy.kill().await;
    }
}

#[tokio::test]
async fn member_that_cannot_be_dialed_restores_the_quorum() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster.client(0).put("key", "before").await.unwrap();
    for index in [1, 2] {
        cluster.kill(index).await;
    }

    cluster.configs[1].listen_peer_urls = vec![local(free_port())];
    cluster.run(1).await;
    assert!(
        timeout(Duration::from_secs(30), cluster.members[1].as_ref().unwrap().ready())
            .await
            .expect("moved member joins")
    );
    assert_eq!(cluster.client(1).value("key").await, "before");
}

#[tokio::test]
async fn initial_cluster_mismatch_is_reported_by_both_sides() {
    let mut cluster = Cluster::unstarted(3, |_| {});
    cluster.configs[0].initial_cluster[2].peer_urls = vec![local(free_port())];
    let starting: Vec<_> =
        cluster.configs.iter().map(|config| tokio::spawn(Server::start(config.clone()))).collect();
    for (index, member) in starting.into_iter().enumerate() {
        cluster.members[index] = Some(member.await.unwrap().expect("bootstrap member"));
    }
    let ids = [0, 1].map(|index| {
        format!("cluster {:x}", cluster.members[index].as_ref().unwrap().cluster_id())
    });
    assert_ne!(ids[0], ids[1]);
    // m1 rejects both m2 and m3, which connects although it is not in m1's membership. m2 and m3
    // each reject only m1.
    for (index, rejected_peers) in [(0, 2), (1, 1), (2, 1)] {
        let status = wait_for_rejected_peers(&cluster, index, rejected_peers).await;
        assert!(
            ids.iter().all(|id| status.contains(id)) && status.contains("--initial-cluster"),
            "{status}"
        );
    }
    let (code, health) = cluster.http(0, "/health").await;
    assert!(code == 503 && ids.iter().all(|id| health.contains(id)), "{code} {health}");
}
