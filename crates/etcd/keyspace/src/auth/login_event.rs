//! Login events for the server's token store.

use super::AuthStoreAndEvents;
use crate::{Keyspace, ValueStore};
use alloc::vec::Vec;
use bytes::Bytes;

/// A change to the set of valid tokens. Every member sees the same events, so a token is valid cluster-wide.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LoginEvent {
    /// A user authenticated.
    In {
        /// The user name.
        user: Bytes,
        /// The token prefix.
        token: Bytes,
    },
    /// A user was deleted or has a new password. The user's tokens are now invalid.
    Out {
        /// The user name.
        user: Bytes,
    },
    /// Auth was disabled, which invalidates all tokens.
    AllOut,
}

/// Login events that have not been taken yet.
#[derive(Debug, Default)]
pub(crate) struct LoginEventQueue {
    /// False until events are first taken.
    is_kept: bool,
    news: Vec<LoginEvent>,
}

impl LoginEventQueue {
    pub(super) fn note(&mut self, news: LoginEvent) {
        if self.is_kept {
            self.news.push(news);
        }
    }
}

impl AuthStoreAndEvents {
    /// Keeps recording events if the replaced state machine did.
    pub(crate) fn succeed(&mut self, before: &AuthStoreAndEvents) {
        self.account.is_kept = before.account.is_kept;
    }
}

impl<V: ValueStore> Keyspace<V> {
    /// Takes the login events since the last call. The first call enables recording, so the caller must keep draining the queue.
    pub fn take_login_news(&mut self) -> Vec<LoginEvent> {
        self.auth.account.is_kept = true;
        core::mem::take(&mut self.auth.account.news)
    }
}
