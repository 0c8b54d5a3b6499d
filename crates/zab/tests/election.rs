//! Tests of Fast Leader Election: rounds, vote ordering, the finalize wait and joining a leader.

use crate::support::single::Single;
use crate::support::{Durable, World, at, entry, id, millis};
use consensus::{Configuration, Consensus as _, Hierarchy, Input, LinkKind, LinkLoss, NodeId, Output};
use std::collections::BTreeMap;
use zab::{Config, Decision, Notification, State, Vote};

fn vote(leader: i64, epoch: i64, zxid: i64) -> Vote {
    Vote { epoch, zxid, leader }
}

/// Server `me` in an ensemble of five whose logs all end at (1, 1).
fn one_of_five(me: u64) -> Single {
    Single::new(me, 5, 0, &Durable::with(1, vec![entry(1, 1, "a")]), 9)
}

const SAME: i64 = 0x1_0000_0001;

#[test]
fn everybody_votes_for_itself_first_and_says_so_to_every_voter() {
    let mut single = one_of_five(3);
    let own = Notification { state: State::Looking, vote: vote(3, 1, SAME), round: 1 };
    for voter in [1, 2, 4, 5] {
        assert_eq!(single.notifications(voter), [own]);
    }
}

#[test]
fn a_better_vote_is_one_of_a_later_epoch_then_fresher_data_then_a_larger_id() {
    let adopts = |theirs: Vote| {
        let mut single = one_of_five(3);
        single.notifications(1);
        single.notify(2, State::Looking, theirs, 1);
        single.notifications(1).first().is_some_and(|said| said.vote == theirs)
    };
    assert!(adopts(vote(1, 2, 0)), "epoch");
    assert!(adopts(vote(1, 1, SAME + 1)), "data");
    assert!(adopts(vote(4, 1, SAME)), "id");
    assert!(!adopts(vote(2, 1, SAME)));
    assert!(!adopts(vote(5, 1, SAME - 1)));
    assert!(!adopts(vote(5, 0, SAME + 9)));
    assert!(!adopts(vote(6, 9, SAME)), "candidate is not a voter");
    assert!(!adopts(vote(-7, 9, SAME)), "invalid server id");
}

#[test]
fn a_later_round_is_joined_and_an_earlier_one_is_told() {
    let mut single = one_of_five(3);
    single.notify(2, State::Looking, vote(4, 1, SAME), 1);
    single.out.clear();
    // Joining a round discards all votes, including the adopted vote for 4.
    single.notify(2, State::Looking, vote(2, 1, SAME), 7);
    let own = Notification { state: State::Looking, vote: vote(3, 1, SAME), round: 7 };
    assert_eq!(single.notifications(1), [own]);
    assert_eq!(single.decisions(), ["left round 1 for 2's round 7"]);
    single.out.clear();
    single.notify(5, State::Looking, vote(5, 1, SAME), 6);
    assert_eq!(single.notifications(5), [own]);
    assert_eq!(single.notifications(1), [], "a vote from an earlier round is ignored");
}

#[test]
fn an_observer_whose_vote_counts_by_an_earlier_list_is_met_in_its_round() {
    let list = |ids: &[u64]| Configuration::of(ids.iter().map(|&id| NodeId(id)));
    let config = Config { earlier: vec![list(&[1, 3, 4])], ..Config::new(id(1), list(&[1, 2, 3])) };
    let mut voter = Single::of(config, &Durable::with(1, vec![entry(1, 1, "a")]), 9);
    voter.out.clear();
    // Server 5 is not a voter in any list.
    voter.notify(5, State::Looking, Vote::NOBODY, 9);
    assert_eq!(voter.notifications(2), []);
    voter.notify(4, State::Looking, Vote::NOBODY, 7);
    let own = Notification { state: State::Looking, vote: vote(1, 1, SAME), round: 7 };
    assert_eq!([2, 3, 4].map(|server| voter.notifications(server)), [[own], [own], [own]]);
    assert_eq!(voter.decisions(), ["left round 1 for 4's round 7"]);
}

#[test]
fn who_repeats_a_vote_that_is_surpassed_has_not_heard_and_is_told() {
    let mut single = one_of_five(3);
    single.notify(2, State::Looking, vote(2, 1, SAME), 1);
    single.out.clear();
    single.notify(2, State::Looking, vote(2, 1, SAME), 1);
    assert_eq!(single.notifications(2), [Notification { state: State::Looking, vote: vote(3, 1, SAME), round: 1 }]);
    assert_eq!(single.notifications(1), []);
}

