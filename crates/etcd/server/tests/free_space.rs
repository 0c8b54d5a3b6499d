//! Space freed by compaction is returned to the file system.

use crate::support::Cluster;
use etcd_wire::pb::etcdserverpb::CompactionRequest;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use std::time::{Duration, Instant};

#[tokio::test]
async fn compaction_returns_space_automatically() {
    space_is_released(30, async |_| {}).await;
}

#[tokio::test]
async fn restart_releases_space_of_earlier_compaction() {
    space_is_released(30, async |cluster| {
        cluster.stop(0).await;
        cluster.run(0).await;
        cluster.leader().await;
    })
    .await;
}

async fn space_is_released(
    written_megabytes: u64,
    after_compaction: impl AsyncFnOnce(&mut Cluster),
) {
    let mut cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    let file = cluster.configs[0].data_dir.join("member/snap/db");
    let wait_until = async |condition: &dyn Fn(u64) -> bool| {
        let start = Instant::now();
        let megabytes = || {
            let sizes = file.read_dir().unwrap().filter_map(|entry| entry.ok()?.metadata().ok());
            sizes.map(|metadata| metadata.len()).sum::<u64>() >> 20
        };
        while !condition(megabytes()) {
            assert!(
                start.elapsed() < Duration::from_secs(60),
                "data file occupies {} MiB",
                megabytes()
            );
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    let value = "v".repeat(1_000_000);
    for _ in 0..written_megabytes {
        client.put("key", &value).await.unwrap();
    }
    let revision = client.put("key", "last").await.unwrap().header.unwrap().revision;
    wait_until(&|megabytes| megabytes >= written_megabytes * 2 / 5).await;
    KvClient::new(client.channel.clone())
        .compact(CompactionRequest { revision, physical: true })
        .await
        .unwrap();
    after_compaction(&mut cluster).await;
    wait_until(&|megabytes| megabytes < written_megabytes / 4).await;
    assert_eq!(cluster.client(0).value("key").await, "last");
}
