//! Linearizable reads, and read-only mode.

use crate::support::single::TestServer;
use crate::support::{Durable, at, entry, id, millis};
use consensus::{
    Configuration, Consensus as _, Input, Instant, Output, Position, ReadId, SessionMessage,
    SideMessage,
};
use zab::{Config, Packet, Recovered, Zab};

fn disk() -> Durable {
    Durable::with(4, vec![entry(4, 1, "a"), entry(4, 2, "b")])
}

/// Server 5 of five leads epoch 5. 1 and 2 follow, and 6 observes.
pub(crate) fn leader(configure: fn(&mut Config)) -> TestServer {
    let mut config = Config::new(
        id(5),
        Configuration { learners: [id(6)].into(), ..Configuration::of((1..=5).map(id)) },
    );
    configure(&mut config);
    let mut server = TestServer::with_config(config, &disk(), 9);
    server.win_election();
    join(&mut server, &[1, 2, 6]);
    server.out.clear();
    server
}

fn join(server: &mut TestServer, learners: &[u64]) {
    for &learner in learners {
        server.connect(learner);
        server.receive(
            learner,
            Packet::LearnerInfo { accepted: 4, observer: learner == 6, config_version: 0 },
        );
    }
    for packet in [
        Packet::AckEpoch { current: Some(4), last: Some(at(4, 2)) },
        Packet::Ack { position: at(5, 0) },
    ] {
        server.sync();
        learners.iter().for_each(|&learner| server.receive(learner, packet.clone()));
    }
    server.apply();
}

/// Echoes the pings to a learner, and returns them.
pub(crate) fn echo(server: &mut TestServer, learner: u64) -> Vec<Packet> {
    let mut pings = server.packets(learner);
    pings.retain(|packet| matches!(packet, Packet::Ping { .. }));
    pings.iter().for_each(|ping| server.receive(learner, ping.clone()));
    pings
}

fn ready(server: &TestServer) -> usize {
    server.out.iter().filter(|out| matches!(out, Output::ReadReady { .. })).count()
}

/// Submits `count` reads, one per millisecond.
fn read_steadily(server: &mut TestServer, count: u64) {
    for read in 1..=count {
        server.wait(millis(1));
        server.step(Input::Read { id: ReadId(read) });
    }
}

#[test]
fn echo_confirms_exactly_the_reads_before_its_probe() {
    let mut server = leader(|_| {});
    read_steadily(&mut server, 4);
    let probes = echo(&mut server, 1);
    assert_eq!(probes.len(), 4);

    for (probe, confirmed) in [(0, 1), (0, 1), (2, 3), (1, 3), (3, 4)] {
        server.receive(2, probes[probe].clone());
        assert_eq!(ready(&server), confirmed);
    }
}

#[test]
fn echo_of_an_unsent_probe_confirms_nothing() {
    let mut server = leader(|_| {});
    (1..=3).for_each(|read| server.step(Input::Read { id: ReadId(read) }));
    server.wait(millis(1));
    let probe = |sequence| Packet::Ping {
        last: Position::from_zxid(i64::MAX as u64 - sequence),
        touched: Vec::new(),
    };
    assert_eq!(echo(&mut server, 1), [probe(1), probe(3)]);

    for sequence in [0, 2, 4] {
        server.receive(2, probe(sequence));
        assert_eq!(ready(&server), 0);
    }
}

#[test]
fn leader_wakes_once_for_a_delayed_probe() {
    let mut server = leader(|_| {});
    let idle_deadline = server.zab.deadline();
    (1..=2).for_each(|read| server.step(Input::Read { id: ReadId(read) }));
    assert_eq!(server.packets(1).len(), 1);

    let delay = server.zab.deadline().since(server.now);
    assert!(delay <= millis(1));
    server.wait(delay);
    assert_eq!((server.packets(1).len(), server.zab.deadline()), (1, idle_deadline));
}

#[test]
fn silent_follower_gets_a_bounded_number_of_probes_and_delays_no_read() {
    let mut server = leader(|_| {});
    join(&mut server, &[3]);
    let mut probes = 0;
    for _ in 0..9_000 {
        server.out.clear();
        read_steadily(&mut server, 1);
        echo(&mut server, 1);
        echo(&mut server, 2);
        assert_eq!(ready(&server), 1);
        probes += server
            .packets(3)
            .iter()
            .filter(|packet| matches!(packet, Packet::Ping { last, .. } if last.epoch > 5))
            .count();
    }
    assert_eq!(probes, 64);
}

#[test]
fn read_does_not_wait_for_the_probe_of_a_confirmation() {
    let mut server = leader(|_| {});
    server.step(Input::SendSideMessage { to: id(5), note: SideMessage::Sessions(CONFIRM) });
    read_steadily(&mut server, 1);
    echo(&mut server, 1);
    echo(&mut server, 2);
    assert_eq!(ready(&server), 1);
}

