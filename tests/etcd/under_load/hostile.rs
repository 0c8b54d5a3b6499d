//! Malicious and broken clients and peers. Whatever they send, every member must stay up, use
//! bounded memory and keep its acknowledged writes. Junk traffic must not affect leadership, and
//! impersonating a member may at worst cause an election.

pub mod clients;
pub mod forgery;
pub mod harness;
pub mod raw;

use self::clients::framed;
use self::forgery::Sender;
use self::harness::{Harness, Leader};
use self::raw::Connection;
use crate::support::wait;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::request_op::Request as Op;
use etcd_wire::pb::etcdserverpb::{PutRequest, RequestOp, TxnRequest};
use hyper::body::Bytes;
use prost::Message;
use std::time::Duration;

/// Random bytes and fragments of real protocols.
fn garbage() -> Vec<Vec<u8>> {
    let mut noise = 0x9e37_79b9_u32;
    let mut byte = || {
        noise ^= noise << 13;
        noise ^= noise >> 17;
        noise ^= noise << 5;
        noise as u8
    };
    vec![
        (0..1 << 16).map(|_| byte()).collect(),
        vec![0; 1 << 16],
        vec![b'A'; 1 << 20],
        b"\r\n\r\n\r\n\r\n".to_vec(),
        // The start of a TLS ClientHello.
        b"\x16\x03\x01\x02\x00\x01\x00\x01\xfc\x03\x03".to_vec(),
        // The HTTP/2 preface, then a maximum-length frame header of every type.
        [
            raw::PREFACE,
            &(0..=255)
                .flat_map(|kind| [0xff, 0xff, 0xff, kind, 0xff, 0x7f, 0xff, 0xff, 0xff])
                .collect::<Vec<u8>>(),
        ]
        .concat(),
        // A HEADERS frame with an out-of-range HPACK index.
        [raw::PREFACE, &[0, 0, 0, 4, 0, 0, 0, 0, 0], &[0, 0, 6, 1, 4, 0, 0, 0, 1], &[0xff; 6]]
            .concat(),
        b"GET / HTTP/1.1\r\nhost: x\r\n".repeat(5000),
        [b"GET /".to_vec(), vec![b'x'; 1 << 20]].concat(),
        b"POST /raft HTTP/9.9\r\n\r\n".to_vec(),
    ]
}

/// Requests with an invalid Content-Length or chunk size.
fn invalid_lengths() -> Vec<String> {
    let invalid_lengths = [
        "18446744073709551615",
        "9223372036854775808",
        "99999999999999999999999",
        "-1",
        "0x10",
        "1, 2",
        "",
    ];
    let chunks = ["ffffffffffffffff\r\n", "fffffffffffffffff\r\n", "-1\r\n", "zz\r\n", "10\r\nabc"];
    let invalid_lengths =
        invalid_lengths.iter().map(|length| format!("content-length: {length}\r\n\r\nbody"));
    let chunks = chunks.iter().map(|chunk| format!("transfer-encoding: chunked\r\n\r\n{chunk}"));
    invalid_lengths.chain(chunks).collect()
}

#[test]
fn garbage_does_not_disrupt_cluster() {
    let harness = Harness::open();
    let ports: Vec<String> =
        harness.members().flat_map(|member| [member.client.clone(), member.peer.clone()]).collect();
    for port in &ports {
        for noise in garbage() {
            Connection::open(port).send_and_read(&noise, Duration::from_millis(100));
        }
    }
    harness.check("garbage", Leader::Same);

    let peer_headers = harness.peer_headers();
    for port in &ports {
        for path in ["/raft", "/raft/snapshot", "/health", "/etcdserverpb.KV/Put", "/members"] {
            for rest in invalid_lengths() {
                let head = format!(
                    "POST {path} HTTP/1.1\r\nhost: x\r\ncontent-type: application/grpc\r\n\
                     {peer_headers}{rest}"
                );
                Connection::open(port).send_and_read(head.as_bytes(), Duration::from_millis(20));
            }
        }
    }
    harness.check("invalid lengths", Leader::Same);
}

