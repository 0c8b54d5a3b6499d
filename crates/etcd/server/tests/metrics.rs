//! The duration, alarm and membership metrics, with the labels and buckets of etcd 3.7.

use crate::support::Cluster;
use etcd_wire::pb::etcdserverpb::watch_client::WatchClient;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::etcdserverpb::{WatchCreateRequest, WatchRequest};
use tonic::codegen::tokio_stream;

async fn assert_exported(cluster: &Cluster, samples: &[&str]) {
    let (_, text) = cluster.http(0, "/metrics").await;
    for sample in samples {
        assert!(text.lines().any(|line| line == *sample), "{sample} is not in\n{text}");
    }
}

#[tokio::test]
async fn durations_are_recorded_by_type_and_success() {
    let cluster = Cluster::start(1, |_| {}).await;
    for (path, body) in [
        ("kv/put", r#"{"key":"YQ=="}"#),
        ("kv/put", r#"{"key":"YQ==","lease":9}"#),
        ("kv/range", r#"{"key":"YQ=="}"#),
        ("kv/range", r#"{"key":"YQ==","revision":9}"#),
        ("kv/txn", "{}"),
        ("kv/txn", r#"{"success":[{"request_put":{"key":"Yg=="}}]}"#),
        ("maintenance/defragment", "{}"),
    ] {
        cluster.gateway(path, body, &[]).await;
    }
    let create = WatchCreateRequest { key: "a".into(), start_revision: 1, ..Default::default() };
    let requests = tokio_stream::once(WatchRequest {
        request_union: Some(RequestUnion::CreateRequest(create)),
    });
    let mut responses =
        WatchClient::new(cluster.client(0).channel).watch(requests).await.unwrap().into_inner();
    while responses.message().await.unwrap().unwrap().events.is_empty() {}
    let samples = [
        r#"etcd_server_request_duration_seconds_count{success="true",type="Put"} 2"#,
        r#"etcd_server_request_duration_seconds_count{success="true",type="Range"} 1"#,
        r#"etcd_server_request_duration_seconds_count{success="false",type="Range"} 1"#,
        r#"etcd_server_request_duration_seconds_count{success="true",type="ReadonlyTxn"} 1"#,
        r#"etcd_server_request_duration_seconds_count{success="true",type="Txn"} 1"#,
        r#"etcd_server_apply_duration_seconds_count{op="Put",success="true",version="v3"} 1"#,
        r#"etcd_server_apply_duration_seconds_count{op="Put",success="false",version="v3"} 1"#,
        r#"etcd_server_range_duration_seconds_count{success="true"} 1"#,
        r#"etcd_server_range_duration_seconds_bucket{le="+Inf",success="false"} 1"#,
        "etcd_debugging_server_watch_send_loop_control_stream_duration_seconds_count 1",
        "etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds_count 1",
        "etcd_disk_backend_defrag_duration_seconds_count 1",
        "etcd_disk_defrag_inflight 0",
    ];
    assert_exported(&cluster, &samples).await;
}

#[tokio::test]
async fn cleared_alarms_and_removed_members_drop_to_zero() {
    let cluster = Cluster::start(1, |_| {}).await;
    for (action, value) in [("ACTIVATE", 1), ("DEACTIVATE", 0)] {
        cluster
            .gateway(
                "maintenance/alarm",
                &format!(r#"{{"action":"{action}","memberID":171,"alarm":"NOSPACE"}}"#),
                &[],
            )
            .await;
        let sample = format!(
            r#"etcd_debugging_server_alarms{{alarm_type="NOSPACE",server_id="ab"}} {value}"#
        );
        assert_exported(&cluster, &[&sample]).await;
    }
    let learner = format!(
        r#"{{"isLearner":true,"peerURLs":["{}"]}}"#,
        crate::support::local(crate::support::free_port())
    );
    let (_, added) = cluster.gateway("cluster/member/add", &learner, &[]).await;
    let [local, remote] = [&added["header"]["member_id"], &added["member"]["ID"]]
        .map(|id| id.as_str().unwrap().parse::<u64>().unwrap());
    let sample = |value| {
        format!(r#"etcd_network_known_peers{{Local="{local:x}",Remote="{remote:x}"}} {value}"#)
    };
    assert_exported(&cluster, &[&sample(1)]).await;
    cluster.gateway("cluster/member/remove", &added["member"].to_string(), &[]).await;
    assert_exported(&cluster, &[&sample(0)]).await;
}
