//! Large reads: the per-iteration budget, queueing and rejection.

use crate::harness::{Cluster, List, Look, PARTS, ids};
use bytes::Bytes;
use consensus::{Configuration, Input, Instant, NodeId, Position, Role, Snapshot};
use raft::{Body, Message};
use replica::{Answer, Event, Options, Refusal, RequestToken};
use std::time::Duration;

/// Item size at which `RESPONSES_PER_ITERATION` responses exhaust an iteration's budget.
const ITEM_BYTES: usize = 1 << 20;
const ANSWERS_PER_TURN: usize = 4;

/// Returns a cluster that has committed one large item, and one of its followers.
fn cluster(options: &Options) -> (Cluster, NodeId) {
    let mut cluster = Cluster::new(options);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.write(leader, vec![7; ITEM_BYTES]);
    cluster.advance(Duration::from_millis(500));
    assert_eq!(cluster.items(follower).len(), 1);
    (cluster, follower)
}

fn tokens(count: u64) -> impl Iterator<Item = RequestToken> {
    (1000..1000 + count).map(RequestToken)
}

fn looks(count: u64) -> Event<List, Bytes, Look> {
    Event::Queries(tokens(count).map(|token| (token, Look::Items)).collect())
}

/// The item count or rejection of each completed read, in token order.
fn given(cluster: &Cluster, id: NodeId) -> Vec<(RequestToken, Result<usize, Refusal>)> {
    let answers = cluster.members[&id].answers.range(RequestToken(1000)..);
    let told = answers.map(|(&token, answer)| match answer {
        Answer::Read(_, items) => (token, Ok(items.len())),
        Answer::Refused(refusal) => (token, Err(*refusal)),
        other => panic!("unexpected response to a read: {other:?}"),
    });
    told.collect()
}

/// Submits `count` reads and completes the quorum check without firing timers.
fn ask(cluster: &mut Cluster, id: NodeId, count: u64) {
    cluster.tell(id, looks(count));
    cluster.deliver();
}

#[test]
fn a_confirmed_round_is_answered_a_portion_at_a_time_and_in_order() {
    let (mut cluster, follower) = cluster(&Options::default());
    ask(&mut cluster, follower, 10);
    for answered in [ANSWERS_PER_TURN, 2 * ANSWERS_PER_TURN, 10] {
        let given = given(&cluster, follower);
        assert_eq!(given.len(), answered);
        assert!(given.iter().map(|&(token, _)| token).eq(tokens(answered as u64)), "responses out of order: {given:?}");
        let again = cluster.members[&follower].replica.deadline() == Instant::ZERO;
        assert_eq!(again, answered < 10, "deadline is immediate while reads are pending");
        cluster.tell(follower, Event::Timeout);
    }
    assert!(given(&cluster, follower).iter().all(|(_, items)| *items == Ok(1)));
}

#[test]
fn all_that_happens_at_one_instant_shares_a_portion() {
    let (mut cluster, follower) = cluster(&Options::default());
    for token in tokens(6) {
        cluster.tell(follower, Event::LocalQuery(token, Look::Items));
    }
    assert_eq!(given(&cluster, follower).len(), ANSWERS_PER_TURN);
    // Any event at a later instant resumes the queued reads.
    cluster.now = cluster.now + Duration::from_millis(1);
    cluster.tell(follower, Event::LocalQuery(RequestToken(1006), Look::Items));
    assert_eq!(given(&cluster, follower).len(), 7);
}

#[test]
fn a_short_answer_does_not_wait_behind_long_ones() {
    let (mut cluster, follower) = cluster(&Options::default());
    ask(&mut cluster, follower, 10);
    cluster.tell(follower, Event::LocalQuery(RequestToken(2000), Look::Alive));
    cluster.tell(follower, Event::Queries(vec![(RequestToken(2001), Look::Alive), (RequestToken(2002), Look::Items)]));
    cluster.deliver();
    let given = given(&cluster, follower);
    let late: Vec<RequestToken> = given.iter().map(|&(token, _)| token).filter(|&token| token >= RequestToken(2000)).collect();
    assert_eq!(late, [RequestToken(2000), RequestToken(2001)]);
    assert_eq!(given.len(), ANSWERS_PER_TURN + late.len());
}

