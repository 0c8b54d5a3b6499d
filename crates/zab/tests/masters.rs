//! Packet-level tests of observer masters and master selection. Servers 1 to 3 are voters, 3 leads epoch 5, and 4 and 5 are
//! observers.

use crate::support::single::Single;
use crate::support::{Durable, at, entry, id, millis};
use bytes::Bytes;
use consensus::{Configuration, Consensus as _, Input, LinkKind, LinkLoss, Output, Position, ReadId, SessionNote, SideMessage};
use zab::{Config, Message, ObserverConfig, Packet, State, Vote};

const LEADER: u64 = 3;

fn server(me: u64, voters: u64, durable: &Durable, setup: fn(&mut Config, &mut ObserverConfig)) -> Single {
    let configuration = Configuration { learners: [id(4), id(5)].into(), ..Configuration::of((4 - voters..=3).map(id)) };
    let (mut config, mut observing) = (Config::new(id(me), configuration), ObserverConfig::default());
    observing.masters = true;
    setup(&mut config, &mut observing);
    let mut single = Single::of(config, durable, 9);
    single.zab = single.zab.with_observing(observing);
    single
}

/// Server 1 as a serving follower. (4, 1) and (5, 1) are committed; (5, 2) is outstanding.
fn follower(setup: fn(&mut Config, &mut ObserverConfig)) -> Single {
    let mut single = server(1, 3, &Durable::with(4, vec![entry(4, 1, "a")]), setup);
    single.follow_in(LEADER, 5);
    single.hear(LEADER, Packet::Diff { upto: at(4, 1) });
    single.hear(LEADER, Packet::NewLeader { epoch: 5 });
    single.sync();
    single.hear(LEADER, Packet::UpToDate);
    commit(&mut single, 1);
    single.hear(LEADER, Packet::Proposal { entry: entry(5, 2, "x") });
    single.sync();
    single.apply();
    // Evicted entries are fetched from disk.
    for fetch in single.fetches() {
        single.step(Input::Fetched { reader: fetch.reader, entries: vec![entry(4, 1, "a"), entry(5, 1, "x")] });
    }
    single.apply();
    single.out.clear();
    single
}

fn commit(single: &mut Single, index: u64) {
    single.hear(LEADER, Packet::Proposal { entry: entry(5, index, "x") });
    single.hear(LEADER, Packet::Commit { position: at(5, index) });
}

/// Connects an observer whose log ends at `last`. Returns the packets sent to it after LEADERINFO.
fn come(single: &mut Single, observer: u64, last: Position) -> Vec<Packet> {
    single.link(observer);
    single.hear(observer, Packet::LearnerInfo { accepted: 4, observer: true, config_version: 0 });
    assert_eq!(single.packets(observer), [Packet::LeaderInfo { epoch: 5 }]);
    single.hear(observer, Packet::AckEpoch { current: Some(4), last: Some(last) });
    single.packets(observer)
}

fn serve(single: &mut Single, observer: u64) {
    come(single, observer, at(5, 1));
    single.hear(observer, Packet::Ack { position: at(5, 0) });
    assert_eq!(single.packets(observer), [Packet::UpToDate]);
    single.hear(observer, Packet::Ack { position: at(5, 0) });
}

fn ping(last: Position, touched: &[(i64, i32)]) -> Packet {
    Packet::Ping { last, touched: touched.to_vec() }
}

#[test]
fn an_observer_gets_what_is_committed_and_nothing_else() {
    let mut single = follower(|_, _| {});
    let rest =
        [Packet::Proposal { entry: entry(5, 1, "x") }, Packet::Commit { position: at(5, 1) }, Packet::NewLeader { epoch: 5 }];
    assert_eq!(come(&mut single, 4, at(4, 1)), [&[Packet::Diff { upto: at(5, 1) }], &rest[..]].concat());
    assert_eq!(come(&mut single, 5, at(4, 2)), [&[Packet::Truncate { to: at(4, 1) }], &rest[..]].concat());
    single.hear(LEADER, Packet::Commit { position: at(5, 2) });
    assert_eq!(single.packets(4), [Packet::Inform { entry: entry(5, 2, "x") }]);
}

#[test]
fn a_proposal_stays_in_memory_until_observers_have_got_it() {
    let mut single = follower(|config, _| config.history_bytes_max = 0);
    serve(&mut single, 4);
    single.hear(LEADER, Packet::Commit { position: at(5, 2) });
    assert_eq!(single.packets(4), [Packet::Inform { entry: entry(5, 2, "x") }]);
}

