//! Pre-Vote, leases and early elections, and the decisions that they report.

use crate::support::{Cluster, Disk, SingleMember, at, id, millis};
use bytes::Bytes;
use consensus::{Configuration, Consensus as _, Input, LinkKind, LinkLoss, NodeId, Position, Role};
use raft::{Body, Config, Message, Recovered};

const PRE_VOTE_REQUEST: Body = Body::RequestPreVote { last: Position::new(9, 9) };
const VOTE_REQUEST: Body = Body::RequestVote { last: Position::new(9, 9), transfer: false };

fn heartbeat() -> Body {
    Body::Heartbeat { commit: 0, context: Bytes::new() }
}

fn member_with(configure: impl Fn(&mut Config), terms: &[u64]) -> SingleMember {
    let mut config = Config::new(id(1));
    configure(&mut config);
    SingleMember::new(
        config,
        Disk::with_terms(terms).recovered(Configuration::of((1..=3).map(NodeId))),
    )
}

fn refused_link(peer: u64) -> Input<raft::Message> {
    Input::Disconnected { peer: id(peer), link: LinkKind::Peer, cause: LinkLoss::Refused }
}

#[test]
fn a_pre_vote_changes_neither_term_nor_vote() {
    let mut voter = SingleMember::of_three(&[1, 1]);
    for (candidate, term) in [(2, 2), (3, 2), (2, 7)] {
        voter.receive(candidate, term, PRE_VOTE_REQUEST);
        // The grant echoes the request's term, is not exclusive, and needs no fsync.
        assert_eq!(voter.sent(), [(candidate, term, Body::PreVote { granted: true })]);
        assert_eq!((voter.raft.term(), voter.raft.vote()), (1, None));
    }
}

#[test]
fn outdated_rival_does_not_reset_the_timer_of_a_candidate() {
    for (left_ms, expected_ms) in [(300, 300), (1, 100)] {
        let mut candidate = member_with(|config| config.pre_vote = false, &[1, 1]);
        candidate.time_out();
        candidate.sync();

        candidate.now =
            candidate.now + (candidate.raft.deadline().since(candidate.now) - millis(left_ms));
        candidate.receive(2, 3, Body::RequestVote { last: at(1, 1), transfer: false });
        candidate.sync();
        assert_eq!(
            (candidate.raft.role(), candidate.raft.vote()),
            (Role::Follower { leader: None }, None)
        );
        assert_eq!(candidate.raft.deadline(), candidate.now + millis(expected_ms));
    }
}

#[test]
fn pre_vote_requires_up_to_date_log() {
    for (last, granted) in
        [(at(1, 2), true), (at(1, 3), true), (at(2, 1), true), (at(1, 1), false), (at(0, 0), false)]
    {
        let mut voter = SingleMember::of_three(&[1, 1]);
        voter.receive(2, 2, Body::RequestPreVote { last });
        // A rejection carries the voter's term.
        let term = if granted { 2 } else { 1 };
        assert_eq!(voter.sent(), [(2, term, Body::PreVote { granted })], "{last}");
    }
}

#[test]
fn a_pre_candidate_raises_its_term_only_when_it_can_win() {
    let mut candidate = SingleMember::of(5, &[1]);
    candidate.time_out();
    assert_eq!(
        (candidate.raft.role(), candidate.raft.term(), candidate.raft.leader()),
        (Role::PreCandidate, 1, None)
    );
    assert_eq!(candidate.sent().len(), 4);
    assert!(candidate.sent().iter().all(|(_, term, _)| *term == 2));
    candidate.receive(2, 2, Body::PreVote { granted: true });
    candidate.receive(2, 2, Body::PreVote { granted: true });
    assert_eq!(candidate.raft.role(), Role::PreCandidate, "duplicate pre-votes count once");
    candidate.receive(3, 2, Body::PreVote { granted: true });
    assert_eq!((candidate.raft.role(), candidate.raft.term()), (Role::Candidate, 2));
    assert_eq!(candidate.sent(), []);
    candidate.sync();
    assert_eq!(
        candidate.sent().len(),
        4,
        "vote requests are sent once the candidate's vote is durable"
    );
}

