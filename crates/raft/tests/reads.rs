//! Linearizable reads, and edge cases of leadership transfer.

use crate::support::{Cluster, Disk, Out, SingleMember, at, entry, id, millis, served_reads};
use bytes::Bytes;
use consensus::{
    Configuration, Consensus as _, DropReason, Dropped, Input, NodeId, Output, Position, ReadId,
    Role,
};
use raft::{Body, Config, Raft};
use std::time::Duration;

pub(crate) const NO_READS: [u64; 0] = [];

fn elected(members: u64, configure: impl Fn(&mut Config)) -> SingleMember {
    let mut config = Config::new(id(1));
    configure(&mut config);
    let mut leader = SingleMember::new(
        config,
        Disk::default().recovered(Configuration::of((1..=members).map(NodeId))),
    );
    leader.elect();
    leader.sync();
    leader
}

/// Returns a leader that has committed and applied its no-op entry.
pub(crate) fn established(members: u64, configure: impl Fn(&mut Config)) -> SingleMember {
    let mut leader = elected(members, configure);
    for follower in 2..=members {
        leader.receive(follower, 1, Body::Appended { upto: 1 });
    }
    leader.step(Input::Applied { position: at(1, 1) });
    leader
}

/// Returns a follower of member 2 in term 1 that has applied one entry. All its peers accept bound
/// reads.
pub(crate) fn bound_follower(members: u64, configure: impl Fn(&mut Config)) -> SingleMember {
    let mut config = Config::new(id(1));
    configure(&mut config);
    let disk = Disk { applied: at(1, 1), ..Disk::with_terms(&[1]) };
    let mut follower =
        SingleMember::new(config, disk.recovered(Configuration::of((1..=members).map(NodeId))));
    accept_bound_reads(&mut follower.raft);
    follower.receive(2, 1, Body::Heartbeat { commit: 1, context: Bytes::new() });
    follower
}

pub(crate) fn accept_bound_reads(raft: &mut Raft) {
    for peer in raft.configuration().voters.clone() {
        raft.set_accepts_bound_reads(peer, true);
    }
}

pub(crate) fn poll_response(context: &[u8], index: u64) -> Body {
    Body::ReadIndexReady { context: [context, b"?"].concat().into(), index }
}

/// The recipient and term of each ReadIndex request.
fn request_terms(member: &SingleMember) -> Vec<(u64, u64)> {
    let requests =
        member.sent().into_iter().filter(|(_, _, body)| matches!(body, Body::ReadIndex { .. }));
    requests.map(|(to, term, _)| (to, term)).collect()
}

pub(crate) fn contexts(member: &SingleMember) -> Vec<(u64, Bytes)> {
    let context = |(to, _, body)| match body {
        Body::Heartbeat { context, .. } | Body::ReadIndex { context } => Some((to, context)),
        _ => None,
    };
    member.sent().into_iter().filter_map(context).collect()
}

pub(crate) fn ready(out: &[Out]) -> Vec<u64> {
    out.iter()
        .filter_map(|out| if let Output::ReadReady { id } = out { Some(id.0) } else { None })
        .collect()
}

pub(crate) fn read(member: &mut SingleMember, id: u64) -> Vec<u64> {
    ready(member.step(Input::Read { id: ReadId(id) }))
}

#[test]
fn read_needs_quorum_round_started_after_it() {
    let mut leader = established(5, |_| {});
    assert_eq!(read(&mut leader, 1), NO_READS);
    let requests = contexts(&leader);
    assert_eq!(requests.iter().map(|(to, _)| *to).collect::<Vec<_>>(), [2, 3, 4, 5]);
    let context = requests[0].1.clone();
    // A later read waits for the next round.
    assert_eq!(read(&mut leader, 2), NO_READS);
    assert_eq!(contexts(&leader), []);
    let echo = || Body::HeartbeatAck { context: context.clone() };
    assert_eq!(ready(leader.receive(2, 1, Body::HeartbeatAck { context: Bytes::new() })), NO_READS);
    assert_eq!(ready(leader.receive(3, 1, echo())), NO_READS);
    assert_eq!(ready(leader.receive(3, 1, echo())), NO_READS, "duplicate acks count once");
    assert_eq!(ready(leader.receive(4, 1, echo())), [1]);
    let next = contexts(&leader);
    assert_ne!(next[0].1, context, "each round has its own context");
    assert_eq!(
        ready(leader.receive(5, 1, echo())),
        NO_READS,
        "a stale ack does not confirm the new round"
    );
}

