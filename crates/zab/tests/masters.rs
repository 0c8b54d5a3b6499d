//! Packet-level tests of observer masters and master selection. Servers 1 to 3 are voters, 3 leads
//! epoch 5, and 4 and 5 are observers.

use crate::support::single::TestServer;
use crate::support::{Durable, at, entry, id, millis};
use bytes::Bytes;
use consensus::{
    Configuration, Consensus as _, Input, LinkKind, LinkLoss, Output, Position, ReadId,
    SessionMessage, SideMessage,
};
use zab::{Config, Message, ObserverConfig, Packet, State, Vote};

const LEADER: u64 = 3;

fn start_server(
    me: u64,
    voters: u64,
    durable: &Durable,
    setup: fn(&mut Config, &mut ObserverConfig),
) -> TestServer {
    let configuration = Configuration {
        learners: [id(4), id(5)].into(),
        ..Configuration::of((4 - voters..=3).map(id))
    };
    let mut config = Config::new(id(me), configuration);
    let mut observer_config = ObserverConfig::default();
    observer_config.masters = true;
    setup(&mut config, &mut observer_config);
    let mut server = TestServer::with_config(config, durable, 9);
    server.zab = server.zab.with_observing(observer_config);
    server
}

/// Server 1 as a serving follower. (4, 1) and (5, 1) are committed; (5, 2) is outstanding.
fn follower(setup: fn(&mut Config, &mut ObserverConfig)) -> TestServer {
    let mut server = start_server(1, 3, &Durable::with(4, vec![entry(4, 1, "a")]), setup);
    server.follow_in_epoch(LEADER, 5);
    server.receive(LEADER, Packet::Diff { upto: at(4, 1) });
    server.receive(LEADER, Packet::NewLeader { epoch: 5 });
    server.sync();
    server.receive(LEADER, Packet::UpToDate);
    commit(&mut server, 1);
    server.receive(LEADER, Packet::Proposal { entry: entry(5, 2, "x") });
    server.sync();
    server.apply();
    // Evicted entries are fetched from disk.
    for fetch in server.fetches() {
        server.step(Input::Fetched {
            reader: fetch.reader,
            entries: vec![entry(4, 1, "a"), entry(5, 1, "x")],
        });
    }
    server.apply();
    server.out.clear();
    server
}

fn commit(server: &mut TestServer, index: u64) {
    server.receive(LEADER, Packet::Proposal { entry: entry(5, index, "x") });
    server.receive(LEADER, Packet::Commit { position: at(5, index) });
}

/// Connects an observer whose log ends at `last`. Returns the packets sent to it after LEADERINFO.
fn connect_observer(server: &mut TestServer, observer: u64, last: Position) -> Vec<Packet> {
    server.connect(observer);
    server
        .receive(observer, Packet::LearnerInfo { accepted: 4, observer: true, config_version: 0 });
    assert_eq!(server.packets(observer), [Packet::LeaderInfo { epoch: 5 }]);
    server.receive(observer, Packet::AckEpoch { current: Some(4), last: Some(last) });
    server.packets(observer)
}

fn sync_observer(server: &mut TestServer, observer: u64) {
    connect_observer(server, observer, at(5, 1));
    server.receive(observer, Packet::Ack { position: at(5, 0) });
    assert_eq!(server.packets(observer), [Packet::UpToDate]);
    server.receive(observer, Packet::Ack { position: at(5, 0) });
}

fn ping(last: Position, touched: &[(i64, i32)]) -> Packet {
    Packet::Ping { last, touched: touched.to_vec() }
}

#[test]
fn observer_receives_only_committed_entries() {
    let mut server = follower(|_, _| {});
    let rest = [
        Packet::Proposal { entry: entry(5, 1, "x") },
        Packet::Commit { position: at(5, 1) },
        Packet::NewLeader { epoch: 5 },
    ];
    assert_eq!(
        connect_observer(&mut server, 4, at(4, 1)),
        [&[Packet::Diff { upto: at(5, 1) }], &rest[..]].concat()
    );
    assert_eq!(connect_observer(&mut server, 5, at(4, 2)), []);
    assert!(server.out.iter().any(|out| matches!(out, consensus::Output::SendSnapshot { .. })));
    server.receive(LEADER, Packet::Commit { position: at(5, 2) });
    assert_eq!(server.packets(4), [Packet::Inform { entry: entry(5, 2, "x") }]);
}

#[test]
fn proposal_is_cached_until_sent_to_observers() {
    let mut server = follower(|config, _| config.history_bytes_max = 0);
    sync_observer(&mut server, 4);
    server.receive(LEADER, Packet::Commit { position: at(5, 2) });
    assert_eq!(server.packets(4), [Packet::Inform { entry: entry(5, 2, "x") }]);
}

