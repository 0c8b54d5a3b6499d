//! ZooKeeper servers with several threads. After a node's first read, later reads are served by
//! the sockets' tasks, on any thread.

use crate::support::certificates::secure_client_port;
use crate::support::zookeeper::client::{
    CLIENT_TIMEOUT, Client, PERSISTENT, acl, create, get, set, version,
};
use crate::support::zookeeper::{Ensemble, Kind, Setup, peers};
use crate::support::{free_ports, quorate_binary, signal, wait};
use bytes::Bytes;
use rustix::process::Signal;
use std::fs;
use std::time::{Duration, Instant};
use tls::{CertificateAndKeyPaths, Connector};
use znodes::{CreateMode, ErrorCode, QueryOp, WriteOp};
use zookeeper_wire::client::{FrameFromServer, RequestBody, RequestWithHeader, xid};
use zookeeper_wire::opcode;

fn start(servers: usize, settings: &[&str]) -> Ensemble {
    let settings = [&["threads=3"], settings].concat();
    Ensemble::start_with(
        &vec![Kind::Quorate; servers],
        &Setup { settings: &settings, ..Setup::default() },
    )
}

/// Pipelines reads and writes of one node in batches of varying size, and checks their order.
fn assert_order(client: &mut Client, path: &str) {
    client.write(create(path, 10, PERSISTENT));
    for round in 0..30 {
        assert_eq!(client.version(path), Some(round));
        let requests =
            [get(3, path), RequestWithHeader::write(4, set(path)), get(5, path), get(6, path)];
        requests.chunks(1 + round as usize % 4).for_each(|requests| client.send(requests));
        let versions =
            requests.map(|request| version(client.read_reply(&request).expect("receive reply")));
        assert_eq!(versions, [round, round + 1, round + 1, round + 1]);
    }
}

/// Requests more data than the socket buffers hold, and reads it only after running
/// `while_blocked`.
fn assert_slow_reader_gets_all(client: &mut Client, while_blocked: impl FnOnce()) {
    client.write(create("/large", 30_000, PERSISTENT));
    client.version("/large");
    let requests: Vec<RequestWithHeader> = (0..500).map(|xid| get(xid, "/large")).collect();
    requests.chunks(2).for_each(|requests| client.send(requests));
    while_blocked();
    for request in &requests {
        assert_eq!(client.read_reply(request).map(version), Some(0));
    }
}

#[test]
fn replies_are_ordered_and_reflect_own_writes() {
    let ensemble = start(3, &[]);
    std::thread::scope(|scope| {
        for (index, server) in ensemble.servers.iter().cycle().take(6).enumerate() {
            scope.spawn(move || assert_order(&mut Client::new(server), &format!("/of{index}")));
        }
    });
    let threads = fs::read_dir(format!("/proc/{}/task", ensemble.servers[0].pid()))
        .expect("list threads")
        .flatten();
    let names: Vec<String> =
        threads.flat_map(|thread| fs::read_to_string(thread.path().join("comm"))).collect();
    let helpers = names.iter().filter(|name| name.starts_with("zk-helper-")).count();
    assert_eq!(helpers, 3, "{names:?}");
}

/// A follower's writes pass through the leader's tree, but its syncs do not. A Java follower
/// requires the replies in request order.
#[test]
fn sync_stays_ordered_with_follower_writes() {
    if !peers() {
        return;
    }
    let kinds = [Kind::Java393, Kind::Quorate, Kind::Quorate];
    let ensemble =
        Ensemble::start_with(&kinds, &Setup { settings: &["threads=3"], ..Setup::default() });
    assert_ne!(ensemble.leader(), 0, "with equal zxids, a higher id must lead");
    let sync =
        |xid| RequestWithHeader::read(xid, QueryOp::Sync { path: Some("/".to_owned()) }, false);
    for (index, server) in ensemble.servers.iter().enumerate() {
        let mut client = Client::new(server);
        let path = format!("/of{index}");
        client.write(create(&path, 10, PERSISTENT));
        let requests: Vec<_> =
            (1..=200)
                .map(|xid| {
                    if xid % 2 == 0 { sync(xid) } else { RequestWithHeader::write(xid, set(&path)) }
                })
                .collect();
        client.send(&requests);
        for request in &requests {
            client.read_reply(request).expect("receive reply").expect("request succeeds");
        }
        assert_eq!(client.version(&path), Some(100));
    }
}

#[test]
fn acknowledged_write_is_visible_to_all_local_clients() {
    let ensemble = start(1, &[]);
    let [mut writer, mut reader] = [(); 2].map(|()| Client::new(&ensemble.servers[0]));
    writer.write(create("/a", 10, PERSISTENT));
    for round in 0..100 {
        assert_eq!([reader.version("/a"), reader.version("/a")], [Some(round); 2]);
        writer.write(set("/a"));
    }
}