#[test]
fn heartbeat_retries_lost_round() {
    let mut leader = established(3, |_| {});
    read(&mut leader, 1);
    let context = contexts(&leader)[0].1.clone();
    leader.time_out();
    assert_eq!(contexts(&leader), [(2, context.clone()), (3, context)]);
}

#[test]
fn new_leader_serves_reads_only_after_first_commit() {
    let mut leader = elected(3, |_| {});
    assert_eq!(read(&mut leader, 1), NO_READS);
    assert_eq!(contexts(&leader), []);
    leader.receive(2, 1, Body::Appended { upto: 1 });
    let context = contexts(&leader)[0].1.clone();
    assert_eq!(
        ready(leader.receive(2, 1, Body::HeartbeatAck { context })),
        NO_READS,
        "the read index is not applied yet"
    );
    assert_eq!(ready(leader.step(Input::Applied { position: at(1, 1) })), [1]);
}

#[test]
fn sole_voter_serves_reads_immediately() {
    let mut sole_voter = elected(1, |_| {});
    sole_voter.step(Input::Applied { position: at(1, 1) });
    assert_eq!(read(&mut sole_voter, 1), [1]);
}

#[test]
fn follower_retries_read_index() {
    let mut follower = SingleMember::of_three(&[]);
    assert_eq!(read(&mut follower, 1), NO_READS);
    assert_eq!(contexts(&follower), [], "no leader is known");
    let heartbeat = || Body::Heartbeat { commit: 0, context: Bytes::new() };
    follower.receive(2, 1, heartbeat());
    let first = contexts(&follower);
    assert_eq!((first.len(), first[0].0), (1, 2));
    read(&mut follower, 2);
    assert_eq!(contexts(&follower), [], "the pacer delays the second request");
    follower.time_out();
    let second = contexts(&follower);
    assert!(second.len() == 1 && second != first);

    // Without a response, the follower retries the newest request, which covers both reads.
    let sent_at = follower.now;
    follower.time_out();
    assert_eq!(follower.now, sent_at + millis(500));
    assert!(matches!(&contexts(&follower)[..], [(2, retry)] if retry.starts_with(&second[0].1)));

    // A new leader gets a new request that covers all waiting reads.
    follower.receive(3, 2, heartbeat());
    let other = contexts(&follower);
    assert!(other.len() == 1 && other[0].0 == 3 && other[0].1 != first[0].1);
    assert_eq!(
        ready(follower.receive(
            3,
            2,
            Body::ReadIndexReady { context: first[0].1.clone(), index: 0 }
        )),
        NO_READS
    );
    assert_eq!(
        ready(follower.receive(
            3,
            2,
            Body::ReadIndexReady { context: other[0].1.clone(), index: 0 }
        )),
        [1, 2]
    );
}

#[test]
fn response_after_retry_is_accepted() {
    let mut follower = SingleMember::of_three(&[]);
    let heartbeat = || Body::Heartbeat { commit: 0, context: Bytes::new() };
    follower.receive(2, 1, heartbeat());
    read(&mut follower, 1);
    let requests = contexts(&follower);
    follower.time_out();
    assert_eq!(contexts(&follower).len(), 1, "the request is retried");
    read(&mut follower, 2);
    let next = contexts(&follower);
    assert!(next.len() == 1 && next[0].1 != requests[0].1);

    let late = Body::ReadIndexReady { context: requests[0].1.clone(), index: 0 };
    assert_eq!(
        ready(follower.receive(2, 1, late.clone())),
        [1],
        "read 2 arrived after the request was sent"
    );
    assert_eq!(
        ready(follower.receive(2, 1, late)),
        NO_READS,
        "the response to the retry does not confirm read 2"
    );
    assert_eq!(
        ready(follower.receive(
            2,
            1,
            Body::ReadIndexReady { context: next[0].1.clone(), index: 0 }
        )),
        [2]
    );
}

