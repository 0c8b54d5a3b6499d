//! Malicious and broken clients and peers. Whatever they send, every member must stay up, use bounded memory and keep its
//! acknowledged writes. Junk traffic must not affect leadership, and impersonating a member may at worst cause an election.

pub mod clients;
pub mod raw;
pub mod voices;
pub mod ward;

use self::clients::framed;
use self::raw::Connection;
use self::voices::Voice;
use self::ward::{Leader, Ward};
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
        [raw::PREFACE, &(0..=255).flat_map(|kind| [0xff, 0xff, 0xff, kind, 0xff, 0x7f, 0xff, 0xff, 0xff]).collect::<Vec<u8>>()]
            .concat(),
        // A HEADERS frame with an out-of-range HPACK index.
        [raw::PREFACE, &[0, 0, 0, 4, 0, 0, 0, 0, 0], &[0, 0, 6, 1, 4, 0, 0, 0, 1], &[0xff; 6]].concat(),
        b"GET / HTTP/1.1\r\nhost: x\r\n".repeat(5000),
        [b"GET /".to_vec(), vec![b'x'; 1 << 20]].concat(),
        b"POST /raft HTTP/9.9\r\n\r\n".to_vec(),
    ]
}

/// Requests with an invalid Content-Length or chunk size.
fn lengths() -> Vec<String> {
    let lengths = ["18446744073709551615", "9223372036854775808", "99999999999999999999999", "-1", "0x10", "1, 2", ""];
    let chunks = ["ffffffffffffffff\r\n", "fffffffffffffffff\r\n", "-1\r\n", "zz\r\n", "10\r\nabc"];
    let lengths = lengths.iter().map(|length| format!("content-length: {length}\r\n\r\nbody"));
    let chunks = chunks.iter().map(|chunk| format!("transfer-encoding: chunked\r\n\r\n{chunk}"));
    lengths.chain(chunks).collect()
}

#[test]
fn noise_disturbs_nobody() {
    let ward = Ward::open();
    let ports: Vec<String> = ward.members().flat_map(|member| [member.client.clone(), member.peer.clone()]).collect();
    for port in &ports {
        for noise in garbage() {
            Connection::open(port).say_and_listen(&noise, Duration::from_millis(100));
        }
    }
    ward.check("garbage", Leader::Same);

    let ours = ward.peer_headers();
    for port in &ports {
        for path in ["/raft", "/raft/snapshot", "/health", "/etcdserverpb.KV/Put", "/members"] {
            for rest in lengths() {
                let head = format!("POST {path} HTTP/1.1\r\nhost: x\r\ncontent-type: application/grpc\r\n{ours}{rest}");
                Connection::open(port).say_and_listen(head.as_bytes(), Duration::from_millis(20));
            }
        }
    }
    ward.check("invalid lengths", Leader::Same);
}

#[test]
fn silence_holds_nothing_up() {
    let ward = Ward::open();
    let ours = ward.peer_headers();
    let half = format!("POST /raft HTTP/1.1\r\nhost: x\r\n{ours}content-length: 100000\r\n\r\nten bytes.");
    let settled = [raw::PREFACE, &[0, 0, 0, 4, 0, 0, 0, 0, 0]].concat();
    let beginnings: [&[u8]; 6] = [b"", b"P", b"POST /raft HTTP/1.1\r\nhost", half.as_bytes(), raw::PREFACE, &settled];
    let mut held = Vec::new();
    for member in ward.members() {
        for port in [&member.client, &member.peer] {
            for beginning in beginnings {
                held.extend((0..20).map(|_| Connection::open(port).say(beginning)));
            }
        }
    }
    ward.check("partial requests", Leader::Same);
    let client = ward.members().next().expect("cluster has members").client.clone();
    held.extend((0..2000).map(|_| Connection::open(&client)));
    ward.check("2,000 idle connections", Leader::Same);
    drop(held);

    // Memory for concurrent large, unfinished messages must be bounded.
    let head = format!("POST /raft HTTP/1.1\r\nhost: x\r\n{ours}content-length: 60000000\r\n\r\n");
    let piece = vec![0; 1 << 20];
    for member in ward.members() {
        let mut held: Vec<Connection> = (0..12).map(|_| Connection::open(&member.peer).say(head.as_bytes())).collect();
        for _ in 0..50 {
            held = held.into_iter().map(|connection| connection.say(&piece)).collect();
        }
        ward.check("12 unfinished 60 MB messages", Leader::Same);
    }
}

