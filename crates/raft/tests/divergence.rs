//! A member stops if, and only if, its leader has committed a different history.

use crate::support::{Disk, SingleMember, at, entry, id};
use bytes::Bytes;
use consensus::{
    Configuration, Consensus as _, Input, Instant, Output, Position, ReadId, Snapshot,
};
use raft::{Body, Config, Message};

pub(crate) type Configure<'a> = &'a dyn Fn(&mut Config);

/// A follower with (2, 3) and (3, 4) after the base (2, 2), which are applied, and the uncommitted
/// (3, 5).
fn follower(configure: Configure<'_>) -> SingleMember {
    let mut disk = Disk::with_terms(&[1, 2, 2, 3, 3]);
    disk.compact(2);
    disk.applied = at(3, 4);

    let mut config = Config::new(id(1));
    configure(&mut config);
    SingleMember::new(config, disk.recovered(Configuration::of([1, 2, 3].map(id))))
}

fn probe(previous: Position, commit: u64) -> Body {
    Body::Append { previous, entries: Vec::new(), commit }
}

fn send_snapshot(member: &mut SingleMember, term: u64, position: Position) {
    let snapshot = Snapshot { position, configuration: member.raft.configuration().clone() };
    member.step(Input::SnapshotArrived {
        from: id(2),
        message: Message { term, body: Body::InstallSnapshot { snapshot } },
    });
}

fn has_acknowledged(member: &mut SingleMember) -> bool {
    member.sync();
    member.sent().iter().any(|(_, _, body)| matches!(body, Body::Appended { upto: 1.. }))
}

pub(crate) fn diverges_at(previous: Position, configure: Configure<'_>) -> bool {
    let mut member = follower(configure);
    member.receive(2, 4, probe(previous, 9));
    member.raft.has_diverged()
}

/// Whether a follower serves a read at `index` before the leader of term 4 has compared their logs.
pub(crate) fn reads_at(index: u64, configure: Configure<'_>) -> bool {
    let mut member = follower(configure);
    member.receive(2, 4, Body::Heartbeat { commit: 0, context: Bytes::new() });
    member.sync();
    member.step(Input::Read { id: ReadId(1) });
    let [(2, _, Body::ReadIndex { context })] = &member.sent()[..] else {
        panic!("no request: {:?}", member.out)
    };

    let out = member.receive(2, 4, Body::ReadIndexReady { context: context.clone(), index });
    out.iter().any(|out| matches!(out, Output::ReadReady { .. }))
}

#[test]
fn only_a_position_that_no_common_log_can_have_is_a_conflict() {
    // Compacted, the base, committed, the commit index, and beyond it.
    for previous in [at(3, 1), at(1, 2), at(4, 3), at(2, 4), at(4, 4), at(2, 5), at(2, 9)] {
        assert!(diverges_at(previous, &|_| {}), "{previous}");
    }
    for previous in [
        Position::ZERO,
        at(1, 1),
        at(2, 1),
        at(2, 2),
        at(2, 3),
        at(3, 4),
        at(4, 5),
        at(3, 9),
        at(9, 3),
    ] {
        assert!(!diverges_at(previous, &|_| {}), "{previous}");
    }
}

// Figure 8: a peer may have reported that a later leader has committed the entry that this one
// would replace.
#[test]
fn conflict_that_the_leader_has_not_committed_is_only_left_unacknowledged() {
    let mut member = follower(&|_| {});
    let append =
        |commit| Body::Append { previous: at(2, 3), entries: vec![entry(4, 4, "x")], commit };
    for body in [append(3), probe(at(4, 4), 3)] {
        member.receive(2, 4, body);
        assert!(!has_acknowledged(&mut member) && !member.raft.has_diverged());
    }
    assert_eq!(member.sent(), [(2, 4, Body::Refused { previous: 4, hint: at(3, 4) })]);

    member.receive(2, 4, append(4));
    assert!(!has_acknowledged(&mut member) && member.raft.has_diverged());
    assert_eq!(member.raft.last(), at(3, 5));
}

#[test]
fn conflicting_snapshot_is_never_installed_and_only_the_current_leaders_stops_a_member() {
    for (term, position, diverges) in
        [(4, at(4, 3), true), (4, at(2, 9), true), (2, at(2, 9), false)]
    {
        let mut member = follower(&|_| {});
        send_snapshot(&mut member, term, position);
        assert!(
            !member.out.iter().any(|out| matches!(out, Output::InstallSnapshot { .. })),
            "{position}"
        );
        assert!(!has_acknowledged(&mut member), "{position}");
        assert_eq!(member.raft.has_diverged(), diverges, "{position} in term {term}");
    }
}

#[test]
fn read_index_at_an_entry_of_an_earlier_term_serves_no_read() {
    assert!(!reads_at(3, &|_| {}) && !reads_at(4, &|_| {}));
}

#[test]
fn diverged_member_takes_no_part_after_a_restart() {
    let mut member = follower(&|_| {});
    member.raft.resume_diverged();
    assert_eq!(member.raft.deadline(), Instant::NEVER);

    let vote = Body::RequestVote { last: at(9, 9), transfer: true };
    for body in [probe(at(3, 5), 5), Body::Heartbeat { commit: 5, context: Bytes::new() }, vote] {
        assert!(member.receive(2, 9, body).is_empty());
    }
    send_snapshot(&mut member, 9, at(9, 9));
    assert!(matches!(member.out[..], [Output::Drop { .. }]), "{:?}", member.out);
}