#[test]
fn pre_candidate_adopts_higher_term() {
    let mut candidate = SingleMember::of_three(&[1]);
    candidate.time_out();
    candidate.receive(2, 5, Body::PreVote { granted: false });
    assert_eq!(
        (candidate.raft.role(), candidate.raft.term()),
        (Role::Follower { leader: None }, 5)
    );
}

#[test]
fn stale_sender_receives_current_term() {
    let mut voter = SingleMember::of_three(&[4]);
    voter.receive(2, 3, PRE_VOTE_REQUEST);
    assert_eq!(voter.sent(), [(2, 4, Body::PreVote { granted: false })]);
    voter.receive(2, 3, VOTE_REQUEST);
    assert_eq!(voter.sent(), [(2, 4, Body::Vote { granted: false })]);
    // A stale leader gets an empty append response, which unblocks a stuck candidate.
    voter.receive(2, 3, heartbeat());
    assert_eq!(voter.sent(), [(2, 4, Body::Appended { upto: 0 })]);
    let mut plain = member_with(
        |config| (config.pre_vote, config.check_quorum, config.vote_lease) = (false, false, false),
        &[4],
    );
    plain.receive(2, 3, heartbeat());
    assert_eq!(plain.sent(), []);
}

#[test]
fn voter_ignores_requests_during_lease() {
    let mut voter = SingleMember::of_three(&[1]);
    voter.receive(3, 1, heartbeat());
    voter.now = voter.now + millis(260);
    voter.receive(2, 9, VOTE_REQUEST);
    assert_eq!(voter.sent(), []);
    assert_eq!(voter.raft.term(), 1);
    assert_eq!(
        voter.decisions(),
        ["rejected the vote request of 2 for term 9: lease of 3 has 740 ms left"]
    );
    // A leadership transfer bypasses the lease.
    voter.receive(2, 9, Body::RequestVote { last: at(9, 9), transfer: true });
    voter.sync();
    assert_eq!(voter.sent(), [(2, 9, Body::Vote { granted: true })]);
}

#[test]
fn vote_is_granted_when_lease_is_disabled() {
    let mut voter = member_with(|config| config.vote_lease = false, &[1]);
    voter.receive(3, 1, heartbeat());
    voter.receive(2, 2, VOTE_REQUEST);
    voter.sync();
    assert_eq!(voter.sent(), [(2, 2, Body::Vote { granted: true })]);
}

#[test]
fn deferred_pre_vote_is_granted_when_lease_expires() {
    let mut voter = SingleMember::of_three(&[1]);
    voter.receive(3, 1, heartbeat());
    voter.now = voter.now + millis(600);
    voter.receive(2, 2, PRE_VOTE_REQUEST);
    assert_eq!(voter.decisions(), ["deferred the request of 2: lease of 3 has 400 ms left"]);
    voter.time_out();
    assert_eq!(voter.now.as_nanos(), 1_000_000_000);
    assert_eq!(voter.sent(), [(2, 2, Body::PreVote { granted: true })]);
}

#[test]
fn deferred_pre_vote_expires_while_leader_is_alive() {
    let mut voter = SingleMember::of_three(&[1]);
    voter.receive(2, 1, heartbeat());
    voter.receive(3, 2, PRE_VOTE_REQUEST);
    for _ in 0..20 {
        voter.now = voter.now + millis(100);
        voter.receive(2, 1, heartbeat());
    }
    voter.time_out();
    assert!(!voter.sent().iter().any(|(_, _, body)| matches!(body, Body::PreVote { .. })));
}

