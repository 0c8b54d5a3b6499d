//! Tests of Fast Leader Election: rounds, vote ordering, the finalize wait and joining a leader.

use crate::support::single::TestServer;
use crate::support::{Durable, at, ensemble, entry, id, millis, run_until_all_serve};
use consensus::{
    Configuration, Consensus as _, Hierarchy, Input, LinkKind, LinkLoss, NodeId, Output,
};
use std::collections::BTreeMap;
use zab::{Config, Decision, Notification, State, Vote};

fn vote(leader: i64, epoch: i64, zxid: i64) -> Vote {
    Vote { epoch, zxid, leader }
}

/// Server `me` in an ensemble of five whose logs all end at (1, 1).
fn one_of_five(me: u64) -> TestServer {
    TestServer::new(me, 5, 0, &Durable::with(1, vec![entry(1, 1, "a")]), 9)
}

const LAST_ZXID: i64 = 0x1_0000_0001;

#[test]
fn initial_self_vote_is_sent_to_all_voters() {
    let mut server = one_of_five(3);
    let self_vote = Notification { state: State::Looking, vote: vote(3, 1, LAST_ZXID), round: 1 };
    for voter in [1, 2, 4, 5] {
        assert_eq!(server.notifications(voter), [self_vote]);
    }
}

#[test]
fn votes_are_ordered_by_epoch_zxid_and_id() {
    let adopts = |peer_vote: Vote| {
        let mut server = one_of_five(3);
        server.notifications(1);
        server.notify(2, State::Looking, peer_vote, 1);
        server.notifications(1).first().is_some_and(|sent| sent.vote == peer_vote)
    };
    assert!(adopts(vote(1, 2, 0)), "epoch");
    assert!(adopts(vote(1, 1, LAST_ZXID + 1)), "data");
    assert!(adopts(vote(4, 1, LAST_ZXID)), "id");
    assert!(!adopts(vote(2, 1, LAST_ZXID)));
    assert!(!adopts(vote(5, 1, LAST_ZXID - 1)));
    assert!(!adopts(vote(5, 0, LAST_ZXID + 9)));
    assert!(!adopts(vote(6, 9, LAST_ZXID)), "candidate is not a voter");
    assert!(!adopts(vote(-7, 9, LAST_ZXID)), "invalid server id");
}

#[test]
fn joins_later_round_and_corrects_earlier_round() {
    let mut server = one_of_five(3);
    server.notify(2, State::Looking, vote(4, 1, LAST_ZXID), 1);
    server.out.clear();
    // Joining a round discards all votes, including the adopted vote for 4.
    server.notify(2, State::Looking, vote(2, 1, LAST_ZXID), 7);
    let self_vote = Notification { state: State::Looking, vote: vote(3, 1, LAST_ZXID), round: 7 };
    assert_eq!(server.notifications(1), [self_vote]);
    assert_eq!(server.decisions(), ["advanced from round 1 to round 7 of server 2"]);
    server.out.clear();
    server.notify(5, State::Looking, vote(5, 1, LAST_ZXID), 6);
    assert_eq!(server.notifications(5), [self_vote]);
    assert_eq!(server.notifications(1), [], "a vote from an earlier round is ignored");
}

#[test]
fn joins_java_leader_that_a_reconfig_designated() {
    let mut server = one_of_five(3);
    server.out.clear();
    server.notify(4, State::Following, vote(5, 2, LAST_ZXID), -1);
    server.notify(2, State::Following, vote(5, 2, LAST_ZXID), -1);
    server.notify(5, State::Leading, vote(5, 2, LAST_ZXID), -1);
    assert_eq!(server.decisions(), ["joining 5: leader since round 0"]);
}

#[test]
fn joins_round_of_observer_that_votes_in_previous_list() {
    let list = |ids: &[u64]| Configuration::of(ids.iter().map(|&id| NodeId(id)));
    let config = Config {
        previous_configurations: vec![list(&[1, 3, 4])],
        ..Config::new(id(1), list(&[1, 2, 3]))
    };
    let mut voter = TestServer::with_config(config, &Durable::with(1, vec![entry(1, 1, "a")]), 9);
    voter.out.clear();
    // Server 5 is not a voter in any list.
    voter.notify(5, State::Looking, Vote::NONE, 9);
    assert_eq!(voter.notifications(2), []);
    voter.notify(4, State::Looking, Vote::NONE, 7);
    let self_vote = Notification { state: State::Looking, vote: vote(1, 1, LAST_ZXID), round: 7 };
    assert_eq!(
        [2, 3, 4].map(|peer| voter.notifications(peer)),
        [[self_vote], [self_vote], [self_vote]]
    );
    assert_eq!(voter.decisions(), ["advanced from round 1 to round 7 of server 4"]);
}

