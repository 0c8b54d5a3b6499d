//! Applies the state of the leader to the connections: [holds](crate::hold) them through an
//! election, and has their sessions [confirmed](crate::lease).

use crate::connection::{Connection, ConnectionStage};
use crate::iteration::IterationOutput;
use crate::{ConnectionEventKind, ConnectionId, Connections, Outcome, ServerView};
use consensus::Instant;
use replica::{Rejection, RequestToken};

impl Connections {
    /// Admits no more writes until the next election. See [`zab::Zab::take_drain_request`].
    pub fn drain_for_transfer(&mut self) {
        self.outputs.push(IterationOutput::TransferBegan);
    }

    /// Returns `true` once, when the drain is complete. Call this after each iteration.
    pub fn take_transfer_drained(&mut self) -> bool {
        self.hold.take_drained(&self.submissions)
    }

    /// Whether all requests wait for the end of an election.
    pub fn is_holding(&self) -> bool {
        self.hold.is_holding()
    }

    /// When to call [`Connections::on_timeout`]. It moves earlier only in an iteration, or together
    /// with a request for one.
    pub fn deadline(&self) -> Instant {
        self.confirmations.check_at().min(self.hold.deadline()).min(self.pacing.deadline())
    }

    /// Confirms the sessions, and closes the connections that have waited too long. Call this
    /// between iterations, after [counting the relayed reads](Connections::count_relayed).
    pub fn on_timeout(&mut self, view: &ServerView<'_>) {
        if self.hold.has_failed(view) {
            self.abandon_hold();
        } else if let Some(began_at) = self.hold.expired(view.now) {
            self.extend_hold(began_at, view.now);
        }
        self.close_unconfirmed(view.now);
        let is_urgent = view.serving && self.hold.begin_sync(&mut self.submissions);
        if self.confirmations.check(
            view,
            self.table.all().filter_map(|connection| connection.lease),
            is_urgent,
        ) {
            let touches = self.report_touches(view.is_leader(), view.now);
            self.submissions.queued.notes.extend(touches);
            self.submissions.submit_revalidation(self.confirmations.begin(view.now));
            for Connection { lease, last_active, .. } in self.table.all_mut() {
                lease.iter_mut().for_each(|lease| lease.on_confirmation_began(*last_active));
            }
        }
        self.finish_iteration(view);
    }

    /// Continues to hold the sessions whose timeouts allow it, and disconnects the other clients.
    fn extend_hold(&mut self, began_at: Instant, now: Instant) {
        let held_until = |this: &Connections, id| {
            let connection = this
                .table
                .get(id)
                .filter(|connection| connection.stage == ConnectionStage::Open)?;
            Some(this.confirmations.hold_until(
                connection,
                began_at,
                this.settings.session_hold_max,
            ))
            .filter(|&until| until > now)
        };
        let ids = self.table.ids();
        let Some(until) = ids.iter().filter_map(|&id| held_until(self, id)).min() else {
            return self.abandon_hold();
        };
        self.hold.extend(until);
        for id in ids {
            if held_until(self, id).is_none() {
                self.end_hold_of(id);
            }
        }
    }

    /// Disconnects a session. A waiting handshake is processed as if it had just arrived.
    fn end_hold_of(&mut self, id: ConnectionId) {
        if let Some(
            connection @ Connection {
                stage: ConnectionStage::Opening | ConnectionStage::Open, ..
            },
        ) = self.table.get(id)
        {
            if let Some(op) = connection.pending_write() {
                self.log_event(
                    id,
                    ConnectionEventKind::OutcomeUnknown { op, rejection: Rejection::LeaderChanged },
                );
            }
            self.close_without_backlog(id);
        }
        self.table.mark_dirty(id);
    }

    /// Called when a connection requests a global session.
    pub(crate) fn begin_lease(&mut self, view: &ServerView<'_>, id: ConnectionId) {
        if self.settings.session_leases
            && let Some(connection) = self.table.get_mut(id)
        {
            self.confirmations.begin_lease(view, connection);
        }
    }

    /// Handles the leader's reply to a confirmation.
    pub(crate) fn complete_confirmation(&mut self, now: Instant, session: i64, has_quorum: bool) {
        self.submissions.revalidations.on_response(session);
        if !has_quorum && self.hold.needs_confirming_leader() {
            self.abandon_hold();
        }
        let Some(began) = self.confirmations.take_pending(session) else { return };
        // After a pause, the reply may be handled before the timer, although the touches arrived
        // too late.
        self.close_unconfirmed(now);
        self.confirmations.renew(began, has_quorum, now);
        self.table
            .all_mut()
            .filter_map(|connection| connection.lease.as_mut())
            .for_each(|lease| lease.on_confirmed());
        for id in self.table.ids() {
            if self.table.get(id).is_some_and(|connection| connection.unsent_bytes() > 0) {
                self.table.mark_dirty(id);
            }
        }
    }

