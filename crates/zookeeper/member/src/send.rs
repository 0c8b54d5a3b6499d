//! Output to clients.

use crate::backlog::Delivery;
use crate::backpressure::{Backpressure, OUTPUT_BYTES_HIGH};
use crate::connection::{Connection, ConnectionStage};
use crate::publisher::Publisher;
use crate::view::ReplyBytesThisStep;
use crate::{
    ConnectionId, Connections, PublishedNodes, PublishedUpdate, ReadPermit, RelayedReads,
    ServerView,
};
use bytes::BytesMut;
use consensus::Instant;
use core::net::SocketAddr;
use core::time::Duration;
use replica::FairShare;

/// Maximum output capacity that a connection retains between replies.
const OUTPUT_BYTES_RESERVED: usize = 16 << 10;

/// The destination of the connections' output: real sockets or test doubles.
pub trait Sockets {
    /// Consumes as much of `output` as fits. `permit` is for the connection's
    /// [relay](crate::ConnectionRelay::deliver).
    fn send(
        &mut self,
        id: ConnectionId,
        output: &mut BytesMut,
        permit: Option<ReadPermit>,
    ) -> SendResult;

    /// Like [`Sockets::send`] without a permit, for output of which more follows. A relay should
    /// first [be drained](crate::ConnectionRelay::await_drain).
    fn send_chunk(&mut self, id: ConnectionId, output: &mut BytesMut) -> SendResult {
        self.send(id, output, None)
    }

    /// Updates the [published nodes](Connections::begin_publishing).
    fn update(&mut self, update: PublishedUpdate);

    /// Signals the end of the stream to the client. If output is still in transit at `reset_at`,
    /// the driver must discard it and reset the connection.
    fn hang_up(&mut self, id: ConnectionId, reset_at: Instant);

    /// Signals that the connection may [want input](Connections::wants_input) again. If `has_more`
    /// is set, the driver must [resume](Connections::resume) it after serving other connections.
    fn resume_reading(&mut self, id: ConnectionId, has_more: bool);
}

/// The result of an attempt to send.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SendResult {
    /// All output was accepted.
    All,
    /// The socket is full.
    Partial,
    /// The client has disconnected.
    Broken,
}

impl Connections {
    /// Writes pending output to the sockets. Call this after all other processing.
    pub fn flush(&mut self, sockets: &mut dyn Sockets) {
        if let Some(publisher) = &mut self.publisher {
            publisher.withdraw(sockets);
        }
        self.send_dirty(sockets);
        // Sending frees memory.
        self.resume_memory_waiters();
        self.send_dirty(sockets);
        if let Some(publisher) = &mut self.publisher {
            publisher.publish(sockets, self.settings.tree.tick);
        }
    }

    fn send_dirty(&mut self, sockets: &mut dyn Sockets) {
        let work = ReplyBytesThisStep::default();
        let mut cursor = 0;
        // Sending can mark a connection dirty again.
        while let Some(id) = self.table.next_dirty(&mut cursor) {
            self.send(sockets, id, &work);
            self.account_memory(id);
        }
    }