#[test]
fn refused_connection_starts_election_immediately() {
    let mut follower = SingleMember::of_three(&[1]);
    follower.receive(3, 1, heartbeat());
    follower.step(Input::Disconnected { peer: id(3), link: LinkKind::Peer, cause: LinkLoss::Lost });
    assert_eq!(
        follower.raft.role(),
        Role::Follower { leader: Some(id(3)) },
        "a lost link does not prove that the leader exited"
    );
    follower.step(refused_link(2));
    assert_eq!(
        follower.raft.role(),
        Role::Follower { leader: Some(id(3)) },
        "member 2 is not the leader"
    );
    follower.step(refused_link(3));
    assert_eq!((follower.raft.role(), follower.raft.term()), (Role::PreCandidate, 1));
    assert_eq!(follower.decisions(), ["started a pre-vote for term 2: connection to 3 refused"]);
    let off: [fn(&mut Config); 3] = [
        |config| config.early_election = false,
        |config| config.lease_reads = true,
        // Without Pre-Vote, a single false report would depose a healthy leader.
        |config| config.pre_vote = false,
    ];
    for configure in off {
        let mut follower = member_with(configure, &[1]);
        follower.receive(3, 1, heartbeat());
        follower.step(refused_link(3));
        assert_eq!(follower.raft.role(), Role::Follower { leader: Some(id(3)) });
    }
}

#[test]
fn first_member_to_detect_failure_gets_pre_vote() {
    let mut follower = SingleMember::of_three(&[1]);
    follower.receive(3, 1, heartbeat());
    follower.receive(2, 2, Body::RequestPreVote { last: at(1, 1) });
    assert_eq!(follower.sent(), []);
    follower.step(refused_link(3));
    assert_eq!(follower.sent(), [(2, 2, Body::PreVote { granted: true })]);
    assert_eq!(follower.raft.role(), Role::Follower { leader: None });
    // If no leader emerges within half an election timeout, this member campaigns.
    follower.time_out();
    assert_eq!((follower.now.as_nanos(), follower.raft.role()), (500_000_000, Role::PreCandidate));
}

#[test]
fn higher_ranked_concurrent_pre_candidate_proceeds() {
    // (local log, the other candidate's last entry, whether this member withdraws)
    let cases = [(&[1, 1][..], at(1, 2), true), (&[1], at(1, 2), true), (&[1, 1], at(1, 1), false)];
    for (terms, last, withdraws) in cases {
        let mut follower = SingleMember::of_three(terms);
        follower.receive(3, 1, heartbeat());
        follower.step(refused_link(3));
        assert_eq!(follower.raft.role(), Role::PreCandidate);
        follower.receive(2, 2, Body::RequestPreVote { last });
        assert_eq!(
            follower.raft.role() == Role::Follower { leader: None },
            withdraws,
            "{terms:?} and {last}"
        );
        let responses = if withdraws {
            vec![(2, 2, Body::PreVote { granted: true })]
        } else {
            vec![(2, 1, Body::PreVote { granted: false })]
        };
        assert_eq!(follower.sent(), responses);
    }
    // With equal logs, the higher id wins.
    let configuration = Configuration::of((1..=3).map(NodeId));
    let mut follower =
        SingleMember::new(Config::new(id(2)), Disk::with_terms(&[1]).recovered(configuration));
    follower.receive(3, 1, heartbeat());
    follower.step(refused_link(3));
    follower.receive(1, 2, Body::RequestPreVote { last: at(1, 1) });
    assert_eq!(follower.raft.role(), Role::PreCandidate);
    assert_eq!(follower.sent(), [(1, 1, Body::PreVote { granted: false })]);
    assert_eq!(
        follower.decisions(),
        ["rejected the pre-vote request of 1 for term 2: this member is also campaigning, with \
             an equal log and a higher id"]
    );
}

