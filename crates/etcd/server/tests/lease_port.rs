//! Lease keep-alive streams from clients, and lease requests from peers.

use crate::membership::{add, until};
use crate::support::stalled_disk::{SyncStall, stallable_disk};
use crate::support::{Client, Cluster, free_port, local};
use bytes::Bytes;
use etcd_wire::grpc::Streaming;
use etcd_wire::pb::etcdserverpb::alarm_request::AlarmAction;
use etcd_wire::pb::etcdserverpb::cluster_client::ClusterClient;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_wire::pb::etcdserverpb::{
    AlarmRequest, AlarmType, LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseRevokeRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, MemberListRequest,
    PutRequest,
};
use etcd_wire::pb::leasepb::{LeaseInternalRequest, LeaseInternalResponse};
use futures_util::future::{join_all, try_join_all};
use prost::Message;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};
use tonic::codegen::tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::{Code, Request, Status};

/// The header line with which a follower takes over the confirmation of a batch.
const UNCONFIRMED: &str = "x-quorate-unconfirmed: 1\r\n";

struct KeepAlive {
    sender: mpsc::UnboundedSender<LeaseKeepAliveRequest>,
    responses: Streaming<LeaseKeepAliveResponse>,
}

impl KeepAlive {
    async fn open(client: &Client, requires_leader: bool) -> Result<KeepAlive, Status> {
        let (sender, requests) = mpsc::unbounded_channel();
        let mut request = Request::new(UnboundedReceiverStream::new(requests));
        if requires_leader {
            request
                .metadata_mut()
                .insert("hasleader", "true".parse().expect("valid metadata value"));
        }
        let responses =
            LeaseClient::new(client.channel.clone()).lease_keep_alive(request).await?.into_inner();
        Ok(KeepAlive { sender, responses })
    }

    fn renew(&self, id: i64) {
        self.sender.send(LeaseKeepAliveRequest { id }).expect("stream is open");
    }

    async fn next(&mut self) -> Result<Option<(i64, i64)>, Status> {
        let message = timeout(Duration::from_secs(30), self.responses.message())
            .await
            .expect("response within 30 s");
        Ok(message?.map(|response| (response.id, response.ttl)))
    }
}

async fn grant(client: &Client, id: i64, ttl: i64) -> Result<i64, Status> {
    let granted = LeaseClient::new(client.channel.clone())
        .lease_grant(LeaseGrantRequest { id, ttl })
        .await?
        .into_inner();
    Ok(granted.id)
}

/// Sends a POST to a member's peer port. Returns the status and body.
async fn post(cluster: &Cluster, member: usize, path: &str, body: &[u8]) -> (u16, Vec<u8>) {
    post_with_headers(cluster, member, path, "", body).await
}

async fn post_with_headers(
    cluster: &Cluster,
    member: usize,
    path: &str,
    headers: &str,
    body: &[u8],
) -> (u16, Vec<u8>) {
    let url = cluster.configs[member].listen_peer_urls[0].to_string();
    let mut socket =
        TcpStream::connect(url.trim_start_matches("http://")).await.expect("connect to peer port");
    let head = format!(
        "POST {path} HTTP/1.1\r\nhost: x\r\nconnection: close\r\n{headers}content-length: {}\r\n\
         \r\n",
        body.len()
    );
    socket.write_all(&[head.as_bytes(), body].concat()).await.expect("write request");
    let mut response = Vec::new();
    socket.read_to_end(&mut response).await.expect("read response");
    let end =
        response.windows(4).position(|window| window == b"\r\n\r\n").expect("response has headers")
            + 4;
    let status = str::from_utf8(&response[9..12])
        .expect("status code is UTF-8")
        .parse()
        .expect("status code is numeric");
    (status, response[end..].to_vec())
}

/// A request or response body of `/leases/batch`.
fn batch(numbers: &[i64]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_be_bytes()).collect()
}

