//! Converts the replica's results into replies, in request order.

use crate::connection::WaitingRequest;
use crate::event::WARNING_INTERVAL;
use crate::{ConnectionEventKind, ConnectionId, Connections, Outcome, ServerView};
use bytes::BytesMut;
use consensus::{Instant, Position};
use replica::RequestToken;
use znodes::{ErrorCode, MultiOpResult, OpResponse, Response};
use zookeeper_wire::client::encode_reply;
use zookeeper_wire::opcode;

impl Connections {
    /// Records the outcome of request `token`. Reads queued behind it are deferred to the end of the iteration.
    pub(crate) fn complete_request(&mut self, view: &ServerView<'_>, token: RequestToken, outcome: Outcome) {
        if self.complete_hold_sync(view.now, token, &outcome)
            || self.hold_sync(token, &outcome)
            || self.settle_timed_out_write(token, &outcome)
        {
            return;
        }
        let Some(request) = self.submitted.remove(&token) else { return };
        self.release_window(request.bytes);
        if let Some(write_id) = request.write_id {
            self.on_write_completed(write_id);
        }
        let mut trace = request.trace;
        if let Some(trace) = &mut trace {
            trace.set_outcome(&outcome);
        }
        self.deliver_outcome(view, request.connection, token, outcome);
        self.trace_reply(trace);
    }

    fn deliver_outcome(&mut self, view: &ServerView<'_>, id: ConnectionId, token: RequestToken, outcome: Outcome) {
        let Some(connection) = self.get_mut(id) else { return };
        let found = connection.queue.iter_mut().find_map(|waiting| match waiting {
            WaitingRequest::Submitted { token: other, outcome, .. } if *other == token => Some(outcome),
            _ => None,
        });
        // The queue is empty if the connection was closed in the meantime.
        let Some(slot) = found else { return };
        *slot = Some(match outcome {
            // Keep the read's position: the client has not yet received the events of later transactions.
            Outcome::Read(position, response) => Outcome::Read(position.max(view.leader_epoch_start), response),
            other => other,
        });
        self.drain_ready(id, None, view.now);
        self.mark_dirty(id);
    }

    /// Replies to queued requests in order, stopping at the first that is not ready.
    pub(crate) fn reply_to_queued(&mut self, view: &ServerView<'_>, id: ConnectionId) {
        self.drain_ready(id, Some(view).filter(|_| !self.is_holding()), view.now);
    }

    fn drain_ready(&mut self, id: ConnectionId, view: Option<&ServerView<'_>>, now: Instant) {
        loop {
            let Some(connection) = self.get_mut(id) else { return };
            let is_ready = match connection.queue.front() {
                Some(WaitingRequest::Submitted { outcome, .. }) => outcome.is_some(),
                Some(WaitingRequest::Local { .. }) => {
                    connection.has_output_capacity() && view.is_some_and(|view| !view.work.is_over_budget())
                }
                Some(WaitingRequest::Encoded { .. }) => true,
                None => return,
            };
            if !is_ready {
                return;
            }
            let Some(next) = connection.next() else { return };
            self.outstanding -= 1;
            match (next, view) {
                (WaitingRequest::Submitted { xid, op, received_at, outcome: Some(outcome), .. }, _) => {
                    self.handle_outcome(id, xid, op, received_at, now, outcome)
                }
                (WaitingRequest::Local { request, received_at, .. }, Some(view)) => {
                    self.serve_delayed(view, id, *request, received_at)
                }
                (WaitingRequest::Encoded { reply, then_close }, _) => self.send_encoded(id, &reply, then_close),
                _ => unreachable!("the request was just checked to be ready"),
            }
        }
    }

    fn send_encoded(&mut self, id: ConnectionId, reply: &[u8], then_close: bool) {
        self.append_reply(id, None, |out| out.extend_from_slice(reply));
        if then_close {
            self.close(id);
        }
    }

