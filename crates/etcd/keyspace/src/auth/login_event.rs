//! Login events for the server's token store.

use super::AuthStoreAndEvents;
use crate::{Keyspace, ValueStore};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::Position;

/// A change to the set of valid tokens. Every member sees the same events, so a token is valid
/// cluster-wide.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LoginEvent {
    /// A user authenticated.
    TokenIssued {
        /// The user name.
        user: Bytes,
        /// The token prefix.
        token: Bytes,
    },
    /// A user was deleted or has a new password. The user's tokens are now invalid.
    TokensRevoked {
        /// The user name.
        user: Bytes,
    },
    /// Auth was disabled, which invalidates all tokens.
    AllTokensRevoked,
}

/// Login events that have not been taken yet.
#[derive(Debug, Default)]
pub(crate) struct LoginEventQueue {
    /// False until events are first taken.
    is_recording: bool,
    /// See [`Keyspace::ignore_logins_through`].
    replayed: Position,
    pending: Vec<LoginEvent>,
}

impl LoginEventQueue {
    pub(super) fn record_login(&mut self, position: Position, event: LoginEvent) {
        if position > self.replayed {
            self.record(event);
        }
    }

    pub(super) fn record(&mut self, event: LoginEvent) {
        if self.is_recording {
            self.pending.push(event);
        }
    }
}

impl AuthStoreAndEvents {
    /// Keeps recording events if the replaced state machine did.
    pub(crate) fn inherit_from(&mut self, previous: &AuthStoreAndEvents) {
        self.events.is_recording = previous.events.is_recording;
        self.events.replayed = previous.events.replayed;
    }
}

impl<V: ValueStore> Keyspace<V> {
    /// Reports no logins of the entries that an earlier process has logged. Their tokens may have
    /// expired since.
    pub fn ignore_logins_through(&mut self, position: Position) {
        self.auth.events.replayed = position;
    }

    /// Takes the login events since the last call. The first call enables recording, so the caller
    /// must keep draining the queue.
    pub fn take_login_events(&mut self) -> Vec<LoginEvent> {
        self.auth.events.is_recording = true;
        core::mem::take(&mut self.auth.events.pending)
    }
}