#[test]
fn a_vote_for_somebody_who_counts_no_more_is_taken_back() {
    let list = |ids: &[u64]| Configuration::of(ids.iter().map(|&id| NodeId(id)));
    let config = Config { earlier: vec![list(&[1, 2, 3, 4, 5])], ..Config::new(id(2), list(&[2, 3, 4])) };
    let mut single = Single::of(config, &Durable::with(1, vec![entry(1, 1, "a")]), 9);
    single.notify(5, State::Looking, vote(5, 1, SAME), 1);
    single.out.clear();
    // The peers have dropped the previous list, and 5 is not in the current one.
    for server in [3, 4, 5] {
        single.zab.hear_lists(id(server), &[list(&[2, 3, 4])]);
    }
    single.wait(millis(400));
    assert_eq!(single.notifications(3).last().map(|said| (said.vote, said.round)), Some((vote(2, 1, SAME), 2)));
}

#[test]
fn two_that_go_by_different_lists_do_not_answer_each_other_without_end() {
    // Server 5 is new and not yet in any peer's list.
    let durable = Durable::with(1, vec![entry(1, 1, "a")]);
    let of = |me: u64, voters: u64| Single::of(Config::new(id(me), Configuration::of((1..=voters).map(NodeId))), &durable, 9);
    let (mut one, mut five) = (of(1, 4), of(5, 5));
    let mut said = 0;
    for turn in 0..100 {
        if turn == 50 {
            five.wait(millis(200));
        }
        for Notification { state, vote, round } in five.notifications(1) {
            said += 1;
            one.notify(5, state, vote, round);
        }
        for Notification { state, vote, round } in one.notifications(5) {
            said += 1;
            five.notify(1, state, vote, round);
        }
    }
    assert!((2..=6).contains(&said), "{said} notifications");
}

#[test]
fn a_quorum_is_believed_after_a_wait_in_which_a_better_vote_may_come() {
    let mut single = one_of_five(3);
    for voter in [1, 2] {
        single.notify(voter, State::Looking, vote(3, 1, SAME), 1);
    }
    single.wait(millis(199));
    assert_eq!(single.zab.state(), State::Looking);
    single.notify(4, State::Looking, vote(4, 1, SAME), 1);
    single.wait(millis(1));
    assert_eq!(single.zab.state(), State::Looking, "a better vote cancels the finalize wait");
    single.notify(1, State::Looking, vote(4, 1, SAME), 1);
    single.wait(millis(200));
    assert_eq!(single.zab.leader(), Some(id(4)));
    let said = "4 is elected in round 1: 3 of 5 vote as I do, and no better vote arrived within 200 ms";
    assert!(single.decisions().contains(&said.to_owned()));
}

#[test]
fn the_wait_ends_early_once_nobody_is_left_who_could_vote_better() {
    let refused = |peer| Input::Disconnected { peer: id(peer), link: LinkKind::Election, how: LinkLoss::Refused };
    let mut single = one_of_five(3);
    for voter in [1, 2] {
        single.notify(voter, State::Looking, vote(3, 1, SAME), 1);
    }
    single.step(refused(4));
    single.step(Input::Disconnected { peer: id(5), link: LinkKind::Election, how: LinkLoss::Lost });
    assert_eq!(single.zab.state(), State::Looking, "5 may still be running");
    // Server 4 starts after having refused the connection.
    single.step(Input::Connected { peer: id(4), link: LinkKind::Election, incarnation: 0 });
    single.step(refused(5));
    assert_eq!(single.zab.state(), State::Looking, "4 is running");
    single.step(refused(4));
    assert_eq!(single.zab.state(), State::Leading);
    let said =
        "3 is elected in round 1: 3 of 5 vote as I do, and no better vote is possible: 3 voted, 2 not running";
    assert!(single.decisions().contains(&said.to_owned()));
    // The wait also ends once all voters have voted.
    let mut single = one_of_five(5);
    for voter in 1..=4 {
        assert_eq!(single.zab.state(), State::Looking);
        single.notify(voter, State::Looking, vote(5, 1, SAME), 1);
    }
    assert_eq!(single.zab.state(), State::Leading);
    // Without `early_finalize`, the server always waits, as Java does.
    let mut config = Config::new(id(5), Configuration::of((1..=5).map(NodeId)));
    config.early_finalize = false;
    let mut single = Single::of(config, &Durable::with(1, vec![entry(1, 1, "a")]), 9);
    for voter in 1..=4 {
        single.notify(voter, State::Looking, vote(5, 1, SAME), 1);
    }
    assert_eq!(single.zab.state(), State::Looking);
    single.wait(millis(200));
    assert_eq!(single.zab.state(), State::Leading);
}

