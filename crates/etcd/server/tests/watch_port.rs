//! Watch streams: termination, fragmentation and metrics.

use crate::membership::until;
use crate::support::transports::{LOCK, Outcome, Transport, WATCH};
use crate::support::{Client, Cluster};
use etcd_wire::grpc::Streaming;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::watch_client::WatchClient;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::etcdserverpb::{
    CompactionRequest, DeleteRangeRequest, LeaseGrantRequest, WatchCancelRequest,
    WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse,
};
use http_body_util::BodyExt;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioExecutor, TokioIo};
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::codegen::tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status};

struct WatchStream {
    sender: mpsc::UnboundedSender<WatchRequest>,
    responses: Streaming<WatchResponse>,
}

impl WatchStream {
    async fn open(channel: Channel, requires_leader: bool) -> Result<WatchStream, Status> {
        let (sender, requests) = mpsc::unbounded_channel();
        let mut request = Request::new(UnboundedReceiverStream::new(requests));
        if requires_leader {
            request
                .metadata_mut()
                .insert("hasleader", "true".parse().expect("valid metadata value"));
        }
        let responses = WatchClient::new(channel).watch(request).await?.into_inner();
        Ok(WatchStream { sender, responses })
    }

    fn send(&self, union: Option<RequestUnion>) {
        self.sender.send(WatchRequest { request_union: union }).expect("stream is open");
    }

    fn create(&self, request: WatchCreateRequest) {
        self.send(Some(RequestUnion::CreateRequest(request)));
    }

    async fn next(&mut self) -> Result<WatchResponse, Status> {
        let message = timeout(Duration::from_secs(30), self.responses.message())
            .await
            .expect("response within 30 s");
        message.map(|response| response.expect("stream ends only with an error status"))
    }
}

fn watch_all_keys() -> WatchCreateRequest {
    WatchCreateRequest { range_end: "\0".into(), ..WatchCreateRequest::default() }
}

/// A connection on which an unread stream takes 64 KiB, and blocks no other.
fn small_window_channel(cluster: &Cluster) -> Channel {
    Endpoint::from_shared(format!("http://{}", cluster.address(0)))
        .unwrap()
        .initial_stream_window_size(64 << 10)
        .initial_connection_window_size(1 << 30)
        .connect_lazy()
}

fn code_and_message(status: &Status) -> (Code, &str) {
    (status.code(), status.message())
}

#[tokio::test]
async fn stream_survives_invalid_requests_and_half_close() {
    let cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    let mut stream = WatchStream::open(client.channel.clone(), true).await.unwrap();
    stream.send(None);
    stream.send(Some(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 77 })));
    stream.send(Some(RequestUnion::ProgressRequest(WatchProgressRequest {})));
    for _ in 0..40 {
        stream.send(Some(RequestUnion::CancelRequest(WatchCancelRequest { watch_id: 77 })));
    }
    stream.create(WatchCreateRequest { watch_id: 9, ..watch_all_keys() });
    let created = stream.next().await.unwrap();
    assert_eq!((created.watch_id, created.created, created.header.unwrap().revision), (9, true, 1));
    let WatchStream { sender, responses } = stream;
    drop(sender);
    client.put("a", "1").await.unwrap();
    let mut stream = WatchStream { sender: mpsc::unbounded_channel().0, responses };
    assert_eq!(stream.next().await.unwrap().events.len(), 1);
}

#[tokio::test]
async fn watchers_of_one_key_get_every_event_beyond_the_stream_buffer() {
    let cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    let mut stream = WatchStream::open(client.channel.clone(), false).await.unwrap();
    for id in 0..200 {
        stream.create(WatchCreateRequest { prev_kv: id % 3 == 0, ..watch_all_keys() });
        assert!(stream.next().await.unwrap().created);
    }
    client.put("k", "small").await.unwrap();
    // Each put yields more than the stream's 1 MiB, so delivery depends on the reports of consumed
    // bytes.
    for _ in 0..3 {
        client.put("k", &"x".repeat(6_000)).await.unwrap();
    }
    let mut revisions = [1; 200];
    while revisions != [5; 200] {
        let response = stream.next().await.unwrap();
        let revision = &mut revisions[response.watch_id as usize];
        for event in response.events {
            *revision += 1;
            assert_eq!(event.kv.unwrap().mod_revision, *revision);
            assert_eq!(event.prev_kv.is_some(), response.watch_id % 3 == 0 && *revision > 2);
        }
    }
}

