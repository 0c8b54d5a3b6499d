//! Pre-Vote, leases and early elections, and the decisions that they report.

use crate::support::{Cluster, Disk, Single, at, id, millis};
use bytes::Bytes;
use consensus::{Configuration, Consensus as _, Input, LinkKind, LinkLoss, NodeId, Position, Role};
use raft::{Body, Config, Message, Recovered};

const ASK: Body = Body::RequestPreVote { last: Position::new(9, 9) };
const REQUEST: Body = Body::RequestVote { last: Position::new(9, 9), transfer: false };

fn heartbeat() -> Body {
    Body::Heartbeat { commit: 0, context: Bytes::new() }
}

fn with(change: impl Fn(&mut Config), terms: &[u64]) -> Single {
    let mut config = Config::new(id(1));
    change(&mut config);
    Single::new(config, Disk::with_terms(terms).recovered(Configuration::of((1..=3).map(NodeId))))
}

fn refused_link(peer: u64) -> Input<raft::Message> {
    Input::Disconnected { peer: id(peer), link: LinkKind::Peer, how: LinkLoss::Refused }
}

#[test]
fn a_pre_vote_changes_neither_term_nor_vote() {
    let mut voter = Single::of_three(&[1, 1]);
    for (candidate, term) in [(2, 2), (3, 2), (2, 7)] {
        voter.receive(candidate, term, ASK);
        // The grant echoes the request's term, is not exclusive, and needs no fsync.
        assert_eq!(voter.sent(), [(candidate, term, Body::PreVote { granted: true })]);
        assert_eq!((voter.raft.term(), voter.raft.vote()), (1, None));
    }
}

#[test]
fn a_pre_vote_looks_at_the_log_as_a_vote_does() {
    for (last, granted) in [(at(1, 2), true), (at(1, 3), true), (at(2, 1), true), (at(1, 1), false), (at(0, 0), false)] {
        let mut voter = Single::of_three(&[1, 1]);
        voter.receive(2, 2, Body::RequestPreVote { last });
        // A rejection carries the voter's term.
        let term = if granted { 2 } else { 1 };
        assert_eq!(voter.sent(), [(2, term, Body::PreVote { granted })], "{last}");
    }
}

#[test]
fn a_pre_candidate_raises_its_term_only_when_it_can_win() {
    let mut candidate = Single::of(5, &[1]);
    candidate.time_out();
    assert_eq!((candidate.raft.role(), candidate.raft.term(), candidate.raft.leader()), (Role::PreCandidate, 1, None));
    assert_eq!(candidate.sent().len(), 4);
    assert!(candidate.sent().iter().all(|(_, term, _)| *term == 2));
    candidate.receive(2, 2, Body::PreVote { granted: true });
    candidate.receive(2, 2, Body::PreVote { granted: true });
    assert_eq!(candidate.raft.role(), Role::PreCandidate, "duplicate pre-votes count once");
    candidate.receive(3, 2, Body::PreVote { granted: true });
    assert_eq!((candidate.raft.role(), candidate.raft.term()), (Role::Candidate, 2));
    assert_eq!(candidate.sent(), []);
    candidate.sync();
    assert_eq!(candidate.sent().len(), 4, "vote requests are sent once the candidate's vote is durable");
}

#[test]
fn a_pre_candidate_that_hears_of_a_higher_term_adopts_it() {
    let mut candidate = Single::of_three(&[1]);
    candidate.time_out();
    candidate.receive(2, 5, Body::PreVote { granted: false });
    assert_eq!((candidate.raft.role(), candidate.raft.term()), (Role::Follower { leader: None }, 5));
}

#[test]
fn a_lower_term_is_told_ours_and_not_ignored() {
    let mut voter = Single::of_three(&[4]);
    voter.receive(2, 3, ASK);
    assert_eq!(voter.sent(), [(2, 4, Body::PreVote { granted: false })]);
    voter.receive(2, 3, REQUEST);
    assert_eq!(voter.sent(), [(2, 4, Body::Vote { granted: false })]);
    // A stale leader gets an empty append response, which unblocks a stuck candidate.
    voter.receive(2, 3, heartbeat());
    assert_eq!(voter.sent(), [(2, 4, Body::Appended { upto: 0 })]);
    let mut plain = with(|config| (config.pre_vote, config.check_quorum, config.vote_lease) = (false, false, false), &[4]);
    plain.receive(2, 3, heartbeat());
    assert_eq!(plain.sent(), []);
}

