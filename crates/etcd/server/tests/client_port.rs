//! The client port: gRPC status codes, etcd's error messages, and the plain HTTP endpoints.

use crate::support::Cluster;
use etcd_wire::pb::etcdserverpb::auth_client::AuthClient;
use etcd_wire::pb::etcdserverpb::cluster_client::ClusterClient;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_wire::pb::etcdserverpb::watch_client::WatchClient;
use etcd_wire::pb::etcdserverpb::{
    AuthStatusRequest, CompactionRequest, DeleteRangeRequest, LeaseLeasesRequest,
    MemberListRequest, MoveLeaderRequest, PutRequest, RangeRequest, RequestOp, StatusRequest,
    StatusResponse, TxnRequest, WatchRequest, request_op,
};
use etcd_wire::pb::health::HealthCheckRequest;
use etcd_wire::pb::health::health_check_response::ServingStatus;
use etcd_wire::pb::health::health_client::HealthClient;
use etcd_wire::pb::v3electionpb::LeaderRequest;
use etcd_wire::pb::v3electionpb::election_client::ElectionClient;
use etcd_wire::pb::v3lockpb::UnlockRequest;
use etcd_wire::pb::v3lockpb::lock_client::LockClient;
use futures_util::stream::{self, StreamExt};
use std::time::Duration;
use tokio::time::timeout;
use tonic::codec::CompressionEncoding;
use tonic::{Code, Request, Status};

fn error_of(result: Result<impl Sized, Status>) -> (Code, String) {
    let status = result.err().expect("request should fail");
    (status.code(), status.message().to_owned())
}

async fn get(cluster: &Cluster, path: &str) -> (u16, String) {
    cluster.http(0, path).await
}

#[tokio::test]
async fn error_messages_match_etcd() {
    let cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    let mut kv = KvClient::new(client.channel.clone());
    let rejection = |code, text: &str| (code, format!("etcdserver: {text}"));

    assert_eq!(
        error_of(client.put("", "x").await),
        rejection(Code::InvalidArgument, "key is not provided")
    );
    assert_eq!(
        error_of(client.get("").await),
        rejection(Code::InvalidArgument, "key is not provided")
    );
    let empty = DeleteRangeRequest::default();
    assert_eq!(
        error_of(kv.delete_range(empty).await),
        rejection(Code::InvalidArgument, "key is not provided")
    );
    let large = "x".repeat(1_600_000);
    assert_eq!(
        error_of(client.put("a", &large).await),
        rejection(Code::InvalidArgument, "request is too large")
    );
    let larger = "x".repeat(3_000_000);
    let rejected = error_of(client.put("a", &larger).await);
    assert_eq!(
        rejected,
        (
            Code::ResourceExhausted,
            "grpc: received message larger than max (3000008 vs. 2097152)".to_owned()
        )
    );
    let future = RangeRequest { key: "a".into(), revision: 9, ..RangeRequest::default() };
    let text = "mvcc: required revision is a future revision";
    assert_eq!(error_of(kv.range(future).await), rejection(Code::OutOfRange, text));
    let compaction = CompactionRequest { revision: 9, ..CompactionRequest::default() };
    assert_eq!(error_of(kv.compact(compaction).await), rejection(Code::OutOfRange, text));
    let put = |key: &str| {
        let put = PutRequest { key: key.to_owned().into(), ..PutRequest::default() };
        RequestOp { request: Some(request_op::Request::RequestPut(put)) }
    };
    let twice = TxnRequest { success: vec![put("a"), put("a")], ..TxnRequest::default() };
    assert_eq!(
        error_of(kv.txn(twice).await),
        rejection(Code::InvalidArgument, "duplicate key given in txn request")
    );
    let many = TxnRequest {
        success: (0..129).map(|number| put(&number.to_string())).collect(),
        ..TxnRequest::default()
    };
    assert_eq!(
        error_of(kv.txn(many).await),
        rejection(Code::InvalidArgument, "too many operations in txn request")
    );
}