#[tokio::test]
async fn gateway_separates_responses_that_were_encoded_together() {
    let cluster = Cluster::start(1, |_| {}).await;
    let request =
        Transport::JsonHttp2.request(WATCH, &r#"{"create_request":{"key":"YQ=="}}"#.repeat(3), &[]);
    let mut body =
        Transport::JsonHttp2.send(cluster.address(0), request).await.unwrap().into_body();
    let mut three_lines = async || {
        let mut text = String::new();
        while text.matches('\n').count() < 3 {
            let frame =
                timeout(Duration::from_secs(30), body.frame()).await.expect("response within 30 s");
            text += str::from_utf8(frame.unwrap().unwrap().data_ref().unwrap()).unwrap();
        }
        text
    };
    assert_eq!(three_lines().await.matches("created").count(), 3);
    cluster.client(0).put("a", "1").await.unwrap();
    let events = three_lines().await;
    assert!(events.lines().all(|line| line.matches("MQ==").count() == 1), "{events}");
}

#[tokio::test]
async fn revision_is_fragmented_only_on_request() {
    let cluster = Cluster::start(1, |config| config.max_request_bytes = 16 << 10).await;
    let client = cluster.client(0);
    for number in 0..100 {
        client.put(&format!("k{number:02}"), &"x".repeat(10_000)).await.unwrap();
    }
    let mut stream = WatchStream::open(client.channel.clone(), false).await.unwrap();
    for fragment in [true, false] {
        stream.create(WatchCreateRequest { prev_kv: true, fragment, ..watch_all_keys() });
        assert!(stream.next().await.unwrap().created);
    }
    let all = DeleteRangeRequest { key: "\0".into(), range_end: "\0".into(), prev_kv: false };
    KvClient::new(client.channel.clone()).delete_range(all).await.unwrap();
    // 1 MB of events, in fragments smaller than 16 + 512 KiB.
    let mut received = [Vec::new(), Vec::new()];
    while received
        .iter()
        .map(|responses: &Vec<WatchResponse>| {
            responses.iter().map(|it| it.events.len()).sum::<usize>()
        })
        .sum::<usize>()
        < 200
    {
        let response = stream.next().await.unwrap();
        received[response.watch_id as usize].push(response);
    }
    let shape = |responses: &[WatchResponse]| {
        responses.iter().map(|it| (it.events.len(), it.fragment)).collect::<Vec<_>>()
    };
    assert_eq!(shape(&received[0]), [(53, true), (47, false)]);
    assert_eq!(shape(&received[1]), [(100, false)]);
    let first = &received[1][0].events[0];
    assert_eq!(
        (first.kv.as_ref().unwrap().mod_revision, first.prev_kv.as_ref().unwrap().value.len()),
        (102, 10_000)
    );
}

#[tokio::test]
async fn revision_beyond_memory_is_streamed_despite_a_compaction() {
    const KEYS: usize = 90;
    const VALUE_BYTES: usize = 100_000;
    // A revision may take 8 MiB. The second member's responses are scarce, so its pieces are small.
    for unsent_bytes_max in [64 << 20, 64 << 10] {
        let cluster = Cluster::start(1, |config| {
            config.memory_limit.bytes = Some(128 << 20);
            config.unsent_bytes_max = unsent_bytes_max;
        })
        .await;
        let client = cluster.client(0);
        let value = |number: usize| format!("{number:04}").repeat(VALUE_BYTES / 4);
        for number in 0..KEYS {
            client.put(&format!("k{number:02}"), &value(number)).await.unwrap();
        }

        let mut streams = Vec::new();
        for (fragment, range_end) in [(true, "l"), (false, "k30")] {
            let mut stream = WatchStream::open(cluster.client(0).channel, false).await.unwrap();
            let request = WatchCreateRequest { range_end: range_end.into(), ..watch_all_keys() };
            stream.create(WatchCreateRequest { prev_kv: true, fragment, ..request });
            assert!(stream.next().await.unwrap().created);
            streams.push(stream);
        }
        let json = r#"{"create_request":{"key":"aw==","range_end":"bA==","prev_kv":true}}"#;
        let request = Transport::JsonHttp1.request(WATCH, json, &[]);
        let mut body = Transport::JsonHttp1.send(cluster.address(0), request).await.unwrap();
        body.frame().await.unwrap().unwrap();

        let mut kv = KvClient::new(client.channel.clone());
        let all = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
        let revision = kv.delete_range(all).await.unwrap().into_inner().header.unwrap().revision;
        kv.compact(CompactionRequest { revision, physical: true }).await.unwrap();

        let read_grpc = async |stream: &mut WatchStream, count: usize| {
            let mut values = Vec::new();
            let mut responses = 0;
            while values.len() < count {
                let response = stream.next().await.unwrap();
                values
                    .extend(response.events.into_iter().map(|event| event.prev_kv.unwrap().value));
                assert_eq!(response.fragment, values.len() < count);
                responses += 1;
            }
            assert!(values.into_iter().eq((0..count).map(value)));
            responses
        };
        let read_json = async {
            let mut line = Vec::new();
            while !line.ends_with(b"\n") {
                line.extend_from_slice(body.frame().await.unwrap().unwrap().data_ref().unwrap());
            }
            let line: serde_json::Value = serde_json::from_slice(&line).unwrap();
            let events = line["result"]["events"].as_array().unwrap();
            events.iter().filter(|event| event["prev_kv"]["value"].is_string()).count()
        };
        let [fragmented, whole] = &mut streams[..] else { unreachable!() };
        let read_json = timeout(Duration::from_secs(60), read_json);
        let received = tokio::join!(read_grpc(fragmented, KEYS), read_grpc(whole, 30), read_json);
        assert_eq!(received, (5, 1, Ok(KEYS)));
    }
}

#[tokio::test]
async fn compaction_of_an_unread_large_revision_ends_its_stream_once_the_view_has_expired() {
    let cluster = Cluster::start(1, |config| {
        config.memory_limit.bytes = Some(16 << 20);
        config.response_stall_timeout = Duration::ZERO;
    })
    .await;
    let client = cluster.client(0);
    for number in 0..10 {
        client.put(&format!("k{number}"), &"x".repeat(1_000_000)).await.unwrap();
    }
    let mut stream = WatchStream::open(small_window_channel(&cluster), false).await.unwrap();
    stream.create(WatchCreateRequest { prev_kv: true, ..watch_all_keys() });
    assert!(stream.next().await.unwrap().created);

    let mut kv = KvClient::new(client.channel.clone());
    let all = DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: false };
    let deleted = kv.delete_range(all).await.unwrap().into_inner().header.unwrap().revision;
    let revision = client.put("later", "").await.unwrap().header.unwrap().revision;
    kv.compact(CompactionRequest { revision, physical: true }).await.unwrap();

    // The client gets no part of the revision, and learns of the compaction when it resumes.
    let ended = stream.next().await.unwrap_err();
    assert!(ended.code() == Code::Unavailable && ended.message().contains("compacted"), "{ended}");
    let mut resumed = WatchStream::open(client.channel.clone(), false).await.unwrap();
    resumed.create(WatchCreateRequest { start_revision: deleted, ..watch_all_keys() });
    assert!(resumed.next().await.unwrap().created);
    assert_eq!(resumed.next().await.unwrap().compact_revision, revision);
}