#[test]
fn reads_that_arrive_right_after_a_probe_share_the_next_one() {
    let mut server = leader(|_| {});
    (1..=10).for_each(|read| server.step(Input::Read { id: ReadId(read) }));
    for (before, after) in [(0, 1), (1, 10)] {
        assert_eq!((echo(&mut server, 1).len(), ready(&server)), (1, before));
        assert_eq!((echo(&mut server, 2).len(), ready(&server)), (1, after));
    }
    assert_eq!([1, 2, 6].map(|learner| server.packets(learner).len()), [0; 3]);
}

#[test]
fn neither_a_heartbeat_nor_an_earlier_probe_confirms_a_read() {
    let mut server = leader(|_| {});
    server.step(Input::Read { id: ReadId(1) });
    server.wait(millis(1_000));
    echo(&mut server, 1);
    let earlier = echo(&mut server, 2);
    server.step(Input::Read { id: ReadId(2) });
    echo(&mut server, 1);
    assert_eq!(earlier.len(), 2);
    earlier.into_iter().for_each(|ping| server.receive(2, ping));
    assert_eq!(ready(&server), 1);
    // A follower that joins later is probed, too.
    join(&mut server, &[3]);
    echo(&mut server, 3);
    assert_eq!(ready(&server), 2);
}

#[test]
fn a_follower_counts_for_its_own_sync_and_an_observer_does_not() {
    for (requester, is_confirmed) in [(1, true), (6, false)] {
        let mut server = leader(|_| {});
        server.receive(requester, Packet::SyncRequest);
        assert!(!server.packets(requester).contains(&Packet::Sync));
        echo(&mut server, 2);
        assert_eq!(server.packets(requester).contains(&Packet::Sync), is_confirmed);
    }
}

#[test]
fn only_the_commit_of_a_later_proposal_confirms_a_sync() {
    let mut server = leader(|_| {});
    server.propose(&["x"]);
    server.receive(6, Packet::SyncRequest);
    server.propose(&["y"]);
    server.sync();
    (1..=2).for_each(|follower| server.receive(follower, Packet::Ack { position: at(5, 1) }));
    assert_eq!(server.packets(6), [Packet::Inform { entry: entry(5, 1, "x") }]);
    (1..=2).for_each(|follower| server.receive(follower, Packet::Ack { position: at(5, 2) }));
    assert_eq!(server.packets(6), [Packet::Sync, Packet::Inform { entry: entry(5, 2, "y") }]);
}

fn restarted(trusted: bool) -> TestServer {
    let mut server = TestServer::new(1, 3, 0, &disk(), 9);
    let recovered = Recovered { trusted, ..disk().recovered(9) };
    server.zab = Zab::new(server.zab.config().clone(), recovered, 1, Instant::ZERO)
        .with_read_only_after(Some(millis(2_000)));
    server.step(Input::Timeout);
    server
}

#[test]
fn read_only_mode_needs_trusted_data_and_the_whole_log_applied() {
    for trusted in [true, false] {
        let mut server = restarted(trusted);
        server.wait(millis(2_000));
        assert!(!server.zab.serves_read_only());
        server.apply();
        assert_eq!(server.zab.serves_read_only(), trusted);
    }
}

#[test]
fn read_only_mode_without_a_restart_shows_no_uncommitted_proposal() {
    let mut server = restarted(true);
    server.lead_with(2, 4, Some(at(4, 2)));
    server.receive(2, Packet::Ack { position: at(5, 0) });
    server.apply();
    server.propose(&["x"]);
    server.sync();
    while server.zab.serving() {
        server.wait(millis(1_000));
    }
    assert!(!server.zab.serves_read_only());
    server.wait(millis(2_000));
    assert!(server.apply().is_empty() && server.zab.serves_read_only());
}

const CONFIRM: SessionMessage = SessionMessage::Revalidate { session: -1, timeout: -1 };
const CONFIRMED: SessionMessage = SessionMessage::Revalidated { session: -1, valid: true };

#[test]
fn confirmation_needs_a_quorum_but_no_commit() {
    let mut server = leader(|_| {});
    server.propose(&["never durable"]);
    server.step(Input::SendSideMessage { to: id(5), note: SideMessage::Sessions(CONFIRM) });
    for (follower, is_confirmed) in [(1, false), (2, true)] {
        echo(&mut server, follower);
        assert_eq!(
            server.out.contains(&Output::SideMessageReceived {
                from: id(5),
                note: SideMessage::Sessions(CONFIRMED)
            }),
            is_confirmed
        );
    }
}

#[test]
fn confirmations_and_revalidations_are_answered_in_order() {
    let mut server = leader(|_| {});
    let request = |session| SessionMessage::Revalidate { session, timeout: 4_000 };
    let reply = SessionMessage::Revalidated { session: 8, valid: false };
    for note in [CONFIRM, request(7), request(8)] {
        server.receive(6, Packet::Revalidate(note));
    }
    // The driver drops the request for session 7.
    server.step(Input::SendSideMessage { to: id(6), note: SideMessage::Sessions(reply.clone()) });
    for follower in [1, 2] {
        assert_eq!(server.packets(6), []);
        echo(&mut server, follower);
    }
    assert_eq!(server.packets(6), [CONFIRMED, reply].map(Packet::Revalidate));
}