/// A Go leader would confirm a repeated context with the heartbeat responses of the first attempt.
#[test]
fn every_retry_has_a_new_context_whose_response_is_accepted() {
    for answered in 0..3 {
        let mut follower = bound_follower(3, |_| {});
        read(&mut follower, 1);
        let mut attempts = contexts(&follower);
        for _ in 0..2 {
            follower.receive(2, 1, Body::Heartbeat { commit: 1, context: Bytes::new() });
            follower.time_out();
            let retry = contexts(&follower).remove(0);
            assert!(!attempts.contains(&retry), "{retry:?} was sent before");
            attempts.push(retry);
        }

        let context = attempts.remove(answered).1;
        assert_eq!(ready(follower.receive(2, 1, Body::ReadIndexReady { context, index: 1 })), [1]);
    }
}

#[test]
fn response_to_a_retried_poll_needs_a_quorum() {
    let mut follower = bound_follower(5, |_| {});
    read(&mut follower, 1);
    follower.time_out();
    let retry = contexts(&follower).remove(0).1;
    assert_eq!(ready(follower.receive(2, 1, poll_response(&retry, 1))), NO_READS);
    assert_eq!(ready(follower.receive(3, 1, poll_response(&retry, 0))), [1]);
}

#[test]
fn pacer_deadline_wakes_leader_and_follower() {
    for mut member in [established(3, |_| {}), bound_follower(3, |_| {})] {
        read(&mut member, 1);
        let first = contexts(&member);
        read(&mut member, 2);
        assert_eq!(contexts(&member), []);
        assert_eq!(member.raft.deadline(), member.now + Duration::from_micros(500));

        member.time_out();
        assert_ne!(contexts(&member)[0], first[0]);
        assert!(
            member.raft.deadline() > member.now + millis(50),
            "no read is waiting for the pacer"
        );
    }
}

#[test]
fn follower_polls_unless_leader_is_near() {
    let poll = [(2, 1), (3, 1), (4, 1), (5, 1)];
    for (response_micros, expected) in [(499, &[(2, 0)][..]), (500, &poll[..])] {
        let mut follower = bound_follower(5, |_| {});
        read(&mut follower, 1);
        let context = contexts(&follower)[0].1.clone();
        // The distance to the other voters is irrelevant.
        follower.receive(3, 1, poll_response(&context, 0));
        follower.now = follower.now + Duration::from_micros(response_micros);
        assert_eq!(ready(follower.receive(2, 1, poll_response(&context, 1))), [1]);
        read(&mut follower, 2);
        assert_eq!(request_terms(&follower), expected);

        follower.now = follower.now + millis(1_000);
        read(&mut follower, 3);
        assert_eq!(request_terms(&follower), poll, "the measurement has expired");
    }
}

#[test]
fn bound_requests_go_only_to_peers_that_accept_them() {
    let requests_without = |peers: &[u64]| {
        let mut follower = bound_follower(5, |_| {});
        for &peer in peers {
            follower.raft.set_accepts_bound_reads(id(peer), false);
        }
        read(&mut follower, 1);
        request_terms(&follower)
    };
    assert_eq!(requests_without(&[2]), [(2, 0)]);
    assert_eq!(requests_without(&[3, 4]), [(2, 1), (5, 1)]);
    assert_eq!(requests_without(&[3, 4, 5]), [(2, 0)], "a poll cannot reach a quorum");
}

#[test]
fn request_of_another_term_gets_no_immediate_response() {
    for term in [0, 1, 2] {
        for mut member in [established(3, |_| {}), bound_follower(5, |_| {})] {
            member.receive(3, term, Body::ReadIndex { context: Bytes::from_static(b"read") });
            let responds = member
                .sent()
                .iter()
                .any(|(_, _, body)| matches!(body, Body::ReadIndexReady { .. }));
            assert_eq!(responds, term == 1, "{:?}, request of term {term}", member.raft.role());
        }
    }
}

#[test]
fn read_index_brings_commit_index_to_follower_with_slow_disk() {
    let mut leader = established(3, |_| {});
    leader.step(Input::Propose { commands: vec![Bytes::from_static(b"x")] });
    leader.sync();
    leader.receive(3, 1, Body::Appended { upto: 2 });

    let context = Bytes::from_static(b"read");
    let commit = (2, 1, Body::Append { previous: at(1, 2), entries: Vec::new(), commit: 2 });
    let response = (2, 1, Body::ReadIndexReady { context: context.clone(), index: 2 });
    leader.receive(2, 1, Body::ReadIndex { context: context.clone() });
    assert_eq!(leader.sent(), [commit, response.clone()]);
    leader.receive(2, 1, Body::ReadIndex { context });
    assert_eq!(leader.sent(), [response], "the commit index is sent once");
}