#[tokio::test]
async fn lock_is_passed_on_by_a_large_revision() {
    let cluster = Cluster::start(1, |config| config.memory_limit.bytes = Some(16 << 20)).await;
    let client = cluster.client(0);
    for key in ["a", "b"] {
        client.put(key, &"x".repeat(1_000_000)).await.unwrap();
    }
    let mut stream = WatchStream::open(client.channel.clone(), false).await.unwrap();
    stream.create(WatchCreateRequest { prev_kv: true, ..watch_all_keys() });
    assert!(stream.next().await.unwrap().created);

    let lock = async |id: i64| {
        LeaseClient::new(client.channel.clone())
            .lease_grant(LeaseGrantRequest { ttl: 600, id })
            .await
            .unwrap();
        let json = format!(r#"{{"name":"bA==","lease":{id}}}"#);
        Transport::Grpc.call(cluster.address(0), LOCK, &json, &[]).await
    };
    assert_eq!(lock(1).await, Outcome::Served);
    let release = async {
        until("the second lock call is not waiting", async || {
            cluster.http(0, "/metrics").await.1.contains("etcd_debugging_mvcc_watcher_total 2\n")
        })
        .await;
        let request =
            DeleteRangeRequest { key: "a".into(), range_end: "l/2".into(), prev_kv: false };
        KvClient::new(client.channel.clone()).delete_range(request).await.unwrap();
    };
    assert_eq!(tokio::join!(lock(2), release).0, Outcome::Served);
}

#[tokio::test]
async fn unread_streams_delay_no_other_call_of_their_connection() {
    let cluster = Cluster::start(1, |config| config.unsent_bytes_max = 4 << 20).await;
    let channel = small_window_channel(&cluster);
    let mut streams = Vec::new();
    for _ in 0..10 {
        let mut stream = WatchStream::open(channel.clone(), false).await.unwrap();
        stream.create(watch_all_keys());
        assert!(stream.next().await.unwrap().created);
        streams.push(stream);
    }

    // The nine unread streams together exceed the connection's share at once.
    let client = Client { channel };
    let value = "x".repeat(1_000_000);
    for _ in 0..3 {
        cluster.client(0).put("k", &value).await.unwrap();
        assert_eq!(streams[9].next().await.unwrap().events.len(), 1);
    }
    let read = timeout(Duration::from_secs(30), client.value("k")).await;
    assert!(read.expect("response within 30 s") == value);
}

#[tokio::test]
async fn unread_gateway_streams_delay_no_other_watch_of_their_connection() {
    let cluster = Cluster::start(1, |config| config.unsent_bytes_max = 4 << 20).await;
    let socket = TokioIo::new(TcpStream::connect(cluster.address(0)).await.unwrap());
    let (mut sender, connection) = http2::Builder::new(TokioExecutor::new())
        .initial_stream_window_size(64 << 10)
        .initial_connection_window_size(1 << 30)
        .handshake(socket)
        .await
        .unwrap();
    tokio::spawn(connection);
    let request = Transport::JsonHttp2.request(WATCH, r#"{"create_request":{"key":"aw=="}}"#, &[]);
    let mut streams = Vec::new();
    for _ in 0..10 {
        let mut response = sender.send_request(request.clone()).await.unwrap();
        response.frame().await.unwrap().unwrap();
        streams.push(response);
    }

    for _ in 0..3 {
        cluster.client(0).put("k", &"x".repeat(999_999)).await.unwrap();
        let mut line = Vec::new();
        while !line.ends_with(b"\n") {
            let frame = timeout(Duration::from_secs(30), streams[9].frame()).await;
            line.extend(frame.expect("response within 30 s").unwrap().unwrap().data_ref().unwrap());
        }
        let line: serde_json::Value = serde_json::from_slice(&line).unwrap();
        assert!(line["result"]["events"][0]["kv"]["value"] == "eHh4".repeat(333_333));
    }
}

#[tokio::test]
async fn require_leader_streams_fail_after_prolonged_leader_loss() {
    let mut cluster =
        Cluster::start(3, |config| config.election_timeout = Duration::from_millis(300)).await;
    let channel = cluster.client(0).channel;
    let mut leader_required = WatchStream::open(channel.clone(), true).await.unwrap();
    let mut leader_optional = WatchStream::open(channel.clone(), false).await.unwrap();
    for stream in [&mut leader_required, &mut leader_optional] {
        stream.create(watch_all_keys());
        assert!(stream.next().await.unwrap().created);
    }
    cluster.kill(1).await;
    cluster.kill(2).await;
    let terminated = leader_required.next().await.unwrap_err();
    assert_eq!(code_and_message(&terminated), (Code::Unavailable, "etcdserver: no leader"));
    let rejected = WatchStream::open(channel, true).await.err().unwrap();
    assert_eq!(code_and_message(&rejected), (Code::Unavailable, "etcdserver: no leader"));
    leader_optional.send(Some(RequestUnion::ProgressRequest(WatchProgressRequest {})));
    assert_eq!(
        leader_optional.next().await.unwrap().watch_id,
        -1,
        "stream without `hasleader` should stay open"
    );
}

#[tokio::test]
async fn new_stream_shares_leader_loss_grace_period() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    cluster.kill(1).await;
    cluster.kill(2).await;
    let client = cluster.client(0);
    while client.status().await.unwrap().leader != 0 {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    // A failed leader's watchers reconnect to the other members at exactly this point, and clients
    // abandon a watch on a "no leader" error.
    let mut reconnected = WatchStream::open(client.channel.clone(), true).await.unwrap();
    reconnected.create(watch_all_keys());
    assert!(reconnected.next().await.unwrap().created);
    let mut keep_alive = Request::new(UnboundedReceiverStream::new(mpsc::unbounded_channel().1));
    keep_alive.metadata_mut().insert("hasleader", "true".parse().expect("valid metadata value"));
    LeaseClient::new(client.channel.clone()).lease_keep_alive(keep_alive).await.unwrap();
    // The grace period is bounded, and a stream opened later does not extend it.
    assert_eq!(
        code_and_message(&reconnected.next().await.unwrap_err()),
        (Code::Unavailable, "etcdserver: no leader")
    );
    let late = WatchStream::open(client.channel, true).await.err().unwrap();
    assert_eq!(code_and_message(&late), (Code::Unavailable, "etcdserver: no leader"));
}

#[tokio::test]
async fn shutdown_fails_open_streams_without_waiting() {
    let mut cluster = Cluster::start(1, |_| {}).await;
    let mut stream = WatchStream::open(cluster.client(0).channel, false).await.unwrap();
    stream.create(watch_all_keys());
    assert!(stream.next().await.unwrap().created);
    let (terminated, ()) = tokio::join!(stream.next(), cluster.stop(0));
    assert_eq!(
        code_and_message(&terminated.unwrap_err()),
        (Code::Unavailable, "etcdserver: server stopped")
    );
}

#[tokio::test]
async fn watch_metrics_use_etcd_names() {
    let cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    let mut stream = WatchStream::open(client.channel.clone(), false).await.unwrap();
    for _ in 0..3 {
        stream.create(watch_all_keys());
        assert!(stream.next().await.unwrap().created);
    }
    client.put("a", "1").await.unwrap();
    for _ in 0..3 {
        assert_eq!(stream.next().await.unwrap().events.len(), 1);
    }
    let (_, text) = cluster.http(0, "/metrics").await;
    for line in [
        "etcd_debugging_mvcc_watch_stream_total 1",
        "etcd_debugging_mvcc_watcher_total 3",
        "etcd_debugging_mvcc_slow_watcher_total 0",
        "etcd_debugging_mvcc_events_total 3",
        "etcd_debugging_mvcc_pending_events_total 0",
        r#"grpc_server_started_total{grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"} 1"#,
        r#"etcd_server_client_requests_total{type="stream",client_api_version="unknown"} 1"#,
    ] {
        assert!(text.lines().any(|found| found == line), "{line} not found in\n{text}");
    }
    assert!(
        text.contains("etcd_network_client_grpc_sent_bytes_total ")
            && text.contains("etcd_network_client_grpc_received_bytes_total ")
    );
    assert!(!text.contains("etcd_network_client_grpc_sent_bytes_total 0\n"));

    stream.create(WatchCreateRequest { key: vec![b'x'; 3_000_000].into(), ..watch_all_keys() });
    let rejected = stream.next().await.unwrap_err();
    let expected = "grpc: received message larger than max (3000008 vs. 2097152)";
    assert_eq!(
        (rejected.code(), &rejected.message()[..40]),
        (Code::ResourceExhausted, &expected[..40]),
        "{rejected}"
    );
    drop(stream);
    // A client that closes its stream must not count as a failure, because alert rules use the
    // status code.
    let mut closed_by_client = WatchStream::open(client.channel.clone(), false).await.unwrap();
    closed_by_client.create(watch_all_keys());
    assert!(closed_by_client.next().await.unwrap().created);
    drop(closed_by_client);
    let canceled = r#"grpc_server_handled_total{grpc_code="Canceled",grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"} 1"#;
    let handled = r#"grpc_server_handled_total{grpc_code="ResourceExhausted",grpc_method="Watch",grpc_service="etcdserverpb.Watch",grpc_type="bidi_stream"} 1"#;
    let mut text = String::new();
    for _ in 0..500 {
        text = cluster.http(0, "/metrics").await.1;
        if text.contains(handled)
            && text.contains(canceled)
            && text.contains("etcd_debugging_mvcc_watcher_total 0\n")
        {
            return;
        }
    }
    panic!("{text}");
}

#[tokio::test]
async fn history_is_replayed_from_disk_after_restart() {
    const PUTS: i64 = 300;
    let mut cluster = Cluster::start(1, |_| {}).await;
    let client = cluster.client(0);
    for number in 0..PUTS {
        client.put(&format!("k{}", number % 7), &number.to_string().repeat(2000)).await.unwrap();
    }
    cluster.stop(0).await;
    cluster.run(0).await;
    // After the restart the history is only on disk, and it spans more than one page.
    let mut stream = WatchStream::open(cluster.client(0).channel, false).await.unwrap();
    stream.create(WatchCreateRequest { start_revision: 1, prev_kv: true, ..watch_all_keys() });
    assert!(stream.next().await.unwrap().created);
    let mut received = Vec::new();
    let mut responses = 0;
    while received.len() < PUTS as usize {
        received.extend(stream.next().await.unwrap().events);
        responses += 1;
    }
    assert!(responses > 2, "{responses}");
    for (number, event) in (0..).zip(received) {
        let now = event.kv.unwrap();
        let before = event.prev_kv;
        assert_eq!(
            (now.mod_revision, now.value),
            (number + 2, number.to_string().repeat(2000).into())
        );
        assert_eq!(
            before.map(|kv| kv.mod_revision),
            Some(number + 2 - 7).filter(|&revision| revision >= 2)
        );
    }
}
