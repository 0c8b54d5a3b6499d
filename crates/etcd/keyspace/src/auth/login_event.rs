//! Login events for the server's token store.

use super::AuthStoreAndEvents;
use crate::{Keyspace, ValueStore};
use alloc::vec::Vec;
use bytes::Bytes;

/// A change of the logins. It is the same on every member, so that a token is good at all of them.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LoginEvent {
    /// A user has logged in.
    In {
        /// Who.
        user: Bytes,
        /// What his token begins with.
        token: Bytes,
    },
    /// A user was deleted or has a new password. The user's tokens are now invalid.
    Out {
        /// Who.
        user: Bytes,
    },
    /// Rights are not judged any more: no token is good any more.
    AllOut,
}

/// The login events since the caller last took them.
#[derive(Debug, Default)]
pub(crate) struct LoginEventQueue {
    /// Whether events are recorded. False until the caller asks for them for the first time.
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
    /// Goes on with the account of the machine that this one replaces.
    pub(crate) fn succeed(&mut self, before: &AuthStoreAndEvents) {
        self.account.is_kept = before.account.is_kept;
    }
}

impl<V: ValueStore> Keyspace<V> {
    /// What happened to log-ins since this was last called. From the first call on an account is kept, so it is to be called again and again.
    pub fn take_login_news(&mut self) -> Vec<LoginEvent> {
        self.auth.account.is_kept = true;
        core::mem::take(&mut self.auth.account.news)
    }
}
