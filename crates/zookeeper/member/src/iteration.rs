//! The order of one iteration of the server loop. The driver must make these calls in sequence:
//!
//! ```text
//!   before an event   `Connections::before_event`       collects session touches, and detects moved sessions and snapshots
//!   the event         `replica::Replica::handle`
//!   its results       `Connections::on_applied`, `on_response`, `on_session`, `on_serving`: buffered in order
//!        … repeated for each event …
//!   at the end        `Connections::finish_iteration`   emits watch events, replies and disconnects in order,
//!                                                       then serves queued reads and resumes input
//!   at the deadline   `Connections::on_timeout`         confirms sessions, and ends a hold that has timed out
//! ```
//!
//! Client requests are the first events of an iteration. They were accepted while the server was
//! serving, and must not reach a later leader if it has stopped since. The protocol receives its
//! inputs through [`pass_to_protocol`].
//!
//! An event may advance the tree before the results of the previous event are sent. The tree is
//! therefore not read until all results are sent; otherwise a client could see a change before its
//! watch event. No client input is handled between the first event of an iteration and its end.

use crate::connection::{Connection, WaitingRequest};
use crate::lease::CONFIRMATION_IDS;
use crate::reply::ReplyTarget;
use crate::{ConnectionEventKind, ConnectionId, Connections, Outcome, ServerView};
use alloc::vec::Vec;
use consensus::{Consensus, Entry, Input, Instant, Position, Role, SessionMessage};
use replica::{Event, ProtocolEffects, ProtocolReport, ProtocolRunner, Rejection, RequestToken};
use zab::{Message, Packet};
use znodes::{ErrorCode, MultiOpResult, OpResponse, Response, Stat};
use zookeeper_wire::client::encode_reply;
use zookeeper_wire::opcode;

/// Maximum capacity of the output queue that is retained between iterations.
const OUTPUTS_CAPACITY_MAX: usize = 4096;

/// A client-visible result of an iteration.
pub(crate) enum IterationOutput {
    Applied(Position, Vec<znodes::Event>),
    Response(RequestToken, Outcome),
    Session(SessionMessage),
    MoveRecorded(ConnectionId),
    StoppedServing,
    StartedServing,
    TreeReplaced,
    TransferBegan,
}

/// Gives the protocol an input from the network, the disk or the clock.
pub fn pass_to_protocol<C: Consensus<Message = Message>>(
    protocol: &mut ProtocolRunner<C>,
    now: Instant,
    input: Input<Message>,
    effects: &mut ProtocolEffects<C>,
) {
    let is_leader = protocol.role() == Role::Leader;
    match input {
        // A Java learner expects the response between the commits of the writes that it sent before
        // and after the sync (`CommitProcessor.run`).
        Input::Receive { from, message: message @ Message::Packet(Packet::SyncRequest) }
            if is_leader =>
        {
            protocol.receive_in_order(from, message, effects);
        }
        // A ping with a higher epoch only confirms leadership for a sync. There may be thousands
        // per second, so it does not collect session touches.
        Input::Receive { message: Message::Packet(Packet::Ping { last, .. }), .. }
            if !is_leader && last.epoch <= protocol.state().epoch =>
        {
            protocol.handle(now, input, effects);
            protocol.report_ping(effects);
        }
        _ => protocol.handle(now, input, effects),
    }
}

/// Whether session touches must be reported to the leader [before](Connections::before_event) this
/// event.
pub fn needs_session_touches<Machine, Request, Query>(
    event: &Event<Machine, Request, Query>,
    role: Role,
) -> bool {
    match event {
        Event::Timeout | Event::Report(ProtocolReport::TimersChecked) => role == Role::Leader,
        Event::Report(ProtocolReport::Pinged) => role != Role::Leader,
        _ => false,
    }
}

impl Connections {
    /// Returns the session touches to report before the replica handles `event`. The leader
    /// collects its own before it checks for expired sessions. Other servers send theirs in the
    /// ping response (Java: `LearnerSessionTracker.snapshot`), and those timeouts restart on
    /// arrival.
    pub fn before_event<Machine, Request, Query>(
        &mut self,
        event: &Event<Machine, Request, Query>,
        role: Role,
        now: Instant,
    ) -> Option<SessionMessage> {
        match event {
            Event::Report(ProtocolReport::Apply(entries)) => {
                self.submissions.window.on_committed(entries, now);
                self.track_ownership(entries);
            }
            Event::Report(ProtocolReport::Installing) => self.on_replacing_tree(),
            _ => {}
        }
        if needs_session_touches(event, role) {
            self.report_touches(role == Role::Leader, now)
        } else {
            None
        }
    }