#[tokio::test]
async fn unknown_method_error_names_the_method() {
    let cluster = Cluster::start(1, |_| {}).await;
    for (path, text) in [
        ("/etcdserverpb.KV/Nope", "unknown method Nope for service etcdserverpb.KV"),
        ("/etcdserverpb.Nope/X", "unknown service etcdserverpb.Nope"),
        ("/a/b/c", "unknown service a/b"),
    ] {
        let mut client = tonic::client::Grpc::new(cluster.client(0).channel);
        client.ready().await.unwrap();
        let codec = tonic_prost::ProstCodec::<RangeRequest, RangeRequest>::default();
        let response =
            client.unary(Request::new(RangeRequest::default()), path.parse().unwrap(), codec).await;
        assert_eq!(error_of(response), (Code::Unimplemented, text.to_owned()));
    }
}

#[tokio::test]
async fn unary_request_is_served_without_end_stream() {
    let cluster = Cluster::start(1, |_| {}).await;
    let mut client = tonic::client::Grpc::new(cluster.client(0).channel);
    client.ready().await.unwrap();
    let requests = stream::once(async { StatusRequest::default() }).chain(stream::pending());
    let codec = tonic_prost::ProstCodec::<StatusRequest, StatusResponse>::default();
    let path = "/etcdserverpb.Maintenance/Status".parse().unwrap();
    let responses =
        timeout(Duration::from_secs(20), client.streaming(Request::new(requests), path, codec))
            .await
            .unwrap();
    let response = responses.unwrap().into_inner().message().await.unwrap().unwrap();
    assert_eq!(response.version, etcd_wire::version::SERVER);
}

#[tokio::test]
async fn requests_may_be_compressed() {
    let cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    let mut kv = KvClient::new(client.channel.clone()).send_compressed(CompressionEncoding::Gzip);
    let put = PutRequest {
        key: "a".into(),
        value: "x".repeat(1_000_000).into(),
        ..PutRequest::default()
    };
    kv.put(put.clone()).await.unwrap();
    assert_eq!(client.value("a").await.len(), 1_000_000);
    // Every service accepts gzip. A request may fail for other reasons, but not with Unimplemented.
    let channel = || client.channel.clone();
    macro_rules! compressed {
        ($client:ident, $call:ident, $request:expr) => {
            let response = $client::new(channel())
                .send_compressed(CompressionEncoding::Gzip)
                .$call($request)
                .await;
            assert!(
                response.err().is_none_or(|status| status.code() != Code::Unimplemented),
                stringify!($client)
            );
        };
    }
    compressed!(ClusterClient, member_list, MemberListRequest::default());
    compressed!(MaintenanceClient, status, StatusRequest::default());
    compressed!(LeaseClient, lease_leases, LeaseLeasesRequest::default());
    compressed!(AuthClient, auth_status, AuthStatusRequest::default());
    compressed!(WatchClient, watch, futures_util::stream::iter([WatchRequest::default()]));
    compressed!(LockClient, unlock, UnlockRequest::default());
    compressed!(ElectionClient, leader, LeaderRequest::default());
    compressed!(HealthClient, check, HealthCheckRequest::default());
    // The size limit applies after decompression.
    let rejected = kv.put(PutRequest { value: vec![7; 100_000_000].into(), ..put }).await;
    let message =
        "grpc: received message after decompression larger than max (2097153 vs. 2097152)";
    assert_eq!(error_of(rejected), (Code::ResourceExhausted, message.to_owned()));
    assert_eq!(client.value("a").await.len(), 1_000_000);
}

#[tokio::test]
async fn health_service_reports_only_overall_status() {
    let cluster = Cluster::start(1, |_| {}).await;
    let mut health = HealthClient::new(cluster.client(0).channel);
    let request_for = |service: &str| HealthCheckRequest { service: service.to_owned() };
    let serving = i32::from(ServingStatus::Serving);
    assert_eq!(health.check(request_for("")).await.unwrap().into_inner().status, serving);
    assert_eq!(
        error_of(health.check(request_for("etcdserverpb.KV")).await),
        (Code::NotFound, "unknown service".to_owned())
    );
    // The stream stays open indefinitely, waiting for a status change.
    let first = async |service: &str| {
        let mut states = health.clone().watch(request_for(service)).await.unwrap().into_inner();
        let first = states.message().await.unwrap().unwrap().status;
        assert!(
            timeout(Duration::from_millis(100), states.message()).await.is_err(),
            "stream must stay open"
        );
        first
    };
    assert_eq!(first("").await, serving);
    assert_eq!(first("etcdserverpb.KV").await, i32::from(ServingStatus::ServiceUnknown));
}

