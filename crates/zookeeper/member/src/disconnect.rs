//! Decides which requests still run after their client has closed its socket.
//!
//! Java forwards each write as soon as it has read it, so a client may send its last writes and
//! closeSession, and exit. Here they can still be in the input buffer, behind reads whose replies
//! the client will never collect. These writes are submitted when the input ends, and the reads are
//! skipped.
//!
//! A write that cannot be submitted at that moment is dropped, with all later ones: the client may
//! continue elsewhere, and the write must not take effect afterwards. Java has not read such a
//! write either, because it is overloaded or has no leader.

use crate::connection::ConnectionStage;
use crate::frames::FrameStart;
use crate::overtake::QueueSummary;
use crate::request::{FrameOutcome, is_for_replica, opcode_of};
use crate::{ConnectionId, Connections, ServerView};
use bytes::{Buf, BytesMut};
use zookeeper_wire::opcode;

impl Connections {
    /// Closes a connection at the end of its input, or after a read error.
    pub fn on_input_ended(&mut self, view: &ServerView<'_>, id: ConnectionId) {
        self.with_view(view, |this| {
            this.submit_last_writes(view, id);
            this.on_connection_lost(id);
        });
    }

    fn submit_last_writes(&mut self, view: &ServerView<'_>, id: ConnectionId) {
        if !view.serving {
            return;
        }
        let Some(connection) = self.table.get_mut(id) else { return };
        // The queued reads are dropped too, so their replies need no memory.
        connection.summary = QueueSummary::default();
        self.tracer.frame_arrived_at = view.now;

        while let Some(frame) = self.take_remaining_frame(id) {
            let has_effect = match opcode_of(&frame) {
                None => return,
                Some(opcode::AUTH | opcode::SASL) => true,
                Some(op) => op != opcode::SYNC && is_for_replica(&frame),
            };
            if has_effect && self.request(view, id, &frame, None) == FrameOutcome::Blocked {
                return;
            }
        }
    }

    /// Takes the next complete frame from the input buffer, unless it would have to wait for this
    /// server.
    fn take_remaining_frame(&mut self, id: ConnectionId) -> Option<BytesMut> {
        let backpressure = self.backpressure();
        let connection = self
            .table
            .get_mut(id)
            .filter(|it| it.stage == ConnectionStage::Open && !it.ignores_input)?;
        if backpressure.waits_for_server(connection) {
            return None;
        }

        match FrameStart::parse(&connection.input, false, self.settings.frame_bytes_max) {
            FrameStart::Length(length) if 4 + length <= connection.input.len() => {
                connection.input.advance(4);
                Some(connection.input.split_to(length))
            }
            _ => None,
        }
    }
}