#[test]
fn strangers_are_refused_but_never_told_that_they_were_removed() {
    let ward = Ward::open();
    let cluster = ward.cluster_id();
    let said = |version: &str, cluster: &str| {
        format!("x-server-version: {version}\r\nx-min-cluster-version: 3.0.0\r\nx-etcd-cluster-id: {cluster}\r\n")
    };
    let ours = format!("{cluster:x}");
    let headers = [
        String::new(),
        said("3.5.16", "1"),
        said("3.5.16", ""),
        said("3.5.16", &format!("{}", u128::MAX)),
        said("nonsense", &ours),
        said("", &ours),
        said("-1.-2.-3", &ours),
        said("99999999999999999999.1.1", &ours),
        said("2.0.0", &ours),
        said("3.5.16\u{ff}", &ours),
        said("3.5.16", &ours),
        said("3.5.16", &ours) + "x-raft-to: 1\r\n",
        said("3.5.16", &ours) + &format!("x-peerurls: {}\r\n", "http://127.0.0.1:1,".repeat(1000)),
    ];
    for member in ward.members() {
        for headers in &headers {
            for from in ["1", "0", "ffffffffffffffff", "x", "", "%00", "../../members"] {
                for stream in ["msgapp", "message", "nonsense"] {
                    let answer = raw::ask(&member.peer, "GET", &format!("/raft/stream/{stream}/{from}"), headers, b"");
                    assert!(["404", "412", "400"].contains(&answer.as_str()), "{answer} for {stream}/{from} with {headers}");
                }
            }
            for path in ["/raft", "/raft/snapshot"] {
                let answer = raw::ask(&member.peer, "POST", path, headers, b"nonsense");
                assert!(!["403", "410", "200", "204"].contains(&answer.as_str()), "{answer} for {path} with {headers}");
            }
        }
    }
    ward.check("strangers", Leader::Same);
}

/// Sends every message type from every sender, with extreme field values.
#[test]
fn no_message_harms_for_longer_than_an_election() {
    let ward = Ward::open();
    for victim in [ward.leader(), ward.follower()] {
        let scene = ward.scene(victim);
        for kind in 0..=24 {
            for voice in Voice::ALL {
                for message in voices::messages(kind, voice, &scene) {
                    ward.post(victim, &message);
                }
            }
        }
        ward.check(&format!("every message to member {victim}"), Leader::Any);
        for message in voices::oversized(&ward.scene(victim)) {
            ward.post_bytes(victim, &message);
        }
        ward.check(&format!("large messages to member {victim}"), Leader::Any);
    }
    for victim in 0..3 {
        let scene = ward.scene(victim);
        for (head, body) in voices::snapshots(&scene) {
            raw::ask(&ward.member(victim).peer, "POST", "/raft/snapshot", &(ward.peer_headers() + &head), &body);
        }
    }
    ward.check("invalid snapshots", Leader::Any);
    // The persisted state must still be valid for a restart.
    ward.restart_all();
    ward.check("a restart", Leader::Any);
}

/// An impersonator that knows a follower's last index appends entries that cannot be applied.
#[test]
fn what_cannot_be_applied_is_not_taken_into_the_log() {
    let ward = Ward::open();
    let victim = ward.follower();
    ward.pause_load();
    for data in voices::undecodable() {
        let scene = ward.settled_scene(victim);
        let answer = ward.post(victim, &voices::append(&scene, data));
        assert_eq!(answer, "400");
    }
    ward.resume_load();
    ward.check("entries that cannot be applied", Leader::Same);
    ward.restart_all();
    ward.check("a restart", Leader::Any);
}

/// An impersonator takes over a member's peer port and serves malformed streams.
#[test]
fn streams_of_nonsense_are_closed() {
    let ward = Ward::open();
    let gone = ward.follower();
    let (cluster, scene) = (ward.cluster_id(), ward.scene(gone));
    ward.stop(gone);
    let served = voices::serve_streams(&ward.member(gone).peer, cluster, &scene, Duration::from_secs(8));
    assert!(served > 20, "only {served} streams were opened");
    ward.start(gone);
    ward.check("malformed streams", Leader::Any);
}

