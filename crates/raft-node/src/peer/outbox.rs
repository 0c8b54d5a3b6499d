//! The unsent frames of a link.
//!
//! A backlog of forwarded writes is sent in fragments, between which all other messages pass. Otherwise it would delay the
//! acknowledgements until the leader steps down.

use super::message::{self, Frame};
use crate::frame;
use bytes::Bytes;
use raft::{Body, Message};
use std::collections::VecDeque;

/// Maximum size of an outbox. It exceeds all admitted writes plus the appends in flight, so only a peer that has stopped
/// reading loses messages.
const BYTES_MAX: usize = 96 << 20;
const FRAGMENT_BYTES_MAX: usize = 64 << 10;

#[derive(Default)]
pub(crate) struct Outbox {
    frames: Vec<u8>,
    /// The unsent part of each payload.
    backlog: VecDeque<Bytes>,
    backlog_bytes: usize,
}

impl Outbox {
    pub(crate) fn push(&mut self, frame: &Frame) {
        let start = self.frames.len();
        if start + self.backlog_bytes >= BYTES_MAX {
            return;
        }

        let fits = |bytes: usize| self.backlog.is_empty() && start + bytes <= FRAGMENT_BYTES_MAX;
        if let Frame::Message(Message { body: Body::Propose { proposals }, .. }) = frame
            && !fits(proposals.iter().map(|(_, data)| data.len()).sum())
        {
            let mut payload = Vec::new();
            message::encode(&mut payload, frame);
            self.backlog_bytes += payload.len();
            self.backlog.push_back(payload.into());
        } else {
            put(&mut self.frames, frame);
        }
    }

    /// Moves the next bytes to send into an empty buffer. Returns whether more remain.
    pub(crate) fn take(&mut self, buffer: &mut Vec<u8>) -> bool {
        std::mem::swap(&mut self.frames, buffer);
        let limit = buffer.len() + FRAGMENT_BYTES_MAX;
        while buffer.len() < limit
            && let Some(payload) = self.backlog.front_mut()
        {
            let data = payload.split_to(payload.len().min(FRAGMENT_BYTES_MAX));
            let is_last = payload.is_empty();
            self.backlog_bytes -= data.len();
            put(buffer, &Frame::Fragment { data, is_last });
            if is_last {
                self.backlog.pop_front();
            }
        }
        !self.backlog.is_empty()
    }
}

fn put(buffer: &mut Vec<u8>, frame: &Frame) {
    frame::put(buffer, 0, |buffer| message::encode(buffer, frame));
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::EntryKind;

    #[test]
    fn acknowledgement_passes_a_forwarded_write_that_is_partly_sent() {
        let frame = |body| Frame::Message(Message { term: 1, body });
        let mut outbox = Outbox::default();
        outbox.push(&frame(Body::Propose { proposals: vec![(EntryKind::Command, vec![0; 1 << 20].into())] }));
        assert!(outbox.take(&mut Vec::new()));

        let mut expected = Vec::new();
        put(&mut expected, &frame(Body::Appended { upto: 1 }));
        outbox.push(&frame(Body::Appended { upto: 1 }));
        let mut sent = Vec::new();
        assert!(outbox.take(&mut sent));
        assert!(sent.starts_with(&expected) && sent.len() < 2 * FRAGMENT_BYTES_MAX);
    }
}