#[test]
fn repeated_stale_vote_gets_a_reply() {
    let mut server = one_of_five(3);
    server.notify(2, State::Looking, vote(2, 1, LAST_ZXID), 1);
    server.wait(millis(200));
    server.out.clear();
    server.notify(2, State::Looking, vote(2, 1, LAST_ZXID), 1);
    assert_eq!(
        server.notifications(2),
        [Notification { state: State::Looking, vote: vote(3, 1, LAST_ZXID), round: 1 }]
    );
    assert_eq!(server.notifications(1), []);
}

#[test]
fn vote_for_removed_server_is_withdrawn() {
    let list = |ids: &[u64]| Configuration::of(ids.iter().map(|&id| NodeId(id)));
    let config = Config {
        previous_configurations: vec![list(&[1, 2, 3, 4, 5])],
        ..Config::new(id(2), list(&[2, 3, 4]))
    };
    let mut server = TestServer::with_config(config, &Durable::with(1, vec![entry(1, 1, "a")]), 9);
    server.notify(5, State::Looking, vote(5, 1, LAST_ZXID), 1);
    server.out.clear();
    // The peers have dropped the previous list, and 5 is not in the current one.
    for peer in [3, 4, 5] {
        server.zab.record_peer_configurations(id(peer), &[list(&[2, 3, 4])]);
    }
    server.wait(millis(400));
    assert_eq!(
        server.notifications(3).last().map(|sent| (sent.vote, sent.round)),
        Some((vote(2, 1, LAST_ZXID), 2))
    );
}

#[test]
fn candidate_that_a_needed_java_voter_omits_gets_no_vote() {
    let list = |size: u64| Configuration::of((1..=size).map(NodeId));
    // The candidate and the round of server 1, after the highest id has campaigned and server 2 has
    // reported its list.
    let outcome = |current: u64, previous: u64, peer: u64, is_java: bool| {
        let config = Config {
            previous_configurations: vec![list(previous)],
            ..Config::new(id(1), list(current))
        };
        let mut server =
            TestServer::with_config(config, &Durable::with(1, vec![entry(1, 1, "a")]), 9);
        let highest = current.max(previous);
        server.notify(highest, State::Looking, vote(highest as i64, 1, LAST_ZXID), 1);
        server.zab.record_peer_configurations(id(2), &[list(peer)]);
        server.zab.set_peer_is_java(id(2), is_java);
        server.wait(millis(1));
        server.notify(
            highest,
            State::Looking,
            vote(highest as i64, 1, LAST_ZXID),
            server.zab.round(),
        );
        server.notifications(2).last().map(|sent| (sent.vote.leader, sent.round))
    };
    assert_eq!(outcome(2, 3, 2, true), Some((1, 2)), "shrink");
    assert_eq!(outcome(3, 2, 2, true), Some((1, 2)), "growth");
    assert_eq!(outcome(2, 3, 2, false), Some((3, 1)), "Quorate votes under its previous list too");
    assert_eq!(outcome(2, 3, 3, true), Some((3, 1)), "Java still lists the candidate");
    assert_eq!(outcome(3, 4, 3, true), Some((4, 1)), "the candidate can win without Java");
    assert_eq!(outcome(2, 4, 2, true), Some((4, 1)), "a Java leader could lack committed data");
}

#[test]
fn different_lists_cause_no_notification_loop() {
    // Server 5 is new and not yet in any peer's list.
    let durable = Durable::with(1, vec![entry(1, 1, "a")]);
    let start_server = |me: u64, voters: u64| {
        TestServer::with_config(
            Config::new(id(me), Configuration::of((1..=voters).map(NodeId))),
            &durable,
            9,
        )
    };
    let mut one = start_server(1, 4);
    let mut five = start_server(5, 5);
    let mut sent = 0;
    for iteration in 0..100 {
        if iteration == 50 {
            five.wait(millis(200));
        }
        for Notification { state, vote, round } in five.notifications(1) {
            sent += 1;
            one.notify(5, state, vote, round);
        }
        for Notification { state, vote, round } in one.notifications(5) {
            sent += 1;
            five.notify(1, state, vote, round);
        }
    }
    assert!((2..=8).contains(&sent), "{sent} notifications");
}

