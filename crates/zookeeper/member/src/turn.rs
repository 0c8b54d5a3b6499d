//! The order of a server's turn. It is defined here, and the driver keeps it by making these calls in sequence:
//!
//! ```text
//!   before an event      [`Connections::before`]   signs of life, if the leader is about to look who has expired, or asks for them
//!   the event            `replica::Replica::handle`
//!   what comes of it     [`Connections::on_happened`], `on_answer`, `on_session`, `on_serving`, as it comes: kept in this order
//!        … more events, as many as there are …
//!   the end of the turn  [`Connections::settle`]   watch events, replies and disconnects: in the order in which
//!                                                  they arose; then waiting reads are answered, and requests go on
//! ```
//!
//! The clients' requests are the first events of a turn. They were taken while the server served, and must not reach a later leader if that
//! has ended since. The protocol gets its inputs through [`pass_to_protocol`].
//!
//! An event may advance the tree before the results of the previous event were sent. So the tree is not read until all results are sent;
//! otherwise a client could see a change before its watch event. No client input is handled between the first event of a turn and its end.

use crate::{Connections, Outcome, ServerView};
use alloc::vec::Vec;
use consensus::{Consensus, Input, Instant, Position, Role, SessionNote};
use replica::{Event, ProtocolEffects, ProtocolReport, ProtocolRunner, RequestToken};
use zab::{Message, Packet};

/// Room for so much news is kept from turn to turn.
const NEWS_RESERVED: usize = 4096;

/// A result of a turn that concerns clients.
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
        // A Java learner expects the answer between the commits of the writes that it sent before and after (`CommitProcessor.run`).
        Input::Receive { from, message: message @ Message::Packet(Packet::SyncRequest) } if leads => {
            protocol.receive_in_order(from, message, effects);
        }
        // A ping beyond the epoch only confirms the leader for a sync. There may be thousands per second, so it collects no sessions.
        Input::Receive { message: Message::Packet(Packet::Ping { last, .. }), .. }
            if !leads && last.epoch <= protocol.state().epoch =>
        {
            protocol.handle(now, input, effects);
            protocol.report_ping(effects);
        }
        _ => protocol.handle(now, input, effects),
    }
}

/// Whether the leader is to hear of this server's clients [before](Connections::before) this event.
pub fn wants_signs_of_life<Machine, Request, Query>(event: &Event<Machine, Request, Query>, role: Role) -> bool {
    match event {
        Event::Timeout | Event::Report(ProtocolReport::TimersChecked) => role == Role::Leader,
        Event::Report(ProtocolReport::Pinged) => role != Role::Leader,
        _ => false,
    }
}

impl Connections {
    /// What the leader is to hear before the replica is given `event`: which sessions were heard from. A leader hears it of its own clients
    /// before it looks who has expired, and of any other server's with the answer to its ping (Java: `LearnerSessionTracker.snapshot`), which
    /// counts from its arrival.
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

    /// A transaction was applied, and this is what watchers want to hear of it: nodes that changed, and sessions that ended.
    pub fn on_happened(&mut self, position: Position, events: Vec<znodes::Event>) {
        self.told.push(TurnOutputForClients::Happened(position, events));
    }

    /// What was asked under `token` ended so.
    pub fn on_answer(&mut self, token: RequestToken, outcome: Outcome) {
        self.told.push(TurnOutputForClients::Answer(token, outcome));
    }

    /// The leader has said this of a session.
    pub fn on_session(&mut self, note: SessionNote) {
        self.told.push(TurnOutputForClients::Session(note));
    }

    /// Clients may be served from now on, or not any more. When they may not, everything that waited was refused before, and all clients are
    /// let go (Java shuts its server down and begins anew).
    pub fn on_serving(&mut self, serving: bool) {
        if !serving {
            self.told.push(TurnOutputForClients::ServesNoMore);
        }
    }

    /// Whether nothing has come about for clients since the last turn ended.
    pub fn is_settled(&self) -> bool {
        self.told.is_empty()
    }

    /// Ends the turn: sends all its results to the clients, then answers the waiting reads from the tree.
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

    /// Does something that looks at the server as it is now.
    pub(crate) fn act(&mut self, view: &ServerView<'_>, work: impl FnOnce(&mut Connections)) {
        assert!(self.told.is_empty(), "a client is heard, or answered from the tree, before all that has happened was told");
        if core::mem::replace(&mut self.was_read_only, view.read_only) && !view.read_only {
            // There may be a leader: who could only read is to come again.
            self.close_all();
        }
        self.note_changes(view);
        let watched = self.watches.len();
        work(self);
        self.make_room(watched);
    }
}
