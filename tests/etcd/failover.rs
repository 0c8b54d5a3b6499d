//! Leader failover as seen by clients of the surviving members. `quorate bench failover` measures
//! the latency; these tests check only the mechanism, with margins wide enough for slow machines.

use crate::support::{Cluster, Kind, count, quorate_binary, signal};
use etcd_wire::pb::etcdserverpb::cluster_client::ClusterClient;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::{MemberPromoteRequest, PutRequest};
use rustix::process::Signal;
use serde_json::Value;
use std::process::Command;
use tonic::transport::Channel;

fn measure(kills: u32, extra_args: &[&str]) -> Value {
    let mut command = Command::new(quorate_binary());
    command.args(["bench", "failover", "--json", "--kills", &kills.to_string()]).args(extra_args);
    let output = command.output().expect("run quorate");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{stderr}");
    eprintln!("{stderr}");
    serde_json::from_slice(&output.stdout).expect("valid JSON")
}

fn milliseconds(report: &Value, metric: &str, statistic: &str) -> u64 {
    report[metric][statistic].as_u64().unwrap_or_else(|| panic!("{report}"))
}

#[test]
fn killed_leader_is_replaced_before_election_timeout() {
    // With a 20 s election timeout, any wait for it shows in the results.
    let report = measure(count("QUORATE_KILLS", 5), &["--election-timeout=20000"]);
    assert!(milliseconds(&report, "first_ack_ms", "max") < 20_000, "{report}");
    assert!(milliseconds(&report, "longest_wait_ms", "max") < 20_000, "{report}");
}

#[test]
fn hung_leader_is_replaced_after_lease_expires() {
    let report = measure(3, &["--hang"]);
    // The connection stays open, so only a timeout can detect the hang.
    assert!(milliseconds(&report, "first_ack_ms", "min") >= 900, "{report}");
}

#[tokio::test]
async fn put_forwarded_to_silent_leader_is_applied_once_by_its_successor() {
    let cluster = Cluster::start(&[Kind::Quorate; 3]);
    let leader = cluster.leader();
    let follower =
        Channel::from_shared(cluster.members[(leader + 1) % 3].client.clone()).expect("valid URL");
    let mut client = KvClient::new(follower.connect().await.expect("connect"));
    let put = PutRequest { key: "key".into(), prev_kv: true, ..PutRequest::default() };
    signal(cluster.members[leader].pid(), Signal::STOP);
    client.put(put.clone()).await.expect("the put is submitted again");
    signal(cluster.members[leader].pid(), Signal::CONT);
    cluster.wait_healthy();
    let previous = client.put(put).await.expect("put").into_inner().prev_kv;
    assert_eq!(previous.map(|kv| kv.version), Some(1));
}

#[tokio::test]
async fn promotion_forwarded_to_silent_leader_is_answered_by_its_successor() {
    let cluster = Cluster::start(&[Kind::Quorate; 3]);
    let leader = cluster.leader();
    let follower =
        Channel::from_shared(cluster.members[(leader + 1) % 3].client.clone()).expect("valid URL");
    let mut client = ClusterClient::new(follower.connect().await.expect("connect"));
    signal(cluster.members[leader].pid(), Signal::STOP);
    // Only a leader gives this answer. Waiting for the old one ends in a timeout.
    let error = client
        .member_promote(MemberPromoteRequest { id: 1 })
        .await
        .expect_err("there is no such member");
    assert_eq!(error.message(), "etcdserver: member not found");
}
