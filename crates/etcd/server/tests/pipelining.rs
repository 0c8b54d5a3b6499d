//! Clients that pipeline thousands of small requests on one connection before reading any response.

use crate::support::Cluster;
use etcd_wire::pb::etcdserverpb::LeaseGrantRequest;
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio::time::timeout;

const STREAMS: u32 = 10;
const WATCHES: usize = 5_000;

// HTTP/2 frame types and flags (RFC 9113 §6).
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("length fits in u32").to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Encodes an HPACK literal header with a new name.
fn header(name: &str, value: &str) -> Vec<u8> {
    let text = |text: &str| {
        [&[u8::try_from(text.len()).expect("length fits in u8")], text.as_bytes()].concat()
    };
    [vec![0], text(name), text(value)].concat()
}

/// The client preface, with practically unlimited receive windows.
fn client_preface() -> Vec<u8> {
    let preface = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n".to_vec();
    [
        preface,
        frame(SETTINGS, 0, 0, &[0, 4, 0x7f, 0xff, 0xff, 0xff]),
        frame(WINDOW_UPDATE, 0, 0, &[0x7f, 0, 0, 0]),
    ]
    .concat()
}

/// The HEADERS frame for an etcdserverpb method, with `host` as the `:authority`.
fn call(stream: u32, method: &str, host: &str) -> Vec<u8> {
    call_with(stream, method, host, &[])
}

/// Like [`call`], with extra headers.
fn call_with(stream: u32, method: &str, host: &str, extra_headers: &[u8]) -> Vec<u8> {
    let head = [
        header(":method", "POST"),
        header(":scheme", "http"),
        // `:authority` by its static table index, as real clients send it.
        [&[1, u8::try_from(host.len()).expect("length fits in u8")], host.as_bytes()].concat(),
        header(":path", &format!("/etcdserverpb.{method}")),
        header("content-type", "application/grpc"),
        header("te", "trailers"),
        extra_headers.to_vec(),
    ];
    frame(HEADERS, END_HEADERS, stream, &head.concat())
}

/// Opens all streams, then creates watches on them round-robin.
fn watch_burst() -> Vec<u8> {
    let streams = (0..STREAMS).map(|number| 2 * number + 1);
    let mut bytes: Vec<u8> =
        streams.clone().flat_map(|stream| call(stream, "Watch/Watch", "etcd")).collect();
    // A length-prefixed WatchRequest { create_request: WatchCreateRequest { key: "k" } }.
    let create = [0, 0, 0, 0, 5, 0x0a, 3, 0x0a, 1, b'k'];
    bytes.extend(
        (0..WATCHES)
            .flat_map(|_| streams.clone())
            .flat_map(|stream| frame(DATA, 0, stream, &create)),
    );
    bytes
}

/// Connects, and waits until the server has enlarged the connection window.
async fn connection(cluster: &Cluster, member: usize) -> (OwnedReadHalf, OwnedWriteHalf) {
    let socket = TcpStream::connect(cluster.address(member)).await.expect("connect to member");
    let (mut reader, mut writer) = socket.into_split();
    writer.write_all(&client_preface()).await.expect("write preface");
    while next(&mut reader).await.0 != WINDOW_UPDATE {}
    (reader, writer)
}

/// Reads the next frame's type, stream id and payload.
async fn next(reader: &mut OwnedReadHalf) -> (u8, u32, Vec<u8>) {
    let mut head = [0; 9];
    timeout(Duration::from_secs(30), reader.read_exact(&mut head))
        .await
        .expect("frame within 30 s")
        .expect("read frame header");
    let [a, b, c, kind, _, stream @ ..] = head;
    let mut payload = vec![0; u32::from_be_bytes([0, a, b, c]) as usize];
    reader.read_exact(&mut payload).await.expect("read frame payload");
    (kind, u32::from_be_bytes(stream), payload)
}

/// Removes the complete gRPC messages from the start of `body`, and returns their count.
fn take_messages(body: &mut Vec<u8>) -> usize {
    let mut offset = 0;
    let mut count = 0;
    while let Some(&[a, b, c, d]) = body.get(offset + 1..offset + 5) {
        let end = offset + 5 + u32::from_be_bytes([a, b, c, d]) as usize;
        if end > body.len() {
            break;
        }
        offset = end;
        count += 1;
    }
    body.drain(..offset);
    count
}

#[tokio::test]
async fn connection_survives_burst_of_watch_creations() {
    let cluster = Cluster::start(1, |_| {}).await;
    let (mut reader, mut writer) = connection(&cluster, 0).await;
    let write_task = tokio::spawn(async move {
        writer.write_all(&watch_burst()).await.expect("write requests");
        writer
    });
    let mut bodies: BTreeMap<u32, Vec<u8>> = BTreeMap::new();
    let mut created = 0;
    while created < STREAMS as usize * WATCHES {
        let (kind, stream, payload) = next(&mut reader).await;
        assert_ne!(kind, GOAWAY, "after {created} watches: {}", String::from_utf8_lossy(&payload));
        if kind == DATA {
            let body = bodies.entry(stream).or_default();
            body.extend(payload);
            created += take_messages(body);
        }
    }
    write_task.await.expect("join writer task");
}