#[test]
fn a_voter_in_lease_answers_nobody() {
    let mut voter = Single::of_three(&[1]);
    voter.receive(3, 1, heartbeat());
    voter.now = voter.now + millis(260);
    voter.receive(2, 9, REQUEST);
    assert_eq!(voter.sent(), []);
    assert_eq!(voter.raft.term(), 1);
    assert_eq!(voter.decisions(), ["refused 2 the vote of term 9: lease of 3 has 740 ms left"]);
    // A leadership transfer bypasses the lease.
    voter.receive(2, 9, Body::RequestVote { last: at(9, 9), transfer: true });
    voter.sync();
    assert_eq!(voter.sent(), [(2, 9, Body::Vote { granted: true })]);
}

#[test]
fn without_the_lease_a_voter_elects_whoever_asks() {
    let mut voter = with(|config| config.vote_lease = false, &[1]);
    voter.receive(3, 1, heartbeat());
    voter.receive(2, 2, REQUEST);
    voter.sync();
    assert_eq!(voter.sent(), [(2, 2, Body::Vote { granted: true })]);
}

#[test]
fn a_kept_pre_vote_is_answered_when_the_lease_ends() {
    let mut voter = Single::of_three(&[1]);
    voter.receive(3, 1, heartbeat());
    voter.now = voter.now + millis(600);
    voter.receive(2, 2, ASK);
    assert_eq!(voter.decisions(), ["keeps 2 waiting: lease of 3 has 400 ms left"]);
    voter.time_out();
    assert_eq!(voter.now.as_nanos(), 1_000_000_000);
    assert_eq!(voter.sent(), [(2, 2, Body::PreVote { granted: true })]);
}

#[test]
fn a_kept_pre_vote_is_forgotten_when_the_leader_lives_on() {
    let mut voter = Single::of_three(&[1]);
    voter.receive(2, 1, heartbeat());
    voter.receive(3, 2, ASK);
    for _ in 0..20 {
        voter.now = voter.now + millis(100);
        voter.receive(2, 1, heartbeat());
    }
    voter.time_out();
    assert!(!voter.sent().iter().any(|(_, _, body)| matches!(body, Body::PreVote { .. })));
}

#[test]
fn a_refused_link_starts_an_election_at_once() {
    let mut follower = Single::of_three(&[1]);
    follower.receive(3, 1, heartbeat());
    follower.step(Input::Disconnected { peer: id(3), link: LinkKind::Peer, how: LinkLoss::Lost });
    assert_eq!(follower.raft.role(), Role::Follower { leader: Some(id(3)) }, "a lost link does not prove that the leader exited");
    follower.step(refused_link(2));
    assert_eq!(follower.raft.role(), Role::Follower { leader: Some(id(3)) }, "member 2 is not the leader");
    follower.step(refused_link(3));
    assert_eq!((follower.raft.role(), follower.raft.term()), (Role::PreCandidate, 1));
    assert_eq!(follower.decisions(), ["stood for pre-vote of term 2: its link to 3 was refused"]);
    let off: [fn(&mut Config); 3] = [
        |config| config.early_election = false,
        |config| config.lease_reads = true,
        // Without Pre-Vote, a single false report would depose a healthy leader.
        |config| config.pre_vote = false,
    ];
    for change in off {
        let mut follower = with(change, &[1]);
        follower.receive(3, 1, heartbeat());
        follower.step(refused_link(3));
        assert_eq!(follower.raft.role(), Role::Follower { leader: Some(id(3)) });
    }
}

#[test]
fn who_noticed_first_gets_the_word() {
    let mut follower = Single::of_three(&[1]);
    follower.receive(3, 1, heartbeat());
    follower.receive(2, 2, Body::RequestPreVote { last: at(1, 1) });
    assert_eq!(follower.sent(), []);
    follower.step(refused_link(3));
    assert_eq!(follower.sent(), [(2, 2, Body::PreVote { granted: true })]);
    assert_eq!(follower.raft.role(), Role::Follower { leader: None });
    // If no leader emerges within a heartbeat interval, this member campaigns.
    follower.time_out();
    assert_eq!((follower.now.as_nanos(), follower.raft.role()), (100_000_000, Role::PreCandidate));
}