#[test]
fn better_vote_cancels_finalize_wait() {
    let mut server = one_of_five(3);
    for voter in [1, 2] {
        server.notify(voter, State::Looking, vote(3, 1, LAST_ZXID), 1);
    }
    server.wait(millis(199));
    assert_eq!(server.zab.state(), State::Looking);
    server.notify(4, State::Looking, vote(4, 1, LAST_ZXID), 1);
    server.wait(millis(1));
    assert_eq!(server.zab.state(), State::Looking, "a better vote cancels the finalize wait");
    server.notify(1, State::Looking, vote(4, 1, LAST_ZXID), 1);
    server.wait(millis(200));
    assert_eq!(server.zab.leader(), Some(id(4)));
    let expected =
        "4 is elected in round 1: 3 of 5 voters agree, and no better vote arrived within 200 ms";
    assert!(server.decisions().contains(&expected.to_owned()));
}

#[test]
fn finalize_wait_ends_when_no_better_vote_is_possible() {
    let refused = |peer| Input::Disconnected {
        peer: id(peer),
        link: LinkKind::Election,
        cause: LinkLoss::Refused,
    };
    let mut server = one_of_five(3);
    for voter in [1, 2] {
        server.notify(voter, State::Looking, vote(3, 1, LAST_ZXID), 1);
    }
    server.step(refused(4));
    server.step(Input::Disconnected {
        peer: id(5),
        link: LinkKind::Election,
        cause: LinkLoss::Lost,
    });
    assert_eq!(server.zab.state(), State::Looking, "5 may still be running");
    // Server 4 starts after having refused the connection.
    server.step(Input::Connected { peer: id(4), link: LinkKind::Election, incarnation: 0 });
    server.step(refused(5));
    assert_eq!(server.zab.state(), State::Looking, "4 is running");
    server.step(refused(4));
    assert_eq!(server.zab.state(), State::Leading);
    let expected = "3 is elected in round 1: 3 of 5 voters agree, and no better vote is possible: 3 voted, 2 \
         unreachable";
    assert!(server.decisions().contains(&expected.to_owned()));
    // The wait also ends once all voters have voted.
    let mut server = one_of_five(5);
    for voter in 1..=4 {
        assert_eq!(server.zab.state(), State::Looking);
        server.notify(voter, State::Looking, vote(5, 1, LAST_ZXID), 1);
    }
    assert_eq!(server.zab.state(), State::Leading);
    // Without `early_finalize`, the server always waits, as Java does.
    let mut config = Config::new(id(5), Configuration::of((1..=5).map(NodeId)));
    config.early_finalize = false;
    let mut server = TestServer::with_config(config, &Durable::with(1, vec![entry(1, 1, "a")]), 9);
    for voter in 1..=4 {
        server.notify(voter, State::Looking, vote(5, 1, LAST_ZXID), 1);
    }
    assert_eq!(server.zab.state(), State::Looking);
    server.wait(millis(200));
    assert_eq!(server.zab.state(), State::Leading);
}

/// Server 3 led under the old list, and dropped it before the others could.
#[test]
fn former_voter_votes_again_if_a_voter_still_needs_it() {
    let durable = Durable::with(1, vec![entry(1, 1, "a")]);
    let old = Configuration::of([id(1), id(3)]);
    let new = Configuration { learners: [id(3)].into(), ..Configuration::of([id(1), id(2)]) };
    for (lists, votes) in [
        (vec![new.clone()], false),
        (vec![old.clone()], false),
        (vec![new.clone(), old.clone()], true),
    ] {
        let mut server = TestServer::with_config(Config::new(id(3), new.clone()), &durable, 9);
        server.zab.record_peer_configurations(id(1), &lists);
        server.notify(1, State::Looking, vote(1, 1, 0), 1);
        server.wait(millis(10));
        let has_voted =
            server.notifications(1).iter().any(|sent| sent.vote == vote(3, 1, LAST_ZXID));
        assert_eq!(
            (server.zab.previous_configurations().contains(&old), has_voted),
            (votes, votes),
            "{lists:?}"
        );
    }
}

#[test]
fn no_early_finalize_if_peers_list_more_voters() {
    let durable = Durable::with(1, vec![entry(1, 1, "a")]);
    let list = |voters: u64| Configuration::of((1..=voters).map(NodeId));
    let mut server = TestServer::with_config(Config::new(id(3), list(3)), &durable, 9);
    for voter in [1, 2] {
        server.zab.record_peer_configurations(id(voter), &[list(5)]);
        server.notify(voter, State::Looking, vote(4, 1, LAST_ZXID), 1);
    }
    assert_eq!(server.zab.state(), State::Looking, "voter 5 from the peers' list has not voted");
    for voter in [1, 2] {
        server.notify(voter, State::Looking, vote(5, 1, LAST_ZXID), 1);
    }
    server.wait(millis(200));
    assert_eq!(server.zab.leader(), Some(id(5)));
}