#[test]
fn learner_grants_votes_but_never_campaigns() {
    let mut configuration = Configuration::of([2, 3].map(NodeId));
    configuration.learners.insert(id(1));
    let mut learner =
        SingleMember::new(Config::new(id(1)), Disk::with_terms(&[1]).recovered(configuration));
    assert_eq!(learner.raft.role(), Role::Learner { leader: None });
    learner.receive(2, 2, VOTE_REQUEST);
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
    let mut joining = SingleMember::new(Config::new(id(9)), Recovered::default());
    joining.now = joining.now + millis(100_000);
    joining.step(Input::Timeout);
    assert_eq!(joining.raft.role(), Role::Follower { leader: None });
    joining.receive(
        2,
        3,
        Body::Append {
            previous: Position::ZERO,
            entries: vec![crate::support::entry(1, 1, "a")],
            commit: 1,
        },
    );
    joining.sync();
    assert!(joining.sent().contains(&(2, 3, Body::Appended { upto: 1 })));
}

#[test]
fn leader_steps_down_without_quorum_contact() {
    let mut leader = SingleMember::of(5, &[]);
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
    assert_eq!(
        leader.decisions(),
        ["stepped down in term 1: only 2 of 5 voters active in the last 1.0 s"]
    );
    let mut unchecked = member_with(|config| config.check_quorum = false, &[]);
    unchecked.elect();
    unchecked.sync();
    unchecked.now = unchecked.now + millis(100_000);
    unchecked.step(Input::Timeout);
    assert_eq!(unchecked.raft.role(), Role::Leader);
}

#[test]
fn paused_leader_waits_for_worst_case_round_trip() {
    let mut leader = SingleMember::of_three(&[]);
    leader.elect();
    leader.sync();
    leader.now = leader.now + millis(5_000);
    leader.step(Input::Timeout);
    assert_eq!(leader.decisions(), ["paused for at least 4.9 s: waiting for the next heartbeat"]);
    assert_eq!(leader.raft.role(), Role::Leader);
    // A round trip of half an election timeout.
    for _ in 0..5 {
        leader.now = leader.now + millis(100);
        leader.step(Input::Timeout);
        assert_eq!(leader.raft.role(), Role::Leader);
    }
    let mut acked = leader.raft.clone();
    let ack = Message { term: 1, body: Body::HeartbeatAck { context: Bytes::new() } };
    acked.step(leader.now, Input::Receive { from: id(2), message: ack }, &mut Vec::new());
    leader.now = leader.now + millis(101);
    leader.step(Input::Timeout);
    assert_eq!(leader.raft.role(), Role::Follower { leader: None }, "no follower responded");
    acked.step(leader.now, Input::Timeout, &mut Vec::new());
    assert_eq!(acked.role(), Role::Leader);
}

#[test]
fn cluster_wide_pause_keeps_leader() {
    for pause in [1_100, 1_500, 2_000, 60_000] {
        let mut cluster = Cluster::new(3);
        let leader = cluster.elect();
        cluster.run(millis(500));
        let term = cluster.core(leader).term();
        cluster.set_time(cluster.now() + millis(pause));
        // Each member resumes with an overdue timer before any message is delivered.
        for member in [leader % 3 + 1, (leader + 1) % 3 + 1, leader] {
            cluster.step(member, Input::Timeout);
        }
        cluster.settle();
        cluster.run(millis(3_000));
        assert_eq!(
            (cluster.leader(), cluster.core(leader).term()),
            (Some(leader), term),
            "{pause} ms"
        );
    }
}

#[test]
fn repeatedly_paused_follower_still_campaigns() {
    let mut follower = SingleMember::of_three(&[]);
    follower.receive(2, 1, Body::Heartbeat { commit: 0, context: Bytes::new() });
    follower.sync();
    for _ in 0..2 {
        follower.now = follower.raft.deadline() + millis(70);
        follower.step(Input::Timeout);
    }
    assert_eq!(follower.raft.role(), Role::PreCandidate);
}

/// Runs a leader whose first entry never syncs for `heartbeats` intervals. The followers
/// acknowledge the entry starting at interval `from`, and send receipts before.
fn leader_with_stalled_disk(heartbeats: u64, from: u64) -> SingleMember {
    let mut leader = SingleMember::of_three(&[]);
    leader.elect();
    for beat in 1..=heartbeats {
        leader.now = leader.now + millis(100);
        for peer in [2, 3] {
            let body = if beat >= from {
                Body::Appended { upto: 1 }
            } else {
                Body::Refused { previous: 0, hint: at(0, 0) }
            };
            leader.receive(peer, 1, body);
            leader.receive(peer, 1, Body::HeartbeatAck { context: Bytes::new() });
        }
    }
    leader
}

