//! Linearizable reads from views, which share read index requests as on the etcd server's client threads.

use super::server::EtcdEvent;
use super::{EtcdWorld, Requester};
use crate::topology::pick;
use consensus::SmallMap;
use etcd_member::{Options, ReadIndexRequest, SharedReadIndex};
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
    pub(super) fn new(options: &Options) -> ReadIndexes {
        ReadIndexes { shared: SharedReadIndex::new(options), pending: SmallMap::new() }
    }
}

impl EtcdWorld {
    pub(super) fn await_read_index(&mut self, member: usize, token: u64, query: Query) {
        let (incarnation, mut enqueued) = (self.members[member].incarnation, None);
        let round = self.clients.servers[member].read_indexes.shared.join(|request| {
            enqueued = Some(request);
            Rc::default()
        });
        if let Some(request) = enqueued {
            self.clients.servers[member].read_indexes.pending.insert(token, round.clone());
            let delay = self.queue_delay();
            self.schedule(delay, EtcdEvent::StartReadIndex { member, incarnation, token, request });
        } else {
            self.clients.keyspace_checker.borrow_mut().count("shared read indexes");
        }
        // Another read arrives just before or after the replica dequeues the request.
        if self.clients.rng.one_in(2, 3) {
            let delay = self.queue_delay();
            self.schedule(delay, EtcdEvent::RepeatRead { member, query: Box::new(query.clone()) });
        }
        round.borrow_mut().reads.push((token, query));
        self.resume_reads(member, &round);
    }

    pub(super) fn repeat_read(&mut self, member: usize, query: Query) {
        if !self.workload.is_stopped && self.serves_clients(member) {
            self.send_query(member, Requester::Stateless, query, false);
        }
    }

    pub(super) fn start_read_index(&mut self, member: usize, token: u64, request: ReadIndexRequest) {
        self.feed(member, Event::Queries(vec![(RequestToken(token), request.start())]));
    }

    /// Handles a response from the replica, to a read index request or to a client.
    pub(super) fn on_client_response(&mut self, member: usize, token: u64, outcome: RequestResult<KeyspaceResult>) {
        self.check_published(member);
        let Some(round) = self.clients.servers[member].read_indexes.pending.remove(&token) else {
            return self.deliver_response(member, token, outcome);
        };
        round.borrow_mut().outcome = Some(outcome);
        self.resume_reads(member, &round);
    }

    fn resume_reads(&mut self, member: usize, round: &RefCell<ReadRound>) {
        let ReadRound { reads, outcome: Some(outcome) } = &mut *round.borrow_mut() else { return };
        for (token, query) in reads.drain(..) {
            match outcome {
                RequestResult::Read(..) => self.begin_view_read(member, token, query),
                _ => self.deliver_response(member, token, outcome.clone()),
            }
        }
    }

    fn queue_delay(&mut self) -> Duration {
        let micros_max = pick(&mut self.clients.rng, &[100, 2_000, 40_000]);
        self.clients.rng.between(Duration::ZERO, Duration::from_micros(micros_max))
    }
}