#[tokio::test]
async fn keep_alive_responses_are_ordered_including_unknown_leases() {
    let cluster = Cluster::start(3, |_| {}).await;
    let leader = cluster.leader().await;
    for member in [leader, (leader + 1) % 3] {
        let client = cluster.client(member);
        let ids: Vec<i64> = {
            let mut ids = Vec::new();
            for _ in 0..50 {
                ids.push(grant(&client, 0, 60).await.unwrap());
            }
            ids
        };
        assert!(ids.iter().all(|&id| id > 0), "generated ids must be positive");
        let mut stream = KeepAlive::open(&client, true).await.unwrap();
        for &id in &ids {
            stream.renew(id);
            stream.renew(-id);
        }
        for &id in &ids {
            assert_eq!(stream.next().await.unwrap(), Some((id, 60)));
            assert_eq!(
                stream.next().await.unwrap(),
                Some((-id, 0)),
                "an unknown lease must return TTL 0"
            );
        }
        let KeepAlive { sender, responses } = stream;
        drop(sender);
        let mut stream = KeepAlive { sender: mpsc::unbounded_channel().0, responses };
        assert_eq!(stream.next().await.unwrap(), None, "a half-close must end the stream");
    }
}

#[tokio::test]
async fn keep_alive_stream_fails_without_leader() {
    let mut cluster = Cluster::start(3, |_| {}).await;
    let leader = cluster.leader().await;
    let client = cluster.client(leader);
    let id = grant(&client, 0, 60).await.unwrap();
    let mut stream = KeepAlive::open(&client, true).await.unwrap();
    let mut leader_optional = KeepAlive::open(&client, false).await.unwrap();
    stream.renew(id);
    assert_eq!(stream.next().await.unwrap(), Some((id, 60)));
    for other in (0..3).filter(|&other| other != leader) {
        cluster.kill(other).await;
    }
    leader_optional.renew(id);
    let (status, _) = post(&cluster, leader, "/leases/batch", &batch(&[id])).await;
    assert_ne!(status, 200, "a leader without a quorum must not renew a batch");
    let no_leader = (Code::Unavailable, "etcdserver: no leader".to_owned());
    for result in [stream.next().await, leader_optional.next().await] {
        let result = result.unwrap_err();
        let text = result.message().to_owned();
        assert!(
            (result.code(), text.clone()) == no_leader || text == "etcdserver: request timed out",
            "{result:?}"
        );
    }
    let error = KeepAlive::open(&client, true).await.err().unwrap();
    assert_eq!((error.code(), error.message().to_owned()), no_leader);
}

#[tokio::test]
async fn peer_lease_endpoints_match_etcd() {
    let cluster = Cluster::start(3, |_| {}).await;
    let leader = cluster.leader().await;
    let client = cluster.client(leader);
    grant(&client, 7, 60).await.unwrap();
    for key in ["b", "a"] {
        let put = PutRequest { key: key.into(), lease: 7, ..PutRequest::default() };
        KvClient::new(client.channel.clone()).put(put).await.unwrap();
    }
    let keep_alive = |id| LeaseKeepAliveRequest { id }.encode_to_vec();
    let ttl_request = |id, keys| {
        LeaseInternalRequest {
            lease_time_to_live_request: Some(LeaseTimeToLiveRequest { id, keys }),
        }
        .encode_to_vec()
    };

    let renewed_at = Instant::now();
    let (status, body) = post(&cluster, leader, "/leases", &keep_alive(7)).await;
    assert_eq!(
        (status, LeaseKeepAliveResponse::decode(&body[..]).unwrap()),
        (200, LeaseKeepAliveResponse { header: None, id: 7, ttl: 60 })
    );
    let (status, body) = post(&cluster, leader, "/leases/internal", &ttl_request(7, true)).await;
    let actual =
        LeaseInternalResponse::decode(&body[..]).unwrap().lease_time_to_live_response.unwrap();
    let LeaseTimeToLiveResponse { header, id, ttl, granted_ttl, keys } = actual;
    assert_eq!(
        (status, header.is_some(), id, granted_ttl, keys),
        (200, true, 7, 60, vec![Bytes::from("a"), Bytes::from("b")])
    );
    let ttl_min = 58 - renewed_at.elapsed().as_secs() as i64;
    assert!((ttl_min..=60).contains(&ttl), "{ttl}");

    assert_eq!(
        post(&cluster, leader, "/leases/batch", &batch(&[7, 8, 7])).await,
        (200, batch(&[60, 0, 60]))
    );

    let follower = (leader + 1) % 3;
    for (member, path, body, status, message) in [
        (leader, "/leases", keep_alive(8), 404, "lease not found\n"),
        (leader, "/leases/internal", ttl_request(8, false), 404, "lease not found\n"),
        (leader, "/leases", vec![0xff; 9], 400, "error unmarshalling request\n"),
        (leader, "/leases/internal", vec![0xff; 9], 400, "error unmarshalling request\n"),
        (leader, "/leases/internal", vec![], 400, "error unmarshalling request\n"),
        (leader, "/leases/batch", vec![0xff; 9], 400, "error unmarshalling request\n"),
        (leader, "/leases/batch", batch(&[7; 4097]), 400, "error unmarshalling request\n"),
        (follower, "/leases/batch", batch(&[7]), 400, "not a primary lessor\n"),
        (leader, "/leases/elsewhere", vec![], 404, "404 page not found\n"),
        (follower, "/leases", keep_alive(7), 400, "not a primary lessor\n"),
        (follower, "/leases/internal", ttl_request(7, false), 500, "not a primary lessor\n"),
    ] {
        let (actual, actual_body) = post(&cluster, member, path, &body).await;
        assert_eq!((actual, str::from_utf8(&actual_body).unwrap()), (status, message), "{path}");
    }
}

