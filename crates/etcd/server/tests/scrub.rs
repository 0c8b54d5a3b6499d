//! The background scrub of a running member.

use crate::support::Cluster;
use etcd_server::FatalError;
use std::fs;
use std::os::unix::fs::FileExt;
use std::time::Duration;
use storage::repair::{Component, REPAIRS_MAX};
use tokio::time::{sleep, timeout};

const TIMEOUT: Duration = Duration::from_secs(60);

async fn start(count: usize) -> Cluster {
    Cluster::start(count, |config| config.scrub.interval = Some(Duration::from_millis(20))).await
}

async fn wait_for_text(cluster: &Cluster, path: &str, text: &str) {
    let found = async {
        while !cluster.http(0, path).await.1.contains(text) {
            sleep(Duration::from_millis(20)).await;
        }
    };
    timeout(TIMEOUT, found).await.expect(text);
}

async fn failure(cluster: &mut Cluster, index: usize) -> FatalError {
    timeout(TIMEOUT, cluster.members[index].take().unwrap().stopped()).await.unwrap().unwrap_err()
}

#[tokio::test]
async fn metadata_is_rewritten_until_the_limit_stops_the_member() {
    let mut cluster = start(1).await;
    let marker = cluster.configs[0].data_dir.join("member/quorate");
    let original = fs::read(&marker).unwrap();
    for count in 1..=REPAIRS_MAX {
        fs::remove_file(&marker).unwrap();
        wait_for_text(&cluster, "/metrics", &format!("quorate_storage_repairs_total {count}\n"))
            .await;
        assert_eq!(fs::read(&marker).unwrap(), original);
    }
    wait_for_text(&cluster, "/quorate/journal", r#""kind":"repair_finished""#).await;
    fs::remove_file(&marker).unwrap();
    assert!(matches!(failure(&mut cluster, 0).await, FatalError::Unrepaired(_)));
}

#[tokio::test]
async fn damaged_leader_starts_a_transfer_before_it_stops() {
    let mut cluster = start(3).await;
    let leader = cluster.leader().await;
    let member = cluster.configs[leader].data_dir.join("member");
    let segment =
        fs::File::options().write(true).open(member.join("wal/0000000000000001.log")).unwrap();
    segment.write_all_at(b"corrupt", 540).unwrap();
    assert!(
        matches!(failure(&mut cluster, leader).await, FatalError::Damaged(damage) if damage.component == Component::Log)
    );
    let journal = fs::read_to_string(member.join("journal")).unwrap();
    assert!(
        journal.split_once("corruption_found").unwrap().1.contains("transfer_started"),
        "{journal}"
    );
}

#[tokio::test]
async fn sole_member_keeps_a_deleted_data_file_open_and_saves_it() {
    let mut cluster = start(1).await;
    cluster.client(0).put("key", "value").await.unwrap();
    fs::remove_dir_all(cluster.configs[0].data_dir.join("member/snap/db")).unwrap();
    wait_for_text(&cluster, "/quorate/status", "the snapshot saved in").await;
    assert_eq!(cluster.client(0).value("key").await, "value");

    cluster.client(0).put("key", "last").await.unwrap();
    cluster.stop(0).await;
    let rescued = cluster.configs[0].data_dir.join("rescued.db");
    assert_eq!(etcd_migrate::snapshot_status::snapshot_status(&rescued).unwrap().revision, 3);
}
