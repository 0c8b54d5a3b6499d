//! ZooKeeper servers with dedicated client threads. After a node's first read, later reads are served on those threads.

use crate::support::certificates::secure_client_port;
use crate::support::zookeeper::client::{Client, PATIENCE, PERSISTENT, acl, create, get, set, version};
use crate::support::zookeeper::{Ensemble, Kind, Setup, peers};
use crate::support::{free_ports, signal, wait};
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
    Ensemble::start_with(&vec![Kind::Quorate; servers], &Setup { settings: &settings, ..Setup::default() })
}

/// Pipelines reads and writes of one node in batches of varying size, and checks their order.
fn assert_order(client: &mut Client, path: &str) {
    client.write(create(path, 10, PERSISTENT));
    for round in 0..30 {
        assert_eq!(client.version(path), Some(round));
        let calls = [get(3, path), RequestWithHeader::write(4, set(path)), get(5, path), get(6, path)];
        calls.chunks(1 + round as usize % 4).for_each(|calls| client.send(calls));
        let versions = calls.map(|call| version(client.answer(&call).expect("receive reply")));
        assert_eq!(versions, [round, round + 1, round + 1, round + 1]);
    }
}

/// Requests more data than the socket buffers hold, and reads it only after running `while_blocked`.
fn assert_late_reader_gets_all(client: &mut Client, meanwhile: impl FnOnce()) {
    client.write(create("/large", 30_000, PERSISTENT));
    client.version("/large");
    let calls: Vec<RequestWithHeader> = (0..500).map(|xid| get(xid, "/large")).collect();
    calls.chunks(2).for_each(|calls| client.send(calls));
    meanwhile();
    for call in &calls {
        assert_eq!(client.answer(call).map(version), Some(0));
    }
}

#[test]
fn answers_keep_their_order_and_show_the_sessions_own_writes_on_every_server() {
    let ensemble = start(3, &[]);
    std::thread::scope(|scope| {
        for (number, server) in ensemble.servers.iter().cycle().take(6).enumerate() {
            scope.spawn(move || assert_order(&mut Client::new(server), &format!("/of{number}")));
        }
    });
    let threads = fs::read_dir(format!("/proc/{}/task", ensemble.servers[0].pid())).expect("list threads").flatten();
    let names: Vec<String> = threads.flat_map(|thread| fs::read_to_string(thread.path().join("comm"))).collect();
    assert!(names.iter().any(|name| name.starts_with("zk-clients-")), "{names:?}");
    assert!(names.iter().any(|name| name.trim() == "zk-protocol"), "{names:?}");
}

/// A follower's writes pass through the leader's tree, but its syncs do not. A Java follower requires the replies in request
/// order.
#[test]
fn a_sync_keeps_its_place_among_the_writes_of_a_follower() {
    if !peers() {
        return;
    }
    let kinds = [Kind::Java393, Kind::Quorate, Kind::Quorate];
    let ensemble = Ensemble::start_with(&kinds, &Setup { settings: &["threads=3"], ..Setup::default() });
    assert_ne!(ensemble.leader(), 0, "with equal zxids, a higher id must lead");
    let sync = |xid| RequestWithHeader::read(xid, QueryOp::Sync { path: Some("/".to_owned()) }, false);
    for (number, server) in ensemble.servers.iter().enumerate() {
        let (mut client, path) = (Client::new(server), format!("/of{number}"));
        client.write(create(&path, 10, PERSISTENT));
        let calls: Vec<_> =
            (1..=200).map(|xid| if xid % 2 == 0 { sync(xid) } else { RequestWithHeader::write(xid, set(&path)) }).collect();
        client.send(&calls);
        for call in &calls {
            client.answer(call).expect("receive reply").expect("request succeeds");
        }
        assert_eq!(client.version(&path), Some(100));
    }
}

#[test]
fn a_write_that_one_client_was_told_of_is_read_by_all_of_that_server() {
    let ensemble = start(1, &[]);
    let [mut writer, mut reader] = [(); 2].map(|()| Client::new(&ensemble.servers[0]));
    writer.write(create("/a", 10, PERSISTENT));
    for round in 0..100 {
        assert_eq!([reader.version("/a"), reader.version("/a")], [Some(round); 2]);
        writer.write(set("/a"));
    }
}

