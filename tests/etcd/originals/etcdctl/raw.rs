//! gRPC requests that etcdctl cannot send. Compares status codes, error messages and deterministic
//! response fields.

use crate::etcd::originals::etcdctl::side::{Differences, Side};
use etcd_wire::pb::etcdserverpb::alarm_request::AlarmAction;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_wire::pb::etcdserverpb::watch_client::WatchClient;
use etcd_wire::pb::etcdserverpb::watch_create_request::FilterType;
use etcd_wire::pb::etcdserverpb::watch_request::RequestUnion;
use etcd_wire::pb::etcdserverpb::{
    AlarmRequest, AlarmType, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseRevokeRequest,
    LeaseTimeToLiveRequest, PutRequest, WatchCancelRequest, WatchCreateRequest,
    WatchProgressRequest, WatchRequest, WatchResponse,
};
use std::fmt::Debug;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::transport::{Channel, Endpoint};
use tonic::{Response, Status};

/// Sends every request to both clusters and compares the results.
pub fn compare(go: &Side, ours: &Side, diffs: &mut Differences) {
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("build runtime");
    let record = |side: &Side| {
        runtime.block_on(async {
            let channel = |offset| {
                Endpoint::from_shared(side.endpoint(offset).to_owned())
                    .expect("valid URL")
                    .timeout(Duration::from_secs(10))
                    .connect_lazy()
            };
            let mut transcript = leases(channel(0), channel(1)).await;
            transcript.extend(watches(channel(0)).await);
            transcript.extend(alarms(channel(0)).await);
            transcript
        })
    };
    let expected = record(go);
    let got = record(ours);
    for ((label, expected), (_, got)) in expected.iter().zip(&got) {
        diffs.compare(&format!("gRPC: {label}"), expected, got);
    }
    diffs.compare("gRPC: response count", &expected.len(), &got.len());
}

/// Pairs of request label and formatted result.
type Transcript = Vec<(String, String)>;

fn outcome<T, U: Debug>(
    outcome: Result<Response<T>, Status>,
    extract: impl FnOnce(T) -> U,
) -> String {
    match outcome {
        Ok(response) => format!("{:?}", extract(response.into_inner())),
        Err(status) => format!("{:?}: {}", status.code(), status.message()),
    }
}

async fn leases(leader: Channel, follower: Channel) -> Transcript {
    let mut transcript = Transcript::new();
    let mut kv = KvClient::new(leader.clone());
    for (name, channel) in [("leader", leader), ("follower", follower)] {
        let mut client = LeaseClient::new(channel);
        // Short leases may or may not have expired by the second round, so each round uses
        // different ids.
        let short = if name == "leader" { 100 } else { 200 };
        let long = [(4711, 60), (4711, 60), (-4, 60), (4715, 9_000_000_000), (4716, 9_000_000_001)];
        let grants = long.into_iter().chain([(short, 1), (short + 1, 0), (short + 2, -1)]);
        for (id, ttl) in grants {
            let response = client.lease_grant(LeaseGrantRequest { ttl, id }).await;
            let response =
                outcome(response, |response| (response.id, response.ttl, response.error));
            transcript.push((format!("{name}: grant {id} for {ttl}"), response));
        }
        for key in ["hung/2", "hung/1"] {
            let put = PutRequest { key: key.into(), lease: 4711, ..PutRequest::default() };
            transcript.push((format!("{name}: put {key}"), outcome(kv.put(put).await, |_| ())));
        }
        for (id, keys) in [(4711, true), (4711, false), (0, true), (-4, false), (99, true)] {
            let response = client.lease_time_to_live(LeaseTimeToLiveRequest { id, keys }).await;
            let response = outcome(response, |response| {
                let mut keys = response.keys;
                keys.sort();
                // Allow for the time elapsed since the grant.
                (response.id, response.granted_ttl - response.ttl <= 10, response.granted_ttl, keys)
            });
            transcript.push((format!("{name}: time to live of {id}, keys {keys}"), response));
        }
        let requests = [4711, 99, 0, -4, 4711].map(|id| LeaseKeepAliveRequest { id });
        match client.lease_keep_alive(RequestStream::of(requests)).await {
            Err(status) => transcript.push((format!("{name}: keep-alive"), format!("{status:?}"))),
            Ok(responses) => {
                let mut responses = responses.into_inner();
                for _ in requests {
                    let response =
                        tokio::time::timeout(Duration::from_secs(10), responses.message()).await;
                    transcript.push((
                        format!("{name}: keep-alive"),
                        format!(
                            "{:?}",
                            response.map(|response| response.map(|transcript| transcript
                                .map(|transcript| (transcript.id, transcript.ttl))))
                        ),
                    ));
                }
            }
        }
        for id in [4711, 4711, 99, 0, -4, 4715] {
            let response = client.lease_revoke(LeaseRevokeRequest { id }).await;
            transcript.push((format!("{name}: revoke {id}"), outcome(response, |_| ())));
        }
    }
    transcript
}