#[tokio::test]
async fn unconfirmed_batch_reply_ends_with_the_term() {
    let cluster = Cluster::start(3, |_| {}).await;
    let leader = cluster.leader().await;
    let client = cluster.client(leader);
    grant(&client, 7, 60).await.unwrap();
    let term = i64::try_from(client.status().await.unwrap().raft_term).unwrap();

    for (member, body, expected) in [
        (leader, batch(&[7, 8, 7]), (200, batch(&[60, 0, 60, term]))),
        (leader, batch(&[7; 4096]), (200, [batch(&[60; 4096]), batch(&[term])].concat())),
        (leader, vec![0xff; 9], (400, b"error unmarshalling request\n".to_vec())),
        ((leader + 1) % 3, batch(&[7]), (400, b"not a primary lessor\n".to_vec())),
    ] {
        assert_eq!(
            post_with_headers(&cluster, member, "/leases/batch", UNCONFIRMED, &body).await,
            expected
        );
    }
}

#[tokio::test]
async fn keep_alive_through_follower_reflects_acknowledged_grants_and_revocations() {
    const ID: i64 = 7;
    let cluster = Cluster::start(3, |_| {}).await;
    let leader = cluster.leader().await;
    let mut stream = KeepAlive::open(&cluster.client((leader + 1) % 3), false).await.unwrap();
    let writers = [cluster.client(leader), cluster.client((leader + 2) % 3)];

    // Each grant has its own TTL, which reveals a renewal of an earlier lease with the same id.
    for (ttl, writer) in (60..120).zip(writers.iter().cycle()) {
        grant(writer, ID, ttl).await.unwrap();
        stream.renew(ID);
        assert_eq!(stream.next().await.unwrap(), Some((ID, ttl)), "after the grant");

        LeaseClient::new(writer.channel.clone())
            .lease_revoke(LeaseRevokeRequest { id: ID })
            .await
            .unwrap();
        stream.renew(ID);
        assert_eq!(stream.next().await.unwrap(), Some((ID, 0)), "after the revocation");
    }
}

#[tokio::test]
async fn leader_and_one_follower_of_five_serve_no_keep_alive_or_linearizable_read() {
    // The leader stays in office for one election timeout after it has lost its quorum.
    let mut cluster =
        Cluster::start(5, |config| config.election_timeout = Duration::from_secs(3)).await;
    let leader = cluster.leader().await;
    let id = grant(&cluster.client(leader), 0, 600).await.unwrap();
    let clients = [cluster.client(leader), cluster.client((leader + 1) % 5)];
    let mut streams =
        try_join_all(clients.iter().map(|client| KeepAlive::open(client, false))).await.unwrap();

    let others = (2..5).map(|offset| cluster.members[(leader + offset) % 5].take().unwrap());
    join_all(others.map(etcd_server::Server::kill)).await;

    for stream in &streams {
        stream.renew(id);
    }
    let body = batch(&[id]);
    let ((status, _), renewals, reads) = tokio::join!(
        post_with_headers(&cluster, leader, "/leases/batch", UNCONFIRMED, &body),
        join_all(streams.iter_mut().map(KeepAlive::next)),
        join_all(clients.iter().map(|client| client.get("key"))),
    );
    assert_eq!(
        status, 200,
        "the leader must still have been in office, where it renews unconfirmed batches"
    );
    assert!(renewals.iter().all(Result::is_err), "{renewals:?}");
    assert!(reads.iter().all(Result::is_err), "{reads:?}");
}