#[test]
fn stalled_connections_do_not_block_cluster() {
    let harness = Harness::open();
    let peer_headers = harness.peer_headers();
    let partial = format!(
        "POST /raft HTTP/1.1\r\nhost: x\r\n{peer_headers}content-length: 100000\r\n\r\nten bytes."
    );
    let handshake = [raw::PREFACE, &[0, 0, 0, 4, 0, 0, 0, 0, 0]].concat();
    let prefixes: [&[u8]; 6] =
        [b"", b"P", b"POST /raft HTTP/1.1\r\nhost", partial.as_bytes(), raw::PREFACE, &handshake];
    let mut held = Vec::new();
    for member in harness.members() {
        for port in [&member.client, &member.peer] {
            for prefix in prefixes {
                held.extend((0..20).map(|_| Connection::open(port).send(prefix)));
            }
        }
    }
    harness.check("partial requests", Leader::Same);
    let client = harness.members().next().expect("cluster has members").client.clone();
    held.extend((0..2000).map(|_| Connection::open(&client)));
    harness.check("2,000 idle connections", Leader::Same);
    drop(held);

    // Memory for concurrent large, unfinished messages must be bounded.
    let head =
        format!("POST /raft HTTP/1.1\r\nhost: x\r\n{peer_headers}content-length: 60000000\r\n\r\n");
    let chunk = vec![0; 1 << 20];
    for member in harness.members() {
        let mut held: Vec<Connection> =
            (0..12).map(|_| Connection::open(&member.peer).send(head.as_bytes())).collect();
        for _ in 0..50 {
            held = held.into_iter().map(|connection| connection.send(&chunk)).collect();
        }
        harness.check("12 unfinished 60 MB messages", Leader::Same);
    }
}

#[test]
fn unknown_peers_are_rejected_but_not_as_removed() {
    let harness = Harness::open();
    let cluster = harness.cluster_id();
    let format_headers = |version: &str, cluster: &str| {
        format!(
            "x-server-version: {version}\r\nx-min-cluster-version: 3.0.0\r\nx-etcd-cluster-id: \
             {cluster}\r\n"
        )
    };
    let cluster_hex = format!("{cluster:x}");
    let headers = [
        String::new(),
        format_headers("3.5.16", "1"),
        format_headers("3.5.16", ""),
        format_headers("3.5.16", &format!("{}", u128::MAX)),
        format_headers("nonsense", &cluster_hex),
        format_headers("", &cluster_hex),
        format_headers("-1.-2.-3", &cluster_hex),
        format_headers("99999999999999999999.1.1", &cluster_hex),
        format_headers("2.0.0", &cluster_hex),
        format_headers("3.5.16\u{ff}", &cluster_hex),
        format_headers("3.5.16", &cluster_hex),
        format_headers("3.5.16", &cluster_hex) + "x-raft-to: 1\r\n",
        format_headers("3.5.16", &cluster_hex)
            + &format!("x-peerurls: {}\r\n", "http://127.0.0.1:1,".repeat(1000)),
    ];
    for member in harness.members() {
        for headers in &headers {
            for from in ["1", "0", "ffffffffffffffff", "x", "", "%00", "../../members"] {
                for stream in ["msgapp", "message", "nonsense"] {
                    let response = raw::http_status(
                        &member.peer,
                        "GET",
                        &format!("/raft/stream/{stream}/{from}"),
                        headers,
                        b"",
                    );
                    assert!(
                        ["404", "412", "400"].contains(&response.as_str()),
                        "{response} for {stream}/{from} with {headers}"
                    );
                }
            }
            for path in ["/raft", "/raft/snapshot"] {
                let response = raw::http_status(&member.peer, "POST", path, headers, b"nonsense");
                assert!(
                    !["403", "410", "200", "204"].contains(&response.as_str()),
                    "{response} for {path} with {headers}"
                );
            }
        }
    }
    harness.check("unknown peers", Leader::Same);
}

/// Sends every message type from every sender, with extreme field values.
#[test]
fn forged_messages_cause_at_most_an_election() {
    let harness = Harness::open();
    for victim in [harness.leader(), harness.follower()] {
        let view = harness.view(victim);
        for kind in 0..=24 {
            for sender in Sender::ALL {
                for message in forgery::messages(kind, sender, &view) {
                    harness.post(victim, &message);
                }
            }
        }
        harness.check(&format!("every message to member {victim}"), Leader::Any);
        for message in forgery::oversized(&harness.view(victim)) {
            harness.post_bytes(victim, &message);
        }
        harness.check(&format!("large messages to member {victim}"), Leader::Any);
    }
    for victim in 0..3 {
        let view = harness.view(victim);
        for (head, body) in forgery::snapshots(&view) {
            raw::http_status(
                &harness.member(victim).peer,
                "POST",
                "/raft/snapshot",
                &(harness.peer_headers() + &head),
                &body,
            );
        }
    }
    harness.check("invalid snapshots", Leader::Any);
    // The persisted state must still be valid for a restart.
    harness.restart_all();
    harness.check("a restart", Leader::Any);
}

