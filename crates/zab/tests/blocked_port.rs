//! A server whose election port works, but whose quorum port does not.

use crate::support::single::TestServer;
use crate::support::{Cluster, Durable, ensemble, id, millis, run_until_all_serve};
use consensus::{Consensus as _, Input, LinkKind, LinkLoss};
use zab::{Decision, State, StepDownReason, Vote};

/// Blocks the port of an established leader that has logged a proposal which no follower has.
fn block_leader(voters: u64, cause: LinkLoss) -> Cluster {
    let mut cluster = ensemble(&format!("{voters} detector=on"));
    assert_eq!(run_until_all_serve(&mut cluster, millis(1_000)), voters);
    cluster.propose(voters, "x");
    cluster.block_port(voters, Some(cause));
    assert_eq!((cluster.log(1).len(), cluster.log(voters).len()), (0, 1));
    cluster
}

#[test]
fn others_replace_a_leader_whose_port_is_blocked() {
    for (voters, cause) in
        [(3, LinkLoss::Lost), (3, LinkLoss::Refused), (5, LinkLoss::Lost), (5, LinkLoss::Refused)]
    {
        let mut cluster = block_leader(voters, cause);
        assert_eq!(run_until_all_serve(&mut cluster, millis(5_000)), voters - 1);
    }
}

#[test]
fn new_ensemble_starts_although_the_best_candidates_are_blocked() {
    for (voters, blocked, timeout_ms) in [(3, 3..=3, 3_000), (5, 4..=5, 50_000)] {
        let mut cluster = ensemble(&format!("{voters} detector=on"));
        blocked.clone().for_each(|server| cluster.block_port(server, Some(LinkLoss::Lost)));
        assert_eq!(run_until_all_serve(&mut cluster, millis(timeout_ms)), blocked.start() - 1);
    }
}

#[test]
fn only_possible_leader_campaigns_again() {
    let mut cluster = block_leader(3, LinkLoss::Refused);
    cluster.command("kill 2");
    cluster.run(millis(10_000));
    assert!(!cluster.core(1).serving(), "server 1 is behind, and has no quorum without 3");
    cluster.block_port(3, None);
    assert_eq!(run_until_all_serve(&mut cluster, millis(2_500)), 3);
}

#[test]
fn second_leader_waits_for_init_limit_if_all_connections_are_slow() {
    let mut cluster = ensemble("3 detector=on");
    (1..=3).for_each(|server| cluster.block_port(server, Some(LinkLoss::Lost)));
    cluster.run(millis(20_000));
    let timed_out = |it: &&Decision| {
        matches!(it, Decision::StoppedLeading { because: StepDownReason::QuorumTimeout { .. }, .. })
    };
    assert_eq!((1..=3).flat_map(|server| cluster.decisions(server)).filter(timed_out).count(), 1);
    assert_eq!(cluster.core(2).state(), State::Leading);
}

#[test]
fn voters_elect_another_while_a_java_winner_waits_for_them() {
    let mut server = TestServer::new(1, 3, 0, &Durable::default(), 0);
    let vote = |leader| Vote { epoch: 0, zxid: 0, leader };
    [2, 3].into_iter().for_each(|peer| server.notify(peer, State::Looking, vote(3), 1));
    for _ in 0..10 {
        assert_eq!(server.zab.leader(), Some(id(3)));
        server.wait(millis(250));
        server.notify(3, State::Leading, vote(3), 1);
    }
    server.notify(2, State::Following, vote(3), 1);
    assert_eq!(server.zab.leader(), None);
    server.notify(2, State::Looking, vote(2), 2);
    server.wait(millis(200));
    assert_eq!(server.zab.leader(), Some(id(2)));
}

#[test]
fn winner_that_refuses_connections_is_not_polled() {
    let mut config = zab::Config::new(id(1), consensus::Configuration::of((1..=3).map(id)));
    config.connect_retry = millis(20);
    config.connect_attempts = 25;
    let mut server = TestServer::with_config(config, &Durable::default(), 0);
    let vote = Vote { epoch: 0, zxid: 0, leader: 3 };
    [2, 3].into_iter().for_each(|peer| server.notify(peer, State::Looking, vote, 1));
    server.out.clear();
    for _ in 0..24 {
        server.step(Input::Disconnected {
            peer: id(3),
            link: LinkKind::Quorum,
            cause: LinkLoss::Refused,
        });
        server.wait(millis(20));
    }
    assert_eq!(server.zab.state(), State::Following);
    assert_eq!(server.notifications(3), []);
}

/// Elects the Java server 3 and applies `event`. Returns the number of attempts, 100 ms apart,
/// after which server 1 gives up.
fn attempts_on_java_winner(cause: LinkLoss, event: impl FnOnce(&mut TestServer)) -> Option<u32> {
    let mut server = server_with_detector(1);
    server.zab.set_peer_is_java(id(3), true);
    [2, 3].into_iter().for_each(|peer| {
        server.notify(peer, State::Looking, Vote { epoch: 0, zxid: 0, leader: 3 }, 1)
    });
    event(&mut server);
    (1..100).find(|_| {
        server.step(Input::Disconnected { peer: id(3), link: LinkKind::Quorum, cause });
        server.wait(millis(100));
        server.zab.state() == State::Looking
    })
}

