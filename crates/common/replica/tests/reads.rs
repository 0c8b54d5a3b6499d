//! Large reads: the per-iteration budget, queueing and rejection.

use crate::harness::{Cluster, List, ListQuery, STEPS, ids};
use bytes::Bytes;
use consensus::{Configuration, Input, Instant, NodeId, Position, Role, Snapshot};
use raft::{Body, Message};
use replica::{Event, Options, Rejection, RequestResult, RequestToken};
use std::time::Duration;

/// Item size at which `RESPONSES_PER_ITERATION` responses exhaust an iteration's budget.
const ITEM_BYTES: usize = 1 << 20;
const RESPONSES_PER_ITERATION: usize = 4;

/// Returns a cluster that has committed one large item, and one of its followers.
fn cluster(options: &Options) -> (Cluster, NodeId) {
    let mut cluster = Cluster::new(options);
    let leader = cluster.leader();
    let follower = cluster.follower();
    cluster.write(leader, vec![7; ITEM_BYTES]);
    cluster.advance(Duration::from_millis(500));
    assert_eq!(cluster.items(follower).len(), 1);
    (cluster, follower)
}

fn tokens(count: u64) -> impl Iterator<Item = RequestToken> {
    (1000..1000 + count).map(RequestToken)
}

fn item_queries(count: u64) -> Event<List, Bytes, ListQuery> {
    Event::Queries(tokens(count).map(|token| (token, ListQuery::Items)).collect())
}

/// The item count or rejection of each completed read, in token order.
fn read_results(cluster: &Cluster, id: NodeId) -> Vec<(RequestToken, Result<usize, Rejection>)> {
    let responses = cluster.members[&id].responses.range(RequestToken(1000)..);
    let results = responses.map(|(&token, response)| match response {
        RequestResult::Read(_, items) => (token, Ok(items.len())),
        RequestResult::Rejected(rejection) => (token, Err(*rejection)),
        other => panic!("unexpected response to a read: {other:?}"),
    });
    results.collect()
}

/// Submits `count` reads and completes the quorum check without firing timers.
fn submit_reads(cluster: &mut Cluster, id: NodeId, count: u64) {
    cluster.send_event(id, item_queries(count));
    cluster.deliver();
}

#[test]
fn confirmed_reads_are_served_in_order_within_budget() {
    let (mut cluster, follower) = cluster(&Options::default());
    submit_reads(&mut cluster, follower, 10);
    for served in [RESPONSES_PER_ITERATION, 2 * RESPONSES_PER_ITERATION, 10] {
        let read_results = read_results(&cluster, follower);
        assert_eq!(read_results.len(), served);
        assert!(
            read_results.iter().map(|&(token, _)| token).eq(tokens(served as u64)),
            "responses out of order: {read_results:?}"
        );
        let has_pending = cluster.members[&follower].replica.deadline() == Instant::ZERO;
        assert_eq!(has_pending, served < 10, "deadline is immediate while reads are pending");
        cluster.send_event(follower, Event::Timeout);
    }
    assert!(read_results(&cluster, follower).iter().all(|(_, items)| *items == Ok(1)));
}

#[test]
fn events_at_same_instant_share_budget() {
    let (mut cluster, follower) = cluster(&Options::default());
    for token in tokens(6) {
        cluster.send_event(follower, Event::LocalQuery(token, ListQuery::Items));
    }
    assert_eq!(read_results(&cluster, follower).len(), RESPONSES_PER_ITERATION);
    // Any event at a later instant resumes the queued reads.
    cluster.now = cluster.now + Duration::from_millis(1);
    cluster.send_event(follower, Event::LocalQuery(RequestToken(1006), ListQuery::Items));
    assert_eq!(read_results(&cluster, follower).len(), 7);
}

#[test]
fn small_response_bypasses_queue() {
    let (mut cluster, follower) = cluster(&Options::default());
    submit_reads(&mut cluster, follower, 10);
    cluster.send_event(follower, Event::LocalQuery(RequestToken(2000), ListQuery::Ping));
    cluster.send_event(
        follower,
        Event::Queries(vec![
            (RequestToken(2001), ListQuery::Ping),
            (RequestToken(2002), ListQuery::Items),
        ]),
    );
    cluster.deliver();
    let read_results = read_results(&cluster, follower);
    let late: Vec<RequestToken> = read_results
        .iter()
        .map(|&(token, _)| token)
        .filter(|&token| token >= RequestToken(2000))
        .collect();
    assert_eq!(late, [RequestToken(2000), RequestToken(2001)]);
    assert_eq!(read_results.len(), RESPONSES_PER_ITERATION + late.len());
}

#[test]
fn leader_survives_heavy_read_load() {
    let (mut cluster, _) = cluster(&Options::default());
    let leader = cluster.leader();
    submit_reads(&mut cluster, leader, 200);
    // Each iteration takes 100 ms. Peer messages are handled in between.
    let mut iterations = 1;
    while cluster.members[&leader].replica.deadline() == Instant::ZERO {
        cluster.now = cluster.now + Duration::from_millis(100);
        cluster.send_event(leader, Event::Timeout);
        for id in ids() {
            cluster.step(id, Input::Timeout);
        }
        cluster.deliver();
        assert_eq!(cluster.members[&leader].replica.status().role, Role::Leader);
        iterations += 1;
    }
    assert_eq!(iterations, 200 / RESPONSES_PER_ITERATION);
    assert!(read_results(&cluster, leader).iter().map(|&(_, items)| items).eq([Ok(1); 200]));
}