#[tokio::test]
async fn header_has_ids_revision_and_term() {
    let cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    client.put("a", "1").await.unwrap();
    let header = client.get("a").await.unwrap().header.unwrap();
    let member = cluster.members[0].as_ref().unwrap();
    assert_eq!((header.cluster_id, header.member_id), (member.cluster_id(), member.id()));
    assert_eq!((header.revision, header.raft_term), (2, 2));

    let list = ClusterClient::new(client.channel.clone())
        .member_list(MemberListRequest { linearizable: true })
        .await
        .unwrap();
    let list = list.into_inner();
    assert_eq!(list.header.unwrap().revision, 0, "MemberList header must have no revision");
    assert_eq!(list.members[0].name, "m1");
    assert_eq!(list.members[0].client_ur_ls, [format!("http://{}", cluster.address(0))]);
}

#[tokio::test]
async fn only_leader_can_transfer_leadership() {
    let cluster = Cluster::start(3, |_| {}).await;
    let leader = cluster.leader().await;
    let follower = (leader + 1) % 3;
    let target_id = cluster.members[follower].as_ref().unwrap().id();
    let move_leader = |index: usize, target_id| {
        let mut maintenance = MaintenanceClient::new(cluster.client(index).channel);
        async move { maintenance.move_leader(MoveLeaderRequest { target_id }).await }
    };
    let rejection = (Code::FailedPrecondition, "etcdserver: not leader".to_owned());
    assert_eq!(error_of(move_leader(follower, target_id).await), rejection);
    let rejection = (Code::FailedPrecondition, "etcdserver: bad leader transferee".to_owned());
    assert_eq!(error_of(move_leader(leader, 7).await), rejection);
    move_leader(leader, target_id).await.unwrap();
    assert_eq!(cluster.leader().await, follower);
}

#[tokio::test]
async fn leaderless_member_reports_no_leader() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster.kill(1).await;
    cluster.kill(2).await;
    while cluster.client(0).status().await.unwrap().leader != 0 {
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    let mut request = Request::new(RangeRequest { key: "a".into(), ..RangeRequest::default() });
    request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    let rejection = (Code::Unavailable, "etcdserver: no leader".to_owned());
    let mut kv = KvClient::new(cluster.client(0).channel);
    assert_eq!(error_of(kv.range(request).await), rejection);
    let mut request = Request::new(HealthCheckRequest::default());
    request.metadata_mut().insert("hasleader", "true".parse().unwrap());
    assert_eq!(
        error_of(HealthClient::new(cluster.client(0).channel).check(request).await),
        rejection
    );

    let serializable =
        RangeRequest { key: "a".into(), serializable: true, ..RangeRequest::default() };
    assert_eq!(
        kv.range(serializable).await.unwrap().into_inner().count,
        0,
        "serializable reads need no leader"
    );
    assert_eq!(cluster.client(0).status().await.unwrap().errors, ["etcdserver: no leader"]);
    let health = (503, "{\"health\":\"false\",\"reason\":\"RAFT NO LEADER\"}\n".to_owned());
    assert_eq!(get(&cluster, "/health").await, health);
    assert_eq!(
        get(&cluster, "/health?serializable=true").await,
        (200, "{\"health\":\"true\",\"reason\":\"\"}".to_owned())
    );
    assert_eq!(get(&cluster, "/livez").await, (200, "ok\n".to_owned()));
}

async fn counter_value(cluster: &Cluster, metric: &str) -> u64 {
    let (_, metrics) = get(cluster, "/metrics").await;
    let value =
        metrics.lines().find_map(|line| line.strip_prefix(metric)?.strip_prefix(' ')?.parse().ok());
    value.unwrap_or_else(|| panic!("{metric} is missing in\n{metrics}"))
}

