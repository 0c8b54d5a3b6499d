//! Messages with bogus terms cause at most an election.

use crate::support::{Cluster, SingleMember, at, id};
use consensus::Input;
use raft::{Body, Message};

const MAX: u64 = u64::MAX;
/// Maximum term that a member accepts regardless of its own term.
const UNCHECKED_TERM_MAX: u64 = 1 << 61;

#[test]
fn bogus_message_cannot_exhaust_terms() {
    let mut cluster = Cluster::new(3);
    cluster.elect();
    for term in [
        MAX,
        1 << 62,
        UNCHECKED_TERM_MAX + 1,
        UNCHECKED_TERM_MAX,
        UNCHECKED_TERM_MAX + (1 << 32),
        1 << 62,
        UNCHECKED_TERM_MAX + (2 << 32),
    ] {
        for number in 1..=3 {
            let message = Message { term, body: Body::Appended { upto: 0 } };
            cluster.step(number, Input::Receive { from: id(number % 3 + 1), message });
        }
        cluster.settle();
        let leader = cluster.elect();
        cluster.propose(leader, "still here");
        cluster.settle();
        assert!(
            cluster.core(leader).term() < UNCHECKED_TERM_MAX + (3 << 32),
            "at term {}",
            cluster.core(leader).term()
        );
    }
    assert_eq!(cluster.data(1).len(), 7);
}

#[test]
fn terms_converge_after_one_is_inflated() {
    let mut cluster = Cluster::new(3);
    cluster.elect();
    for term in
        [1 << 40, UNCHECKED_TERM_MAX, UNCHECKED_TERM_MAX + 1, UNCHECKED_TERM_MAX + 7, 1 << 62, MAX]
    {
        let message = Message { term, body: Body::Vote { granted: false } };
        cluster.step(3, Input::Receive { from: id(1), message });
    }
    assert_eq!(cluster.core(3).term(), UNCHECKED_TERM_MAX + 7);
    cluster.command("kill 1");
    cluster.settle();
    // Only the member with the inflated term and one peer remain, so their terms must converge.
    cluster.elect();
    assert!((2..=3).all(|number| cluster.core(number).term() > UNCHECKED_TERM_MAX + 7
        && cluster.core(number).leader().is_some()));
}

#[test]
fn votes_with_implausible_term_elect_no_leader() {
    let mut candidate = SingleMember::of_three(&[1]);
    candidate.time_out();
    candidate.receive(2, 1 << 62, Body::Vote { granted: true });
    candidate.receive(
        3,
        1 << 62,
        Body::Append { previous: at(1, 1), entries: vec![], commit: MAX },
    );
    assert_eq!(candidate.raft.leader(), None);
    assert_eq!(candidate.raft.term(), UNCHECKED_TERM_MAX);
}