#[test]
fn of_two_that_notice_at_once_the_better_ranked_goes_first() {
    // (local log, the other candidate's last entry, whether this member withdraws)
    let cases = [(&[1, 1][..], at(1, 2), true), (&[1], at(1, 2), true), (&[1, 1], at(1, 1), false)];
    for (terms, last, back) in cases {
        let mut follower = Single::of_three(terms);
        follower.receive(3, 1, heartbeat());
        follower.step(refused_link(3));
        assert_eq!(follower.raft.role(), Role::PreCandidate);
        follower.receive(2, 2, Body::RequestPreVote { last });
        assert_eq!(follower.raft.role() == Role::Follower { leader: None }, back, "{terms:?} and {last}");
        let answers =
            if back { vec![(2, 2, Body::PreVote { granted: true })] } else { vec![(2, 1, Body::PreVote { granted: false })] };
        assert_eq!(follower.sent(), answers);
    }
    // With equal logs, the higher id wins.
    let configuration = Configuration::of((1..=3).map(NodeId));
    let mut follower = Single::new(Config::new(id(2)), Disk::with_terms(&[1]).recovered(configuration));
    follower.receive(3, 1, heartbeat());
    follower.step(refused_link(3));
    follower.receive(1, 2, Body::RequestPreVote { last: at(1, 1) });
    assert_eq!(follower.raft.role(), Role::PreCandidate);
    assert_eq!(follower.sent(), [(1, 1, Body::PreVote { granted: false })]);
    assert_eq!(follower.decisions(), ["refused 1 the pre-vote of term 2: this member is also campaigning, with an equal log and a higher id"]);
}

#[test]
fn a_learner_answers_but_never_stands() {
    let mut configuration = Configuration::of([2, 3].map(NodeId));
    configuration.learners.insert(id(1));
    let mut learner = Single::new(Config::new(id(1)), Disk::with_terms(&[1]).recovered(configuration));
    assert_eq!(learner.raft.role(), Role::Learner { leader: None });
    learner.receive(2, 2, REQUEST);
    learner.sync();
    assert_eq!(learner.sent(), [(2, 2, Body::Vote { granted: true })]);
    learner.receive(2, 2, heartbeat());
    learner.now = learner.now + millis(100_000);
    learner.step(Input::Timeout);
    learner.receive(2, 2, Body::TimeoutNow);
    learner.step(refused_link(2));
    assert_eq!((learner.raft.role(), learner.raft.term()), (Role::Learner { leader: None }, 2));
}

#[test]
fn a_joining_member_without_a_configuration_follows() {
    let mut joining = Single::new(Config::new(id(9)), Recovered::default());
    joining.now = joining.now + millis(100_000);
    joining.step(Input::Timeout);
    assert_eq!(joining.raft.role(), Role::Follower { leader: None });
    joining.receive(2, 3, Body::Append { previous: Position::ZERO, entries: vec![crate::support::entry(1, 1, "a")], commit: 1 });
    joining.sync();
    assert!(joining.sent().contains(&(2, 3, Body::Appended { upto: 1 })));
}

#[test]
fn a_leader_steps_down_when_it_hears_too_few() {
    let mut leader = Single::of(5, &[]);
    leader.elect();
    leader.sync();
    let start = leader.now;
    for _ in 0..10 {
        leader.now = leader.now + millis(100);
        leader.receive(2, 1, Body::HeartbeatAck { context: Bytes::new() });
    }
    assert_eq!(leader.raft.role(), Role::Leader, "the timeout is not exceeded yet");
    leader.now = start + millis(1_001);
    leader.receive(3, 1, Body::HeartbeatAck { context: Bytes::new() });
    assert_eq!((leader.raft.role(), leader.raft.term()), (Role::Follower { leader: None }, 1));
    assert_eq!(leader.decisions(), ["stepped down in term 1: heard from 2 of 5 for 1.0 s"]);
    let mut careless = with(|config| config.check_quorum = false, &[]);
    careless.elect();
    careless.sync();
    careless.now = careless.now + millis(100_000);
    careless.step(Input::Timeout);
    assert_eq!(careless.raft.role(), Role::Leader);
}