    pub(crate) fn track_ownership(&mut self, entries: &[Entry]) {
        let on_move_recorded = |id| self.outputs.push(IterationOutput::MoveRecorded(id));
        self.table.track_ownership(
            &self.submissions,
            self.settings.tree.me,
            entries,
            on_move_recorded,
        );
    }

    pub(crate) fn report_touches(
        &mut self,
        is_leader: bool,
        now: Instant,
    ) -> Option<SessionMessage> {
        self.touch_waiting(now);
        self.sessions.report_touches(&mut self.table, is_leader, now)
    }

    /// Touches the sessions whose requests wait for this server.
    pub(crate) fn touch_waiting(&mut self, now: Instant) {
        let backpressure = self.backpressure();
        self.table.all_mut().for_each(|connection| connection.touch_if_waiting(backpressure, now));
    }

    /// Buffers the events of an applied transaction: node changes and closed sessions.
    pub fn on_applied(&mut self, position: Position, events: Vec<znodes::Event>) {
        if let Some(audit) = &mut self.audit {
            audit.on_applied(position, &events);
        }
        self.outputs.push(IterationOutput::Applied(position, events));
    }

    /// Buffers the outcome of request `token`.
    pub fn on_response(&mut self, token: RequestToken, outcome: Outcome) {
        if let Some(audit) = &mut self.audit {
            audit.on_outcome(token, &outcome);
        }
        self.outputs.push(IterationOutput::Response(token, outcome));
    }

    /// Buffers a session message from the leader.
    pub fn on_session(&mut self, note: SessionMessage) {
        self.outputs.push(IterationOutput::Session(note));
    }

    /// Records that the server started or stopped serving. When it stops, pending syncs have
    /// already been rejected, and the clients are held or disconnected. [Count the relayed
    /// reads](Connections::count_relayed) first.
    pub fn on_serving(&mut self, serving: bool) {
        self.outputs.push(if serving {
            IterationOutput::StartedServing
        } else {
            IterationOutput::StoppedServing
        });
    }

    /// Records that a snapshot is about to replace the tree, which disconnects all sessions.
    pub fn on_replacing_tree(&mut self) {
        // The snapshot also replaces the deferred entries.
        self.submissions.overtaking.take_deferred();
        self.outputs.push(IterationOutput::TreeReplaced);
    }

    /// Whether no results have been buffered and no entries deferred since the last iteration
    /// ended.
    pub fn is_iteration_finished(&self) -> bool {
        self.outputs.is_empty()
            && (self.submissions.overtaking.deferred().is_empty()
                || self.pacing.has_waiting_entries())
    }

    /// Sends all results of the iteration to the clients, then serves the queued reads from the
    /// tree.
    pub fn finish_iteration(&mut self, view: &ServerView<'_>) {
        let mut outputs = core::mem::take(&mut self.outputs);
        for output in outputs.drain(..) {
            if self.may_affect_watcher(&output) {
                self.notify_watchers();
            }
            match output {
                IterationOutput::Applied(position, events) => {
                    self.dispatch_events(position, &events)
                }
                IterationOutput::Response(token, outcome) => {
                    self.complete_request(view, token, outcome)
                }
                IterationOutput::Session(SessionMessage::Revalidated { session, valid })
                    if CONFIRMATION_IDS.contains(&session) =>
                {
                    self.complete_confirmation(view.now, session, valid);
                }
                IterationOutput::Session(note) => self.on_revalidated(note),
                IterationOutput::MoveRecorded(id) => self.table.mark_dirty(id),
                IterationOutput::StoppedServing => self.on_stopped_serving(view.now),
                IterationOutput::StartedServing => self.on_started_serving(view),
                IterationOutput::TreeReplaced => {
                    self.abandon_hold();
                    // The snapshot may be a restore, which no session survives. Java's local
                    // sessions end with every election.
                    self.sessions.local.clear();
                }
                IterationOutput::TransferBegan => self.hold.begin_drain(),
            }
        }

        self.notify_watchers();
        self.hold.on_role(view, self.settings.election_hold);
        if outputs.capacity() <= OUTPUTS_CAPACITY_MAX {
            self.outputs = outputs;
        }

        self.with_view(view, |this| {
            this.serve_overtaken(view);
            for id in this.table.take_dirty() {
                if this.table.unmark(id) {
                    this.reply_to_queued(view, id);
                    this.process_input(view, id);
                    this.table.mark_dirty(id);
                }
            }
        });

        self.pace_entries(view);
    }

