//! Drops forwarded writes whose calls end while they wait in a send queue.

use bytes::Bytes;
use raft::{Body, Message};
use replica::CallHandle;
use std::collections::BTreeMap;

/// A message in a send queue.
#[derive(Debug)]
pub(crate) struct OutgoingMessage {
    pub(super) message: Message,
    /// The call of each write that the message forwards. Empty for writes that are returned to
    /// their member.
    calls: Vec<CallHandle>,
}

/// The calls of the writes that Raft forwards in one iteration. Raft does not copy a write, so its
/// address identifies it.
#[derive(Default)]
pub(crate) struct ForwardedCalls {
    /// Keeps each buffer, so that its address is not reused.
    by_address: BTreeMap<usize, (Bytes, CallHandle)>,
}

impl OutgoingMessage {
    /// Whether the message forwards writes of this member's clients.
    pub(super) fn has_calls(&self) -> bool {
        !self.calls.is_empty()
    }

    /// Removes the writes of ended calls. Returns `None` if no write remains: a Go leader panics on
    /// an empty proposal.
    pub(super) fn without_abandoned(mut self) -> Option<Message> {
        if let Body::Propose { proposals } = &mut self.message.body {
            let mut calls = self.calls.iter();
            proposals.retain(|_| !calls.next().is_some_and(CallHandle::has_ended));
            if proposals.is_empty() {
                return None;
            }
        }
        Some(self.message)
    }
}

impl From<Message> for OutgoingMessage {
    fn from(message: Message) -> OutgoingMessage {
        OutgoingMessage { message, calls: Vec::new() }
    }
}

impl ForwardedCalls {
    pub(crate) fn insert(&mut self, write: &Bytes, call: &CallHandle) {
        self.by_address.insert(write.as_ptr().addr(), (write.clone(), call.clone()));
    }

    pub(crate) fn attach_to(&mut self, message: Message) -> OutgoingMessage {
        let Body::Propose { proposals } = &message.body else { return message.into() };
        let calls = proposals
            .iter()
            .map(|(_, write)| self.by_address.remove(&write.as_ptr().addr()).map(|(_, call)| call));
        OutgoingMessage { calls: calls.collect::<Option<_>>().unwrap_or_default(), message }
    }

    pub(crate) fn clear(&mut self) {
        self.by_address.clear();
    }
}