#[test]
fn a_leader_that_stood_still_waits_for_an_answer_however_far_away_the_others_are() {
    let mut leader = Single::of_three(&[]);
    leader.elect();
    leader.sync();
    leader.now = leader.now + millis(5_000);
    leader.step(Input::Timeout);
    assert_eq!(leader.decisions(), ["stood still for 4.9 s or more: waits for the others' next heartbeat"]);
    assert_eq!(leader.raft.role(), Role::Leader);
    // A round trip of half an election timeout.
    for _ in 0..5 {
        leader.now = leader.now + millis(100);
        leader.step(Input::Timeout);
        assert_eq!(leader.raft.role(), Role::Leader);
    }
    let mut answered = leader.raft.clone();
    let ack = Message { term: 1, body: Body::HeartbeatAck { context: Bytes::new() } };
    answered.step(leader.now, Input::Receive { from: id(2), message: ack }, &mut Vec::new());
    leader.now = leader.now + millis(101);
    leader.step(Input::Timeout);
    assert_eq!(leader.raft.role(), Role::Follower { leader: None }, "no follower responded");
    answered.step(leader.now, Input::Timeout, &mut Vec::new());
    assert_eq!(answered.role(), Role::Leader);
}

#[test]
fn members_that_stand_still_together_keep_their_leader() {
    for pause in [1_100, 1_500, 2_000, 60_000] {
        let mut cluster = Cluster::new(3);
        let leader = cluster.elect();
        cluster.run(millis(500));
        let term = cluster.raft(leader).term();
        cluster.now = cluster.now + millis(pause);
        // Each member resumes with an overdue timer before any message is delivered.
        for member in [leader % 3 + 1, (leader + 1) % 3 + 1, leader] {
            cluster.step(member, Input::Timeout);
        }
        cluster.settle();
        cluster.run(millis(3_000));
        assert_eq!((cluster.leader(), cluster.raft(leader).term()), (Some(leader), term), "{pause} ms");
    }
}

#[test]
fn who_is_always_late_stands_all_the_same() {
    let mut follower = Single::of_three(&[]);
    follower.receive(2, 1, Body::Heartbeat { commit: 0, context: Bytes::new() });
    follower.sync();
    for _ in 0..2 {
        follower.now = follower.raft.deadline() + millis(70);
        follower.step(Input::Timeout);
    }
    assert_eq!(follower.raft.role(), Role::PreCandidate);
}

/// Runs a leader whose first entry never syncs for `heartbeats` intervals. The followers acknowledge the entry starting at
/// interval `from`.
fn with_a_hanging_disk(heartbeats: u64, from: u64) -> Single {
    let mut leader = Single::of_three(&[]);
    leader.elect();
    for beat in 1..=heartbeats {
        leader.now = leader.now + millis(100);
        for peer in [2, 3] {
            let body = if beat >= from { Body::Appended { upto: 1 } } else { Body::HeartbeatAck { context: Bytes::new() } };
            leader.receive(peer, 1, body);
        }
    }
    leader
}

#[test]
fn a_leader_whose_disk_alone_hangs_hands_over_and_then_steps_down() {
    let mut leader = with_a_hanging_disk(10, 1);
    assert!(leader.raft.role() == Role::Leader && leader.raft.next().is_some());
    leader.time_out();
    assert!(leader.decisions().contains(&"hands over leadership: its log write has been open for 1.0 s".into()));
    assert!(leader.sent().contains(&(2, 1, Body::TimeoutNow)));
    for _ in 0..11 {
        leader.now = leader.now + millis(100);
        leader.receive(2, 1, Body::HeartbeatAck { context: Bytes::new() });
        leader.receive(3, 1, Body::HeartbeatAck { context: Bytes::new() });
    }
    assert_eq!(leader.raft.role(), Role::Follower { leader: None }, "steps down after the transfer fails");
    // The member does not campaign again, because it could not persist its vote.
    leader.time_out();
    assert_eq!((leader.raft.role(), leader.raft.term()), (Role::Follower { leader: None }, 1));
    assert!(leader.decisions()[0].starts_with("cannot campaign: its log write has been open for"));
}

#[test]
fn a_leader_stays_where_all_disks_are_slow() {
    assert_eq!(with_a_hanging_disk(50, 51).raft.role(), Role::Leader, "no follower has a faster disk");
    // The followers took 600 ms, which extends the leader's deadline.
    let mut leader = with_a_hanging_disk(18, 6);
    assert_eq!(leader.raft.role(), Role::Leader);
    let mut hands_over = false;
    for _ in 0..4 {
        leader.now = leader.now + millis(100);
        leader.step(Input::Timeout);
        hands_over |= leader.sent().contains(&(2, 1, Body::TimeoutNow));
    }
    assert!(hands_over, "leadership is eventually transferred");
}