#[test]
fn the_wait_does_not_end_early_if_others_go_by_a_list_with_more_voters() {
    let durable = Durable::with(1, vec![entry(1, 1, "a")]);
    let list = |voters: u64| Configuration::of((1..=voters).map(NodeId));
    let mut single = Single::of(Config::new(id(3), list(3)), &durable, 9);
    for voter in [1, 2] {
        single.zab.hear_lists(id(voter), &[list(5)]);
        single.notify(voter, State::Looking, vote(4, 1, SAME), 1);
    }
    assert_eq!(single.zab.state(), State::Looking, "voter 5 from the peers' list has not voted");
    for voter in [1, 2] {
        single.notify(voter, State::Looking, vote(5, 1, SAME), 1);
    }
    single.wait(millis(200));
    assert_eq!(single.zab.leader(), Some(id(5)));
}

#[test]
fn votes_are_repeated_after_200_ms_and_then_more_rarely() {
    let mut single = one_of_five(3);
    single.notifications(1);
    let mut waits = Vec::new();
    for _ in 0..11 {
        let from = single.now;
        single.now = single.zab.deadline();
        single.step(Input::Timeout);
        assert_eq!(single.notifications(1).len(), 1);
        waits.push(single.now.since(from).as_millis());
    }
    assert_eq!(waits, [200, 400, 800, 1_600, 3_200, 6_400, 12_800, 25_600, 51_200, 60_000, 60_000]);
    assert!(single.decisions().contains(&"no quorum: 1 of 5 voters agree".to_owned()));
}

#[test]
fn a_late_starter_joins_the_leader_that_a_quorum_follows_and_that_says_so_itself() {
    let mut single = one_of_five(5);
    let standing = vote(3, 4, SAME);
    single.notify(1, State::Following, standing, 9);
    single.notify(2, State::Following, standing, 9);
    single.notify(4, State::Following, Vote { zxid: 7, ..standing }, 3);
    assert_eq!(single.zab.state(), State::Looking, "3 may have crashed");
    single.notify(3, State::Leading, standing, 9);
    assert_eq!(single.zab.leader(), Some(id(3)), "round and zxid of final votes are ignored");
    assert_eq!((single.zab.round(), single.zab.vote()), (9, standing));
    assert!(single.decisions().contains(&"joins 3: it leads since round 9, and a quorum follows it".to_owned()));
}

#[test]
fn who_does_not_look_answers_who_does_with_the_vote_that_stands() {
    let mut single = one_of_five(5);
    for voter in 1..=4 {
        single.notify(voter, State::Looking, vote(5, 1, SAME), 1);
    }
    single.out.clear();
    single.notify(2, State::Looking, vote(2, 1, SAME), 3);
    assert_eq!(single.notifications(2), [Notification { state: State::Leading, vote: vote(5, 1, SAME), round: 1 }]);
    single.notify(2, State::Following, vote(5, 1, SAME), 3);
    assert_eq!(single.notifications(2), []);
}

#[test]
fn an_observer_is_answered_and_never_counted() {
    let mut single = Single::new(2, 3, 2, &Durable::default(), 9);
    single.out.clear();
    single.notify(4, State::Looking, Vote::NOBODY, 1);
    assert_eq!(single.notifications(4), [Notification { state: State::Looking, vote: vote(2, 0, 0), round: 1 }]);
    for observer in [4, 5] {
        single.notify(observer, State::Looking, vote(2, 0, 0), 1);
    }
    single.wait(millis(200));
    assert_eq!(single.zab.state(), State::Looking);
    // Replying to a LOOKING observer in a later round would cause an infinite loop.
    single.out.clear();
    single.notify(4, State::Looking, Vote::NOBODY, 5);
    assert_eq!(single.notifications(4), []);
}

#[test]
fn an_empty_database_that_is_not_trusted_has_no_vote_but_finds_the_leader() {
    let durable = Durable { untrusted: true, ..Durable::default() };
    let mut single = Single::new(3, 3, 0, &durable, 9);
    assert_eq!(single.notifications(1)[0].vote, vote(3, 0, -1));
    for voter in [1, 2] {
        single.notify(voter, State::Looking, vote(3, 0, 0), 1);
    }
    single.wait(millis(200));
    assert_eq!(single.zab.state(), State::Looking);
    single.notify(1, State::Following, vote(2, 1, 0), 1);
    single.notify(2, State::Leading, vote(2, 1, 0), 1);
    assert_eq!(single.zab.leader(), Some(id(2)));
    // Peers ignore a vote from an untrusted database.
    let mut single = Single::new(1, 3, 0, &Durable::default(), 9);
    single.out.clear();
    single.notify(3, State::Looking, vote(3, 0, -1), 1);
    assert_eq!(single.notifications(2), []);
}

