//! Space freed by compaction is returned to the file system.

use crate::support::Cluster;
use etcd_wire::pb::etcdserverpb::CompactionRequest;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::os::unix::fs::MetadataExt;
use std::time::{Duration, Instant};

#[tokio::test]
async fn large_compaction_punches_holes_automatically() {
    let cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    let file = cluster.configs[0].data_dir.join("member/snap/db");
    let wait_until = async |condition: fn(u64) -> bool| {
        let (start, megabytes) = (Instant::now(), || (file.metadata().unwrap().blocks() * 512) >> 20);
        while !condition(megabytes()) {
            assert!(start.elapsed() < Duration::from_secs(60), "data file occupies {} MiB", megabytes());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    // Random hex, which a compressing file system can shrink by at most half.
    let noise: String =
        (0..62_500_u32).map(|number| format!("{:016x}", BuildHasherDefault::<DefaultHasher>::new().hash_one(number))).collect();
    for _ in 0..64 {
        client.put("key", &noise).await.unwrap();
    }
    let revision = client.put("key", "last").await.unwrap().header.unwrap().revision;
    wait_until(|megabytes| megabytes >= 30).await;
    KvClient::new(client.channel.clone()).compact(CompactionRequest { revision, physical: true }).await.unwrap();
    wait_until(|megabytes| megabytes < 15).await;
    assert_eq!(client.value("key").await, "last");
}