#[test]
fn cheap_reads_overtake_incremental_read() {
    let (mut cluster, follower) = cluster(&Options::default());
    cluster.send_event(follower, Event::LocalQuery(RequestToken(2000), ListQuery::Incremental));
    cluster.send_event(follower, Event::LocalQuery(RequestToken(2001), ListQuery::Incremental));
    // The second query has already advanced the first by one step.
    for iteration in 2..=2 * STEPS as u64 {
        assert_eq!(
            cluster.members[&follower].replica.deadline(),
            Instant::ZERO,
            "work should be pending"
        );
        cluster.now = cluster.now + Duration::from_millis(1);
        cluster.send_event(
            follower,
            Event::LocalQuery(RequestToken(3000 + iteration), ListQuery::Items),
        );
        assert!(cluster.response(follower, RequestToken(3000 + iteration)).is_some());
        let done =
            [2000, 2001].map(|token| cluster.response(follower, RequestToken(token)).is_some());
        assert_eq!(
            done,
            [iteration >= STEPS as u64, iteration == 2 * STEPS as u64],
            "reads must complete sequentially (iteration {iteration})"
        );
    }
}

#[test]
fn snapshot_install_aborts_incremental_read() {
    let (mut cluster, follower) = cluster(&Options::default());
    cluster.send_event(follower, Event::LocalQuery(RequestToken(2000), ListQuery::Incremental));
    let snapshot = cluster.members[&follower].replica.snapshot_metadata();
    let machine = List { applied: snapshot.position, ..List::default() };
    cluster.send_event(follower, Event::Installed { snapshot, machine: Box::new(machine) });
    assert_eq!(
        cluster.response(follower, RequestToken(2000)),
        Some(&RequestResult::Rejected(Rejection::LeaderChanged))
    );
}

#[test]
fn deposed_leader_serves_confirmed_reads() {
    let (mut cluster, _) = cluster(&Options::default());
    let leader = cluster.leader();
    submit_reads(&mut cluster, leader, 6);
    assert_eq!(read_results(&cluster, leader).len(), RESPONSES_PER_ITERATION);
    cluster.isolate(leader);
    cluster.now = cluster.now + Duration::from_secs(3);
    cluster.step(leader, Input::Timeout);
    cluster.send_event(leader, Event::Timeout);
    cluster.now = cluster.now + Duration::from_secs(1);
    cluster.step(leader, Input::Timeout);
    cluster.send_event(leader, Event::Timeout);
    assert_ne!(cluster.members[&leader].replica.status().role, Role::Leader);
    assert!(
        read_results(&cluster, leader).iter().map(|&(_, items)| items).eq([Ok(1); 6]),
        "confirmed reads remain valid"
    );
}

#[test]
fn queued_reads_see_installed_snapshot() {
    let (mut cluster, follower) = cluster(&Options::default());
    let leader = cluster.leader();
    submit_reads(&mut cluster, follower, 6);
    let snapshot =
        Snapshot { position: Position::new(9, 50), configuration: Configuration::of(ids()) };
    let message = Message { term: 9, body: Body::InstallSnapshot { snapshot: snapshot.clone() } };
    cluster.step(follower, Input::SnapshotArrived { from: leader, message });
    let machine =
        List { items: vec!["a".into(), "b".into()], applied: snapshot.position, ..List::default() };
    cluster.send_event(follower, Event::Installed { snapshot, machine: Box::new(machine) });
    cluster.send_event(follower, Event::Timeout);
    let items: Vec<_> =
        read_results(&cluster, follower).into_iter().map(|(_, items)| items).collect();
    assert_eq!(items, [Ok(1), Ok(1), Ok(1), Ok(1), Ok(2), Ok(2)]);
}

#[test]
fn queued_read_times_out() {
    let (mut cluster, follower) = cluster(&Options::default());
    submit_reads(&mut cluster, follower, 6);
    cluster.now = cluster.now + Options::default().request_timeout;
    cluster.send_event(follower, Event::Timeout);
    let late: Vec<_> = read_results(&cluster, follower)
        .into_iter()
        .skip(RESPONSES_PER_ITERATION)
        .map(|(_, items)| items)
        .collect();
    assert_eq!(late, [Err(Rejection::TimedOut); 2]);
}

#[test]
fn pending_query_memory_is_bounded() {
    let (mut cluster, follower) =
        cluster(&Options { waiting_bytes_max: 1000, ..Options::default() });
    let queries = |first: u64| {
        let large_query = |token| (RequestToken(token), ListQuery::Large(vec![b'?'; 400].into()));
        Event::Queries((first..first + 3).map(large_query).collect())
    };
    cluster.send_event(follower, queries(1000));
    assert_eq!(
        read_results(&cluster, follower),
        [(RequestToken(1002), Err(Rejection::TooManyRequests))]
    );
    cluster.deliver();
    // The completed reads have released their memory.
    cluster.send_event(follower, queries(2000));
    cluster.deliver();
    assert_eq!(
        read_results(&cluster, follower).iter().filter(|(_, items)| items.is_ok()).count(),
        4
    );
}

#[test]
fn at_most_65_536_reads_wait() {
    let (mut cluster, follower) = cluster(&Options::default());
    cluster.send_event(follower, item_queries(65_537));
    assert_eq!(
        read_results(&cluster, follower),
        [(RequestToken(1000 + 65_536), Err(Rejection::TooManyRequests))]
    );
}

#[test]
fn reads_are_rejected_once_more_than_64_mib_wait() {
    for excess in [0, 1] {
        let (mut cluster, follower) = cluster(&Options::default());
        // Each read counts 256 bytes more than its query.
        let large = ListQuery::Large(vec![0; (64 << 20) - 256 + excess].into());
        cluster.send_event(
            follower,
            Event::Queries(tokens(2).zip([large, ListQuery::Items]).collect()),
        );
        assert_eq!(
            read_results(&cluster, follower),
            vec![(RequestToken(1001), Err(Rejection::TooManyRequests)); excess]
        );
    }
}