/// During a stall, all of a client's requests time out and are cancelled.
#[tokio::test]
async fn connection_survives_burst_of_cancellations() {
    const CANCELLED: u32 = 3_000;
    let cluster = Cluster::start(1, |_| {}).await;
    let (mut reader, mut writer) = connection(&cluster, 0).await;
    let last = 2 * CANCELLED + 1;
    let mut bytes: Vec<u8> = (0..CANCELLED)
        .map(|number| 2 * number + 1)
        .flat_map(|stream| {
            [
                call(stream, "Maintenance/Status", "etcd"),
                frame(RST_STREAM, 0, stream, &[0, 0, 0, 8]),
            ]
            .concat()
        })
        .collect();
    bytes.extend(
        [call(last, "Maintenance/Status", "etcd"), frame(DATA, END_STREAM, last, &[0; 5])].concat(),
    );
    writer.write_all(&bytes).await.expect("write requests");
    loop {
        let (kind, stream, payload) = next(&mut reader).await;
        assert_ne!(kind, GOAWAY, "{}", String::from_utf8_lossy(&payload));
        if (kind, stream) == (DATA, last) {
            break;
        }
    }
}

/// Clients renew many leases on one stream, and a follower must forward the renewals to the leader.
#[tokio::test]
async fn follower_handles_burst_of_lease_renewals() {
    // As many as fit in the initial stream window.
    const RENEWALS: usize = 9_000;
    let cluster = Cluster::start(3, |_| {}).await;
    let leader = cluster.leader().await;
    let grant = LeaseGrantRequest { ttl: 600, id: 7 };
    LeaseClient::new(cluster.client(leader).channel).lease_grant(grant).await.expect("grant lease");
    let (mut reader, mut writer) = connection(&cluster, (leader + 1) % 3).await;
    // A length-prefixed LeaseKeepAliveRequest { id: 7 }.
    let renewals = (0..RENEWALS).flat_map(|_| frame(DATA, 0, 1, &[0, 0, 0, 0, 2, 8, 7]));
    let bytes: Vec<u8> =
        call(1, "Lease/LeaseKeepAlive", "etcd").into_iter().chain(renewals).collect();
    let write_task = tokio::spawn(async move {
        writer.write_all(&bytes).await.expect("write requests");
        writer
    });
    let mut body = Vec::new();
    let mut renewed = 0;
    while renewed < RENEWALS {
        let (kind, _, payload) = next(&mut reader).await;
        assert!(
            ![RST_STREAM, GOAWAY].contains(&kind),
            "after {renewed} renewals: {}",
            String::from_utf8_lossy(&payload)
        );
        if kind == DATA {
            body.extend(payload);
            renewed += take_messages(&mut body);
        }
    }
    write_task.await.expect("join writer task");
}

/// gRPC's C core sends all member addresses as `:authority`, and Go's client 3.5.0 sends a
/// bracketed list.
#[tokio::test]
async fn any_authority_is_accepted() {
    let cluster = Cluster::start(1, |_| {}).await;
    for host in
        ["127.0.0.1:1,127.0.0.1:2", "#initially=[127.0.0.1:1]", "http://127.0.0.1:1", "etcd"]
    {
        let (mut reader, mut writer) = connection(&cluster, 0).await;
        let bytes =
            [call(1, "Maintenance/Status", host), frame(DATA, END_STREAM, 1, &[0; 5])].concat();
        writer.write_all(&bytes).await.expect("write request");
        loop {
            let (kind, stream, _) = next(&mut reader).await;
            assert!(![RST_STREAM, GOAWAY].contains(&kind), "{host}");
            if (kind, stream) == (DATA, 1) {
                break;
            }
        }
    }
}

/// A proxy may multiplex many clients on one connection, and some of them send headers that HTTP/2
/// forbids.
#[tokio::test]
async fn only_malformed_headers_reset_their_stream() {
    let cluster = Cluster::start(1, |_| {}).await;
    let (mut reader, mut writer) = connection(&cluster, 0).await;
    let headers = [
        ("fine", "yes"),
        ("keep-alive", "5"),
        ("proxy-connection", "keep-alive"),
        ("transfer-encoding", "chunked"),
        ("upgrade", "h2c"),
        ("content-length", "1"),
        ("te", "gzip"),
        ("Upper", "case"),
        ("line", "a\nb"),
        ("fine", "still"),
    ];
    for ((name, value), stream) in headers.into_iter().zip((1..).step_by(2)) {
        let host = if stream > 9 { "a:1,b:2" } else { "etcd" };
        let request = call_with(stream, "Maintenance/Status", host, &header(name, value));
        writer
            .write_all(&[request, frame(DATA, END_STREAM, stream, &[0; 5])].concat())
            .await
            .expect("write request");
        let actual = loop {
            let (kind, stream_id, payload) = next(&mut reader).await;
            assert_ne!(kind, GOAWAY, "{name}: {}", String::from_utf8_lossy(&payload));
            if stream_id == stream && [DATA, RST_STREAM].contains(&kind) {
                break kind;
            }
        };
        let expected = if ["Upper", "line"].contains(&name) { RST_STREAM } else { DATA };
        assert_eq!(actual, expected, "{name}: {value}");
    }
}
