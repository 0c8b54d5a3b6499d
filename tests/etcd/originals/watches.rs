//! Watch compatibility with Go etcd across compactions and restarts.

use crate::support::watching::{WatchStream, connect, put};
use crate::support::{Cluster, Kind, peer};
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::etcdserverpb::{CompactionRequest, WatchProgressRequest, WatchResponse};

/// Collects the responses and progress notifications of watchers that start before, at and after
/// the compact revision.
async fn watch_after_compaction(kind: Kind) -> Vec<WatchResponse> {
    let cluster = Cluster::start(&[kind]);
    let member = &cluster.members[0];
    let mut kv = KvClient::new(connect(member).await);
    for value in 0..5 {
        put(&mut kv, "a", vec![b'0' + value]).await.expect("put succeeds");
    }
    kv.compact(CompactionRequest { revision: 4, physical: true })
        .await
        .expect("compaction succeeds");
    let mut responses = Vec::new();
    // Future start revisions are omitted: Go etcd withholds progress from such watchers only since
    // 3.5.22.
    for start in [3, 4, 0] {
        let mut watch = WatchStream::open(connect(member).await, false, ("a", "", start))
            .await
            .expect("open watch stream");
        if start == 3 || start == 4 {
            responses.push(watch.next().await.expect("receive watch response"));
        }
        if start != 3 {
            watch.send(RequestUnion::ProgressRequest(WatchProgressRequest {}));
            responses.push(watch.next().await.expect("receive progress notification"));
        }
    }
    for response in &mut responses {
        let header = response.header.as_mut().expect("response has a header");
        header.cluster_id = 0;
        header.member_id = 0;
        header.raft_term = 0;
    }
    responses
}

#[tokio::test]
async fn compacted_watch_responses_match_go_etcd() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let ours = watch_after_compaction(Kind::Quorate).await;
    let theirs = watch_after_compaction(Kind::Go).await;
    assert_eq!(ours, theirs);
    assert_eq!((ours[0].canceled, ours[0].compact_revision), (true, 4));
}

#[test]
fn watch_survives_restart_with_long_leaderless_period() {
    use crate::support::{compare::etcdctl, load::BackgroundEtcdctl, peer, wait};
    let Some(program) = peer("etcdctl-3.5.16/etcdctl") else { return };
    let mut cluster = Cluster::start_with(&[Kind::Quorate; 2], &["--bcrypt-cost=4"], &[]);
    let endpoint = cluster.members[0].client.clone();
    for command in [&["user", "add", "root:secret"][..], &["auth", "enable"]] {
        assert_eq!(etcdctl(&program, &endpoint, command, "").code, Some(0));
    }
    let watch =
        BackgroundEtcdctl::start(&program, &endpoint, &["--user=root:secret", "watch", "key"]);
    let put_until_seen = |value: &str| {
        wait(&format!("the event {value}"), || {
            etcdctl(&program, &endpoint, &["--user=root:secret", "put", "key", value], "");
            watch.output().iter().any(|line| line == value)
        });
    };
    put_until_seen("before");
    cluster.kill_all();
    cluster.members[0].spawn();
    // The outage exceeds the five election timeouts that a watch tolerates on a serving member.
    std::thread::sleep(std::time::Duration::from_secs(6));
    cluster.respawn_all();
    put_until_seen("after");
}
