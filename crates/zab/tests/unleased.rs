//! Sessions stay alive while a server without session leases may be serving. Server 4 is a Java
//! observer.

use crate::support::single::TestServer;
use crate::support::{Durable, at, entry, id, millis};
use consensus::{
    Configuration, Consensus as _, Input, Instant, LinkKind, LinkLoss, Position, SessionMessage,
    SideMessage,
};
use std::time::Duration;
use zab::{Config, ObserverConfig, Packet, State, Vote, Zab};

const JAVA: u64 = 4;
const SYNC_LIMIT_MS: u64 = 10_000;
const CONNECTED: i32 = i32::MIN;
const UNKNOWN_SERVERS: i64 = i64::MIN;

fn ping(index: u64, list: &[(i64, i32)]) -> Packet {
    Packet::Ping { last: at(0x7d00_0000, index), touched: list.to_vec() }
}

fn announcement(list: &[(i64, i32)]) -> Packet {
    ping(3, list)
}

fn report(list: &[(i64, i32)]) -> Packet {
    ping(4, list)
}

fn first_report() -> Packet {
    ping(5, &[])
}

/// Voter 1 of three, restarted after epoch 4.
fn server_with(has_leases: bool, masters: bool) -> TestServer {
    let config = Config::new(
        id(1),
        Configuration { learners: [id(JAVA)].into(), ..Configuration::of((1..=3).map(id)) },
    );
    let durable = Durable::with(4, vec![entry(4, 1, "a")]);
    let mut server = TestServer::with_config(config.clone(), &durable, 9);
    let mut observing = ObserverConfig::default();
    observing.masters = masters;
    let zab = Zab::new(config, durable.recovered(9), 7, Instant::ZERO);
    server.zab = zab.with_observing(observing).with_sessions(has_leases, Duration::from_secs(40));
    server.step(Input::Timeout);
    server
}

fn server() -> TestServer {
    server_with(true, false)
}

fn follow(server: &mut TestServer, leader: u64, epoch: u64) {
    server.follow_in_epoch(leader, epoch);
    server.receive(leader, Packet::Diff { upto: at(4, 1) });
    server.receive(leader, Packet::NewLeader { epoch });
    server.sync();
    server.receive(leader, Packet::UpToDate);
    server.step(Input::Applied { position: at(4, 1) });
    assert!(server.zab.serving());
}

/// Leads with follower 2, which has not replied to the announcement yet.
fn lead(server: &mut TestServer) {
    let epoch = server.lead_with(2, 4, Some(at(4, 1)));
    server.receive(2, Packet::Ack { position: at(epoch, 0) });
    server.step(Input::Applied { position: at(4, 1) });
    assert!(server.zab.serving());
}

fn join(server: &mut TestServer, learner: u64, reply: Packet) {
    server.connect(learner);
    server.receive(
        learner,
        Packet::LearnerInfo { accepted: 4, observer: learner == JAVA, config_version: 0 },
    );
    server.receive(learner, Packet::AckEpoch { current: Some(4), last: Some(at(4, 1)) });
    server.receive(learner, Packet::Ack { position: at(server.zab.accepted_epoch(), 0) });
    server.receive(learner, reply);
}

fn lose(server: &mut TestServer, peer: u64) {
    server.step(Input::Disconnected {
        peer: id(peer),
        link: LinkKind::Quorum,
        cause: LinkLoss::Lost,
    });
}

/// Passes time, while `peer` stays in contact.
fn run(server: &mut TestServer, peer: u64, duration_ms: u64) {
    for _ in 0..duration_ms / 500 {
        server.wait(millis(500));
        server.receive(peer, Packet::Ping { last: Position::ZERO, touched: vec![] });
    }
}

/// How long the server keeps sessions alive, in milliseconds.
fn keep_alive_ms(server: &mut TestServer, peer: u64) -> u64 {
    let mut elapsed_ms = 0;
    while server.zab.keeps_sessions_alive() {
        run(server, peer, 500);
        elapsed_ms += 500;
    }
    elapsed_ms
}

/// Follows 3, which announces `list`, and then replaces it.
fn successor(list: &[(i64, i32)]) -> TestServer {
    let mut server = server();
    follow(&mut server, 3, 5);
    server.receive(3, announcement(list));
    lose(&mut server, 3);
    lead(&mut server);
    server.receive(2, report(&[]));
    server
}

#[test]
fn new_leader_waits_for_unleased_server_until_sync_limit_or_its_return() {
    assert_eq!(keep_alive_ms(&mut successor(&[]), 2), 0);
    assert_eq!(keep_alive_ms(&mut successor(&[(4, CONNECTED)]), 2), SYNC_LIMIT_MS);
    let mut server = successor(&[(4, CONNECTED)]);
    assert!(server.zab.next().is_some(), "writes do not wait");
    join(&mut server, JAVA, announcement(&[]));
    assert!(!server.zab.keeps_sessions_alive());
}

#[test]
fn leader_without_a_quorum_expires_nothing_until_the_touches_have_arrived() {
    let mut server = successor(&[]);
    run(&mut server, 2, 3_000);
    assert!(server.zab.is_role_confirmed());
    (0..6).for_each(|_| server.wait(millis(500)));
    for _ in 0..10 {
        assert!(server.zab.serving() && !server.zab.is_role_confirmed());
        server.wait(millis(500));
    }
    run(&mut server, 2, 1_000);
    assert!(!server.zab.is_role_confirmed(), "other followers' touches may still be on their way");
    run(&mut server, 2, 1_500);
    assert!(server.zab.is_role_confirmed());
}

