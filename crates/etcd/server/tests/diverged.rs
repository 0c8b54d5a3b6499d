//! A disk is reverted without any evidence, and the member that has the lost writes returns.

use crate::reverted_disk::wait_for_record;
use crate::support::Cluster;
use etcd_server::FatalError;
use health::{ClusterFacts, Kind, Severity};
use std::fs;
use std::process::Command;

const OLD: usize = 0;
const REVERTED: usize = 1;
const LAGGING: usize = 2;

/// Starts two stopped members.
async fn start_pair(cluster: &mut Cluster, pair: [usize; 2]) {
    for index in pair {
        cluster.run(index).await;
    }
    for index in pair {
        assert!(cluster.members[index].as_ref().unwrap().ready().await);
    }
}

async fn kill(cluster: &mut Cluster, members: &[usize]) {
    for &index in members {
        cluster.kill(index).await;
    }
}

#[tokio::test]
async fn member_with_lost_writes_serves_nothing_until_it_is_recovered() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    kill(&mut cluster, &[OLD, REVERTED, LAGGING]).await;
    let dir = cluster.configs[REVERTED].data_dir.clone();
    let copy = dir.with_extension("copy");
    assert!(Command::new("cp").arg("-a").args([&dir, &copy]).status().unwrap().success());

    start_pair(&mut cluster, [OLD, REVERTED]).await;
    for _ in 0..30 {
        cluster.client(OLD).put("key", "old").await.unwrap();
    }
    wait_for_record(&cluster, REVERTED, OLD).await;
    kill(&mut cluster, &[OLD, REVERTED]).await;

    fs::remove_dir_all(&dir).unwrap();
    fs::rename(&copy, &dir).unwrap();
    // This election usually has the term of the forgotten one.
    start_pair(&mut cluster, [LAGGING, REVERTED]).await;
    cluster.client(LAGGING).put("key", "new").await.unwrap();

    cluster.run(OLD).await;
    let stopped = cluster.members[OLD].take().unwrap().stopped().await;
    assert!(matches!(stopped, Err(FatalError::Diverged(_))), "{stopped:?}");

    cluster.run(OLD).await;
    assert!(
        cluster.client(OLD).get("key").await.unwrap_err().message().contains("history differs")
    );
    assert_eq!(cluster.client(LAGGING).value("key").await, "new");
    let facts: ClusterFacts =
        serde_json::from_str(&cluster.http(OLD, "/quorate/facts").await.1).unwrap();
    let problem = &health::judge(&facts).problems[0];
    assert_eq!((problem.kind, problem.severity), (Kind::HistoryDiverged, Severity::Critical));

    kill(&mut cluster, &[OLD, REVERTED, LAGGING]).await;
    cluster.configs[OLD].force_new_cluster = true;
    cluster.run(OLD).await;
    assert_eq!(cluster.client(OLD).value("key").await, "old");
}