#[test]
fn read_rounds_do_not_multiply_retransmissions() {
    // Member 2 never acknowledges the write.
    let mut leader = established(3, |_| {});
    leader.step(Input::Propose { commands: vec![Bytes::from_static(b"x")] });
    leader.sync();
    let retransmits = |leader: &SingleMember| {
        leader.sent().iter().any(|sent| matches!(sent, (2, _, Body::Append { .. })))
    };

    let mut retransmitting_rounds = Vec::new();
    for round in 0..90 {
        leader.now = leader.now + millis(1);
        read(&mut leader, round);
        let context = contexts(&leader)[0].1.clone();
        assert_eq!(ready(leader.receive(2, 1, Body::HeartbeatAck { context })), [round]);
        if retransmits(&leader) {
            retransmitting_rounds.push(round);
        }
    }
    assert_eq!(retransmitting_rounds, [0, 50], "twice per heartbeat interval");

    leader.receive(2, 1, Body::HeartbeatAck { context: Bytes::new() });
    assert!(retransmits(&leader), "the limit does not apply to periodic heartbeats");
}

#[test]
fn follower_read_waits_for_apply() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let follower = leader % 3 + 1;
    cluster.propose(leader, "a");
    // Delay the follower's fsync.
    cluster.command(&format!("disk {follower} manual"));
    cluster.settle();
    cluster.step(follower, Input::Read { id: ReadId(1) });
    cluster.settle();
    assert_eq!(served_reads(&cluster, follower), NO_READS);
    cluster.sync(follower, usize::MAX);
    assert_eq!(served_reads(&cluster, follower), [1]);
}

#[test]
fn foreign_context_is_echoed_verbatim() {
    let mut leader = established(3, |_| {});
    let request_context = Bytes::from_static(&[0, 255, 7]);
    leader.receive(3, 0, Body::ReadIndex { context: request_context.clone() });
    let context = contexts(&leader)[0].1.clone();
    leader.receive(2, 1, Body::HeartbeatAck { context });
    assert!(leader.sent().contains(&(
        3,
        1,
        Body::ReadIndexReady { context: request_context, index: 1 }
    )));
}

#[test]
fn reads_survive_leader_change() {
    let mut leader = established(3, |_| {});
    read(&mut leader, 1);
    leader.receive(2, 2, Body::Heartbeat { commit: 1, context: Bytes::new() });
    let requests = contexts(&leader);
    assert_eq!((requests.len(), requests[0].0), (1, 2));

    leader.receive(
        2,
        2,
        Body::Append { previous: at(1, 1), entries: vec![entry(2, 2, "")], commit: 2 },
    );
    leader.sync();
    leader.step(Input::Applied { position: at(2, 2) });
    assert_eq!(
        ready(leader.receive(
            2,
            2,
            Body::ReadIndexReady { context: requests[0].1.clone(), index: 2 }
        )),
        [1]
    );
}

#[test]
fn lease_reads_need_no_round_while_the_lease_holds() {
    let mut leader = established(3, |config| config.lease_reads = true);
    assert_eq!(leader.raft.lease_until(), None, "no heartbeat is acknowledged yet");
    leader.time_out();
    let sent = leader.now;
    let context = contexts(&leader)[0].1.clone();
    leader.now = leader.now + millis(30);
    leader.receive(2, 1, Body::HeartbeatAck { context });
    // The lease starts at the send time, not at the response, and is shortened by twice the 1%
    // drift.
    let until = leader.raft.lease_until().unwrap();
    assert!(until > sent + millis(980) && until < sent + millis(981), "{until}");
    assert_eq!(read(&mut leader, 1), [1]);
    assert_eq!(contexts(&leader), []);
    // A transfer revokes the lease, because the target's election bypasses it.
    leader.step(Input::TransferLeadership { to: Some(id(2)) });
    assert_eq!(leader.raft.lease_until(), None);
    assert_eq!(read(&mut leader, 2), NO_READS);
}

