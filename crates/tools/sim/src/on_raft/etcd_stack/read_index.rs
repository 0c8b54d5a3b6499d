//! Linearizable reads from views, which share read index requests as on the etcd server's client
//! threads.

use super::server::EtcdEvent;
use super::{EtcdWorld, Requester, deliver_response, send_query, startup, views};
use crate::topology::pick;
use consensus::{Rng, SmallMap};
use etcd_member::{ReadIndexRequest, SharedReadIndex};
use keyspace::{KeyspaceResult, Query};
use replica::{Event, RequestResult, RequestToken};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;

/// The read index requests of one process.
pub(super) struct ReadIndexes {
    shared: SharedReadIndex<Rc<RefCell<ReadRound>>>,
    /// By the token of the first read.
    pending: SmallMap<u64, Rc<RefCell<ReadRound>>>,
}

/// Stands in for the future that the reads of one request await.
#[derive(Default)]
struct ReadRound {
    reads: Vec<(u64, Query)>,
    outcome: Option<RequestResult<KeyspaceResult>>,
}

impl ReadIndexes {
    pub(super) fn new() -> ReadIndexes {
        ReadIndexes { shared: SharedReadIndex::default(), pending: SmallMap::new() }
    }
}

pub(super) fn await_read_index(world: &mut EtcdWorld, member: usize, token: u64, query: Query) {
    let incarnation = world.members[member].incarnation;
    let mut enqueued = None;
    let round = world.clients.servers[member].read_indexes.shared.join(|request| {
        enqueued = Some(request);
        Rc::default()
    });
    if let Some(request) = enqueued {
        world.clients.servers[member].read_indexes.pending.insert(token, round.clone());
        let delay = queue_delay(&mut world.clients.rng);
        world.clients.schedule(
            &mut world.time,
            delay,
            EtcdEvent::StartReadIndex { member, incarnation, token, request },
        );
    } else {
        world.clients.keyspace_checker.borrow_mut().count("shared read indexes");
    }
    // Another read arrives just before or after the replica dequeues the request.
    if world.clients.rng.one_in(2, 3) {
        let delay = queue_delay(&mut world.clients.rng);
        world.clients.schedule(
            &mut world.time,
            delay,
            EtcdEvent::RepeatRead { member, query: Box::new(query.clone()) },
        );
    }
    round.borrow_mut().reads.push((token, query));
    resume_reads(world, member, &round);
}

pub(super) fn repeat_read(world: &mut EtcdWorld, member: usize, query: Query) {
    if !world.workload.is_stopped
        && startup::serves_clients(&world.clients.servers, &world.members, member)
    {
        send_query(world, member, Requester::Stateless, query, false);
    }
}

pub(super) fn start_read_index(
    world: &mut EtcdWorld,
    member: usize,
    token: u64,
    request: ReadIndexRequest,
) {
    world.feed(member, Event::Queries(vec![(RequestToken(token), request.start())]));
}

/// Handles a response from the replica, to a read index request or to a client.
pub(super) fn on_client_response(
    world: &mut EtcdWorld,
    member: usize,
    token: u64,
    outcome: RequestResult<KeyspaceResult>,
) {
    views::check_published(&world.clients.servers, &world.members, &world.checker, member);
    let Some(round) = world.clients.servers[member].read_indexes.pending.remove(&token) else {
        return deliver_response(world, member, token, outcome);
    };
    round.borrow_mut().outcome = Some(outcome);
    resume_reads(world, member, &round);
}

fn resume_reads(world: &mut EtcdWorld, member: usize, round: &RefCell<ReadRound>) {
    let ReadRound { reads, outcome: Some(outcome) } = &mut *round.borrow_mut() else { return };
    for (token, query) in reads.drain(..) {
        match outcome {
            RequestResult::Read(..) => views::begin_view_read(world, member, token, query),
            _ => deliver_response(world, member, token, outcome.clone()),
        }
    }
}

fn queue_delay(rng: &mut Rng) -> Duration {
    let micros_max = pick(rng, &[100, 2_000, 40_000]);
    rng.between(Duration::ZERO, Duration::from_micros(micros_max))
}