#[test]
fn an_observer_that_is_ahead_waits_for_the_follower_and_is_never_cut() {
    let mut single = follower(|_, _| {});
    assert_eq!(come(&mut single, 4, at(5, 2)), []);
    assert_eq!(come(&mut single, 5, at(5, 9)), []);
    single.hear(LEADER, Packet::Commit { position: at(5, 2) });
    assert_eq!(single.packets(4), [Packet::Diff { upto: at(5, 2) }, Packet::NewLeader { epoch: 5 }]);
    for _ in 0..2 {
        assert!(!single.disconnected(5));
        single.wait(millis(5_000));
        single.hear(LEADER, ping(at(5, 2), &[]));
    }
    assert!(single.disconnected(5) && single.packets(5).is_empty());
}

#[test]
fn only_observers_are_let_in_and_none_of_their_acknowledgements_reaches_the_leader() {
    let mut single = follower(|_, _| {});
    for (peer, accepted, observer) in [(2, 5, false), (5, 6, true)] {
        single.link(peer);
        single.hear(peer, Packet::LearnerInfo { accepted, observer, config_version: 0 });
        assert!(single.disconnected(peer) && single.packets(peer).is_empty());
    }
    serve(&mut single, 4);
    single.hear(4, Packet::Ack { position: at(5, 2) });
    assert!(single.disconnected(4));
    assert_eq!(single.packets(LEADER), []);

    let mut single = follower(|_, observing| observing.masters = false);
    single.link(4);
    assert!(single.disconnected(4));
}

#[test]
fn requests_go_on_to_the_leader_and_each_answer_to_whoever_asked() {
    let mut single = follower(|_, _| {});
    serve(&mut single, 4);
    serve(&mut single, 5);
    let (question, request) = (SessionNote::Revalidate { session: 7, timeout: 100 }, Packet::Request(Bytes::from("write")));
    let answer = |valid| Packet::Revalidate(SessionNote::Revalidated { session: 7, valid });
    single.hear(4, request.clone());
    single.step(Input::Read { id: ReadId(1) });
    single.step(Input::Tell { to: id(LEADER), note: SideMessage::Sessions(question.clone()) });
    for observer in [5, 4] {
        single.hear(observer, Packet::SyncRequest);
        single.hear(observer, Packet::Revalidate(question.clone()));
    }
    let asked = single.packets(LEADER);
    assert_eq!((&asked[0], asked.len()), (&request, 7));
    // Observer 5 reconnects, which invalidates its pending requests.
    serve(&mut single, 5);
    for valid in [true, true] {
        single.hear(LEADER, Packet::Sync);
        single.hear(LEADER, answer(valid));
    }
    assert!(single.out.contains(&Output::ReadReady { id: ReadId(1) }));
    assert_eq!(single.out.iter().filter(|out| matches!(out, Output::Told { .. })).count(), 1);
    assert_eq!((single.packets(4), single.packets(5)), (vec![], vec![]));
    single.hear(LEADER, Packet::Commit { position: at(5, 2) });
    single.hear(LEADER, Packet::Sync);
    single.hear(LEADER, answer(false));
    assert_eq!(single.packets(4), [Packet::Inform { entry: entry(5, 2, "x") }, Packet::Sync, answer(false)]);
}

/// After a pause, the leader resumes session expiry within half a tick, when it sends its second ping.
#[test]
fn the_leader_hears_of_an_observers_sessions_at_once_although_another_is_silent() {
    let mut single = follower(|_, _| {});
    serve(&mut single, 4);
    serve(&mut single, 5);
    single.hear(LEADER, ping(at(5, 2), &[]));
    assert_eq!((single.packets(LEADER), single.packets(4)), (vec![ping(at(5, 2), &[])], vec![ping(at(5, 1), &[])]));
    single.hear(4, ping(at(5, 1), &[(7, 100)]));
    assert_eq!(single.packets(LEADER), [ping(at(5, 2), &[(7, 100)])]);
    single.hear(5, ping(at(5, 1), &[]));
    assert_eq!(single.packets(LEADER), []);
}