#[test]
fn a_leader_that_answers_much_still_leads() {
    let (mut cluster, _) = cluster(&Options::default());
    let leader = cluster.leader();
    ask(&mut cluster, leader, 200);
    // Each iteration takes 100 ms. Peer messages are handled in between.
    let mut turns = 1;
    while cluster.members[&leader].replica.deadline() == Instant::ZERO {
        cluster.now = cluster.now + Duration::from_millis(100);
        cluster.tell(leader, Event::Timeout);
        for id in ids() {
            cluster.step(id, Input::Timeout);
        }
        cluster.deliver();
        assert_eq!(cluster.members[&leader].replica.status().role, Role::Leader);
        turns += 1;
    }
    assert_eq!(turns, 200 / ANSWERS_PER_TURN);
    assert!(given(&cluster, leader).iter().map(|&(_, items)| items).eq([Ok(1); 200]));
}

#[test]
fn an_answer_that_takes_long_is_made_in_parts_and_short_ones_pass_it() {
    let (mut cluster, follower) = cluster(&Options::default());
    cluster.tell(follower, Event::LocalQuery(RequestToken(2000), Look::Slowly));
    cluster.tell(follower, Event::LocalQuery(RequestToken(2001), Look::Slowly));
    // The second query has already advanced the first by one step.
    for turn in 2..=2 * PARTS as u64 {
        assert_eq!(cluster.members[&follower].replica.deadline(), Instant::ZERO, "work should be pending");
        cluster.now = cluster.now + Duration::from_millis(1);
        cluster.tell(follower, Event::LocalQuery(RequestToken(3000 + turn), Look::Items));
        assert!(cluster.answer(follower, RequestToken(3000 + turn)).is_some());
        let done = [2000, 2001].map(|token| cluster.answer(follower, RequestToken(token)).is_some());
        assert_eq!(done, [turn >= PARTS as u64, turn == 2 * PARTS as u64], "reads must complete sequentially (iteration {turn})");
    }
}

#[test]
fn an_answer_that_was_begun_on_a_machine_that_is_replaced_is_refused() {
    let (mut cluster, follower) = cluster(&Options::default());
    cluster.tell(follower, Event::LocalQuery(RequestToken(2000), Look::Slowly));
    let snapshot = cluster.members[&follower].replica.standing();
    let machine = List { applied: snapshot.position, ..List::default() };
    cluster.tell(follower, Event::Installed { snapshot, machine: Box::new(machine) });
    assert_eq!(cluster.answer(follower, RequestToken(2000)), Some(&Answer::Refused(Refusal::LeaderChanged)));
}

#[test]
fn what_was_confirmed_is_answered_by_who_leads_no_more() {
    let (mut cluster, _) = cluster(&Options::default());
    let leader = cluster.leader();
    ask(&mut cluster, leader, 6);
    assert_eq!(given(&cluster, leader).len(), ANSWERS_PER_TURN);
    cluster.isolate(leader);
    cluster.now = cluster.now + Duration::from_secs(3);
    cluster.step(leader, Input::Timeout);
    cluster.tell(leader, Event::Timeout);
    cluster.now = cluster.now + Duration::from_secs(1);
    cluster.step(leader, Input::Timeout);
    cluster.tell(leader, Event::Timeout);
    assert_ne!(cluster.members[&leader].replica.status().role, Role::Leader);
    assert!(given(&cluster, leader).iter().map(|&(_, items)| items).eq([Ok(1); 6]), "confirmed reads remain valid");
}

