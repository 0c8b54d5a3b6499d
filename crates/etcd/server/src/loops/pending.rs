//! Client requests that are awaiting a response.

use crate::metrics::Metrics;
use crate::shared::handle::RequestOutcome;
use crate::shared::unsent::{AnswerReservation, UnreadAnswers};
use crate::shared::views::{ReadView, ViewSender};
use keyspace::Answer;
use replica::{Refusal, RequestToken};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::oneshot;

pub(crate) struct PendingRequests {
    requests: HashMap<RequestToken, PendingRequest>,
    /// Responses produced in this iteration and not yet sent.
    made: Vec<(oneshot::Sender<RequestOutcome>, RequestOutcome)>,
    last: u64,
    unsent: UnreadAnswers,
    metrics: Arc<Metrics>,
}

struct PendingRequest {
    answer: oneshot::Sender<RequestOutcome>,
    held: AnswerReservation,
    by: RequestKindForMetrics,
    view: Option<ViewSender>,
}

/// How a request is served.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum RequestKindForMetrics {
    /// Proposed through the log.
    Log,
    /// A read confirmed by a quorum.
    Quorum,
    /// Served locally.
    Member,
    /// A checksum request, with its start time.
    Checksum(Instant),
}

impl PendingRequests {
    pub(crate) fn new(unsent: UnreadAnswers, metrics: Arc<Metrics>) -> PendingRequests {
        PendingRequests { requests: HashMap::new(), made: Vec::new(), last: 0, unsent, metrics }
    }

    /// Registers a pending request and returns a unique token for it.
    pub(crate) fn add(
        &mut self,
        answer: oneshot::Sender<RequestOutcome>,
        held: AnswerReservation,
        by: RequestKindForMetrics,
    ) -> RequestToken {
        self.last += 1;
        let token = RequestToken(self.last);
        self.requests.insert(token, PendingRequest { answer, held, by, view: None });
        token
    }

    /// Returns whether the client is still waiting for the response.
    pub(crate) fn is_there(&self, token: RequestToken) -> bool {
        self.requests.get(&token).is_some_and(|request| !request.answer.is_closed())
    }

    /// Registers the channel that receives the read view if the response is deferred.
    pub(crate) fn await_view(&mut self, token: RequestToken, sender: ViewSender) {
        self.requests.get_mut(&token).expect("request is pending").view = Some(sender);
    }

    /// Sends the read view for a deferred response, at most once.
    pub(crate) fn send_view(&mut self, token: RequestToken, view: ReadView) {
        if let Some(sender) = self.requests.get_mut(&token).and_then(|request| request.view.take()) {
            let _ = sender.send(Arc::new(view));
        }
    }

    /// Queues the response until [`PendingRequests::release`].
    pub(crate) fn answer(&mut self, token: RequestToken, outcome: RequestOutcome) {
        let Some(PendingRequest { answer, held, by, .. }) = self.requests.remove(&token) else { return };
        match (&outcome, by) {
            (RequestOutcome::Refused(_), RequestKindForMetrics::Log) => self.metrics.proposal_failed(),
            (RequestOutcome::Refused(refusal), RequestKindForMetrics::Quorum) => {
                self.metrics.read_failed(matches!(refusal, Refusal::TimedOut | Refusal::ConnectionLost));
            }
            (RequestOutcome::Read(_, Ok(Answer::HashKv(_))), RequestKindForMetrics::Checksum(asked)) => {
                self.metrics.hashed(asked.elapsed())
            }
            _ => {}
        }
        // Account for this response's size before any more responses are built.
        if let RequestOutcome::Applied(_, Ok(answer)) | RequestOutcome::Read(_, Ok(answer)) = &outcome {
            held.count(&self.unsent, answer.bytes());
        }
        self.made.push((answer, outcome));
    }

    /// Sends the responses queued in this iteration.
    pub(crate) fn release(&mut self) {
        for (answer, outcome) in self.made.drain(..) {
            // The client may have disconnected.
            let _ = answer.send(outcome);
        }
    }
}
