//! Linearizable reads, and read-only mode.

use crate::support::single::Single;
use crate::support::{Durable, at, entry, id, millis};
use consensus::{Configuration, Consensus as _, Input, Instant, Output, ReadId};
use zab::{Config, Packet, Recovered, Zab};

fn disk() -> Durable {
    Durable::with(4, vec![entry(4, 1, "a"), entry(4, 2, "b")])
}

/// Server 5 of five leads epoch 5. 1 and 2 follow, and 6 observes.
pub(crate) fn leader(configure: fn(&mut Config)) -> Single {
    let mut config = Config::new(id(5), Configuration { learners: [id(6)].into(), ..Configuration::of((1..=5).map(id)) });
    configure(&mut config);
    let mut single = Single::of(config, &disk(), 9);
    single.elect_me();
    join(&mut single, &[1, 2, 6]);
    single.out.clear();
    single
}

fn join(single: &mut Single, learners: &[u64]) {
    for &learner in learners {
        single.link(learner);
        single.hear(learner, Packet::LearnerInfo { accepted: 4, observer: learner == 6, config_version: 0 });
    }
    for packet in [Packet::AckEpoch { current: Some(4), last: Some(at(4, 2)) }, Packet::Ack { position: at(5, 0) }] {
        single.sync();
        learners.iter().for_each(|&learner| single.hear(learner, packet.clone()));
    }
    single.apply();
}

/// Echoes the pings to a learner, and returns them.
pub(crate) fn echo(single: &mut Single, learner: u64) -> Vec<Packet> {
    let mut pings = single.packets(learner);
    pings.retain(|packet| matches!(packet, Packet::Ping { .. }));
    pings.iter().for_each(|ping| single.hear(learner, ping.clone()));
    pings
}

fn ready(single: &Single) -> usize {
    single.out.iter().filter(|out| matches!(out, Output::ReadReady { .. })).count()
}

#[test]
fn reads_that_arrive_during_a_probe_share_the_next_one() {
    let mut single = leader(|_| {});
    (1..=10).for_each(|read| single.step(Input::Read { id: ReadId(read) }));
    for (before, after) in [(0, 1), (1, 10)] {
        assert_eq!((echo(&mut single, 1).len(), ready(&single)), (1, before));
        assert_eq!((echo(&mut single, 2).len(), ready(&single)), (1, after));
    }
    assert_eq!([1, 2, 6].map(|learner| single.packets(learner).len()), [0; 3]);
}

#[test]
fn neither_a_heartbeat_nor_an_earlier_probe_confirms_a_read() {
    let mut single = leader(|_| {});
    single.step(Input::Read { id: ReadId(1) });
    single.wait(millis(1_000));
    echo(&mut single, 1);
    let earlier = echo(&mut single, 2);
    single.step(Input::Read { id: ReadId(2) });
    echo(&mut single, 1);
    assert_eq!(earlier.len(), 2);
    earlier.into_iter().for_each(|ping| single.hear(2, ping));
    assert_eq!(ready(&single), 1);
    // A follower that joins later is probed, too.
    join(&mut single, &[3]);
    echo(&mut single, 3);
    assert_eq!(ready(&single), 2);
}

#[test]
fn a_follower_counts_for_its_own_sync_and_an_observer_does_not() {
    for (requester, is_answered) in [(1, true), (6, false)] {
        let mut single = leader(|_| {});
        single.hear(requester, Packet::SyncRequest);
        assert!(!single.packets(requester).contains(&Packet::Sync));
        echo(&mut single, 2);
        assert_eq!(single.packets(requester).contains(&Packet::Sync), is_answered);
    }
}

#[test]
fn only_the_commit_of_a_later_proposal_confirms_a_sync() {
    let mut single = leader(|_| {});
    single.propose(&["x"]);
    single.hear(6, Packet::SyncRequest);
    single.propose(&["y"]);
    single.sync();
    (1..=2).for_each(|follower| single.hear(follower, Packet::Ack { position: at(5, 1) }));
    assert_eq!(single.packets(6), [Packet::Inform { entry: entry(5, 1, "x") }]);
    (1..=2).for_each(|follower| single.hear(follower, Packet::Ack { position: at(5, 2) }));
    assert_eq!(single.packets(6), [Packet::Sync, Packet::Inform { entry: entry(5, 2, "y") }]);
}

fn restarted(trusted: bool) -> Single {
    let mut single = Single::new(1, 3, 0, &disk(), 9);
    let recovered = Recovered { trusted, ..disk().recovered(9) };
    single.zab = Zab::new(single.zab.config().clone(), recovered, 1, Instant::ZERO).with_read_only_after(Some(millis(2_000)));
    single.step(Input::Timeout);
    single
}

#[test]
fn read_only_mode_needs_trusted_data_and_the_whole_log_applied() {
    for trusted in [true, false] {
        let mut single = restarted(trusted);
        single.wait(millis(2_000));
        assert!(!single.zab.serves_read_only());
        single.apply();
        assert_eq!(single.zab.serves_read_only(), trusted);
    }
}

#[test]
fn read_only_mode_without_a_restart_shows_no_uncommitted_proposal() {
    let mut single = restarted(true);
    single.lead_with(2, 4, Some(at(4, 2)));
    single.hear(2, Packet::Ack { position: at(5, 0) });
    single.apply();
    single.propose(&["x"]);
    single.sync();
    while single.zab.serving() {
        single.wait(millis(1_000));
    }
    assert!(!single.zab.serves_read_only());
    single.wait(millis(2_000));
    assert!(single.apply().is_empty() && single.zab.serves_read_only());
}