#[tokio::test]
async fn pending_linearizable_reads_do_not_block_serializable_reads() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster.kill(1).await;
    cluster.kill(2).await;
    while cluster.client(0).status().await.unwrap().leader != 0 {
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    let kv = KvClient::new(cluster.client(0).channel);
    let everything =
        RangeRequest { key: "\0".into(), range_end: "\0".into(), ..RangeRequest::default() };
    let before = counter_value(&cluster, "etcd_mvcc_range_total").await;
    let waiting: Vec<_> = (0..40)
        .map(|_| {
            let mut kv = kv.clone();
            let everything = everything.clone();
            tokio::spawn(async move { kv.range(everything).await })
        })
        .collect();
    while counter_value(&cluster, "etcd_mvcc_range_total").await < before + 40 {
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    let serializable = RangeRequest { serializable: true, ..everything };
    let response = kv.clone().range(serializable).await.unwrap().into_inner();
    assert_eq!(response.count, 0);
    assert!(
        waiting.iter().all(|read| !read.is_finished()),
        "linearizable reads must still be waiting for a quorum"
    );
    for read in waiting {
        read.abort();
    }
}

#[tokio::test]
async fn reads_wait_for_response_memory() {
    const KEYS: usize = 8;
    let cluster = Cluster::start(1, |config| config.unsent_bytes_max = 4 << 20).await;
    let client = cluster.client(0);
    for key in 0..KEYS {
        client.put(&format!("large/{key}"), &"x".repeat(1 << 20)).await.unwrap();
    }
    client.put("small", "x").await.unwrap();
    // A small key limit hides the response size. Send the requests concurrently, in both
    // consistency modes.
    let kv = KvClient::new(client.channel.clone()).max_decoding_message_size(usize::MAX);
    for serializable in [false, true] {
        let request = RangeRequest {
            key: "large/".into(),
            range_end: "large0".into(),
            limit: 1000,
            serializable,
            ..RangeRequest::default()
        };
        let reads: Vec<_> = (0..16)
            .map(|_| {
                let mut kv = kv.clone();
                let request = request.clone();
                tokio::spawn(async move { kv.range(request).await })
            })
            .collect();
        for read in reads {
            assert_eq!(read.await.unwrap().unwrap().into_inner().kvs.len(), KEYS);
        }
    }
    assert_eq!(client.get("small").await.unwrap().count, 1);
}

#[tokio::test]
async fn client_port_serves_plain_http() {
    let cluster = Cluster::start(1, |_| {}).await;
    cluster.client(0).put("a", "1").await.unwrap();
    assert_eq!(
        get(&cluster, "/health").await,
        (200, "{\"health\":\"true\",\"reason\":\"\"}".to_owned())
    );
    let ready =
        "[+]data_corruption ok\n[+]serializable_read ok\n[+]linearizable_read ok\n[+]non_learner \
         ok\nok\n"
            .to_owned();
    assert_eq!(get(&cluster, "/readyz?verbose").await, (200, ready));
    assert_eq!(
        get(&cluster, "/readyz?verbose&exclude=data_corruption&exclude=linearizable_read").await.1,
        "[+]serializable_read ok\n[+]non_learner ok\nok\n"
    );
    assert_eq!(get(&cluster, "/readyz/linearizable_read").await, (200, "ok\n".to_owned()));
    assert_eq!(get(&cluster, "/readyz/nonsense").await.0, 404);
    assert_eq!(get(&cluster, "/nonsense").await, (404, "404 page not found\n".to_owned()));

    let (status, metrics) = get(&cluster, "/metrics").await;
    assert_eq!(status, 200);
    for line in [
        "etcd_server_version{server_version=\"3.6.18\"} 1",
        "etcd_server_has_leader 1",
        "etcd_server_is_leader 1",
        "etcd_mvcc_put_total 1",
        "etcd_debugging_mvcc_keys_total 1",
        "grpc_server_handled_total{grpc_code=\"OK\",grpc_method=\"Put\",grpc_service=\"etcdserverpb.KV\",grpc_type=\"unary\"} \
         1",
    ] {
        assert!(metrics.lines().any(|actual| actual == line), "{line} is missing in\n{metrics}");
    }
    let (status, text) = get(&cluster, "/quorate/status").await;
    assert_eq!(status, 200);
    assert!(
        text.contains("\"name\":\"m1\"")
            && text.contains("\"role\":\"leader\"")
            && text.contains("\"decisions\":[{"),
        "{text}"
    );
}

#[tokio::test]
async fn leader_sets_cluster_version() {
    let cluster = Cluster::start(3, |_| {}).await;
    let expected = r#"{"etcdserver":"3.6.18","etcdcluster":"3.6.0","storage":"3.6.0"}"#;
    while get(&cluster, "/version").await.1 != expected {
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
}