    fn close_unconfirmed(&mut self, now: Instant) {
        for id in self.table.ids() {
            if self.table.get(id).is_some_and(|connection| {
                self.confirmations.is_unconfirmed(connection, self.is_holding(), now)
            }) {
                self.log_event(id, ConnectionEventKind::Unconfirmed);
                self.reset(id);
            }
        }
    }

    pub(crate) fn on_stopped_serving(&mut self, now: Instant) {
        self.hold.on_stopped_serving();
        self.submissions.revalidations.clear();
        if !self.confirmations.has_confirming_leader() && !self.hold.was_leader() {
            self.table.doubt_ownership();
        }
        self.confirmations.cancel(now);
        if self.settings.election_hold.is_zero() {
            self.close_all();
            return self.submissions.settle_writes(&self.table);
        }
        // The hold may have been released in this iteration. Its writes are still in doubt.
        self.submissions.queued.resubmitted = None;
        if !self.hold.begin(now, self.settings.election_hold) {
            return;
        }
        for id in self.table.ids() {
            let Some(connection) = self.table.get_mut(id) else { continue };
            connection.active_before_hold = connection.last_active;
            // The next flush revokes the read permit.
            self.table.mark_dirty(id);
        }
    }

    pub(crate) fn on_started_serving(&mut self, view: &ServerView<'_>) {
        // Any server may have led an epoch in between.
        if self.hold.has_missed_epoch(view.epoch) {
            self.table.doubt_ownership();
        }
        if self.hold.on_started_serving(view) {
            self.abandon_hold();
        }
        self.confirmations.cancel(view.now);
        // Touches may have been lost with the previous link, and the leader may be the same.
        for connection in self.table.all_mut().filter(|connection| connection.lease.is_some()) {
            connection.touched_at = connection.touched_at.or(Some(connection.last_active));
        }
    }

    /// Handles the outcome of `token` if it is the sync that releases the hold. Returns whether it
    /// is.
    pub(crate) fn complete_hold_sync(
        &mut self,
        now: Instant,
        token: RequestToken,
        outcome: &Outcome,
    ) -> bool {
        if !self.hold.complete_sync(token) {
            return false;
        }
        match outcome {
            Outcome::Read(..) => self.release_hold(now),
            _ => self.confirmations.schedule_check(now),
        }
        true
    }

    /// Resumes the held connections, after the new leader has confirmed their sessions.
    fn release_hold(&mut self, now: Instant) {
        let was_holding = self.is_holding();
        for token in self.hold.end() {
            self.submissions.resubmit_sync(token);
        }
        if !was_holding {
            return;
        }

        for id in self.submissions.resubmitted_connections(self.hold.resubmissions_max()) {
            self.end_hold_of(id);
        }

        for id in self.table.ids() {
            let Some(connection) = self.table.get_mut(id) else { continue };
            // The client may have moved: its read timeout has passed since its last activity before
            // the hold.
            if connection.lease.is_some()
                && now.since(connection.active_before_hold) >= connection.read_timeout()
            {
                self.close(id);
            } else if connection.stage == ConnectionStage::Opening && connection.queue.is_empty() {
                self.claim_session(id);
            } else if connection.fence_unless_recorded() {
                self.close_fenced(id);
            }
            self.table.mark_dirty(id);
        }

        self.submissions.settle_writes(&self.table);
    }

    pub(crate) fn close_fenced(&mut self, id: ConnectionId) {
        self.log_event(id, ConnectionEventKind::MayHaveMoved);
        self.close(id);
    }

    /// Disconnects all sessions.
    pub(crate) fn abandon_hold(&mut self) {
        let syncs = self.hold.end();
        self.watches.unwatch_all();
        for id in self.table.ids() {
            self.end_hold_of(id);
        }
        self.submissions.settle_writes(&self.table);
        // The next leader restarts the timeouts. The current one has done so already, and needs the
        // activity since then.
        if self.hold.is_leaderless() {
            self.sessions.take_touches(&mut self.table);
        }
        for token in syncs {
            if let Some(request) = self.submissions.complete(&mut self.table, token) {
                self.trace_reply(request.trace);
            }
        }
    }
}