#[test]
fn observer_ahead_of_master_waits_without_trunc() {
    let mut server = follower(|_, _| {});
    assert_eq!(connect_observer(&mut server, 4, at(5, 2)), []);
    assert_eq!(connect_observer(&mut server, 5, at(5, 9)), []);
    server.receive(LEADER, Packet::Commit { position: at(5, 2) });
    assert_eq!(
        server.packets(4),
        [Packet::Diff { upto: at(5, 2) }, Packet::NewLeader { epoch: 5 }]
    );
    for _ in 0..2 {
        assert!(!server.disconnected(5));
        server.wait(millis(5_000));
        server.receive(LEADER, ping(at(5, 2), &[]));
    }
    assert!(server.disconnected(5) && server.packets(5).is_empty());
}

#[test]
fn master_accepts_only_observers_and_forwards_no_acks() {
    let mut server = follower(|_, _| {});
    for (peer, accepted, observer) in [(2, 5, false), (5, 6, true)] {
        server.connect(peer);
        server.receive(peer, Packet::LearnerInfo { accepted, observer, config_version: 0 });
        assert!(server.disconnected(peer) && server.packets(peer).is_empty());
    }
    sync_observer(&mut server, 4);
    server.receive(4, Packet::Ack { position: at(5, 2) });
    assert!(server.disconnected(4));
    assert_eq!(server.packets(LEADER), []);

    let mut server = follower(|_, observer_config| observer_config.masters = false);
    server.connect(4);
    assert!(server.disconnected(4));
}

#[test]
fn master_forwards_requests_and_routes_replies() {
    let mut server = follower(|_, _| {});
    sync_observer(&mut server, 4);
    sync_observer(&mut server, 5);
    let revalidate = SessionMessage::Revalidate { session: 7, timeout: 100 };
    let request = Packet::Request(Bytes::from("write"));
    let reply = |valid| Packet::Revalidate(SessionMessage::Revalidated { session: 7, valid });
    server.receive(4, request.clone());
    server.step(Input::Read { id: ReadId(1) });
    server.step(Input::SendSideMessage {
        to: id(LEADER),
        note: SideMessage::Sessions(revalidate.clone()),
    });
    for observer in [5, 4] {
        server.receive(observer, Packet::SyncRequest);
        server.receive(observer, Packet::Revalidate(revalidate.clone()));
    }
    let forwarded = server.packets(LEADER);
    assert_eq!((&forwarded[0], forwarded.len()), (&request, 7));
    // Observer 5 reconnects, which invalidates its pending requests.
    sync_observer(&mut server, 5);
    for valid in [true, true] {
        server.receive(LEADER, Packet::Sync);
        server.receive(LEADER, reply(valid));
    }
    assert!(server.out.contains(&Output::ReadReady { id: ReadId(1) }));
    assert_eq!(
        server.out.iter().filter(|out| matches!(out, Output::SideMessageReceived { .. })).count(),
        1
    );
    assert_eq!((server.packets(4), server.packets(5)), (vec![], vec![]));
    server.receive(LEADER, Packet::Commit { position: at(5, 2) });
    server.receive(LEADER, Packet::Sync);
    server.receive(LEADER, reply(false));
    assert_eq!(
        server.packets(4),
        [Packet::Inform { entry: entry(5, 2, "x") }, Packet::Sync, reply(false)]
    );
}

/// After a pause, the leader resumes session expiry within half a tick, when it sends its second
/// ping.
#[test]
fn touched_sessions_are_forwarded_immediately() {
    let mut server = follower(|_, _| {});
    sync_observer(&mut server, 4);
    sync_observer(&mut server, 5);
    server.receive(LEADER, ping(at(5, 2), &[]));
    assert_eq!(
        (server.packets(LEADER), server.packets(4)),
        (vec![ping(at(5, 2), &[])], vec![ping(at(5, 1), &[])])
    );
    server.receive(4, ping(at(5, 1), &[(7, 100)]));
    assert_eq!(server.packets(LEADER), [ping(at(5, 2), &[(7, 100)])]);
    server.receive(5, ping(at(5, 1), &[]));
    assert_eq!(server.packets(LEADER), []);
}

#[test]
fn observers_are_dropped_on_lag_timeout_or_leader_loss() {
    let mut server = follower(|config, _| config.inflight_bytes_max = 2);
    sync_observer(&mut server, 4);
    sync_observer(&mut server, 5);
    server.receive(LEADER, Packet::Commit { position: at(5, 2) });
    commit(&mut server, 3);
    server.receive(4, ping(at(5, 3), &[]));
    commit(&mut server, 4);
    server.sync();
    assert!(server.disconnected(5) && !server.disconnected(4));
    for _ in 0..2 {
        server.wait(millis(5_000));
        server.receive(LEADER, ping(at(5, 4), &[]));
    }
    assert!(
        server.decisions().contains(&"disconnected learner 4: no message for 10.0 s".to_owned())
    );

    let mut server = follower(|_, _| {});
    sync_observer(&mut server, 4);
    server.step(Input::Disconnected {
        peer: id(LEADER),
        link: LinkKind::Quorum,
        cause: LinkLoss::Lost,
    });
    assert!(server.disconnected(4) && !server.zab.is_observer_master());
}