#[test]
fn what_waits_while_a_snapshot_is_put_into_force_is_answered_from_the_newer_state() {
    let (mut cluster, follower) = cluster(&Options::default());
    let leader = cluster.leader();
    ask(&mut cluster, follower, 6);
    let snapshot = Snapshot { position: Position::new(9, 50), configuration: Configuration::of(ids()) };
    let message = Message { term: 9, body: Body::InstallSnapshot { snapshot: snapshot.clone() } };
    cluster.step(follower, Input::SnapshotArrived { from: leader, message });
    let machine = List { items: vec!["a".into(), "b".into()], applied: snapshot.position, ..List::default() };
    cluster.tell(follower, Event::Installed { snapshot, machine: Box::new(machine) });
    cluster.tell(follower, Event::Timeout);
    let items: Vec<_> = given(&cluster, follower).into_iter().map(|(_, items)| items).collect();
    assert_eq!(items, [Ok(1), Ok(1), Ok(1), Ok(1), Ok(2), Ok(2)]);
}

#[test]
fn a_turn_that_comes_too_late_is_no_answer() {
    let (mut cluster, follower) = cluster(&Options::default());
    ask(&mut cluster, follower, 6);
    cluster.now = cluster.now + Options::default().request_timeout;
    cluster.tell(follower, Event::Timeout);
    let late: Vec<_> = given(&cluster, follower).into_iter().skip(ANSWERS_PER_TURN).map(|(_, items)| items).collect();
    assert_eq!(late, [Err(Refusal::TimedOut); 2]);
}

#[test]
fn who_holds_too_many_answers_gives_short_ones_only() {
    let (mut cluster, follower) = cluster(&Options::default());
    ask(&mut cluster, follower, 6);
    cluster.members.get_mut(&follower).expect("member exists").replica.shed_queries(true);
    cluster.tell(follower, Event::Timeout);
    cluster.tell(follower, Event::LocalQuery(RequestToken(2000), Look::Items));
    cluster.tell(follower, Event::LocalQuery(RequestToken(2001), Look::Alive));
    let refused = Err(Refusal::TooManyRequests);
    let later: Vec<_> = given(&cluster, follower).into_iter().skip(ANSWERS_PER_TURN).map(|(_, items)| items).collect();
    assert_eq!(later, [refused, refused, refused, Ok(0)]);
    cluster.members.get_mut(&follower).expect("member exists").replica.shed_queries(false);
    cluster.tell(follower, Event::LocalQuery(RequestToken(3000), Look::Items));
    assert_eq!(given(&cluster, follower).last(), Some(&(RequestToken(3000), Ok(1))));
}

#[test]
fn long_questions_wait_in_bounded_memory() {
    let (mut cluster, follower) = cluster(&Options { waiting_bytes_max: 1000, ..Options::default() });
    let questions = |first: u64| {
        let long = |token| (RequestToken(token), Look::Long(vec![b'?'; 400].into()));
        Event::Queries((first..first + 3).map(long).collect())
    };
    cluster.tell(follower, questions(1000));
    assert_eq!(given(&cluster, follower), [(RequestToken(1002), Err(Refusal::TooManyRequests))]);
    cluster.deliver();
    // The completed reads have released their memory.
    cluster.tell(follower, questions(2000));
    cluster.deliver();
    assert_eq!(given(&cluster, follower).iter().filter(|(_, items)| items.is_ok()).count(), 4);
}

#[test]
fn at_most_65_536_reads_wait() {
    let (mut cluster, follower) = cluster(&Options::default());
    cluster.tell(follower, looks(65_537));
    assert_eq!(given(&cluster, follower), [(RequestToken(1000 + 65_536), Err(Refusal::TooManyRequests))]);
}

#[test]
fn reads_are_rejected_once_more_than_64_mib_wait() {
    for excess in [0, 1] {
        let (mut cluster, follower) = cluster(&Options::default());
        // Each read counts 256 bytes more than its query.
        let large = Look::Long(vec![0; (64 << 20) - 256 + excess].into());
        cluster.tell(follower, Event::Queries(tokens(2).zip([large, Look::Items]).collect()));
        assert_eq!(given(&cluster, follower), vec![(RequestToken(1001), Err(Refusal::TooManyRequests)); excess]);
    }
}