#[test]
fn votes_are_resent_with_exponential_backoff() {
    let mut server = one_of_five(3);
    server.notifications(1);
    let mut waits = Vec::new();
    for _ in 0..11 {
        let from = server.now;
        while server.notifications(1).iter().all(zab::Notification::is_poll) {
            server.now = server.zab.deadline();
            server.step(Input::Timeout);
        }
        waits.push(server.now.since(from).as_millis());
    }
    assert_eq!(waits, [200, 400, 800, 1_600, 3_200, 6_400, 12_800, 25_600, 51_200, 60_000, 60_000]);
    assert!(server.decisions().contains(&"no quorum: 1 of 5 voters agree".to_owned()));
}

#[test]
fn joining_requires_quorum_and_leader_confirmation() {
    let mut server = one_of_five(5);
    let final_vote = vote(3, 4, LAST_ZXID);
    server.notify(1, State::Following, final_vote, 9);
    server.notify(2, State::Following, final_vote, 9);
    server.notify(4, State::Following, Vote { zxid: 7, ..final_vote }, 3);
    assert_eq!(server.zab.state(), State::Looking, "3 may have crashed");
    server.notify(3, State::Leading, final_vote, 9);
    assert_eq!(server.zab.leader(), Some(id(3)), "round and zxid of final votes are ignored");
    assert_eq!((server.zab.round(), server.zab.vote()), (9, final_vote));
    assert!(server.decisions().contains(&"joining 3: leader since round 9".to_owned()));
}

#[test]
fn leader_replies_only_to_looking_peers() {
    let mut server = one_of_five(5);
    for voter in 1..=4 {
        server.notify(voter, State::Looking, vote(5, 1, LAST_ZXID), 1);
    }
    server.out.clear();
    server.notify(2, State::Looking, vote(2, 1, LAST_ZXID), 3);
    assert_eq!(
        server.notifications(2),
        [Notification { state: State::Leading, vote: vote(5, 1, LAST_ZXID), round: 1 }]
    );
    server.notify(2, State::Following, vote(5, 1, LAST_ZXID), 3);
    assert_eq!(server.notifications(2), []);
}

#[test]
fn observer_gets_replies_but_is_not_counted() {
    let mut server = TestServer::new(2, 3, 2, &Durable::default(), 9);
    server.out.clear();
    server.notify(4, State::Looking, Vote::NONE, 1);
    assert_eq!(
        server.notifications(4),
        [Notification { state: State::Looking, vote: vote(2, 0, 0), round: 1 }]
    );
    for observer in [4, 5] {
        server.notify(observer, State::Looking, vote(2, 0, 0), 1);
    }
    server.wait(millis(200));
    assert_eq!(server.zab.state(), State::Looking);
    // Replying to a LOOKING observer in a later round would cause an infinite loop.
    server.out.clear();
    server.notify(4, State::Looking, Vote::NONE, 5);
    assert_eq!(server.notifications(4), []);
}

#[test]
fn untrusted_server_finds_leader_without_voting() {
    let durable = Durable { untrusted: true, ..Durable::default() };
    let mut server = TestServer::new(3, 3, 0, &durable, 9);
    assert_eq!(server.notifications(1)[0].vote, vote(3, 0, -1));
    for voter in [1, 2] {
        server.notify(voter, State::Looking, vote(3, 0, 0), 1);
    }
    server.wait(millis(200));
    assert_eq!(server.zab.state(), State::Looking);
    server.notify(1, State::Following, vote(2, 1, 0), 1);
    server.notify(2, State::Leading, vote(2, 1, 0), 1);
    assert_eq!(server.zab.leader(), Some(id(2)));
    // Peers ignore a vote from an untrusted database.
    let mut server = TestServer::new(1, 3, 0, &Durable::default(), 9);
    server.out.clear();
    server.notify(3, State::Looking, vote(3, 0, -1), 1);
    assert_eq!(server.notifications(2), []);
}

#[test]
fn election_respects_groups_and_weights() {
    let mut configuration = Configuration::of((1..=5).map(NodeId));
    let groups =
        BTreeMap::from([1, 2, 3, 4, 5].map(|peer| (NodeId(peer), if peer < 4 { 1 } else { 2 })));
    configuration.hierarchy =
        Some(Hierarchy { groups, weights: BTreeMap::from([(NodeId(5), 0), (NodeId(4), 0)]) });
    let config = Config::new(id(3), configuration);
    let mut server = TestServer::with_config(config, &Durable::default(), 9);
    server.out.clear();
    server.notify(5, State::Looking, vote(5, 9, 9), 1);
    assert_eq!(server.notifications(1), [], "5 has weight 0");
    server.notify(4, State::Looking, vote(3, 0, 0), 1);
    server.wait(millis(199));
    assert!(!server.decided(|decision| matches!(decision, Decision::Elected { .. })));
    server.notify(2, State::Looking, vote(3, 0, 0), 1);
    server.wait(millis(200));
    assert_eq!(
        server.zab.state(),
        State::Leading,
        "two of the three weighted voters form a quorum"
    );
}