/// Sends a series of requests on one watch stream and records the responses.
async fn watches(leader: Channel) -> Transcript {
    let mut transcript = Transcript::new();
    let mut kv = KvClient::new(leader.clone());
    let put = |key: &'static str| PutRequest {
        key: key.into(),
        value: "x".into(),
        ..PutRequest::default()
    };
    let base = kv
        .put(put("raw/0"))
        .await
        .map_or(0, |response| response.into_inner().header.map_or(0, |header| header.revision));
    let create = |watch_id: i64, start: i64| WatchCreateRequest {
        key: "raw/".into(),
        range_end: "raw0".into(),
        start_revision: start,
        watch_id,
        ..WatchCreateRequest::default()
    };
    let created =
        |create| WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let canceled = |watch_id| WatchRequest {
        request_union: Some(RequestUnion::CancelRequest(WatchCancelRequest { watch_id })),
    };
    let progress = || WatchRequest {
        request_union: Some(RequestUnion::ProgressRequest(WatchProgressRequest {})),
    };
    let (requests, outgoing) = mpsc::channel(32);
    let everything =
        WatchCreateRequest { key: vec![0].into(), range_end: vec![0].into(), ..create(0, 0) };
    let cases: Vec<(&str, WatchRequest, usize)> = vec![
        ("create", created(create(0, 0)), 1),
        ("create 5", created(create(5, 0)), 1),
        ("create 5 again", created(create(5, 0)), 1),
        ("create -3", created(create(-3, 0)), 1),
        ("create on everything", created(everything), 1),
        (
            "create on an empty range",
            created(WatchCreateRequest { range_end: "a".into(), ..create(0, 0) }),
            1,
        ),
        (
            "create without a key",
            created(WatchCreateRequest { key: "".into(), range_end: "".into(), ..create(0, 0) }),
            1,
        ),
        (
            "create with an unknown filter",
            created(WatchCreateRequest { filters: vec![9], ..create(0, 0) }),
            1,
        ),
        ("progress", progress(), 1),
        ("cancel 5", canceled(5), 1),
        ("cancel 5 again", canceled(5), 0),
        ("cancel an unknown watch", canceled(99), 0),
        ("progress", progress(), 1),
        ("nothing", WatchRequest { request_union: None }, 0),
        ("progress", progress(), 1),
        // No progress requests after this point: Go etcd may ignore them while a watcher is
        // unsynced, and permanently once a watcher on the stream was compacted.
        ("create on a past revision", created(create(0, base)), 2),
        (
            "create without puts",
            created(WatchCreateRequest {
                filters: vec![FilterType::Noput.into()],
                ..create(0, base)
            }),
            1,
        ),
        (
            "create with all events filtered",
            created(WatchCreateRequest { filters: vec![0, 1], ..create(0, base) }),
            1,
        ),
        ("create on a compacted revision", created(create(0, 1)), 2),
    ];
    // Go etcd sends headers only with the first response, so queue a request before opening the
    // stream.
    requests.send(cases[0].1.clone()).await.expect("queue first request");
    let mut stream = match WatchClient::new(leader).watch(RequestStream(outgoing)).await {
        Ok(stream) => stream.into_inner(),
        Err(status) => return vec![("watch".into(), format!("{status:?}"))],
    };
    for (index, (label, request, response_count)) in cases.into_iter().enumerate() {
        if index > 0 && requests.send(request).await.is_err() {
            transcript.push((format!("watch: {label}"), "stream closed".into()));
            break;
        }
        let mut received = Vec::new();
        for _ in 0..response_count {
            received.push(next_response(&mut stream, base).await);
        }
        // A watcher's cancel response may precede its create response.
        received.sort();
        transcript
            .extend(received.into_iter().map(|received| (format!("watch: {label}"), received)));
    }
    // Each watcher receives the event in a separate response.
    let _ = kv.put(put("raw/1")).await;
    let mut received = Vec::new();
    for _ in 0..5 {
        received.push(next_response(&mut stream, base).await);
    }
    received.sort();
    transcript.extend(received.into_iter().map(|received| ("watch: a put".to_owned(), received)));
    transcript
}