    /// Runs `work`, which may read the current server state. No results may be buffered.
    pub(crate) fn with_view(&mut self, view: &ServerView<'_>, work: impl FnOnce(&mut Connections)) {
        assert!(
            self.outputs.is_empty(),
            "client request processed before the iteration's results were sent"
        );
        if core::mem::replace(&mut self.was_read_only, view.read_only) && !view.read_only {
            // There may be a leader now, so make read-only clients reconnect.
            self.close_all();
        }
        if view.read_only && self.is_holding() {
            self.abandon_hold();
            // Process the waiting handshakes.
            self.finish_iteration(view);
        }

        self.now = view.now;
        if let Some(publisher) = &mut self.publisher {
            publisher.collect_changes(view);
        }
        let watch_count = self.watches.live.len();
        work(self);
        self.watches.sweep_for_added(watch_count);
    }

    /// Whether `output` can send a reply to a connection whose watch has fired, or close it.
    fn may_affect_watcher(&self, output: &IterationOutput) -> bool {
        match output {
            IterationOutput::Applied(..) => false,
            IterationOutput::Response(token, Outcome::Applied(..)) => {
                self.submissions.connection_of(*token).is_some_and(|id| self.has_fired_watch(id))
            }
            _ => true,
        }
    }

    fn has_fired_watch(&self, id: ConnectionId) -> bool {
        self.table.get(id).is_some_and(|connection| connection.has_fired_watch)
    }

    /// Fires the watches of an applied transaction, and disconnects the clients of closed sessions.
    fn dispatch_events(&mut self, position: Position, events: &[znodes::Event]) {
        self.fire_watches(position, events);
        for event in events {
            match event {
                znodes::Event::SessionClosed(session) => {
                    if self.table.of_session(*session).is_some_and(|id| self.has_fired_watch(id)) {
                        self.notify_watchers();
                    }
                    self.session_closed(*session);
                }
                znodes::Event::Node { path, data_length, .. } => {
                    self.counters
                        .mntr
                        .write_per_namespace
                        .record_write(path, usize::try_from(*data_length).unwrap_or(0));
                }
            }
        }
    }

    /// Records the outcome of request `token`. Reads queued behind it are deferred to the end of
    /// the iteration.
    fn complete_request(&mut self, view: &ServerView<'_>, token: RequestToken, outcome: Outcome) {
        if self.complete_hold_sync(view.now, token, &outcome)
            || (!self.settings.election_hold.is_zero()
                && self.hold.keep_sync(&self.submissions, token, &outcome))
            || self.settle_timed_out_write(token, &outcome)
        {
            return;
        }

        self.submissions.window.on_outcome(token, view.now);
        let Some(request) = self.submissions.complete(&mut self.table, token) else { return };
        let mut trace = request.trace;
        if let Some(trace) = &mut trace {
            trace.set_outcome(&outcome);
        }
        self.deliver_outcome(view, request.connection, token, outcome);
        self.trace_reply(trace);
    }

    /// Keeps a write pending after its timeout, because it may still be applied. A sync settles it.
    /// Returns whether it did.
    fn settle_timed_out_write(&mut self, token: RequestToken, outcome: &Outcome) -> bool {
        let Outcome::Rejected(rejection @ Rejection::TimedOut) = *outcome else { return false };
        let Some(request) = self.submissions.get_mut(token).filter(|request| request.is_write())
        else {
            return false;
        };
        let id = request.connection;
        let mut trace = request.trace.take();
        if let Some(trace) = &mut trace {
            trace.set_outcome(outcome);
        }

        if let Some(op) = self.table.get(id).and_then(Connection::pending_write) {
            self.log_event(id, ConnectionEventKind::OutcomeUnknown { op, rejection });
        }
        self.close(id);
        self.trace_reply(trace);
        self.submissions.submit_own_sync(token);
        true
    }