#[test]
fn later_election_inherits_the_remaining_time() {
    assert_eq!(keep_alive_ms(&mut successor(&[(4, 3_000)]), 2), 3_000);
    assert_eq!(keep_alive_ms(&mut successor(&[(4, -3_000)]), 2), 3_000);
    assert_eq!(keep_alive_ms(&mut successor(&[(4, i32::MAX)]), 2), SYNC_LIMIT_MS);
}

#[test]
fn restarted_leader_expires_nothing_before_a_quorum_has_reported() {
    for (reply, expected_ms) in
        [(report(&[(4, 7_000)]), 7_000), (report(&[]), 0), (first_report(), SYNC_LIMIT_MS)]
    {
        let mut server = server();
        lead(&mut server);
        assert!(!server.zab.is_role_confirmed());
        server.receive(2, reply);
        assert!(server.zab.is_role_confirmed());
        assert_eq!(keep_alive_ms(&mut server, 2), expected_ms);
    }
}

#[test]
fn leader_lists_a_learner_that_echoes_and_the_observers_of_such_a_master() {
    for (masters, expected) in
        [(false, vec![(3, CONNECTED)]), (true, vec![(3, CONNECTED), (UNKNOWN_SERVERS, CONNECTED)])]
    {
        let mut server = server_with(true, masters);
        lead(&mut server);
        server.receive(2, report(&[]));
        assert_eq!(server.packets(2).pop(), Some(announcement(&[])));
        join(&mut server, 3, announcement(&[]));
        assert_eq!(server.packets(2).pop(), Some(announcement(&expected)));
    }
}

#[test]
fn follower_reports_itself_without_leases_and_its_unleased_observers() {
    let mut server = server_with(false, true);
    follow(&mut server, 3, 5);
    server.receive(3, announcement(&[]));
    assert_eq!(server.packets(3).pop(), Some(ping(5, &[(1, CONNECTED)])));
    join(&mut server, JAVA, announcement(&[]));
    assert_eq!(server.packets(3).pop(), Some(ping(5, &[(1, CONNECTED), (4, CONNECTED)])));
}

#[test]
fn unleased_learner_gets_a_session_only_after_a_quorum_has_the_list() {
    let mut server = successor(&[]);
    join(&mut server, JAVA, announcement(&[]));
    server.out.clear();
    let valid = SessionMessage::Revalidated { session: 7, valid: true };
    server.receive(
        JAVA,
        Packet::Revalidate(SessionMessage::Revalidate { session: 7, timeout: 4_000 }),
    );
    server
        .step(Input::SendSideMessage { to: id(JAVA), note: SideMessage::Sessions(valid.clone()) });
    assert_eq!(server.packets(JAVA), []);
    crate::reads::echo(&mut server, 2);
    assert_eq!(server.packets(JAVA), [Packet::Revalidate(valid)]);
}

#[test]
fn follower_keeps_sessions_alive_at_a_java_leader() {
    for (list, expected_ms) in [([(4, CONNECTED)], SYNC_LIMIT_MS), ([(2, CONNECTED)], 0)] {
        let mut server = server();
        follow(&mut server, 3, 5);
        server.receive(3, announcement(&list));
        lose(&mut server, 3);
        follow(&mut server, 2, 6);
        assert_eq!(keep_alive_ms(&mut server, 2), expected_ms);
    }
}

#[test]
fn follower_that_abandons_a_java_leader_early_waits_for_the_rest_of_sync_limit() {
    for (next_epoch, expected_ms) in [(6, 8_000), (5, 0)] {
        let mut server = server();
        follow(&mut server, 3, 5);
        server.notify(3, State::Looking, Vote { epoch: 5, zxid: 0, leader: 3 }, 9);
        server.wait(millis(2_000));
        follow(&mut server, 2, next_epoch);
        assert_eq!(keep_alive_ms(&mut server, 2), expected_ms);
    }
}

#[test]
fn leader_waits_for_a_learner_that_it_loses_early_but_not_every_time() {
    let mut server = successor(&[]);
    for (silence_ms, expected_ms) in [(0, 0), (3_000, SYNC_LIMIT_MS), (3_000, 0)] {
        join(&mut server, JAVA, announcement(&[]));
        run(&mut server, 2, silence_ms);
        lose(&mut server, JAVA);
        assert_eq!(keep_alive_ms(&mut server, 2), expected_ms);
    }
}

#[test]
fn observer_masters_together_leave_time_for_sessions_to_expire() {
    for (masters, expected_ms) in [(false, SYNC_LIMIT_MS), (true, 0)] {
        let mut server = server_with(true, masters);
        lead(&mut server);
        server.receive(2, report(&[]));
        for _ in 0..2 {
            run(&mut server, 2, 60_000);
            join(&mut server, JAVA, announcement(&[]));
            run(&mut server, 2, 3_000);
            lose(&mut server, JAVA);
        }
        assert_eq!(keep_alive_ms(&mut server, 2), expected_ms);
    }
}

#[test]
fn touches_are_split_into_packets_that_java_accepts() {
    let mut server = server();
    follow(&mut server, 3, 5);
    let touched = (0..100_000).map(|session| (session, 4_000)).collect();
    server.step(Input::SendSideMessage {
        to: id(3),
        note: SideMessage::Sessions(SessionMessage::Touched(touched)),
    });
    server.receive(3, Packet::Ping { last: at(5, 0), touched: vec![] });
    let count = |packet| if let Packet::Ping { touched, .. } = packet { touched.len() } else { 0 };
    let counts: Vec<usize> = server.packets(3).into_iter().map(count).collect();
    assert!(
        counts.iter().sum::<usize>() == 100_000 && counts.iter().all(|count| count * 12 < 1 << 19),
        "{counts:?}"
    );
}
