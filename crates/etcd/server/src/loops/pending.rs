//! Client requests that are awaiting a response.

use super::tracked_writes::TrackedWrites;
use crate::metrics::Metrics;
use crate::shared::handle::RequestOutcome;
use crate::shared::views::{ReadView, ViewSender};
use keyspace::KeyspaceResponse;
use replica::{Rejection, RequestToken};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::oneshot;

pub(crate) struct PendingRequests {
    requests: HashMap<RequestToken, PendingRequest>,
    /// Responses produced in this iteration and not yet sent.
    ready: Vec<(oneshot::Sender<RequestOutcome>, RequestOutcome)>,
    last_token: u64,
    pub(super) tracked: TrackedWrites,
    metrics: Arc<Metrics>,
}

struct PendingRequest {
    response_tx: oneshot::Sender<RequestOutcome>,
    kind: RequestKindForMetrics,
    view: Option<ViewSender>,
}

/// How a request is served.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequestKindForMetrics {
    /// Proposed through the log.
    Log,
    /// A read confirmed by a quorum.
    Quorum,
    /// Served locally, or a barrier of the member itself.
    Member,
    /// A checksum request, with its start time.
    Checksum(Instant),
}

impl PendingRequests {
    pub(crate) fn new(metrics: Arc<Metrics>) -> PendingRequests {
        PendingRequests {
            requests: HashMap::new(),
            ready: Vec::new(),
            last_token: 0,
            tracked: TrackedWrites::default(),
            metrics,
        }
    }

    /// Registers a pending request and returns a unique token for it.
    pub(crate) fn add(
        &mut self,
        response_tx: oneshot::Sender<RequestOutcome>,
        kind: RequestKindForMetrics,
    ) -> RequestToken {
        self.last_token += 1;
        let token = RequestToken(self.last_token);
        self.requests.insert(token, PendingRequest { response_tx, kind, view: None });
        token
    }

    /// Returns whether the client is still waiting for the response.
    pub(crate) fn is_awaited(&self, token: RequestToken) -> bool {
        self.requests.get(&token).is_some_and(|request| !request.response_tx.is_closed())
    }

    /// Registers the channel that receives the read view if the response is deferred.
    pub(crate) fn await_view(&mut self, token: RequestToken, sender: ViewSender) {
        self.requests.get_mut(&token).expect("request is pending").view = Some(sender);
    }

    /// Sends the read view for a deferred response, at most once.
    pub(crate) fn send_view(&mut self, token: RequestToken, view: ReadView) {
        if let Some(sender) = self.requests.get_mut(&token).and_then(|request| request.view.take())
        {
            let _ = sender.send(Arc::new(view));
        }
    }

    /// Queues the response until [`PendingRequests::release`].
    pub(crate) fn reply(&mut self, token: RequestToken, outcome: RequestOutcome) {
        let Some(PendingRequest { response_tx: reply, kind, .. }) = self.requests.remove(&token)
        else {
            return;
        };
        if matches!(
            outcome,
            RequestOutcome::Rejected(Rejection::NeverSent | Rejection::TooManyRequests)
        ) {
            self.tracked.remove(token);
        }
        match (&outcome, kind) {
            (RequestOutcome::Rejected(_), RequestKindForMetrics::Log) => {
                self.metrics.proposal_failed()
            }
            (RequestOutcome::Rejected(rejection), RequestKindForMetrics::Quorum) => {
                self.metrics.read_failed(matches!(
                    rejection,
                    Rejection::TimedOut | Rejection::ConnectionLost
                ));
            }
            (
                RequestOutcome::Read(_, Ok(KeyspaceResponse::HashKv(_))),
                RequestKindForMetrics::Checksum(started),
            ) => self.metrics.hashed(started.elapsed()),
            _ => {}
        }
        self.ready.push((reply, outcome));
    }

    /// Sends the responses queued in this iteration.
    pub(crate) fn release(&mut self) {
        for (response_tx, outcome) in self.ready.drain(..) {
            // The client may have disconnected.
            let _ = response_tx.send(outcome);
        }
    }
}
