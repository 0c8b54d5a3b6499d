//! A running cluster rejects peers with a divergent history and clones of its own members.

use crate::support::{Cluster, free_port, local};
use etcd_server::{Config, Server};
use etcd_wire::pb::etcdserverpb::RangeRequest;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use std::path::Path;
use std::time::Duration;
use tokio::time::{Instant, timeout};

/// Reads a key from one member's local state, which works without a leader.
async fn here(cluster: &Cluster, index: usize, key: &str) -> Option<String> {
    let request = RangeRequest { key: key.to_owned().into(), serializable: true, ..RangeRequest::default() };
    let answer = KvClient::new(cluster.client(index).channel).range(request).await.expect("range request").into_inner();
    answer.kvs.first().map(|pair| String::from_utf8(pair.value.to_vec()).expect("valid UTF-8"))
}

/// Waits until a member's status lists `count` rejected peers, and returns the status.
async fn status_with_strangers(cluster: &Cluster, index: usize, count: usize) -> String {
    loop {
        let (_, status) = cluster.http(index, "/quorate/status").await;
        let strangers = status.split_once("\"strangers\":[").expect("status lists rejected peers").1.split_once(']').expect("end of JSON array").0;
        if strangers.matches("\"id\"").count() == count {
            return status;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

/// Returns a stopped cluster that stored `key` = `old` before two of its members lost their data directories.
async fn with_two_new_disks() -> Cluster {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster.client(0).put("key", "old").await.unwrap();
    while here(&cluster, 2, "key").await.is_none() {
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

async fn found_by_two(cluster: &mut Cluster, found_anew: bool) {
    let [first, second] = [0, 1].map(|index| Config { found_anew, ..cluster.configs[index].clone() });
    let (first, second) = tokio::join!(Server::start(first), Server::start(second));
    for (index, member) in [first, second].into_iter().enumerate() {
        let member = cluster.members[index].insert(member.expect("bootstrap member"));
        assert!(member.ready().await);
    }
}

#[tokio::test]
async fn who_kept_its_data_takes_nothing_from_a_cluster_that_was_founded_anew() {
    let mut cluster = with_two_new_disks().await;
    found_by_two(&mut cluster, false).await;
    cluster.client(0).put("key", "new").await.unwrap();
    cluster.run(2).await;

    let status = status_with_strangers(&cluster, 2, 2).await;
    assert!(status.contains("m1 (") && status.contains("m2 (") && status.contains("another history"), "{status}");
    status_with_strangers(&cluster, 0, 1).await;
    cluster.client(1).put("key", "newer").await.unwrap();
    assert_keeps_old_data_and_does_not_serve(&cluster).await;
    let (code, health) = cluster.http(2, "/health").await;
    assert!(code == 503 && health.contains("another history"), "{code} {health}");
    assert_eq!(cluster.http(0, "/health").await.0, 200);

    // As the warning advises, the member can join once its data directory has been moved away.
    cluster.stop(2).await;
    std::fs::remove_dir_all(&cluster.configs[2].data_dir).unwrap();
    cluster.run(2).await;
    assert!(cluster.members[2].as_ref().unwrap().ready().await);
    assert_eq!(cluster.client(2).value("key").await, "newer");
    status_with_strangers(&cluster, 0, 0).await;
}

#[tokio::test]
async fn a_cluster_is_not_founded_anew_beside_a_member_that_is_back_with_its_data() {
    let mut cluster = with_two_new_disks().await;
    cluster.run(2).await;
    assert!(timeout(Duration::from_secs(3), found_by_two(&mut cluster, false)).await.is_err(), "bootstrap should block");
}

#[tokio::test]
async fn an_operator_may_found_a_cluster_anew_all_the_same() {
    let mut cluster = with_two_new_disks().await;
    cluster.run(2).await;
    found_by_two(&mut cluster, true).await;
    cluster.client(0).put("key", "new").await.unwrap();
    cluster.client(0).put("key", "newer").await.unwrap();
    status_with_strangers(&cluster, 2, 2).await;
    assert_keeps_old_data_and_does_not_serve(&cluster).await;
}

#[tokio::test]
async fn no_cluster_is_founded_anew_beside_data_that_could_not_tell_it_from_their_own() {
    let mut cluster = with_two_new_disks().await;
    // Simulate an upgrade from a release without data directory ids.
    std::fs::remove_file(cluster.configs[2].data_dir.join("member/births")).unwrap();
    cluster.run(2).await;
    let config = Config { found_anew: true, ..cluster.configs[0].clone() };
    let refused = Server::start(config).await.expect_err("bootstrap would mix two histories").to_string();
    assert!(refused.contains("m3 is back with data") && refused.contains("put its folder aside first"), "{refused}");
}

#[tokio::test]
async fn a_member_with_other_data_than_the_others_finds_that_out_before_it_serves() {
    let mut cluster = with_two_new_disks().await;
    let folder = cluster.configs[2].data_dir.clone();
    let other = folder.with_extension("other");
    std::fs::rename(&folder, &other).unwrap();
    found_by_two(&mut cluster, false).await;
    cluster.client(0).put("key", "new").await.unwrap();
    cluster.run(2).await;
    assert!(cluster.members[2].as_ref().unwrap().ready().await);
    cluster.stop(2).await;
    // Keep the data directory id that the peers know, so that only the data differs.
    std::fs::copy(folder.join("member/births"), other.join("member/births")).unwrap();
    std::fs::remove_dir_all(&folder).unwrap();
    std::fs::rename(&other, &folder).unwrap();
    let config = Config { initial_corrupt_check: true, ..cluster.configs[2].clone() };
    let refused = Server::start(config).await.expect_err("data is inconsistent").to_string();
    assert!(refused.contains("found data inconsistency with peers"), "{refused}");
}

fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// Copies every member's data directory and returns configurations that use new ports.
fn copies(cluster: &Cluster) -> Vec<Config> {
    let elsewhere = |config: &Config| {
        let data_dir = config.data_dir.with_extension("copy");
        copy(&config.data_dir, &data_dir);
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
    cluster.configs.iter().map(elsewhere).collect()
}

#[tokio::test]
async fn a_copy_of_a_cluster_leaves_it_alone() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster.client(0).put("key", "0").await.unwrap();
    for index in 0..3 {
        cluster.stop(index).await;
    }
    let copies = copies(&cluster);
    for index in 0..3 {
        cluster.run(index).await;
    }
    let leader = cluster.leader().await;
    let term = cluster.client(leader).status().await.unwrap().raft_term;

    let mut rehearsal = Vec::new();
    for config in copies {
        rehearsal.push(Server::start(config).await.expect("start clone"));
    }
    let began = Instant::now();
    let mut slowest = Duration::ZERO;
    for number in 1.. {
        let asked = Instant::now();
        cluster.client(number % 3).put("key", &number.to_string()).await.expect("put is unaffected by the clones");
        slowest = slowest.max(asked.elapsed());
        if began.elapsed() > Duration::from_secs(3) {
            break;
        }
    }
    assert!(slowest < Duration::from_secs(1), "slowest put took {slowest:?}");
    assert_eq!(cluster.client(leader).status().await.unwrap().raft_term, term, "unexpected election");
    let status = status_with_strangers(&cluster, leader, 2).await;
    assert!(status.contains("another process calls itself m") && status.contains("listening on http://127.0.0.1:"), "{status}");

    // A clone cannot replace a member that is down, and the original is accepted when it restarts.
    let down = (leader + 1) % 3;
    cluster.kill(down).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    let (_, metrics) = cluster.http(leader, "/metrics").await;
    let peers = metrics.lines().filter(|line| line.starts_with("etcd_network_active_peers{") && line.ends_with(" 1")).count();
    assert_eq!(peers, 1, "{metrics}");
    cluster.run(down).await;
    assert!(timeout(Duration::from_secs(5), cluster.members[down].as_ref().unwrap().ready()).await.expect("original member rejoins"));
    for copy in rehearsal {
        copy.kill().await;
    }
}

#[tokio::test]
async fn one_wrong_port_in_one_list_of_members_is_told_by_both_sides() {
    let mut cluster = Cluster::planned(3, |_| {});
    cluster.configs[0].initial_cluster[2].peer_urls = vec![local(free_port())];
    let starting: Vec<_> = cluster.configs.iter().map(|config| tokio::spawn(Server::start(config.clone()))).collect();
    for (index, member) in starting.into_iter().enumerate() {
        cluster.members[index] = Some(member.await.unwrap().expect("bootstrap member"));
    }
    let ids = [0, 1].map(|index| format!("cluster {:x}", cluster.members[index].as_ref().unwrap().cluster_id()));
    assert_ne!(ids[0], ids[1]);
    // m1 rejects both m2 and m3, which connects although it is not in m1's membership. m2 and m3 each reject only m1.
    for (index, strangers) in [(0, 2), (1, 1), (2, 1)] {
        let status = status_with_strangers(&cluster, index, strangers).await;
        assert!(ids.iter().all(|id| status.contains(id)) && status.contains("--initial-cluster"), "{status}");
    }
    let (code, health) = cluster.http(0, "/health").await;
    assert!(code == 503 && ids.iter().all(|id| health.contains(id)), "{code} {health}");
}