/// Formats the next response, with revisions relative to `base`.
async fn next_response(
    stream: &mut etcd_wire::grpc::Streaming<WatchResponse>,
    base: i64,
) -> String {
    let response = match tokio::time::timeout(Duration::from_secs(5), stream.message()).await {
        Err(_) => return "silence".into(),
        Ok(Err(status)) => return format!("{:?}: {}", status.code(), status.message()),
        Ok(Ok(None)) => return "end of stream".into(),
        Ok(Ok(Some(response))) => response,
    };
    let events: Vec<(i32, String, i64)> = response
        .events
        .iter()
        .filter_map(|event| {
            event.kv.as_ref().map(|kv| {
                (
                    event.r#type,
                    String::from_utf8_lossy(&kv.key).into_owned(),
                    kv.mod_revision - base,
                )
            })
        })
        .collect();
    format!(
        "watch {} at {}: created {}, canceled {} {:?}, compacted {}, fragment {}, {events:?}",
        response.watch_id,
        response.header.map_or(0, |header| header.revision - base),
        response.created,
        response.canceled,
        response.cancel_reason,
        response.compact_revision,
        response.fragment,
    )
}

/// An alarm blocks writes until it is disarmed.
async fn alarms(leader: Channel) -> Transcript {
    let mut transcript = Transcript::new();
    let mut maintenance = MaintenanceClient::new(leader.clone());
    let mut kv = KvClient::new(leader.clone());
    let mut leases = LeaseClient::new(leader);
    // Use a nonexistent member id, so that no member's quota check clears the alarm.
    let alarm = |action: AlarmAction, alarm: AlarmType| AlarmRequest {
        action: action.into(),
        member_id: 12,
        alarm: alarm.into(),
    };
    let get = AlarmAction::Get;
    let on = AlarmAction::Activate;
    let off = AlarmAction::Deactivate;
    let none = AlarmType::None;
    for kind in [AlarmType::Nospace, AlarmType::Corrupt] {
        for (action, kind) in [(get, none), (on, kind), (on, kind), (get, none), (get, kind)] {
            let response = maintenance.alarm(alarm(action, kind)).await;
            let response = outcome(response, |response| {
                response
                    .alarms
                    .iter()
                    .map(|alarm| (alarm.member_id, alarm.alarm))
                    .collect::<Vec<_>>()
            });
            transcript.push((format!("alarm {action:?} {kind:?}"), response));
        }
        let put = PutRequest { key: "alarmed".into(), ..PutRequest::default() };
        transcript.push((format!("put under {kind:?}"), outcome(kv.put(put).await, |_| ())));
        let range = etcd_wire::pb::etcdserverpb::RangeRequest {
            key: "alarmed".into(),
            ..Default::default()
        };
        transcript.push((
            format!("range under {kind:?}"),
            outcome(kv.range(range).await, |response| response.count),
        ));
        let delete = etcd_wire::pb::etcdserverpb::DeleteRangeRequest {
            key: "alarmed".into(),
            ..Default::default()
        };
        transcript.push((
            format!("delete under {kind:?}"),
            outcome(kv.delete_range(delete).await, |response| response.deleted),
        ));
        let granted = leases.lease_grant(LeaseGrantRequest { ttl: 60, id: 815 }).await;
        transcript
            .push((format!("grant under {kind:?}"), outcome(granted, |response| response.id)));
        let revoked = leases.lease_revoke(LeaseRevokeRequest { id: 815 }).await;
        transcript.push((format!("revoke under {kind:?}"), outcome(revoked, |_| ())));
        for (action, kind) in [(off, kind), (off, kind), (get, none)] {
            let response = maintenance.alarm(alarm(action, kind)).await;
            let response = outcome(response, |response| {
                response
                    .alarms
                    .iter()
                    .map(|alarm| (alarm.member_id, alarm.alarm))
                    .collect::<Vec<_>>()
            });
            transcript.push((format!("alarm {action:?} {kind:?}"), response));
        }
        let put = PutRequest { key: "alarmed".into(), ..PutRequest::default() };
        transcript.push((format!("put after {kind:?}"), outcome(kv.put(put).await, |_| ())));
    }
    transcript
}

/// The request half of a bidirectional stream.
struct RequestStream<T>(mpsc::Receiver<T>);

impl<T: Send + 'static> RequestStream<T> {
    /// Yields `messages`, then keeps the stream open for 30 s.
    fn of<const N: usize>(messages: [T; N]) -> RequestStream<T> {
        let (requests, outgoing) = mpsc::channel(N);
        for message in messages {
            assert!(requests.try_send(message).is_ok(), "channel is full");
        }
        tokio::spawn(async move {
            tokio::time::sleep(Duration::from_secs(30)).await;
            drop(requests);
        });
        RequestStream(outgoing)
    }
}

impl<T> futures_core::Stream for RequestStream<T> {
    type Item = T;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<T>> {
        self.0.poll_recv(context)
    }
}