#[test]
fn only_a_running_java_winner_gets_more_time_to_listen() {
    use LinkLoss::{Lost, Refused};
    // A Java voter makes its last attempt at the time of the seventh.
    assert_eq!(attempts_on_java_winner(Refused, |_| {}), Some(8));
    assert_eq!(attempts_on_java_winner(Lost, |_| {}), Some(5));
    assert_eq!(
        attempts_on_java_winner(Refused, |server| server.zab.set_peer_is_java(id(3), false)),
        Some(5)
    );

    let vote = Vote { epoch: 0, zxid: 0, leader: 3 };
    assert_eq!(
        attempts_on_java_winner(Refused, |server| server.notify(3, State::Looking, vote, 2)),
        Some(5)
    );

    for (cause, attempts) in [(Lost, 5), (Refused, 1)] {
        let exit = Input::Disconnected { peer: id(3), link: LinkKind::Election, cause };
        assert_eq!(attempts_on_java_winner(Refused, |server| server.step(exit)), Some(attempts));
    }
}

/// Lets server 1 report for `polls` intervals that it follows `vote`, without connecting.
fn follow_without_connecting(server: &mut TestServer, vote: Vote, round: i64, polls: u32) {
    for _ in 0..polls {
        server.notify(1, State::Following, vote, round);
        server.wait(millis(250));
        assert_eq!(server.zab.state(), State::Leading);
    }
}

fn server_with_detector(me: u64) -> TestServer {
    let mut server = TestServer::new(me, 3, 0, &Durable::default(), 0);
    server.zab.enable_failure_detector();
    server
}

#[test]
fn leader_withdraws_if_its_voters_give_up_just_before_it_does() {
    for (polls, voter, withdraws) in [(2, 1, false), (7, 1, true), (7, 2, false)] {
        let mut server = server_with_detector(3);
        let vote = |leader| Vote { epoch: 0, zxid: 0, leader };
        [1, 2].into_iter().for_each(|peer| server.notify(peer, State::Looking, vote(3), 1));
        follow_without_connecting(&mut server, vote(3), 1, polls);
        server.out.clear();
        server.notify(voter, State::Looking, vote(1), 2);
        for _ in 0..2 {
            server.wait(millis(250));
        }
        assert_eq!(server.zab.state(), State::Looking);
        let campaigns = server
            .decided(|it| matches!(it, Decision::ElectionStarted { vote, .. } if vote.leader == 3));
        assert_eq!(campaigns, !withdraws, "server {voter}, after {polls} polls");
    }
}

#[test]
fn second_leader_waits_if_only_a_proxy_accepted_its_connection_to_the_first() {
    let mut server = server_with_detector(2);
    let vote = |leader| Vote { epoch: 0, zxid: 0, leader };
    [1, 3].into_iter().for_each(|peer| server.notify(peer, State::Looking, vote(3), 1));
    server.connect(3);
    server.notify(3, State::Looking, vote(2), 2);
    server.wait(millis(2_000));
    assert_eq!(server.zab.state(), State::Looking);
    server.wait(millis(200));
    [1, 3].into_iter().for_each(|peer| server.notify(peer, State::Looking, vote(2), 2));
    follow_without_connecting(&mut server, vote(2), 2, 40);
}

#[test]
fn withdrawn_leader_campaigns_for_a_voter_that_has_not_tried_to_connect() {
    for has_tried in [false, true] {
        let mut server = server_with_detector(3);
        let vote = Vote { epoch: 0, zxid: 0, leader: 3 };
        [1, 2].into_iter().for_each(|peer| server.notify(peer, State::Looking, vote, 1));
        follow_without_connecting(&mut server, vote, 1, 7);
        if has_tried {
            server.notify(2, State::Following, vote, 1);
        }
        server.wait(millis(250));
        assert_eq!(server.zab.state(), State::Looking);
        server.out.clear();
        for _ in 0..10 {
            // A Java server keeps connecting until initLimit.
            server.notify(1, State::Following, vote, 1);
            server.notify(2, State::Looking, Vote { leader: 2, ..vote }, 1);
            server.wait(millis(250));
        }
        assert_eq!(server.notifications(2).iter().any(|it| it.vote == vote), !has_tried);
    }
}

#[test]
fn failed_join_does_not_repeat_a_round() {
    let mut server = server_with_detector(1);
    let vote = |leader| Vote { epoch: 0, zxid: 0, leader };
    server.notify(3, State::Looking, vote(3), 5);
    server.notify(3, State::Following, vote(2), 4);
    server.notify(2, State::Leading, vote(2), 4);
    assert_eq!(server.zab.leader(), Some(id(2)));
    server.out.clear();
    (0..10).for_each(|_| server.wait(millis(250)));
    assert_eq!(
        server.notifications(3).first().map(|it| (it.state, it.round)),
        Some((State::Looking, 6))
    );
}