#[test]
fn watch_event_precedes_read_of_change() {
    let ensemble = start(1, &[]);
    let [mut writer, mut watcher] = [(); 2].map(|()| Client::new(&ensemble.servers[0]));
    writer.write(create("/a", 10, PERSISTENT));
    let write = RequestWithHeader::write(1, set("/a"));
    let read = get(2, "/a");
    for round in 0..100 {
        assert_eq!(
            watcher
                .request(RequestWithHeader::read(
                    1,
                    QueryOp::GetData { path: "/a".to_owned() },
                    true
                ))
                .map(version),
            Some(round)
        );
        // The writer's read publishes the new version.
        writer.send(std::slice::from_ref(&write));
        std::thread::scope(|scope| {
            scope.spawn(|| {
                assert_eq!(
                    [writer.read_reply(&write).map(version), writer.version("/a")],
                    [Some(round + 1); 2]
                )
            });
            let mut is_notified = false;
            while !is_notified {
                watcher.send(std::slice::from_ref(&read));
                let reply = match watcher.receive(&read).expect("receive frame") {
                    FrameFromServer::Reply { reply, .. } => reply,
                    FrameFromServer::Event { .. } => {
                        is_notified = true;
                        watcher.read_reply(&read).expect("receive reply")
                    }
                };
                assert_eq!(version(reply), round + i32::from(is_notified));
            }
        });
    }
}

#[test]
fn reads_keep_session_alive_until_idle() {
    const TIMEOUT: Duration = Duration::from_secs(2);
    let ensemble = start(3, &[]);
    let leader = ensemble.leader();
    let mut observer = Client::new(&ensemble.servers[leader]);
    let outcomes = std::thread::scope(|scope| {
        let clients = [leader, (leader + 1) % 3].map(|index| {
            let port = ensemble.servers[index].client;
            scope.spawn(move || {
                let path = format!("/of{index}");
                let mut last = Instant::now();
                let mut client = Client::connect(port, None, TIMEOUT);
                let created = client.request(RequestWithHeader::write(
                    1,
                    create(&path, 10, CreateMode::Ephemeral { sequential: false }),
                ));
                let mut is_alive = matches!(created, Some(Ok(_)));
                let mut longest_gap = Duration::ZERO;
                let started = Instant::now();
                while is_alive && started.elapsed() < 3 * TIMEOUT {
                    std::thread::sleep(Duration::from_millis(20));
                    is_alive = matches!(client.request(get(2, &path)), Some(Ok(_)));
                    longest_gap =
                        longest_gap.max(std::mem::replace(&mut last, Instant::now()).elapsed());
                }
                let longest_gap = longest_gap.max(last.elapsed());
                assert_eq!(client.frame(), None, "an idle client must be disconnected");
                (is_alive, longest_gap)
            })
        });
        clients.map(|client| client.join().expect("join client thread"))
    });
    // Expiry is legitimate if a client or the leader stalled.
    assert!(
        outcomes.iter().all(|(is_alive, _)| *is_alive)
            || outcomes.iter().any(|(_, longest_gap)| *longest_gap > TIMEOUT / 4),
        "{outcomes:?}"
    );
    for index in [leader, (leader + 1) % 3] {
        wait("the ephemeral node to be deleted", || {
            observer.request(get(2, &format!("/of{index}")))
                == Some(Err(ErrorCode::NoNode.number()))
        });
    }
}

#[test]
fn active_sessions_survive_server_pause() {
    const TIMEOUT: Duration = Duration::from_secs(4);
    let ensemble = start(1, &[]);
    let server = &ensemble.servers[0];
    let connected = std::sync::Barrier::new(21);
    let started = Instant::now();
    std::thread::scope(|scope| {
        let port = server.client;
        let connected = &connected;
        let run_client = move || {
            let mut client = Client::connect(port, None, TIMEOUT);
            connected.wait();
            connected.wait();
            [1, 2].iter().all(|&xid| matches!(client.request(get(xid, "/")), Some(Ok(_))))
        };
        let clients: Vec<_> = (0..20).map(|_| scope.spawn(run_client)).collect();
        connected.wait();
        signal(server.pid(), Signal::STOP);
        let was_in_time = started.elapsed() < TIMEOUT;
        connected.wait();
        std::thread::sleep(2 * TIMEOUT);
        signal(server.pid(), Signal::CONT);
        let alive = clients
            .into_iter()
            .map(|client| client.join().expect("join client thread"))
            .filter(|is_alive| *is_alive)
            .count();
        assert!(alive == 20 || !was_in_time, "only {alive} sessions survived");
    });
}

