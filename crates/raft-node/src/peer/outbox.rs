//! The unsent frames of a link.
//!
//! A backlog of forwarded writes is sent in fragments, between which all other messages pass.
//! Otherwise it would delay the acknowledgements until the leader steps down.
//!
//! A new commit index and its repeated acknowledgement would double the packets of a write. No
//! caller waits for them unless the follower forwards writes, so they may wait briefly for the next
//! frame.

use super::message::{self, Frame};
use crate::frame;
use bytes::Bytes;
use raft::{Body, Message};
use std::collections::VecDeque;
use std::time::{Duration, Instant};

/// Maximum size of an outbox. It exceeds all admitted writes plus the appends in flight, so only a
/// peer that has stopped reading loses messages.
const BYTES_MAX: usize = 96 << 20;
const FRAGMENT_BYTES_MAX: usize = 64 << 10;
/// Time after a forwarded write in which its sender gets each commit index at once.
const FORWARDING_PERIOD: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct Outbox {
    frames: Vec<u8>,
    /// The unsent part of each payload.
    backlog: VecDeque<Bytes>,
    backlog_bytes: usize,
    has_urgent_frame: bool,
    /// The term and index of the last acknowledgement.
    acknowledged: (u64, u64),
    peer_forwarded_at: Option<Instant>,
}

impl Outbox {
    pub(crate) fn push(&mut self, frame: &Frame) {
        let start = self.frames.len();
        if start + self.backlog_bytes >= BYTES_MAX {
            return;
        }

        self.has_urgent_frame |= self.is_urgent(frame);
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

    pub(crate) fn on_peer_forwarded(&mut self) {
        self.peer_forwarded_at = Some(Instant::now());
    }

    pub(crate) fn may_wait(&self) -> bool {
        !self.has_urgent_frame
    }

    /// Moves the next bytes to send into an empty buffer. Returns whether more remain.
    pub(crate) fn take(&mut self, buffer: &mut Vec<u8>) -> bool {
        self.has_urgent_frame = false;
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

    fn is_urgent(&mut self, frame: &Frame) -> bool {
        let Frame::Message(Message { term, body }) = frame else { return true };
        match body {
            Body::Append { entries, .. } if entries.is_empty() => {
                self.peer_forwarded_at.is_some_and(|at| at.elapsed() < FORWARDING_PERIOD)
            }
            Body::Appended { upto } => {
                std::mem::replace(&mut self.acknowledged, (*term, *upto)) != (*term, *upto)
            }
            _ => true,
        }
    }
}

fn put(buffer: &mut Vec<u8>, frame: &Frame) {
    frame::put(buffer, 0, |buffer| message::encode(buffer, frame));
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::{EntryKind, Position};

    #[test]
    fn only_frames_that_no_caller_awaits_may_wait() {
        let may_wait = |outbox: &mut Outbox, body| {
            outbox.take(&mut Vec::new());
            outbox.push(&Frame::Message(Message { term: 1, body }));
            outbox.may_wait()
        };
        let mut outbox = Outbox::default();
        assert_eq!(
            [1, 1, 2].map(|upto| may_wait(&mut outbox, Body::Appended { upto })),
            [false, true, false]
        );

        let commit = || Body::Append { previous: Position::ZERO, entries: Vec::new(), commit: 1 };
        assert!(may_wait(&mut outbox, commit()));
        outbox.on_peer_forwarded();
        assert!(!may_wait(&mut outbox, commit()));
    }

    #[test]
    fn acknowledgement_passes_a_forwarded_write_that_is_partly_sent() {
        let frame = |body| Frame::Message(Message { term: 1, body });
        let mut outbox = Outbox::default();
        outbox.push(&frame(Body::Propose {
            proposals: vec![(EntryKind::Command, vec![0; 1 << 20].into())],
        }));
        assert!(outbox.take(&mut Vec::new()));

        let mut expected = Vec::new();
        put(&mut expected, &frame(Body::Appended { upto: 1 }));
        outbox.push(&frame(Body::Appended { upto: 1 }));
        let mut sent = Vec::new();
        assert!(outbox.take(&mut sent));
        assert!(sent.starts_with(&expected) && sent.len() < 2 * FRAGMENT_BYTES_MAX);
    }
}
