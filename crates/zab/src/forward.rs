//! Requests from a server to its leader outside the log: writes and sessions.

use crate::follow::{Follower, Stage};
use crate::{Decision, Packet};
use alloc::vec::Vec;
use consensus::{
    DropReason, Dropped, EntryKind, NodeId, Output, Position, SessionMessage, SideMessage,
};

/// Maximum number of sessions in one PING. A leader closes the link after a packet that exceeds
/// `jute.maxbuffer`.
const TOUCHES_PER_PING_MAX: usize = 4096;

impl Follower<'_> {
    pub(crate) fn forward_to_leader(&mut self, leader: NodeId, message: SideMessage) {
        match message {
            SideMessage::Request(requests) => {
                if requests.iter().any(|(kind, _)| *kind != EntryKind::Command) {
                    return self.out.push(Output::Drop {
                        what: Dropped::Note,
                        reason: DropReason::Unsupported,
                    });
                }
                for (_, request) in requests {
                    self.out.send(leader, Packet::Request(request));
                }
            }
            // Touched sessions normally go in the next ping reply
            // (`LearnerSessionTracker.snapshot`). A driver that tracks sessions on another thread
            // collects them only after the reply, so send the first batch in a second reply. A
            // leader accepts any number of replies (`LearnerHandler.run`).
            SideMessage::Sessions(SessionMessage::Touched(touched)) => {
                match self.following.pinged.take() {
                    Some(last) => self.send_touches(leader, last, touched),
                    None => self.following.touched.extend(touched),
                }
            }
            SideMessage::Sessions(message @ SessionMessage::Revalidate { session, timeout }) => {
                // A confirmation must follow the earlier touches; see `confirm`.
                if timeout < 0 && !self.following.touched.is_empty() {
                    let touched =
                        core::mem::take(&mut self.following.touched).into_iter().collect();
                    self.send_touches(leader, self.log.last(), touched);
                }
                self.following.hosted.track_revalidation(session, None);
                self.out.send(leader, Packet::Revalidate(message));
            }
            SideMessage::Sessions(SessionMessage::Revalidated { .. }) => {}
        }
    }

    /// Sends at least one ping reply.
    pub(crate) fn send_touches(
        &mut self,
        leader: NodeId,
        last: Position,
        mut touched: Vec<(i64, i32)>,
    ) {
        while touched.len() > TOUCHES_PER_PING_MAX {
            self.out.send(
                leader,
                Packet::Ping {
                    last,
                    touched: touched.split_off(touched.len() - TOUCHES_PER_PING_MAX),
                },
            );
        }
        self.out.send(leader, Packet::Ping { last, touched });
    }

    /// Handles the leader's reply to a REVALIDATE.
    pub(crate) fn on_revalidate(&mut self, from: NodeId, message: SessionMessage) {
        match message {
            SessionMessage::Revalidated { session, .. }
                if self.following.stage == Stage::Serving =>
            {
                match self.following.hosted.complete_revalidation(session) {
                    Some(observer) => self.reply_to_observer(observer, Packet::Revalidate(message)),
                    None => self.out.push(Output::SideMessageReceived {
                        from,
                        note: SideMessage::Sessions(message),
                    }),
                }
            }
            _ => self
                .out
                .explain(Decision::ProtocolViolation { from, what: "unexpected REVALIDATE" }),
        }
    }
}