#[test]
fn observers_that_are_slow_or_silent_are_let_go_and_all_when_the_leader_is_lost() {
    let mut single = follower(|config, _| config.inflight_bytes_max = 2);
    serve(&mut single, 4);
    serve(&mut single, 5);
    single.hear(LEADER, Packet::Commit { position: at(5, 2) });
    commit(&mut single, 3);
    single.hear(4, ping(at(5, 3), &[]));
    commit(&mut single, 4);
    single.sync();
    assert!(single.disconnected(5) && !single.disconnected(4));
    for _ in 0..2 {
        single.wait(millis(5_000));
        single.hear(LEADER, ping(at(5, 4), &[]));
    }
    assert!(single.decisions().contains(&"disconnected learner 4: heard nothing for 10.0 s".to_owned()));

    let mut single = follower(|_, _| {});
    serve(&mut single, 4);
    single.step(Input::Disconnected { peer: id(LEADER), link: LinkKind::Quorum, how: LinkLoss::Lost });
    assert!(single.disconnected(4) && !single.zab.is_observer_master());
}

#[test]
fn a_follower_that_stood_still_does_not_blame_its_observers() {
    let mut single = follower(|_, _| {});
    serve(&mut single, 4);
    single.wait(millis(30_000));
    single.hear(LEADER, ping(at(5, 2), &[]));
    assert!(!single.disconnected(4));
    // The extension is only half a timeout.
    single.wait(millis(5_000));
    single.hear(LEADER, ping(at(5, 2), &[]));
    assert!(single.disconnected(4) && single.zab.is_observer_master());
}

/// Announces the leader to an observer. Returns the peer that it connects to immediately, if any.
fn join(single: &mut Single) -> Option<u64> {
    while single.zab.state() == State::Looking {
        single.out.clear();
        single.wait(millis(200));
        let vote = Vote { epoch: 5, zxid: 0, leader: LEADER as i64 };
        for (voter, state) in [(1, State::Following), (LEADER, State::Leading)] {
            single.notify(voter, state, vote, 1);
        }
    }
    assert_eq!(single.zab.leader(), Some(id(LEADER)));
    single.out.iter().find_map(|out| if let Output::Connect { peer, .. } = out { Some(peer.0) } else { None })
}

/// Like `join`, but the peer closes the connection.
fn try_in_vain(single: &mut Single) -> u64 {
    let peer = join(single).expect("observer connects");
    assert_eq!(single.zab.observer_master(), (peer != LEADER).then_some(id(peer)));
    single.link(peer);
    single.step(Input::Disconnected { peer: id(peer), link: LinkKind::Quorum, how: LinkLoss::Lost });
    peer
}

#[test]
fn an_observer_tries_each_follower_in_turn_and_the_leader_only_after_init_limit() {
    let mut single = server(4, 3, &Durable::default(), |_, _| {});
    let began = single.now;
    let tried: Vec<u64> = (0..100).map(|_| try_in_vain(&mut single)).take_while(|&peer| peer != LEADER).collect();
    assert!(tried.chunks(2).all(|round| round == [1, 2] || round == [2, 1]), "{tried:?}");
    assert!((millis(20_000)..millis(24_000)).contains(&single.now.since(began)), "{}", single.now);

    // Time without a leader does not trigger the fallback to the leader.
    single.wait(millis(20_000));
    assert!((0..4).all(|_| try_in_vain(&mut single) != LEADER));
    assert_eq!(try_in_vain(&mut server(4, 1, &Durable::default(), |_, _| {})), LEADER, "falls back to the leader without followers");
}

#[test]
fn an_observer_waits_before_it_connects_to_the_leader_if_it_is_told_to() {
    let mut single = server(4, 3, &Durable::default(), |_, observing| {
        (observing.masters, observing.reconnect_delay) = (false, millis(60_000));
    });
    assert_eq!(join(&mut single), None);
    let delay = single.zab.deadline().since(single.now);
    assert!(delay < millis(60_000));
    single.wait(delay);
    assert!(single.out.contains(&Output::Connect { peer: id(LEADER), link: LinkKind::Quorum }));
}

#[test]
fn an_observer_leaves_a_follower_of_java_that_lags_and_would_cut_its_log() {
    let mut single = server(4, 3, &Durable::with(5, vec![entry(5, 1, "a"), entry(5, 2, "b")]), |_, _| {});
    let master = join(&mut single).expect("observer connects");
    single.link(master);
    single.hear(master, Packet::LeaderInfo { epoch: 5 });
    single.step(Input::Receive { from: id(master), message: Message::Packet(Packet::Truncate { to: at(5, 1) }) });
    assert_eq!((single.zab.state(), single.zab.last()), (State::Looking, at(5, 2)));
    assert_eq!(join(&mut single), Some(3 - master));
}