/// An impersonator that knows a follower's last index appends entries that cannot be applied.
#[test]
fn undecodable_entries_are_not_appended() {
    let harness = Harness::open();
    let victim = harness.follower();
    harness.pause_load();
    for data in forgery::undecodable() {
        let view = harness.settled_view(victim);
        let response = harness.post(victim, &forgery::append(&view, data));
        assert_eq!(response, "400");
    }
    harness.resume_load();
    harness.check("entries that cannot be applied", Leader::Same);
    harness.restart_all();
    harness.check("a restart", Leader::Any);
}

/// An impersonator takes over a member's peer port and serves malformed streams.
#[test]
fn malformed_peer_streams_are_closed() {
    let harness = Harness::open();
    let stopped = harness.follower();
    let cluster = harness.cluster_id();
    let view = harness.view(stopped);
    harness.stop(stopped);
    let served = forgery::serve_streams(
        &harness.member(stopped).peer,
        cluster,
        &view,
        Duration::from_secs(8),
    );
    assert!(served > 20, "only {served} streams were opened");
    harness.start(stopped);
    harness.check("malformed streams", Leader::Any);
}

#[test]
fn malformed_calls_are_rejected() {
    let harness = Harness::open();
    let oversized =
        PutRequest { key: "x".into(), value: vec![0; 3 << 20].into(), ..PutRequest::default() }
            .encode_to_vec();
    let large =
        PutRequest { key: "x".into(), value: vec![0; 1_600_000].into(), ..PutRequest::default() }
            .encode_to_vec();
    let nested = TxnRequest {
        success: vec![RequestOp { request: Some(Op::RequestTxn(clients::wide_txn(129))) }],
        ..TxnRequest::default()
    };
    let many = clients::wide_txn(129);
    let calls: Vec<(&str, Vec<u8>, &[&str])> = vec![
        ("/etcdserverpb.KV/Put", framed(b"\x0a\xff\xff\xff\xff\x0f"), &["13"]),
        ("/etcdserverpb.KV/Put", framed(&[0xff; 1000]), &["13"]),
        ("/etcdserverpb.KV/Put", [&[0][..], &u32::MAX.to_be_bytes()].concat(), &["8", "13"]),
        ("/etcdserverpb.KV/Put", [&[0][..], &1000_u32.to_be_bytes(), b"short"].concat(), &["13"]),
        (
            "/etcdserverpb.KV/Put",
            [&[1][..], &5_u32.to_be_bytes(), b"12345"].concat(),
            &["12", "13"],
        ),
        ("/etcdserverpb.KV/Put", [&[255][..], &5_u32.to_be_bytes(), b"12345"].concat(), &["13"]),
        ("/etcdserverpb.KV/Put", Vec::new(), &["13"]),
        ("/etcdserverpb.KV/Put", vec![0, 0], &["13"]),
        ("/etcdserverpb.KV/Put", framed(&oversized), &["8"]),
        ("/etcdserverpb.KV/Put", framed(&large), &["3"]),
        ("/etcdserverpb.KV/Txn", framed(&many.encode_to_vec()), &["3"]),
        ("/etcdserverpb.KV/Txn", framed(&nested.encode_to_vec()), &["3"]),
        ("/etcdserverpb.KV/Txn", framed(&clients::compare_txn(129).encode_to_vec()), &["3"]),
        ("/etcdserverpb.KV/Txn", framed(&clients::nested_txn(45)), &["0", "3"]),
        // At the depth limit. The log entry adds further nesting, and every member must still
        // decode it.
        ("/etcdserverpb.KV/Txn", framed(&clients::nested_txn(49)), &["0", "3"]),
        ("/etcdserverpb.KV/Txn", framed(&clients::nested_txn(50)), &["0", "3"]),
        ("/etcdserverpb.KV/Txn", framed(&clients::nested_txn(129)), &["13"]),
        ("/etcdserverpb.KV/Txn", framed(&clients::nested_txn(10_000)), &["13"]),
        ("/etcdserverpb.KV/Nonsense", framed(b""), &["12"]),
        ("/etcdserverpb.Nonsense/Put", framed(b""), &["12"]),
        ("/etcdserverpb.Auth/UserAdd", framed(b""), &["3"]),
        ("/", framed(b""), &["12"]),
        ("//////", framed(b""), &["12"]),
    ];
    for member in harness.members() {
        for (path, body, codes) in &calls {
            let code = harness.block_on(clients::call(&member.client, path, body.clone()));
            assert!(
                code.as_deref().is_some_and(|code| codes.contains(&code)),
                "{path} with {} bytes returned status {code:?}",
                body.len()
            );
        }
    }
    harness.check("malformed calls", Leader::Same);
}