#[test]
fn paused_master_extends_observer_timeouts() {
    let mut server = follower(|_, _| {});
    sync_observer(&mut server, 4);
    server.wait(millis(30_000));
    server.receive(LEADER, ping(at(5, 2), &[]));
    assert!(!server.disconnected(4));
    // The extension is only half a timeout.
    server.wait(millis(5_000));
    server.receive(LEADER, ping(at(5, 2), &[]));
    assert!(server.disconnected(4) && server.zab.is_observer_master());
}

/// Announces the leader to an observer. Returns the peer that it connects to immediately, if any.
fn join(server: &mut TestServer) -> Option<u64> {
    while server.zab.state() == State::Looking {
        server.out.clear();
        server.wait(millis(200));
        let vote = Vote { epoch: 5, zxid: 0, leader: LEADER as i64 };
        for (voter, state) in [(1, State::Following), (LEADER, State::Leading)] {
            server.notify(voter, state, vote, 1);
        }
    }
    assert_eq!(server.zab.leader(), Some(id(LEADER)));
    server
        .out
        .iter()
        .find_map(|out| if let Output::Connect { peer, .. } = out { Some(peer.0) } else { None })
}

/// Like `join`, but the peer closes the connection.
fn join_and_disconnect(server: &mut TestServer) -> u64 {
    let peer = join(server).expect("observer connects");
    assert_eq!(server.zab.observer_master(), (peer != LEADER).then_some(id(peer)));
    server.connect(peer);
    server.step(Input::Disconnected {
        peer: id(peer),
        link: LinkKind::Quorum,
        cause: LinkLoss::Lost,
    });
    peer
}

#[test]
fn observer_falls_back_to_leader_after_init_limit() {
    let mut server = start_server(4, 3, &Durable::default(), |_, _| {});
    let start = server.now;
    let tried: Vec<u64> = (0..100)
        .map(|_| join_and_disconnect(&mut server))
        .take_while(|&peer| peer != LEADER)
        .collect();
    assert!(tried.chunks(2).all(|round| round == [1, 2] || round == [2, 1]), "{tried:?}");
    assert!((millis(20_000)..millis(24_000)).contains(&server.now.since(start)), "{}", server.now);

    // Time without a leader does not trigger the fallback to the leader.
    server.wait(millis(20_000));
    assert!((0..4).all(|_| join_and_disconnect(&mut server) != LEADER));
    assert_eq!(
        join_and_disconnect(&mut start_server(4, 1, &Durable::default(), |_, _| {})),
        LEADER,
        "falls back to the leader without followers"
    );
}

#[test]
fn observer_honors_reconnect_delay() {
    let mut server = start_server(4, 3, &Durable::default(), |_, observer_config| {
        observer_config.masters = false;
        observer_config.reconnect_delay = millis(60_000);
    });
    assert_eq!(join(&mut server), None);
    let delay = server.zab.deadline().since(server.now);
    assert!(delay < millis(60_000));
    server.wait(delay);
    assert!(server.out.contains(&Output::Connect { peer: id(LEADER), link: LinkKind::Quorum }));
}

#[test]
fn observer_rejects_trunc_from_lagging_java_master() {
    let mut server =
        start_server(4, 3, &Durable::with(5, vec![entry(5, 1, "a"), entry(5, 2, "b")]), |_, _| {});
    let master = join(&mut server).expect("observer connects");
    server.connect(master);
    server.receive(master, Packet::LeaderInfo { epoch: 5 });
    server.step(Input::Receive {
        from: id(master),
        message: Message::Packet(Packet::Truncate { to: at(5, 1) }),
    });
    assert_eq!((server.zab.state(), server.zab.last()), (State::Looking, at(5, 2)));
    assert_eq!(join(&mut server), Some(3 - master));
}

#[test]
fn confirmation_follows_the_earlier_touches() {
    let mut server = follower(|_, _| {});
    let confirm = SessionMessage::Revalidate { session: -1, timeout: -1 };
    for note in [SessionMessage::Touched(vec![(7, 4_000)]), confirm.clone()] {
        server.step(Input::SendSideMessage { to: id(LEADER), note: SideMessage::Sessions(note) });
    }
    assert_eq!(
        server.packets(LEADER),
        [ping(at(5, 2), &[(7, 4_000)]), Packet::Revalidate(confirm)]
    );
}