    /// Appends a reply to the output, and returns its size. Every reply of this thread passes through here.
    ///
    /// A reply may have waited behind replies and events with later zxids. Clients adopt its zxid, so an older one would let them
    /// reconnect to a server that lacks data which they have seen.
    #[cfg_attr(not(feature = "mutants"), expect(unused_variables, reason = "only mutants distinguish operations"))]
    pub(crate) fn append_reply(
        &mut self,
        id: ConnectionId,
        op: Option<i32>,
        encode: impl FnOnce(&mut BytesMut),
    ) -> Option<usize> {
        let zxid_min = self.get(id)?.zxid_seen;
        #[cfg(feature = "mutants")]
        let zxid_min = match (self.mutant, op) {
            (Some(crate::Mutant::RejectsWithOldZxid), None) | (Some(crate::Mutant::SyncsWithOldZxid), Some(opcode::SYNC)) => 0,
            _ => zxid_min,
        };
        let connection = self.get_mut(id)?;
        let start = connection.output.len();
        encode(&mut connection.output);
        connection.zxid_seen = connection.zxid_seen.max(raise_zxid(&mut connection.output[start..], zxid_min));
        connection.reply_bytes = connection.output.len();
        connection.stats.sent += 1;
        let bytes = connection.output.len() - start - 4;
        self.totals.record_sent(bytes);
        self.mark_dirty(id);
        Some(bytes)
    }

    fn handle_outcome(&mut self, id: ConnectionId, xid: i32, op: i32, received_at: Instant, now: Instant, outcome: Outcome) {
        match outcome {
            Outcome::Applied(position, response) | Outcome::Read(position, response) => {
                self.reply_applied(id, xid, op, received_at, now, position, &response);
            }
            // The outcome is unknown. Connection loss signals that to the client.
            Outcome::Rejected(rejection) => {
                self.log_event(id, ConnectionEventKind::OutcomeUnknown { op, rejection });
                self.close(id);
            }
            Outcome::Transferred => {}
        }
    }

    #[expect(clippy::too_many_arguments, reason = "request header, response and timing")]
    fn reply_applied(
        &mut self,
        id: ConnectionId,
        xid: i32,
        op: i32,
        received_at: Instant,
        now: Instant,
        position: Position,
        response: &Response,
    ) {
        let zxid = position.zxid() as i64;
        if has_moved(response) {
            // The session has moved to another server, so do not reply (ZOOKEEPER-710).
            return self.close(id);
        }
        if op == opcode::CREATE_SESSION {
            return self.on_session_created(id, received_at, now, zxid, response);
        }
        if matches!(response, Err(ErrorCode::MarshallingError)) && now >= self.next_warning {
            self.next_warning = now + WARNING_INTERVAL;
            self.log_event(id, ConnectionEventKind::WriteNotLogged { limit: self.settings.tree.txn_bytes_max });
        }
        self.reply(id, op, xid, zxid, received_at, now, |out| encode_reply(xid, zxid, op, response, out));
        if op == opcode::CLOSE_SESSION {
            self.close(id);
        }
    }
}

/// Raises the zxid of an encoded reply, unless it has none. Returns the result.
fn raise_zxid(reply: &mut [u8], zxid_min: i64) -> i64 {
    // │ length: int │ xid: int │ zxid: long │
    let zxid = reply[8..].first_chunk_mut().expect("a reply has a header");
    if (1..zxid_min).contains(&i64::from_be_bytes(*zxid)) {
        *zxid = zxid_min.to_be_bytes();
    }
    i64::from_be_bytes(*zxid)
}

/// Whether the session is served by another server now.
fn has_moved(response: &Response) -> bool {
    let moved = ErrorCode::SessionMoved;
    match response {
        Err(error) => *error == moved,
        Ok(OpResponse::Multi(results)) => {
            results.iter().any(|result| matches!(result, MultiOpResult::Failed { code } if *code == moved.number()))
        }
        Ok(_) => false,
    }
}