#[test]
fn acls_apply_to_cached_nodes() {
    let ensemble = start(1, &[]);
    let [mut owner, mut other] = [(); 2].map(|()| Client::new(&ensemble.servers[0]));
    let request = RequestBody::Auth {
        scheme: "digest".to_owned(),
        auth: Some(Bytes::from_static(b"ann:secret")),
    };
    let auth = RequestWithHeader { xid: xid::AUTH, op: opcode::AUTH, request };
    owner.request(auth.clone());
    owner.write(create("/a", 10, PERSISTENT));
    assert_eq!([other.version("/a"), other.version("/a")], [Some(0); 2]);
    owner.write(WriteOp::SetAcl { path: "/a".to_owned(), acl: acl("auth", ""), version: -1 });
    for _ in 0..3 {
        assert_eq!(other.request(get(2, "/a")), Some(Err(ErrorCode::NoAuth.number())));
        assert_eq!(owner.version("/a"), Some(0));
    }
    other.request(auth);
    assert_eq!(other.version("/a"), Some(0));
}

#[test]
fn reads_on_other_threads_are_counted() {
    let ensemble = start(1, &[]);
    let server = &ensemble.servers[0];
    let mut client = Client::new(server);
    client.write(create("/a", 10, PERSISTENT));
    (0..50).for_each(|xid| drop(client.request(get(xid, "/a"))));
    let output = server.four_letter_word("cons").expect("server replies to cons");
    assert!(
        output.contains("recved=52,sent=52")
            && output.contains("lop=GETD")
            && output.contains("lcxid=0x31"),
        "{output}"
    );
    assert_eq!(server.metric("zk_cnt_readlatency").as_deref(), Some("50"));
}

#[test]
fn slow_reader_gets_all_replies_without_blocking_others() {
    let ensemble = start(1, &[]);
    let server = &ensemble.servers[0];
    let mut clients = [(); 4].map(|()| Client::new(server));
    let (slow, others) = clients.split_first_mut().expect("array is not empty");
    assert_slow_reader_gets_all(slow, || {
        others.iter_mut().for_each(|other| assert_eq!(other.version("/large"), Some(0)))
    });
}

#[test]
fn client_threads_support_tls_and_x509_identity() {
    let port = free_ports(1)[0];
    let (pki, settings) = secure_client_port(port);
    let ensemble = start(1, &[&settings]);
    let identity = Some(CertificateAndKeyPaths {
        certificate: pki.path("client.crt"),
        key: pki.path("client.key"),
    });
    let settings =
        tls::Settings { identity, ca_file: Some(pki.path("ca.crt")), ..tls::Settings::default() };
    let connector = Connector::new(settings, None).expect("load TLS files");
    let mut secure = Client::connect(port, Some(&connector), CLIENT_TIMEOUT);
    let mut plain = Client::new(&ensemble.servers[0]);

    assert_order(&mut secure, "/a");
    assert_slow_reader_gets_all(&mut secure, || assert_eq!(plain.version("/large"), Some(0)));
    secure.write(WriteOp::SetAcl { path: "/large".to_owned(), acl: acl("auth", ""), version: -1 });
    assert_eq!([secure.version("/large"), secure.version("/large")], [Some(0); 2]);
    assert_eq!(plain.request(get(2, "/large")), Some(Err(ErrorCode::NoAuth.number())));
    secure.write(WriteOp::CloseSession);
    assert_eq!(secure.frame(), None);
}

#[test]
fn server_stops_serving_reads_after_quorum_loss() {
    let mut ensemble = start(3, &[]);
    let leader = ensemble.leader();
    let mut client = Client::new(&ensemble.servers[leader]);
    client.write(create("/a", 10, PERSISTENT));
    assert_eq!([client.version("/a"), client.version("/a")], [Some(0); 2]);
    (0..3).filter(|&index| index != leader).for_each(|index| ensemble.servers[index].kill());
    wait("the leader to step down", || ensemble.servers[leader].mode().is_none());
    assert_eq!(client.version("/a"), None);
}

#[test]
fn bench_reports_the_workload_apart_from_its_warm_up_and_the_writer() {
    let arguments = "bench zookeeper set --members=1 --threads=4 --connections=2 --warm-up=70 --total=200 \
         --writer --json";
    let output = std::process::Command::new(quorate_binary())
        .args(arguments.split(' '))
        .output()
        .expect("run quorate");
    let report: serde_json::Value =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    assert!(
        report["requests"] == 200 && report["writer"]["requests"].as_u64() > Some(0),
        "{report}"
    );
}