#[test]
fn malformed_calls_are_refused() {
    let ward = Ward::open();
    let oversized = PutRequest { key: "x".into(), value: vec![0; 3 << 20].into(), ..PutRequest::default() }.encode_to_vec();
    let large = PutRequest { key: "x".into(), value: vec![0; 1_600_000].into(), ..PutRequest::default() }.encode_to_vec();
    let nested =
        TxnRequest { success: vec![RequestOp { request: Some(Op::RequestTxn(clients::wide(129))) }], ..TxnRequest::default() };
    let many = clients::wide(129);
    let calls: Vec<(&str, Vec<u8>, &[&str])> = vec![
        ("/etcdserverpb.KV/Put", framed(b"\x0a\xff\xff\xff\xff\x0f"), &["13"]),
        ("/etcdserverpb.KV/Put", framed(&[0xff; 1000]), &["13"]),
        ("/etcdserverpb.KV/Put", [&[0][..], &u32::MAX.to_be_bytes()].concat(), &["8", "13"]),
        ("/etcdserverpb.KV/Put", [&[0][..], &1000_u32.to_be_bytes(), b"short"].concat(), &["13"]),
        ("/etcdserverpb.KV/Put", [&[1][..], &5_u32.to_be_bytes(), b"12345"].concat(), &["12", "13"]),
        ("/etcdserverpb.KV/Put", [&[255][..], &5_u32.to_be_bytes(), b"12345"].concat(), &["13"]),
        ("/etcdserverpb.KV/Put", Vec::new(), &["13"]),
        ("/etcdserverpb.KV/Put", vec![0, 0], &["13"]),
        ("/etcdserverpb.KV/Put", framed(&oversized), &["8"]),
        ("/etcdserverpb.KV/Put", framed(&large), &["3"]),
        ("/etcdserverpb.KV/Txn", framed(&many.encode_to_vec()), &["3"]),
        ("/etcdserverpb.KV/Txn", framed(&nested.encode_to_vec()), &["3"]),
        ("/etcdserverpb.KV/Txn", framed(&clients::compares(129).encode_to_vec()), &["3"]),
        ("/etcdserverpb.KV/Txn", framed(&clients::deep(45)), &["0", "3"]),
        // At the depth limit. The log entry adds further nesting, and every member must still decode it.
        ("/etcdserverpb.KV/Txn", framed(&clients::deep(49)), &["0", "3"]),
        ("/etcdserverpb.KV/Txn", framed(&clients::deep(50)), &["0", "3"]),
        ("/etcdserverpb.KV/Txn", framed(&clients::deep(129)), &["13"]),
        ("/etcdserverpb.KV/Txn", framed(&clients::deep(10_000)), &["13"]),
        ("/etcdserverpb.KV/Nonsense", framed(b""), &["12"]),
        ("/etcdserverpb.Nonsense/Put", framed(b""), &["12"]),
        ("/etcdserverpb.Auth/UserAdd", framed(b""), &["3"]),
        ("/", framed(b""), &["12"]),
        ("//////", framed(b""), &["12"]),
    ];
    for member in ward.members() {
        for (path, body, codes) in &calls {
            let code = ward.block_on(clients::call(&member.client, path, body.clone()));
            assert!(
                code.as_deref().is_some_and(|code| codes.contains(&code)),
                "{path} with {} bytes returned status {code:?}",
                body.len()
            );
        }
    }
    ward.check("malformed calls", Leader::Same);
}

#[test]
fn clients_that_do_not_finish_take_little() {
    let ward = Ward::open();
    let url = ward.member(0).client.clone();
    ward.block_on(async {
        // Thousands of partially sent requests, some of them large.
        let mut client = clients::connect(&url).await;
        let (little, much) =
            (Bytes::from(vec![0, 0, 0, 1, 0, 10]), [&[0][..], &1_500_000_u32.to_be_bytes(), &vec![0; 900_000]].concat().into());
        let mut open = Vec::new();
        for n in 0..5000 {
            let body = clients::endless(if n % 10 == 0 { &much } else { &little });
            if !clients::ready(&mut client).await {
                client = clients::connect(&url).await;
            }
            open.push(tokio::spawn(client.send_request(clients::request("/etcdserverpb.KV/Put", body))));
        }
        tokio::time::sleep(Duration::from_secs(2)).await;
        open.iter().for_each(|request| request.abort());
    });
    ward.check("5,000 partial requests", Leader::Same);
    ward.block_on(async {
        // Requests that are canceled immediately.
        for round in 0..20 {
            let mut client = clients::connect(&url).await;
            for n in 0..500 {
                if !clients::ready(&mut client).await {
                    break;
                }
                let body = if n % 2 == 0 { clients::everything() } else { framed(&clients::wide(round + 1).encode_to_vec()) };
                let path = if n % 2 == 0 { "/etcdserverpb.KV/Range" } else { "/etcdserverpb.KV/Txn" };
                let request = tokio::spawn(client.send_request(clients::request(path, clients::whole(body))));
                tokio::task::yield_now().await;
                request.abort();
            }
        }
    });
    ward.check("10,000 canceled requests", Leader::Same);
}

#[test]
fn who_asks_for_everything_and_reads_nothing_is_not_buffered_for() {
    let ward = Ward::open();
    let url = ward.member(0).client.clone();
    let held = ward.block_on(async {
        let mut kv = KvClient::new(ward::connect(&url).await.expect("connect to member"));
        for n in 0..80 {
            let (key, value) = (format!("large/{n:02}").into(), vec![b'v'; 100 << 10].into());
            kv.put(PutRequest { key, value, ..PutRequest::default() }).await.expect("put succeeds");
        }
        // Request about 8 MB per call, concurrently on a few connections, and never read the bodies.
        let mut held = Vec::new();
        for _ in 0..10 {
            let mut client = clients::connect(&url).await;
            for _ in 0..10 {
                assert!(clients::ready(&mut client).await);
                let request = clients::request("/etcdserverpb.KV/Range", clients::whole(clients::everything()));
                held.push(tokio::spawn(client.send_request(request)));
            }
        }
        let mut refused = 0;
        let mut answers = Vec::new();
        for answer in held {
            let answer = answer.await.expect("join task").expect("receive response headers");
            refused += usize::from(answer.headers().contains_key("grpc-status"));
            answers.push(answer);
        }
        println!("{refused} of {} requests were rejected", answers.len());
        assert!(refused > 0 && refused < answers.len());
        answers
    });
    ward.check("unread responses", Leader::Same);
    drop(held);
    // Service resumes once the unread responses are dropped.
    wait("a full range to succeed", || {
        let code = ward.block_on(clients::call(&url, "/etcdserverpb.KV/Range", clients::everything()));
        code.as_deref() == Some("0")
    });
}