#[test]
fn members_without_terms_vote_at_once_and_a_restarted_voter_waits_only_for_lease_reads() {
    let mut voter = Single::of_three(&[1]);
    voter.receive(2, 2, REQUEST);
    voter.sync();
    assert_eq!(voter.sent().len(), 1);
    let mut voter = with(|config| config.lease_reads = true, &[1]);
    voter.receive(2, 2, REQUEST);
    assert_eq!(voter.decisions(), ["refused 2 the vote of term 2: a previously granted lease may have 1.0 s left"]);
    voter.now = voter.now + millis(1_000);
    voter.receive(2, 2, REQUEST);
    voter.sync();
    assert_eq!(voter.sent().len(), 1);
}

#[test]
fn a_member_that_lost_its_memory_abstains_until_a_leader_brought_it_up_to_date() {
    let mut wiped = with(|config| config.abstains = true, &[]);
    wiped.receive(2, 5, REQUEST);
    assert_eq!((wiped.sent(), wiped.raft.vote()), (vec![], None));
    wiped.now = wiped.now + millis(100_000);
    wiped.step(Input::Timeout);
    assert_eq!(wiped.raft.role(), Role::Follower { leader: None });
    // The member follows the leader and requests a read index, but acknowledges only committed entries.
    let entries = vec![crate::support::entry(3, 1, ""), crate::support::entry(5, 2, "")];
    wiped.receive(2, 5, Body::Append { previous: Position::ZERO, entries, commit: 1 });
    wiped.sync();
    let sent = wiped.sent();
    assert!(sent.contains(&(2, 5, Body::Appended { upto: 1 })));
    let context =
        sent.iter().find_map(|(_, _, body)| if let Body::ReadIndex { context } = body { Some(context.clone()) } else { None });
    wiped.receive(2, 5, Body::Heartbeat { commit: 1, context: Bytes::from_static(b"who follows me?") });
    assert_eq!(wiped.sent(), [(2, 5, Body::HeartbeatAck { context: Bytes::new() })]);
    // The read index is confirmed, but not yet committed locally.
    wiped.receive(2, 5, Body::ReadIndexReady { context: context.unwrap(), index: 2 });
    assert!(wiped.raft.abstains());
    wiped.receive(2, 5, Body::Heartbeat { commit: 2, context: Bytes::new() });
    assert!(wiped.raft.abstains(), "abstains until the hard state is durable");
    wiped.sync();
    assert!(!wiped.raft.abstains());
    assert_eq!(wiped.raft.vote(), Some(id(2)), "the vote goes to the current leader");
}

#[test]
fn a_leadership_transfer_passes_lease_and_pre_vote() {
    for target in 1..=3 {
        let mut cluster = Cluster::new(3);
        let leader = cluster.elect();
        let before = cluster.now;
        cluster.step(leader, Input::TransferLeadership { to: Some(id(target)) });
        cluster.settle();
        assert_eq!((cluster.leader(), cluster.now), (Some(target), before));
        assert_eq!(cluster.raft(target).term(), if target == leader { 1 } else { 2 });
    }
}

#[test]
fn a_message_from_oneself_or_of_no_term_is_ignored() {
    let mut member = Single::of_three(&[1]);
    for (from, term) in [(1, 9), (2, 0), (2, u64::MAX)] {
        member.receive(from, term, heartbeat());
        assert_eq!((member.raft.term(), member.raft.leader()), (1, None), "term {term} from {from}");
    }
}

#[test]
fn nobody_answers_before_anybody_was_asked() {
    let mut config = Config::new(id(1));
    config.pre_vote = false;
    let mut candidate = Single::new(config, Disk::default().recovered(Configuration::of((1..=3).map(NodeId))));
    candidate.time_out();
    let stood = candidate.out.clone();
    for liar in [2, 3] {
        candidate.receive(liar, 1, Body::Vote { granted: true });
    }
    assert_eq!(candidate.raft.role(), Role::Candidate, "no requests are sent before the candidate's vote is durable");
    candidate.out = stood;
    candidate.sync();
    candidate.receive(2, 1, Body::Vote { granted: true });
    assert_eq!(candidate.raft.role(), Role::Leader);
}