#[test]
fn leader_with_stalled_disk_tries_transfer_then_steps_down() {
    let mut leader = leader_with_stalled_disk(10, 1);
    assert!(leader.raft.role() == Role::Leader && leader.raft.next().is_some());
    leader.time_out();
    assert!(
        leader.decisions().contains(&"transferring leadership: WAL write pending for 1.0 s".into())
    );
    assert!(leader.sent().contains(&(2, 1, Body::TimeoutNow)));
    for _ in 0..11 {
        leader.now = leader.now + millis(100);
        leader.receive(2, 1, Body::HeartbeatAck { context: Bytes::new() });
        leader.receive(3, 1, Body::HeartbeatAck { context: Bytes::new() });
    }
    assert_eq!(
        leader.raft.role(),
        Role::Follower { leader: None },
        "steps down after the transfer fails"
    );
    // The member does not campaign again, because it could not persist its vote.
    leader.time_out();
    assert_eq!((leader.raft.role(), leader.raft.term()), (Role::Follower { leader: None }, 1));
    assert!(leader.decisions()[0].starts_with("cannot campaign: WAL write pending for"));
}

#[test]
fn pauses_do_not_count_toward_a_stalled_write_and_do_not_restart_its_timer() {
    let mut leader = leader_with_stalled_disk(6, 1);
    // After 600 ms, the leader runs for one heartbeat interval between pauses.
    for running_ms in [700, 800, 900, 1_000, 1_100] {
        leader.now = leader.now + millis(100 + 2_000);
        leader.step(Input::Timeout);
        let is_transferring = leader
            .decisions()
            .iter()
            .any(|decision| decision.starts_with("transferring leadership"));
        assert_eq!(is_transferring, running_ms > 1_000, "after running for {running_ms} ms");
        leader.receive(2, 1, Body::HeartbeatAck { context: Bytes::new() });
    }
}

#[test]
fn leader_stays_when_all_disks_are_slow() {
    assert_eq!(
        leader_with_stalled_disk(50, 51).raft.role(),
        Role::Leader,
        "no follower has a faster disk"
    );
    // The followers took 600 ms, which extends the leader's deadline.
    let mut leader = leader_with_stalled_disk(18, 6);
    assert_eq!(leader.raft.role(), Role::Leader);
    let mut transferred = false;
    for _ in 0..4 {
        leader.now = leader.now + millis(100);
        leader.step(Input::Timeout);
        transferred |= leader.sent().contains(&(2, 1, Body::TimeoutNow));
    }
    assert!(transferred, "leadership is eventually transferred");
}

#[test]
fn restarted_voter_waits_only_with_lease_reads() {
    let mut voter = SingleMember::of_three(&[1]);
    voter.receive(2, 2, VOTE_REQUEST);
    voter.sync();
    assert_eq!(voter.sent().len(), 1);
    let mut voter = member_with(|config| config.lease_reads = true, &[1]);
    voter.receive(2, 2, VOTE_REQUEST);
    assert_eq!(
        voter.decisions(),
        ["rejected the vote request of 2 for term 2: a previously granted lease may have 1.0 s \
             left"]
    );
    voter.now = voter.now + millis(1_000);
    voter.receive(2, 2, VOTE_REQUEST);
    voter.sync();
    assert_eq!(voter.sent().len(), 1);
}