#[tokio::test]
async fn follower_that_cannot_apply_still_renews() {
    const STALLED: usize = 2;
    let cluster = Cluster::start(3, |config| {
        config.strict_reconfig_check = false;
        if config.name == "m3" {
            config.test_disk = Some(stallable_disk);
            // During the test, this member must not campaign, close its client port, or time out a
            // batch.
            config.election_timeout = Duration::from_secs(50);
            config.early_election = false;
        }
    })
    .await;
    let leader = cluster.leader().await;
    assert_ne!(leader, STALLED);
    let writer = cluster.client(leader);
    let follower = cluster.client(STALLED);
    let mut stream = KeepAlive::open(&follower, false).await.unwrap();
    let revoked = grant(&follower, 0, 600).await.unwrap();

    // A member applies a membership change, and the entries after it, only once it has synced the
    // change.
    let _stall = SyncStall::begin(&cluster.configs[STALLED].data_dir);
    add(&writer, local(free_port()).as_str(), true).await.unwrap();
    let granted = grant(&writer, 0, 600).await.unwrap();
    LeaseClient::new(writer.channel.clone())
        .lease_revoke(LeaseRevokeRequest { id: revoked })
        .await
        .unwrap();

    for (id, ttl) in [(granted, 600), (revoked, 0)] {
        stream.renew(id);
        assert_eq!(stream.next().await.unwrap(), Some((id, ttl)));
    }

    let list = ClusterClient::new(follower.channel.clone())
        .member_list(MemberListRequest { linearizable: false })
        .await
        .unwrap();
    assert_eq!(list.into_inner().members.len(), 3, "the follower must not have applied the change");
}

/// While a CORRUPT alarm is active, leases cannot be revoked, so expired ones remain.
#[tokio::test]
async fn expired_leases_do_not_block_renewals_through_follower() {
    const EXPIRED: i64 = 40;
    const HEALTHY: i64 = 100;
    let cluster = Cluster::start(3, |_| {}).await;
    let leader = cluster.leader().await;
    let client = cluster.client((leader + 1) % 3);
    let leases = || LeaseClient::new(client.channel.clone());
    let alarm = |action: AlarmAction| {
        let request =
            AlarmRequest { action: action.into(), member_id: 1, alarm: AlarmType::Corrupt.into() };
        let mut maintenance = MaintenanceClient::new(client.channel.clone());
        async move { maintenance.alarm(request).await.unwrap() }
    };

    grant(&client, HEALTHY, 60).await.unwrap();
    // The grants are concurrent, because the alarm must be active within the minimum TTL of 2 s.
    try_join_all((1..=EXPIRED).map(|id| grant(&client, id, 1))).await.unwrap();
    alarm(AlarmAction::Activate).await;
    for id in 1..=EXPIRED {
        until("lease did not expire", async || {
            leases()
                .lease_time_to_live(LeaseTimeToLiveRequest { id, keys: false })
                .await
                .unwrap()
                .into_inner()
                .ttl
                < 0
        })
        .await;
    }
    assert_eq!(
        post(&cluster, leader, "/leases/batch", &batch(&[EXPIRED, HEALTHY])).await,
        (200, batch(&[-1, 60]))
    );

    // These renewals fail after the request timeout of 7 s. If a healthy one waited for them, none
    // could be completed below.
    let mut healthy = KeepAlive::open(&client, false).await.unwrap();
    let mut expired = KeepAlive::open(&client, false).await.unwrap();
    for id in 1..=EXPIRED {
        expired.renew(id);
    }
    let pending_since = Instant::now();
    while pending_since.elapsed() < Duration::from_secs(2) {
        healthy.renew(HEALTHY);
        assert_eq!(healthy.next().await.unwrap(), Some((HEALTHY, 60)));
        sleep(Duration::from_millis(100)).await;
    }

    // The leader retries a revocation only every 3 s, which could outlast the pending renewal.
    alarm(AlarmAction::Deactivate).await;
    let revoked =
        leases().lease_revoke(LeaseRevokeRequest { id: 1 }).await.map_err(|status| status.code());
    assert!(matches!(revoked, Ok(_) | Err(Code::NotFound)), "{revoked:?}");
    assert_eq!(
        expired.next().await.unwrap(),
        Some((1, 0)),
        "the revocation must complete the pending renewal"
    );

    healthy.renew(EXPIRED);
    assert_eq!(
        healthy.next().await.unwrap(),
        Some((EXPIRED, 0)),
        "the leader must now revoke the expired leases"
    );
}