#[test]
fn leader_without_quorum_steps_down_for_looking_voter() {
    let mut server = TestServer::new(3, 3, 0, &Durable::default(), 9);
    server.win_election();
    server.notify(2, State::Looking, vote(2, 0, 0), 2);
    assert_eq!(server.zab.state(), State::Leading, "followers may still connect");
    server.wait(millis(500));
    assert_eq!(server.zab.state(), State::Looking);
    let expected = "stopped leading: server 2 is looking for another leader, and only 1 of 3 voters are \
         connected";
    assert!(server.decisions().contains(&expected.to_owned()));
}

#[test]
fn single_server_elects_itself_immediately() {
    let mut cluster = ensemble("1");
    run_until_all_serve(&mut cluster, millis(0));
    cluster.propose(1, "x");
    assert_eq!(cluster.data(1), ["x"]);
}

#[test]
fn cold_start_and_failover_need_no_timeout() {
    let mut cluster = ensemble("4 observers=1");
    cluster.run(millis(0));
    assert_eq!(cluster.leader(), Some(3), "no finalize wait once all have voted");
    assert!((1..=4).all(|server| cluster.core(server).serving()));
    cluster.propose(3, "a");
    cluster.settle();

    cluster.command("kill 3");
    cluster.run(millis(1));
    assert_eq!((cluster.leader(), cluster.core(2).established()), (Some(2), Some(2)));
    cluster.propose(2, "b");
    cluster.run(millis(500));
    assert!(cluster.core(4).serving());

    // The old leader rejoins as a follower, despite having the largest id.
    cluster.command("restart 3");
    assert_eq!(run_until_all_serve(&mut cluster, millis(1_000)), 2);
    assert!((1..=4).all(|server| cluster.applied(server) == at(2, 1)));
}

#[test]
fn newer_zxid_beats_larger_id() {
    let mut cluster = ensemble("3");
    for command in ["log 1 1x2", "log 3 1x1"] {
        cluster.command(command);
    }
    assert_eq!(run_until_all_serve(&mut cluster, millis(1_000)), 1);
    assert!((1..=3).all(|server| cluster.applied(server) == at(1, 2)));
}

#[test]
fn leadership_requires_a_majority() {
    let mut cluster = ensemble("4");
    for command in ["crash 3 4", "drop from=3", "drop from=4", "run 5s"] {
        cluster.command(command);
    }
    assert_eq!(cluster.leader(), None);
    cluster.command("restart 3");
    cluster.run(millis(1_000));
    assert_eq!(cluster.leader(), Some(3));
    cluster.command("kill 1");
    cluster.run(millis(5_000));
    assert_eq!(cluster.leader(), None, "two of four is not a majority");
}

#[test]
fn leadership_transfer_is_immediate() {
    let mut cluster = ensemble("3");
    run_until_all_serve(&mut cluster, millis(1_000));
    cluster.propose(3, "x");
    cluster.settle();
    cluster.command("transfer 3");
    assert_eq!(run_until_all_serve(&mut cluster, millis(0)), 2);
    cluster.command("transfer 2 1");
    assert_eq!(
        run_until_all_serve(&mut cluster, millis(1_000)),
        1,
        "the target wins despite its id"
    );

    let before = cluster.outputs(3).len();
    cluster.command("transfer 3 9");
    assert!(cluster.outputs(3)[before..].iter().any(|it| matches!(it, Output::Drop { .. })));
}

#[test]
fn withdrawn_voter_brings_a_java_candidate_into_its_round() {
    let mut server = TestServer::new(1, 5, 0, &Durable::default(), 0);
    let vote = Vote { epoch: 0, zxid: 0, leader: 2 };
    (0..4).for_each(|_| server.wait(millis(250)));
    server.notify(3, State::Looking, Vote::NONE, 4);
    server.wait(millis(250));
    assert!(server.notifications(2).iter().any(|it| it.vote == Vote::NONE && it.round == 5));
    (0..4).for_each(|_| server.wait(millis(250)));
    server.notify(2, State::Looking, vote, 1);
    assert!(server.notifications(2).iter().any(|it| it.vote == vote && it.round == 5));
}