#[test]
fn transfer_waits_for_target_to_catch_up() {
    let mut leader = established(3, |_| {});
    leader.step(Input::Propose { commands: vec![Bytes::from_static(b"x")] });
    leader.step(Input::TransferLeadership { to: Some(id(2)) });
    assert_eq!(leader.raft.next(), None, "proposals are blocked during a transfer");
    assert!(!leader.sent().iter().any(|(_, _, body)| *body == Body::TimeoutNow));
    leader.receive(2, 1, Body::Appended { upto: 2 });
    assert!(leader.sent().contains(&(2, 1, Body::TimeoutNow)));
    leader.receive(2, 1, Body::Appended { upto: 2 });
    assert!(
        !leader.sent().iter().any(|(_, _, body)| *body == Body::TimeoutNow),
        "TimeoutNow is sent once"
    );
}

#[test]
fn transfer_times_out() {
    let mut leader = established(3, |_| {});
    let start = leader.now;
    leader.step(Input::TransferLeadership { to: Some(id(2)) });
    leader.now = leader.now + millis(500);
    // A repeated request does not extend the deadline.
    leader.step(Input::TransferLeadership { to: Some(id(2)) });
    leader.receive(2, 1, Body::HeartbeatAck { context: Bytes::new() });
    leader.receive(3, 1, Body::HeartbeatAck { context: Bytes::new() });
    leader.now = start + millis(1_000);
    leader.step(Input::Timeout);
    assert!(
        leader
            .out
            .contains(&Output::Drop { what: Dropped::Transfer, reason: DropReason::TimedOut })
    );
    leader.receive(2, 1, Body::HeartbeatAck { context: Bytes::new() });
    assert_eq!((leader.raft.role(), leader.raft.next()), (Role::Leader, Some(at(1, 2))));
}

#[test]
fn transfer_target_must_be_another_voter() {
    let dropped = |reason| Output::Drop { what: Dropped::Transfer, reason };
    let mut leader = established(3, |_| {});
    for target in [1, 9] {
        leader.step(Input::TransferLeadership { to: Some(id(target)) });
        assert!(leader.out.contains(&dropped(DropReason::BadTarget)));
    }
    let mut follower = SingleMember::of_three(&[]);
    follower.step(Input::TransferLeadership { to: Some(id(2)) });
    assert!(follower.out.contains(&dropped(DropReason::NoLeader)));
    follower.receive(3, 1, Body::Heartbeat { commit: 0, context: Bytes::new() });
    follower.sync();
    follower.step(Input::TransferLeadership { to: Some(id(2)) });
    assert_eq!(follower.sent(), [(3, 1, Body::TransferLeadership { to: id(2) })]);
    follower.step(Input::TransferLeadership { to: None });
    assert!(follower.out.contains(&dropped(DropReason::NotLeader)));
}

#[test]
fn transfer_defaults_to_most_up_to_date_voter() {
    let mut leader = established(5, |_| {});
    leader.step(Input::Propose { commands: vec![Bytes::from_static(b"x")] });
    leader.receive(4, 1, Body::Appended { upto: 2 });
    leader.step(Input::TransferLeadership { to: None });
    assert!(leader.sent().contains(&(4, 1, Body::TimeoutNow)));
}

#[test]
fn bogus_read_index_does_not_block_later_reads() {
    let mut follower = SingleMember::of_three(&[]);
    follower.receive(
        2,
        2,
        Body::Append {
            previous: Position::ZERO,
            entries: vec![crate::support::entry(2, 1, "")],
            commit: 1,
        },
    );
    follower.sync();
    follower.step(Input::Applied { position: at(2, 1) });
    read(&mut follower, 1);
    let context = contexts(&follower)[0].1.clone();
    assert_eq!(
        ready(follower.receive(2, 2, Body::ReadIndexReady { context, index: u64::MAX })),
        NO_READS
    );
    read(&mut follower, 2);
    let context = contexts(&follower)[0].1.clone();
    assert_eq!(ready(follower.receive(2, 2, Body::ReadIndexReady { context, index: 1 })), [2]);
}

#[test]
fn oversized_context_is_rejected() {
    let mut leader = established(3, |_| {});
    leader.receive(2, 0, Body::ReadIndex { context: vec![0; 1 << 20].into() });
    assert_eq!(leader.decisions(), ["ignored a message from 2: ReadIndex context is too long"]);
    assert_eq!(contexts(&leader), [], "no round is started");
}
