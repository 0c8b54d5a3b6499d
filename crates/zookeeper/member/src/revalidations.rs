//! Matches the leader's responses to this server's REVALIDATE requests, which carry only a session
//! id.
//!
//! A client that reconnects quickly can have several in flight. Only the last response may open its
//! connection. Otherwise the client could leave a write behind a REVALIDATE that is still in
//! transit, and that takes the session back from its next server.

use alloc::collections::VecDeque;
use consensus::SessionMessage;

/// The session ids of the requests to the current leader that have no response, oldest first.
#[derive(Default)]
pub(crate) struct PendingRevalidations(VecDeque<i64>);

impl PendingRevalidations {
    pub(crate) fn on_request(&mut self, note: &SessionMessage) {
        if let SessionMessage::Revalidate { session, .. } = *note {
            self.0.push_back(session);
        }
    }

    /// The leader responds in order, so earlier requests were lost. The regular
    /// [confirmations](crate::lease) thus keep a lost request from blocking its session.
    pub(crate) fn on_response(&mut self, session: i64) {
        if let Some(index) = self.0.iter().position(|&pending| pending == session) {
            self.0.drain(..=index);
        }
    }

    pub(crate) fn contains(&self, session: i64) -> bool {
        self.0.contains(&session)
    }

    pub(crate) fn clear(&mut self) {
        self.0.clear();
    }
}