#[test]
fn weights_and_groups_decide_and_who_weighs_nothing_is_never_elected() {
    let mut configuration = Configuration::of((1..=5).map(NodeId));
    let groups = BTreeMap::from([1, 2, 3, 4, 5].map(|server| (NodeId(server), if server < 4 { 1 } else { 2 })));
    configuration.hierarchy = Some(Hierarchy { groups, weights: BTreeMap::from([(NodeId(5), 0), (NodeId(4), 0)]) });
    let config = Config::new(id(3), configuration);
    let mut single = Single::of(config, &Durable::default(), 9);
    single.out.clear();
    single.notify(5, State::Looking, vote(5, 9, 9), 1);
    assert_eq!(single.notifications(1), [], "5 has weight 0");
    single.notify(4, State::Looking, vote(3, 0, 0), 1);
    single.wait(millis(199));
    assert!(!single.decided(|decision| matches!(decision, Decision::Elected { .. })));
    single.notify(2, State::Looking, vote(3, 0, 0), 1);
    single.wait(millis(200));
    assert_eq!(single.zab.state(), State::Leading, "two of the three weighted voters form a quorum");
}

#[test]
fn a_voter_that_looks_elsewhere_frees_a_leader_that_waits_in_vain() {
    let mut single = Single::new(3, 3, 0, &Durable::default(), 9);
    single.elect_me();
    single.notify(2, State::Looking, vote(2, 0, 0), 2);
    assert_eq!(single.zab.state(), State::Leading, "followers may still connect");
    single.wait(millis(500));
    assert_eq!(single.zab.state(), State::Looking);
    let said = "stopped leading: server 2 is looking for another leader, and only 1 of 3 voters are connected";
    assert!(single.decisions().contains(&said.to_owned()));
}

#[test]
fn a_server_alone_elects_itself_at_once() {
    let mut world = World::new(1, 0, 1, |_| {});
    world.start_all();
    let start = world.now;
    world.run_until_all_serve(millis(1));
    assert_eq!(world.now, start);
    assert!(world.propose(id(1)));
    world.run();
    assert_eq!(world.ghost.len(), 1);
}

#[test]
fn a_cold_start_a_write_and_the_leaders_death_without_waiting() {
    let mut world = World::new(3, 1, 1, |_| {});
    world.start_all();
    let start = world.now;
    world.run_until_all_serve(millis(1_000));
    assert_eq!((world.leader(), world.now), (Some(id(3)), start), "no finalize wait once all have voted");
    world.propose(id(3));
    world.run();
    world.crash(id(3));
    world.run_for(millis(1));
    assert_eq!(world.leader(), Some(id(2)), "{}", world.describe());
    assert_eq!(world.leaders.len(), 2);
    world.propose(id(2));
    world.run_for(millis(500));
    assert!(world.nodes[&id(4)].zab.serving(), "{}", world.describe());
    // The old leader rejoins as a follower, despite having the largest id.
    world.start(id(3));
    world.run_until_all_serve(millis(1_000));
    assert_eq!(world.leader(), Some(id(2)));
    world.assert_all_equal();
}

#[test]
fn fresh_data_beats_the_larger_id() {
    let mut world = World::new(3, 0, 1, |_| {});
    let log = vec![entry(1, 1, "a"), entry(1, 2, "b")];
    world.disks.insert(id(1), Durable::with(1, log.clone()));
    world.disks.insert(id(3), Durable::with(1, log[..1].to_vec()));
    world.start_all();
    world.run_until_all_serve(millis(1_000));
    assert_eq!(world.leader(), Some(id(1)));
    world.assert_all_equal();
    assert_eq!(world.ghost.last().map(|entry| entry.position), Some(at(1, 2)));
}

#[test]
fn without_a_majority_nobody_leads_and_with_one_somebody_does() {
    let mut world = World::new(4, 0, 1, |_| {});
    for server in [1, 2] {
        world.start(id(server));
    }
    world.run_for(millis(5_000));
    assert_eq!(world.leader(), None);
    world.start(id(3));
    world.run_for(millis(1_000));
    assert_eq!(world.leader(), Some(id(3)));
    world.crash(id(1));
    world.run_for(millis(5_000));
    assert_eq!(world.leader(), None, "two of four is not a majority");
}

#[test]
fn handing_over_makes_somebody_else_lead_at_once() {
    let mut world = World::new(3, 0, 1, |_| {});
    world.start_all();
    world.run_until_all_serve(millis(1_000));
    world.propose(id(3));
    world.run();
    let start = world.now;
    world.step(id(3), Input::TransferLeadership { to: None });
    world.run_until_all_serve(millis(1_000));
    assert_eq!((world.leader(), world.now), (Some(id(2)), start));
    world.step(id(2), Input::TransferLeadership { to: Some(id(1)) });
    world.run_until_all_serve(millis(1_000));
    assert_eq!(world.leader(), Some(id(3)), "the target is only a hint: the largest id wins");
    let refused = |output: &crate::support::Out| matches!(output, Output::Drop { .. });
    let mut out = Vec::new();
    let now = world.now;
    world.node(id(3)).zab.step(now, Input::TransferLeadership { to: Some(id(9)) }, &mut out);
    assert!(out.iter().any(refused));
}
