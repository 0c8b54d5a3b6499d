//! A member that has lost its state machine.

use crate::support::{Cluster, Disk, SingleMember, at, entry, id};
use bytes::Bytes;
use consensus::{Configuration, Input, Output, Position, Role};
use raft::{Body, Config, Recovered};

/// Returns a witness whose log has the entries 3 and 4 of term 1.
fn witness() -> SingleMember {
    let recovered = Disk::with_terms(&[1; 4]).recovered(Configuration::of((1..=3).map(id)));
    let recovered =
        Recovered { base: at(1, 2), applied: at(1, 2), terms: vec![(3, 1)], ..recovered };
    let mut member = SingleMember::new(Config::new(id(1)), recovered);
    member.raft.become_witness();
    member
}

fn append() -> Body {
    Body::Append { previous: at(1, 4), entries: vec![entry(1, 5, "x")], commit: 5 }
}

#[test]
fn witness_acknowledges_but_neither_applies_nor_campaigns() {
    let mut member = witness();
    let mut outputs = member.receive(2, 1, append()).to_vec();
    outputs.extend_from_slice(member.sync());
    assert_eq!(member.sent(), [(2, 1, Body::Appended { upto: 5 })]);
    assert!(
        !outputs.iter().any(|output| matches!(output, Output::Apply { .. } | Output::Fetch(_)))
    );
    member.receive(2, 1, Body::TimeoutNow);
    member.time_out();
    assert_eq!(
        (member.raft.term(), member.raft.role()),
        (1, Role::Follower { leader: Some(id(2)) })
    );
}

#[test]
fn witness_votes_by_its_whole_log_and_reports_its_base_as_committed() {
    for (last, term, granted) in [(at(1, 3), 1, false), (at(1, 4), 2, true)] {
        let mut member = witness();
        member.raft.solicit_snapshot(true);
        member.receive(2, 2, Body::RequestPreVote { last });
        assert_eq!(
            member.sent(),
            [
                (2, 0, Body::Refused { previous: 0, hint: at(1, 2) }),
                (2, term, Body::PreVote { granted })
            ]
        );
    }
}

#[test]
fn soliciting_witness_rejects_one_append_per_heartbeat() {
    let mut member = witness();
    member.raft.solicit_snapshot(true);
    for _ in 0..2 {
        member.receive(2, 1, append());
        assert_eq!(member.sent(), [(2, 1, Body::Refused { previous: 4, hint: Position::ZERO })]);
        member.receive(2, 1, append());
        assert_eq!(member.sent(), []);
        member.receive(2, 1, Body::Heartbeat { commit: 0, context: Bytes::new() });
    }
    assert_eq!(member.raft.last(), at(1, 4));
}

#[test]
fn unfit_member_is_never_the_target_of_a_transfer() {
    for unfit in 1..=2 {
        let mut cluster = Cluster::new(3);
        let leader = cluster.elect();
        let [unfit, fit] = [unfit, 3 - unfit].map(|offset| (leader + offset - 1) % 3 + 1);
        cluster.core_mut(leader).set_leader_eligible(id(unfit), false);
        for (to, expected) in [(Some(id(unfit)), leader), (None, fit)] {
            cluster.step(leader, Input::TransferLeadership { to });
            cluster.settle();
            assert_eq!(cluster.leader(), Some(expected));
        }
    }
}
