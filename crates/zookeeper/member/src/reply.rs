//! Converts the replica's results into replies, in request order.

use crate::connection::WaitingRequest;
use crate::{ConnectionEventKind, ConnectionId, Connections, Outcome, ServerView};
use consensus::{Instant, Position};
use replica::RequestToken;
use znodes::{ErrorCode, MultiOpResult, OpResponse, Response};
use zookeeper_wire::client::encode_answer;
use zookeeper_wire::opcode;

impl Connections {
    /// Records the outcome of request `token`. Reads queued behind it are deferred to the end of the iteration.
    pub(crate) fn answered(&mut self, view: &ServerView<'_>, token: RequestToken, outcome: Outcome) {
        let Some(asked) = self.asked.remove(&token) else { return };
        self.release_window(asked.bytes);
        if let Some(name) = asked.name {
            self.in_flight.remove(&name);
            if let Some(holder) = self.waiting_for_name.remove(&name) {
                self.mark(holder);
            }
        }
        let id = asked.connection;
        let Some(connection) = self.get_mut(id) else { return };
        let found = connection.queue.iter_mut().find_map(|waiting| match waiting {
            WaitingRequest::Submitted { token: other, outcome, .. } if *other == token => Some(outcome),
            _ => None,
        });
        // The queue is empty if the connection was closed in the meantime.
        let Some(place) = found else { return };
        *place = Some(match outcome {
            // Keep the read's position: the client has not yet received the events of later transactions.
            Outcome::Read(position, response) => Outcome::Read(position.max(view.led), response),
            other => other,
        });
        self.answer_from(id, None, view.now);
        self.mark(id);
    }

    /// Replies to queued requests in order, stopping at the first that is not ready.
    pub(crate) fn answer_queue(&mut self, view: &ServerView<'_>, id: ConnectionId) {
        self.answer_from(id, Some(view), view.now);
    }

    fn answer_from(&mut self, id: ConnectionId, view: Option<&ServerView<'_>>, now: Instant) {
        loop {
            let Some(connection) = self.get_mut(id) else { return };
            let is_next = match connection.queue.front() {
                Some(WaitingRequest::Submitted { outcome, .. }) => outcome.is_some(),
                Some(WaitingRequest::Here { .. }) => connection.has_room() && view.is_some_and(|view| !view.work.is_enough()),
                Some(WaitingRequest::Known { .. }) => true,
                None => return,
            };
            if !is_next {
                return;
            }
            let Some(next) = connection.next() else { return };
            self.outstanding -= 1;
            match (next, view) {
                (WaitingRequest::Submitted { xid, op, since, outcome: Some(outcome), .. }, _) => {
                    self.conclude(id, xid, op, since, now, outcome)
                }
                (WaitingRequest::Here { call, since, .. }, Some(view)) => self.answer_here(view, id, *call, since),
                (WaitingRequest::Known { reply, then_close }, _) => self.say_known(id, &reply, then_close),
                _ => unreachable!("the request was just checked to be ready"),
            }
        }
    }

    fn say_known(&mut self, id: ConnectionId, reply: &[u8], then_close: bool) {
        let Some(connection) = self.get_mut(id) else { return };
        connection.output.extend_from_slice(reply);
        connection.stats.sent += 1;
        self.totals.sends(reply.len() - 4);
        self.mark(id);
        if then_close {
            self.close(id);
        }
    }

    fn conclude(&mut self, id: ConnectionId, xid: i32, op: i32, since: Instant, now: Instant, outcome: Outcome) {
        match outcome {
            Outcome::Applied(position, response) | Outcome::Read(position, response) => {
                self.applied(id, xid, op, since, now, position, &response);
            }
            // The outcome is unknown. Connection loss signals that to the client.
            Outcome::Refused(refusal) => {
                self.note(id, ConnectionEventKind::NoAnswer { op, refusal });
                self.close(id);
            }
            Outcome::Transferred => {}
        }
    }

    #[expect(clippy::too_many_arguments, reason = "request header, response and timing")]
    fn applied(
        &mut self,
        id: ConnectionId,
        xid: i32,
        op: i32,
        since: Instant,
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
            return self.session_begun(id, since, now, zxid, response);
        }
        self.reply(id, op, xid, zxid, since, now, |out| encode_answer(xid, zxid, op, response, out));
        if op == opcode::CLOSE_SESSION {
            self.close(id);
        }
    }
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