    fn deliver_outcome(
        &mut self,
        view: &ServerView<'_>,
        id: ConnectionId,
        token: RequestToken,
        outcome: Outcome,
    ) {
        let Some(connection) = self.table.get_mut(id) else { return };
        let found = connection.queue.iter_mut().find_map(|waiting| match waiting {
            WaitingRequest::Submitted { token: other, outcome, .. } if *other == token => {
                Some(outcome)
            }
            _ => None,
        });
        // The queue is empty if the connection was closed in the meantime.
        let Some(slot) = found else { return };

        *slot = Some(match outcome {
            // Keep the read's position: the client has not yet received the events of later
            // transactions.
            Outcome::Read(position, response) => {
                Outcome::Read(position.max(view.leader_epoch_start), response)
            }
            other => other,
        });
        self.drain_ready(id, None, view.now);
        self.table.mark_dirty(id);
    }

    /// Replies to queued requests in order, stopping at the first that is not ready.
    pub(crate) fn reply_to_queued(&mut self, view: &ServerView<'_>, id: ConnectionId) {
        self.drain_ready(id, Some(view), view.now);
    }

    fn drain_ready(&mut self, id: ConnectionId, view: Option<&ServerView<'_>>, now: Instant) {
        let is_holding = self.is_holding();
        let may_read = |connection: &Connection| {
            !is_holding
                && connection.has_output_capacity()
                && view.is_some_and(|view| !view.work.is_over_budget())
        };
        while view.is_none_or(|view| self.admit_queued_reply(view.tree, id))
            && let Some(next) = self.table.dequeue_ready(id, may_read)
        {
            self.reply_to(id, view, now, next);
        }
    }

    /// Replies to a request that was ready at the head of the queue.
    pub(crate) fn reply_to(
        &mut self,
        id: ConnectionId,
        view: Option<&ServerView<'_>>,
        now: Instant,
        request: WaitingRequest,
    ) {
        match (request, view) {
            (WaitingRequest::Submitted { xid, op, received_at, outcome: Some(outcome), .. }, _) => {
                self.handle_outcome(ReplyTarget { id, xid, op, received_at }, now, outcome)
            }
            (WaitingRequest::Local { request, received_at, .. }, Some(view)) => {
                self.serve_delayed(view, id, *request, received_at)
            }
            (WaitingRequest::Encoded(reply), _) => {
                self.responder().append(id, |out| out.extend_from_slice(&reply.bytes));
                if reply.then_close {
                    self.close(id);
                }
            }
            _ => unreachable!("the request was just checked to be ready"),
        }
    }

    fn handle_outcome(&mut self, to: ReplyTarget, now: Instant, outcome: Outcome) {
        match outcome {
            Outcome::Applied(position, response) | Outcome::Read(position, response) => {
                self.reply_applied(to, now, position.zxid() as i64, &response);
            }
            // The outcome is unknown. Connection loss signals that to the client.
            Outcome::Rejected(rejection) => {
                self.log_event(to.id, ConnectionEventKind::OutcomeUnknown { op: to.op, rejection });
                self.close(to.id);
            }
            Outcome::Transferred => {}
        }
    }

    fn reply_applied(&mut self, to: ReplyTarget, now: Instant, zxid: i64, response: &Response) {
        let ReplyTarget { id, xid, op, received_at } = to;
        if has_moved(response) {
            // The session has moved to another server, so do not reply (ZOOKEEPER-710).
            return self.close(id);
        }
        if op == opcode::CREATE_SESSION {
            return self.on_session_created(id, received_at, now, zxid, response);
        }

        if matches!(response, Err(ErrorCode::MarshallingError)) && self.events.admit_warning(now) {
            self.log_event(
                id,
                ConnectionEventKind::WriteNotLogged { limit: self.settings.tree.txn_bytes_max },
            );
        }
        // An administrator ends another session with setData.
        let empty_stat = Ok(OpResponse::Stat(Stat::default()));
        let response = match response {
            Ok(OpResponse::SessionClosed) if op == opcode::SET_DATA => &empty_stat,
            response => response,
        };
        self.responder().reply(to, zxid, now, |out| encode_reply(xid, zxid, op, response, out));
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
        Ok(OpResponse::Multi(results)) => results.iter().any(
            |result| matches!(result, MultiOpResult::Failed { code } if *code == moved.number()),
        ),
        Ok(_) => false,
    }
}