#[test]
fn a_watch_tells_of_a_change_before_any_read_shows_it() {
    let ensemble = start(1, &[]);
    let [mut writer, mut watcher] = [(); 2].map(|()| Client::new(&ensemble.servers[0]));
    writer.write(create("/a", 10, PERSISTENT));
    let (write, read) = (RequestWithHeader::write(1, set("/a")), get(2, "/a"));
    for round in 0..100 {
        assert_eq!(
            watcher.ask(RequestWithHeader::read(1, QueryOp::GetData { path: "/a".to_owned() }, true)).map(version),
            Some(round)
        );
        // The writer's read publishes the new version.
        writer.send(std::slice::from_ref(&write));
        std::thread::scope(|scope| {
            scope.spawn(|| assert_eq!([writer.answer(&write).map(version), writer.version("/a")], [Some(round + 1); 2]));
            let mut is_told = false;
            while !is_told {
                watcher.send(std::slice::from_ref(&read));
                let reply = match watcher.hear(&read).expect("receive frame") {
                    FrameFromServer::Reply { reply, .. } => reply,
                    FrameFromServer::Event { .. } => {
                        is_told = true;
                        watcher.answer(&read).expect("receive reply")
                    }
                };
                assert_eq!(version(reply), round + i32::from(is_told));
            }
        });
    }
}

#[test]
fn reads_alone_keep_a_session_alive_and_silence_ends_it() {
    const TIMEOUT: Duration = Duration::from_secs(2);
    let ensemble = start(3, &[]);
    let leader = ensemble.leader();
    let mut observer = Client::new(&ensemble.servers[leader]);
    let ends = std::thread::scope(|scope| {
        let clients = [leader, (leader + 1) % 3].map(|at| {
            let port = ensemble.servers[at].client;
            scope.spawn(move || {
                let (path, mut last) = (format!("/of{at}"), Instant::now());
                let mut client = Client::connect(port, None, TIMEOUT);
                let created =
                    client.ask(RequestWithHeader::write(1, create(&path, 10, CreateMode::Ephemeral { sequential: false })));
                let (mut lives, mut longest, begin) = (matches!(created, Some(Ok(_))), Duration::ZERO, Instant::now());
                while lives && begin.elapsed() < 3 * TIMEOUT {
                    std::thread::sleep(Duration::from_millis(20));
                    lives = matches!(client.ask(get(2, &path)), Some(Ok(_)));
                    longest = longest.max(std::mem::replace(&mut last, Instant::now()).elapsed());
                }
                let longest = longest.max(last.elapsed());
                assert_eq!(client.frame(), None, "an idle client must be disconnected");
                (lives, longest)
            })
        });
        clients.map(|client| client.join().expect("join client thread"))
    });
    // Expiry is legitimate if a client or the leader stalled.
    assert!(ends.iter().all(|(lives, _)| *lives) || ends.iter().any(|(_, longest)| *longest > TIMEOUT / 4), "{ends:?}");
    for at in [leader, (leader + 1) % 3] {
        wait("the ephemeral node to be deleted", || observer.ask(get(2, &format!("/of{at}"))) == Some(Err(ErrorCode::NoNode.number())));
    }
}

#[test]
fn sessions_that_spoke_in_time_outlive_a_pause_of_their_server() {
    const TIMEOUT: Duration = Duration::from_secs(4);
    let ensemble = start(1, &[]);
    let server = &ensemble.servers[0];
    let (connected, begin) = (std::sync::Barrier::new(21), Instant::now());
    std::thread::scope(|scope| {
        let (port, connected) = (server.client, &connected);
        let speak = move || {
            let mut client = Client::connect(port, None, TIMEOUT);
            connected.wait();
            connected.wait();
            [1, 2].iter().all(|&xid| matches!(client.ask(get(xid, "/")), Some(Ok(_))))
        };
        let clients: Vec<_> = (0..20).map(|_| scope.spawn(speak)).collect();
        connected.wait();
        signal(server.pid(), Signal::STOP);
        let was_in_time = begin.elapsed() < TIMEOUT;
        connected.wait();
        std::thread::sleep(2 * TIMEOUT);
        signal(server.pid(), Signal::CONT);
        let alive = clients.into_iter().map(|client| client.join().expect("join client thread")).filter(|lives| *lives).count();
        assert!(alive == 20 || !was_in_time, "only {alive} sessions survived");
    });
}