#[test]
fn wiped_member_abstains_until_caught_up() {
    let mut wiped = member_with(|config| config.abstains = true, &[]);
    wiped.receive(2, 5, VOTE_REQUEST);
    assert_eq!((wiped.sent(), wiped.raft.vote()), (vec![], None));
    wiped.now = wiped.now + millis(100_000);
    wiped.step(Input::Timeout);
    assert_eq!(wiped.raft.role(), Role::Follower { leader: None });
    // The member follows the leader and requests a read index, but acknowledges only committed
    // entries.
    let entries = vec![crate::support::entry(3, 1, ""), crate::support::entry(5, 2, "")];
    wiped.receive(2, 5, Body::Append { previous: Position::ZERO, entries, commit: 1 });
    wiped.sync();
    let sent = wiped.sent();
    assert!(sent.contains(&(2, 5, Body::Appended { upto: 1 })));
    let context = sent.iter().find_map(|(_, _, body)| {
        if let Body::ReadIndex { context } = body { Some(context.clone()) } else { None }
    });
    wiped.receive(
        2,
        5,
        Body::Heartbeat { commit: 1, context: Bytes::from_static(b"who follows me?") },
    );
    assert_eq!(wiped.sent(), [(2, 5, Body::HeartbeatAck { context: Bytes::new() })]);
    // The read index is confirmed, but not yet committed locally.
    wiped.receive(2, 5, Body::ReadIndexReady { context: context.unwrap(), index: 2 });
    assert!(wiped.raft.abstains());
    wiped.receive(2, 5, Body::Heartbeat { commit: 2, context: Bytes::new() });
    assert!(wiped.raft.abstains(), "abstains until the hard state is durable");
    wiped.sync();
    assert!(!wiped.raft.abstains());
    assert_eq!(wiped.raft.vote(), Some(id(1)), "the vote of the current term is used up");
}

#[test]
fn transfer_bypasses_lease_and_pre_vote() {
    for target in 1..=3 {
        let mut cluster = Cluster::new(3);
        let leader = cluster.elect();
        let before = cluster.now();
        cluster.step(leader, Input::TransferLeadership { to: Some(id(target)) });
        cluster.settle();
        assert_eq!((cluster.leader(), cluster.now()), (Some(target), before));
        assert_eq!(cluster.core(target).term(), if target == leader { 1 } else { 2 });
    }
}

#[test]
fn message_from_self_or_with_invalid_term_is_ignored() {
    let mut member = SingleMember::of_three(&[1]);
    for (from, term) in [(1, 9), (2, 0), (2, u64::MAX)] {
        member.receive(from, term, heartbeat());
        assert_eq!(
            (member.raft.term(), member.raft.leader()),
            (1, None),
            "term {term} from {from}"
        );
    }
}

#[test]
fn unsolicited_votes_are_ignored() {
    let mut config = Config::new(id(1));
    config.pre_vote = false;
    let mut candidate = SingleMember::new(
        config,
        Disk::default().recovered(Configuration::of((1..=3).map(NodeId))),
    );
    candidate.time_out();
    let campaign_outputs = candidate.out.clone();
    for peer in [2, 3] {
        candidate.receive(peer, 1, Body::Vote { granted: true });
    }
    assert_eq!(
        candidate.raft.role(),
        Role::Candidate,
        "no requests are sent before the candidate's vote is durable"
    );
    candidate.out = campaign_outputs;
    candidate.sync();
    candidate.receive(2, 1, Body::Vote { granted: true });
    assert_eq!(candidate.raft.role(), Role::Leader);
}

#[test]
fn read_lease_outlasts_its_term() {
    let config = Config { lease_reads: true, ..Config::new(id(1)) };
    let mut voter =
        SingleMember::new(config, Disk::default().recovered(Configuration::of([1, 2, 3].map(id))));
    voter.receive(2, 1, Body::Heartbeat { commit: 0, context: Bytes::from("lease") });
    voter.receive(3, 2, Body::PreVote { granted: false });
    voter.sync();

    for (waited, is_granted) in [(999, false), (1, true)] {
        voter.now = voter.now + millis(waited);
        voter.receive(3, 2, Body::RequestVote { last: Position::ZERO, transfer: false });
        assert_eq!(voter.raft.vote().is_some(), is_granted);
    }
}
