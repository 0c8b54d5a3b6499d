//! Checks the permissions of a long call again after each change of users or roles.
//!
//! The replica publishes such a change before any later write (`etcd_member::SharedState`). So a
//! call that checks between reading a value and sending it never sends one that was written after
//! its access was revoked.
//!
//! | Change | Watches | Keep-alives, `Observe`, waiting locks, streamed ranges, snapshots |
//! |---|---|---|
//! | A needed permission or role is revoked | The affected watches are canceled with *permission denied* | Fail with *permission denied* |
//! | The user is deleted or gets a new password; authentication is enabled | The stream ends with Unavailable, so that the client authenticates again | Fail |
//! | The token expires; another user changes | Continue. A new watch needs a valid token | Continue |

use super::caller::CallerContext;
use super::context::{keyspace_error_status, known_error};
use etcd_wire::error::KnownError;
use futures_util::stream::{self, BoxStream, StreamExt};
use keyspace::{AccessRules, Query};
use std::pin::pin;
use std::sync::Arc;
use tokio::sync::watch;
use tonic::Status;

/// The access of one call. It outlasts the call's token, but not the user's password or
/// permissions.
pub(crate) struct OngoingAccess {
    ctx: CallerContext,
    rules: watch::Receiver<Arc<AccessRules>>,
}

impl OngoingAccess {
    pub(super) fn new(ctx: &CallerContext) -> OngoingAccess {
        let mut rules = ctx.authenticator.rules();
        // The call may have been authorized under earlier rules.
        rules.mark_changed();
        OngoingAccess { ctx: ctx.for_long_call(), rules }
    }

    /// Whether the rules have changed since the last call.
    pub(super) fn take_change(&mut self) -> bool {
        let has_changed = self.rules.has_changed().unwrap_or(false);
        if has_changed {
            self.rules.mark_unchanged();
        }
        has_changed
    }

    /// Yields an item after the rules have changed.
    pub(super) fn changes(&self) -> BoxStream<'static, ()> {
        stream::unfold(self.rules.clone(), async |mut rules: watch::Receiver<_>| {
            rules.changed().await.ok().map(|()| ((), rules))
        })
        .boxed()
    }

    /// Checks that the caller may run `query` now.
    pub(super) fn check(&self, query: &Query) -> Result<(), Status> {
        match self.ctx.identify_locally().map_err(|_| known_error(KnownError::InvalidAuthToken))? {
            None => Ok(()),
            Some(caller) if caller.is_anonymous() => Err(known_error(KnownError::UserEmpty)),
            Some(caller) => {
                let rules = self.rules.borrow().clone();
                rules.authorize(&caller.user, query).map_err(keyspace_error_status)
            }
        }
    }

    /// Like [`Self::check`], for a call that always passes the same query.
    pub(super) fn check_after_change(&mut self, query: &Query) -> Result<(), Status> {
        if self.take_change() { self.check(query) } else { Ok(()) }
    }

    /// Runs `work`, but fails as soon as the caller may no longer run `query`.
    pub(super) async fn while_permitted<T>(
        &mut self,
        query: &Query,
        work: impl Future<Output = T>,
    ) -> Result<T, Status> {
        let mut work = pin!(work);
        loop {
            tokio::select! {
                result = &mut work => return self.check_after_change(query).map(|()| result),
                Ok(()) = self.rules.changed() => self.check(query)?,
            }
        }
    }
}