#[test]
fn access_lists_count_for_nodes_that_others_have_read() {
    let ensemble = start(1, &[]);
    let [mut owner, mut other] = [(); 2].map(|()| Client::new(&ensemble.servers[0]));
    let request = RequestBody::Auth { scheme: "digest".to_owned(), auth: Some(Bytes::from_static(b"ann:secret")) };
    let log_in = RequestWithHeader { xid: xid::AUTH, op: opcode::AUTH, request };
    owner.ask(log_in.clone());
    owner.write(create("/a", 10, PERSISTENT));
    assert_eq!([other.version("/a"), other.version("/a")], [Some(0); 2]);
    owner.write(WriteOp::SetAcl { path: "/a".to_owned(), acl: acl("auth", ""), version: -1 });
    for _ in 0..3 {
        assert_eq!(other.ask(get(2, "/a")), Some(Err(ErrorCode::NoAuth.number())));
        assert_eq!(owner.version("/a"), Some(0));
    }
    other.ask(log_in);
    assert_eq!(other.version("/a"), Some(0));
}

#[test]
fn reads_on_other_threads_are_counted() {
    let ensemble = start(1, &[]);
    let server = &ensemble.servers[0];
    let mut client = Client::new(server);
    client.write(create("/a", 10, PERSISTENT));
    (0..50).for_each(|xid| drop(client.ask(get(xid, "/a"))));
    let told = server.say("cons").expect("server replies to cons");
    assert!(told.contains("recved=52,sent=52") && told.contains("lop=GETD") && told.contains("lcxid=0x31"), "{told}");
    assert_eq!(server.monitored("zk_cnt_readlatency").as_deref(), Some("50"));
}

#[test]
fn who_reads_late_gets_everything_in_order_and_keeps_nobody_waiting() {
    let ensemble = start(1, &[]);
    let server = &ensemble.servers[0];
    let mut clients = [(); 4].map(|()| Client::new(server));
    let (late, others) = clients.split_first_mut().expect("array is not empty");
    assert_late_reader_gets_all(late, || others.iter_mut().for_each(|other| assert_eq!(other.version("/large"), Some(0))));
}

#[test]
fn clients_with_tls_are_served_alike_and_known_by_their_certificates() {
    let port = free_ports(1)[0];
    let (pki, settings) = secure_client_port(port);
    let ensemble = start(1, &[&settings]);
    let own = Some(CertificateAndKeyPaths { certificate: pki.path("client.crt"), key: pki.path("client.key") });
    let settings = tls::Settings { own, authorities: Some(pki.path("ca.crt")), ..tls::Settings::default() };
    let connector = Connector::new(settings, None).expect("load TLS files");
    let (mut secure, mut plain) = (Client::connect(port, Some(&connector), PATIENCE), Client::new(&ensemble.servers[0]));

    assert_order(&mut secure, "/a");
    assert_late_reader_gets_all(&mut secure, || assert_eq!(plain.version("/large"), Some(0)));
    secure.write(WriteOp::SetAcl { path: "/large".to_owned(), acl: acl("auth", ""), version: -1 });
    assert_eq!([secure.version("/large"), secure.version("/large")], [Some(0); 2]);
    assert_eq!(plain.ask(get(2, "/large")), Some(Err(ErrorCode::NoAuth.number())));
    secure.write(WriteOp::CloseSession);
    assert_eq!(secure.frame(), None);
}

#[test]
fn a_server_that_has_lost_its_quorum_answers_no_more_reads() {
    let mut ensemble = start(3, &[]);
    let leader = ensemble.leader();
    let mut client = Client::new(&ensemble.servers[leader]);
    client.write(create("/a", 10, PERSISTENT));
    assert_eq!([client.version("/a"), client.version("/a")], [Some(0); 2]);
    (0..3).filter(|&at| at != leader).for_each(|at| ensemble.servers[at].kill());
    wait("the leader to step down", || ensemble.servers[leader].mode().is_none());
    assert_eq!(client.version("/a"), None);
}
