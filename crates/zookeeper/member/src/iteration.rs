//! The order of one iteration of the server loop. The driver must make these calls in sequence:
//!
//! ```text
//!   before an event   `Connections::before_event`       collects session touches, for an expiry check or a ping response
//!   the event         `replica::Replica::handle`
//!   its results       `Connections::on_applied`, `on_response`, `on_session`, `on_serving`: buffered in order
//!        … repeated for each event …
//!   at the end        `Connections::finish_iteration`   emits watch events, replies and disconnects in order,
//!                                                       then serves queued reads and resumes input
//! ```
//!
//! Client requests are the first events of an iteration. They were accepted while the server was serving, and must not reach a
//! later leader if it has stopped since. The protocol receives its inputs through [`pass_to_protocol`].
//!
//! An event may advance the tree before the results of the previous event are sent. The tree is therefore not read until all
//! results are sent; otherwise a client could see a change before its watch event. No client input is handled between the first
//! event of an iteration and its end.

use crate::{Connections, Outcome, ServerView};
use alloc::vec::Vec;
use consensus::{Consensus, Input, Instant, Position, Role, SessionNote};
use replica::{Event, ProtocolEffects, ProtocolReport, ProtocolRunner, RequestToken};
use zab::{Message, Packet};

/// Maximum capacity of the output queue that is retained between iterations.
const NEWS_RESERVED: usize = 4096;

/// A client-visible result of an iteration.
pub(crate) enum TurnOutputForClients {
    Happened(Position, Vec<znodes::Event>),
    Answer(RequestToken, Outcome),
    Session(SessionNote),
    ServesNoMore,
}

/// Gives the protocol an input from the network, the disk or the clock.
pub fn pass_to_protocol<C: Consensus<Message = Message>>(
    protocol: &mut ProtocolRunner<C>,
    now: Instant,
    input: Input<Message>,
    effects: &mut ProtocolEffects<C>,
) {
    let leads = protocol.role() == Role::Leader;
    match input {
        // A Java learner expects the response between the commits of the writes that it sent before and after the sync
        // (`CommitProcessor.run`).
        Input::Receive { from, message: message @ Message::Packet(Packet::SyncRequest) } if leads => {
            protocol.receive_in_order(from, message, effects);
        }
        // A ping with a higher epoch only confirms leadership for a sync. There may be thousands per second, so it does not
        // collect session touches.
        Input::Receive { message: Message::Packet(Packet::Ping { last, .. }), .. }
            if !leads && last.epoch <= protocol.state().epoch =>
        {
            protocol.handle(now, input, effects);
            protocol.report_ping(effects);
        }
        _ => protocol.handle(now, input, effects),
    }
}

/// Whether session touches must be reported to the leader [before](Connections::before_event) this event.
pub fn wants_signs_of_life<Machine, Request, Query>(event: &Event<Machine, Request, Query>, role: Role) -> bool {
    match event {
        Event::Timeout | Event::Report(ProtocolReport::TimersChecked) => role == Role::Leader,
        Event::Report(ProtocolReport::Pinged) => role != Role::Leader,
        _ => false,
    }
}

impl Connections {
    /// Returns the session touches to report before the replica handles `event`. The leader collects its own before it checks for
    /// expired sessions. Other servers send theirs in the ping response (Java: `LearnerSessionTracker.snapshot`), and those
    /// timeouts restart on arrival.
    pub fn before<Machine, Request, Query>(
        &mut self,
        event: &Event<Machine, Request, Query>,
        role: Role,
        now: Instant,
    ) -> Option<SessionNote> {
        let leads = role == Role::Leader;
        let is_time = wants_signs_of_life(event, role);
        #[cfg(feature = "mutants")]
        let is_time = is_time && !(leads && self.mutant == Some(crate::Mutant::ExpiresUnheard));
        if !is_time {
            return None;
        }
        let signs = self.signs_of_life();
        let touched = signs.iter().filter_map(|sign| Some((sign.session, if leads { sign.left(now)? } else { sign.timeout })));
        let touched: Vec<(i64, i32)> = touched.collect();
        (!touched.is_empty()).then_some(SessionNote::Touched(touched))
    }

    /// Buffers the events of an applied transaction: node changes and closed sessions.
    pub fn on_happened(&mut self, position: Position, events: Vec<znodes::Event>) {
        self.told.push(TurnOutputForClients::Happened(position, events));
    }

    /// Buffers the outcome of request `token`.
    pub fn on_answer(&mut self, token: RequestToken, outcome: Outcome) {
        self.told.push(TurnOutputForClients::Answer(token, outcome));
    }

    /// Buffers a session message from the leader.
    pub fn on_session(&mut self, note: SessionNote) {
        self.told.push(TurnOutputForClients::Session(note));
    }

    /// Records that the server started or stopped serving. When it stops, all pending requests have already been rejected, and
    /// all clients are disconnected (Java shuts down its server and starts a new one).
    pub fn on_serving(&mut self, serving: bool) {
        if !serving {
            self.told.push(TurnOutputForClients::ServesNoMore);
        }
    }

    /// Whether no results have been buffered since the last iteration ended.
    pub fn is_settled(&self) -> bool {
        self.told.is_empty()
    }

    /// Sends all results of the iteration to the clients, then serves the queued reads from the tree.
    pub fn settle(&mut self, view: &ServerView<'_>) {
        #[cfg(feature = "mutants")]
        if self.mutant == Some(crate::Mutant::AnswersBeforeWatches) {
            self.told.sort_by_key(|told| !matches!(told, TurnOutputForClients::Answer(..)));
        }
        let mut news = core::mem::take(&mut self.told);
        for told in news.drain(..) {
            match told {
                TurnOutputForClients::Happened(position, events) => self.happened(position, &events),
                TurnOutputForClients::Answer(token, outcome) => self.answered(view, token, outcome),
                TurnOutputForClients::Session(note) => self.heard_of_session(note),
                TurnOutputForClients::ServesNoMore => self.close_all(),
            }
        }
        if news.capacity() <= NEWS_RESERVED {
            self.told = news;
        }
        self.act(view, |it| {
            for id in core::mem::take(&mut it.changed) {
                if let Some(connection) = it.get_mut(id) {
                    connection.is_changed = false;
                    it.answer_queue(view, id);
                    it.proceed(view, id);
                    it.mark(id);
                }
            }
        });
    }

    /// Runs `work`, which may read the current server state. No results may be buffered.
    pub(crate) fn act(&mut self, view: &ServerView<'_>, work: impl FnOnce(&mut Connections)) {
        assert!(self.told.is_empty(), "client request processed before the iteration's results were sent");
        if core::mem::replace(&mut self.was_read_only, view.read_only) && !view.read_only {
            // There may be a leader now, so make read-only clients reconnect.
            self.close_all();
        }
        self.note_changes(view);
        let watched = self.watches.len();
        work(self);
        self.make_room(watched);
    }
}