    fn send(&mut self, sockets: &mut dyn Sockets, id: ConnectionId, work: &ReplyBytesThisStep) {
        let Some(connection) = self.table.get(id) else { return };
        if self.is_draining && connection.queue.is_empty() {
            self.close(id);
        }

        let now = self.now;
        let is_holding = self.is_holding();
        let backpressure = self.backpressure();
        let chunk_bytes = self.table.retained.chunk_bytes(self.memory.optional_bytes_max());
        let Some(connection) = self.table.get_mut(id) else { return };
        let lease_end = self.confirmations.lease_end(connection, is_holding);
        if lease_end <= now && withhold_output(connection, self.hold.is_leaderless()) {
            // Revoke the permit. A broken socket is detected by the next read or send.
            sockets.send(id, &mut BytesMut::new(), None);
            return sockets.resume_reading(id, self.has_more(id));
        }

        let permit = match &self.publisher {
            Some(publisher) if !is_holding => {
                publisher.permit(connection, &self.settings.logins, lease_end)
            }
            _ => None,
        };
        let unsent_bytes = connection.unsent_bytes();
        if !connection.backlog.is_empty() {
            let settings = &self.settings.tree;
            let mut delivery = Delivery { settings, counters: &mut self.counters, work };
            connection.fill_output(chunk_bytes, &mut delivery);
        }
        let has_backlog = !connection.backlog.is_empty();
        connection.output_len_max = connection.output_len_max.max(connection.output.len());
        let result = if has_backlog {
            sockets.send_chunk(id, &mut connection.output)
        } else {
            sockets.send(id, &mut connection.output, permit)
        };
        let sent_bytes = unsent_bytes - connection.unsent_bytes();
        self.tracer.on_sent(connection, sent_bytes);
        connection.on_sent(sent_bytes, now);

        match result {
            SendResult::All if has_backlog => {}
            SendResult::All if connection.stage == ConnectionStage::Closing => {
                return sockets.hang_up(id, self.confirmations.reset_at(connection, is_holding));
            }
            SendResult::Broken => {
                // Read the remaining input first: it may end with closeSession (see `disconnect`).
                connection.is_socket_full = true;
                if connection.stage != ConnectionStage::Open
                    || !backpressure.reads_ahead(connection)
                {
                    self.abort(id);
                    return sockets.hang_up(id, Instant::NEVER);
                }
            }
            SendResult::All => connection.event_bytes = 0,
            SendResult::Partial => {}
        }

        // Free a buffer that is mostly sent. The next reply would otherwise double it.
        let retained_bytes_max =
            if connection.output.is_empty() { OUTPUT_BYTES_RESERVED } else { OUTPUT_BYTES_HIGH };
        if connection.output_len_max > retained_bytes_max.max(3 * connection.output.len()) {
            connection.output = BytesMut::from(&connection.output[..]);
            connection.output_len_max = connection.output.len();
        }
        let has_next_chunk = has_backlog && result == SendResult::All;
        sockets.resume_reading(id, has_next_chunk || self.has_more(id));
    }

    /// Whether the connection has requests that can be served now, after being paused for output
    /// backpressure or fairness.
    pub(crate) fn has_more(&self, id: ConnectionId) -> bool {
        self.table.get(id).is_some_and(|connection| self.backpressure().has_more(connection))
    }

    /// The addresses of the clients that have left watch events unread for `duration`.
    pub fn stalled_watchers(
        &self,
        now: Instant,
        duration: Duration,
    ) -> impl Iterator<Item = SocketAddr> {
        self.table
            .all()
            .filter(move |connection| connection.ignores_events(now, duration))
            .map(|connection| connection.address)
    }

    /// Resumes a connection whose socket is writable again, or that yielded to other connections.
    pub fn resume(&mut self, view: &ServerView<'_>, id: ConnectionId) {
        self.with_view(view, |this| {
            this.reply_to_queued(view, id);
            this.process_input(view, id);
            this.table.mark_dirty(id);
        });
    }

    /// Whether the driver should read from this client now.
    pub fn wants_input(&self, id: ConnectionId) -> bool {
        self.table.get(id).is_none_or(|connection| self.backpressure().wants_input(connection))
    }

    pub(crate) fn backpressure(&self) -> Backpressure {
        Backpressure {
            is_holding: self.is_holding(),
            slots: FairShare::slots(self.settings.outstanding_max),
            outstanding: self.table.outstanding(),
            window: self.submissions.window.pipelining(self.now),
            has_spare_memory: self.table.buffered_bytes() < self.memory.optional_bytes_max(),
        }
    }

    /// Enables a [`crate::ConnectionRelay`] for each connection. Returns the nodes that relays
    /// read, which [`Sockets::update`] must keep current.
    pub fn begin_publishing(&mut self) -> PublishedNodes {
        self.publisher = Some(Publisher::default());
        PublishedNodes::new(&self.settings, self.load_observer.clone())
    }

    /// Counts the reads served by a connection's relay. Call this before the connection
    /// [receives](Connections::receive) more input or is removed. Call it for all connections
    /// before reading counters, before [`Connections::close_idle`], and when [session touches are
    /// needed](crate::iteration::needs_session_touches).
    pub fn count_relayed(&mut self, id: ConnectionId, reads: &RelayedReads) {
        self.counters.record_relayed(reads);
        self.tracer.requests += reads.count;
        let Some(connection) = self.table.get_mut(id) else { return };
        connection.stats.record_relayed(reads);
        connection.zxid_seen = connection.zxid_seen.max(reads.zxid);
        connection.touch(reads.at);
    }
}

/// Whether the output must wait for a renewal of the ended [lease](crate::lease). Without a leader,
/// a closing connection discards it.
fn withhold_output(connection: &mut Connection, is_leaderless: bool) -> bool {
    if connection.stage != ConnectionStage::Closing {
        return true;
    }
    if is_leaderless {
        connection.discard_output();
    }
    connection.unsent_bytes() > 0
}