#[test]
fn unfinished_requests_use_bounded_memory() {
    let harness = Harness::open();
    let url = harness.member(0).client.clone();
    harness.block_on(async {
        // Thousands of partially sent requests, some of them large.
        let mut client = clients::connect(&url).await;
        let small = Bytes::from(vec![0, 0, 0, 1, 0, 10]);
        let large = [&[0][..], &1_500_000_u32.to_be_bytes(), &vec![0; 900_000]].concat().into();
        let mut in_flight = Vec::new();
        for n in 0..5000 {
            let body = clients::stalled_body(if n % 10 == 0 { &large } else { &small });
            if !clients::ready(&mut client).await {
                client = clients::connect(&url).await;
            }
            in_flight.push(tokio::spawn(
                client.send_request(clients::request("/etcdserverpb.KV/Put", body)),
            ));
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
        in_flight.iter().for_each(|request| request.abort());
    });
    harness.check("5,000 partial requests", Leader::Same);
    harness.block_on(async {
        // Requests that are canceled immediately.
        for round in 0..20 {
            let mut client = clients::connect(&url).await;
            for n in 0..500 {
                if !clients::ready(&mut client).await {
                    break;
                }
                let body = if n % 2 == 0 {
                    clients::range_all()
                } else {
                    framed(&clients::wide_txn(round + 1).encode_to_vec())
                };
                let path =
                    if n % 2 == 0 { "/etcdserverpb.KV/Range" } else { "/etcdserverpb.KV/Txn" };
                let request = tokio::spawn(
                    client.send_request(clients::request(path, clients::full_body(body))),
                );
                tokio::task::yield_now().await;
                request.abort();
            }
        }
    });
    harness.check("10,000 canceled requests", Leader::Same);
}

#[test]
fn unread_responses_use_bounded_memory() {
    let harness = Harness::open();
    let url = harness.member(0).client.clone();
    let mut held = harness.block_on(async {
        let mut kv = KvClient::new(harness::connect(&url).await.expect("connect to member"));
        for n in 0..80 {
            let key = format!("large/{n:02}").into();
            let value = vec![b'v'; 100 << 10].into();
            kv.put(PutRequest { key, value, ..PutRequest::default() }).await.expect("put succeeds");
        }
        // Request about 8 MB per call, concurrently on a few connections, and never read the
        // bodies.
        let mut held = Vec::new();
        for _ in 0..10 {
            let mut client = clients::connect(&url).await;
            for _ in 0..10 {
                assert!(clients::ready(&mut client).await);
                let request = clients::request(
                    "/etcdserverpb.KV/Range",
                    clients::full_body(clients::range_all()),
                );
                held.push(tokio::spawn(client.send_request(request)));
            }
        }
        // The responses begin while there is memory for their first keys.
        while held.iter().filter(|response| response.is_finished()).count() < 60 {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        held
    });
    harness.check("unread responses", Leader::Same);
    // Dropping the unread responses lets the waiting requests proceed.
    held.sort_by_cached_key(|response| !response.is_finished());
    harness.block_on(async {
        for response in held {
            // The member may have closed the connection.
            if let Ok(response) = response.await.expect("join task") {
                assert!(!response.headers().contains_key("grpc-status"), "{response:?}");
            }
        }
    });
    // Service resumes once the unread responses are dropped.
    wait("a full range to succeed", || {
        let code =
            harness.block_on(clients::call(&url, "/etcdserverpb.KV/Range", clients::range_all()));
        code.as_deref() == Some("0")
    });
}
