//! Watch compatibility with Go etcd across compactions and restarts.

use crate::support::watching::{Watching, connect, put};
use crate::support::{Cluster, Kind, peer};
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::etcdserverpb::{CompactionRequest, WatchProgressRequest, WatchResponse};

/// Collects the responses and progress notifications of watchers that start before, at and after the compact revision.
async fn compacted(kind: Kind) -> Vec<WatchResponse> {
    let cluster = Cluster::start(&[kind]);
    let member = &cluster.members[0];
    let mut kv = KvClient::new(connect(member).await);
    for value in 0..5 {
        put(&mut kv, "a", vec![b'0' + value]).await.expect("put succeeds");
    }
    kv.compact(CompactionRequest { revision: 4, physical: true }).await.expect("compaction succeeds");
    let mut told = Vec::new();
    // Future start revisions are omitted: Go etcd withholds progress from such watchers only since 3.5.22.
    for start in [3, 4, 0] {
        let mut watching = Watching::open(connect(member).await, false, ("a", "", start)).await.expect("open watch stream");
        if start == 3 || start == 4 {
            told.push(watching.next().await.expect("receive watch response"));
        }
        if start != 3 {
            watching.ask(RequestUnion::ProgressRequest(WatchProgressRequest {}));
            told.push(watching.next().await.expect("receive progress notification"));
        }
    }
    for response in &mut told {
        let header = response.header.as_mut().expect("response has a header");
        (header.cluster_id, header.member_id, header.raft_term) = (0, 0, 0);
    }
    told
}

#[tokio::test]
async fn a_watcher_from_before_a_compaction_is_told_the_same_by_both() {
    if peer("etcd-3.5.16/etcd").is_none() {
        return;
    }
    let (ours, gos) = (compacted(Kind::Quorate).await, compacted(Kind::Go).await);
    assert_eq!(ours, gos);
    assert_eq!((ours[0].canceled, ours[0].compact_revision), (true, 4));
}

#[test]
fn a_watch_survives_a_restart_of_all_members_in_which_its_member_is_long_without_a_leader() {
    use crate::support::{compare::etcdctl, load::Ongoing, peer, wait};
    let Some(program) = peer("etcdctl-3.5.16/etcdctl") else { return };
    let mut cluster = Cluster::start_with(&[Kind::Quorate; 2], &["--bcrypt-cost=4"], &[]);
    let endpoint = cluster.members[0].client.clone();
    for command in [&["user", "add", "root:secret"][..], &["auth", "enable"]] {
        assert_eq!(etcdctl(&program, &endpoint, command, "").code, Some(0));
    }
    let watch = Ongoing::start(&program, &endpoint, &["--user=root:secret", "watch", "key"]);
    let put_until_seen = |value: &str| {
        wait(&format!("the event {value}"), || {
            etcdctl(&program, &endpoint, &["--user=root:secret", "put", "key", value], "");
            watch.printed().iter().any(|line| line == value)
        });
    };
    put_until_seen("before");
    cluster.kill_all();
    cluster.members[0].spawn();
    // The outage exceeds the three election timeouts that a watch tolerates on a serving member.
    std::thread::sleep(std::time::Duration::from_secs(4));
    cluster.respawn_all();
    put_until_seen("after");
}
