//! Reports the results of transactions even if their calls have ended, for callers that must then
//! undo them.
//!
//! The replica forgets a write at the request timeout, but its entry can still commit much later,
//! when the quorum returns.

use crate::shared::handle::ResultSender;
use keyspace::{KeyspaceResponse, KeyspaceResult};
use replica::{RequestId, RequestToken};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

/// Maximum number of tracked writes. One that was sent and lost stays until it is the oldest.
const WRITES_MAX: usize = 1 << 14;

/// The tracked writes that may still be applied. Clones share their state.
#[derive(Clone, Default)]
pub(super) struct TrackedWrites(Arc<Mutex<State>>);

#[derive(Default)]
struct State {
    senders: BTreeMap<RequestToken, (Option<RequestId>, ResultSender)>,
    tokens: BTreeMap<RequestId, RequestToken>,
}

impl TrackedWrites {
    /// Tracks a request if it has a sender.
    pub(super) fn insert(&self, token: RequestToken, sender: Option<ResultSender>) {
        let Some(sender) = sender else { return };
        let mut state = self.state();
        if state.senders.len() == WRITES_MAX
            && let Some(&oldest) = state.senders.keys().next()
        {
            state.remove(oldest);
        }
        state.senders.insert(token, (None, sender));
    }

    /// Records the id that a request has in the log.
    pub(super) fn set_id(&self, token: RequestToken, id: RequestId) {
        let mut state = self.state();
        if let Some((known, _)) = state.senders.get_mut(&token) {
            *known = Some(id);
            state.tokens.insert(id, token);
        }
    }

    /// Forgets a write that cannot be applied.
    pub(super) fn remove(&self, token: RequestToken) {
        self.state().remove(token);
    }

    pub(super) fn on_applied(&self, id: RequestId, result: &KeyspaceResult) {
        let mut state = self.state();
        let Some(sender) = state.tokens.get(&id).copied().and_then(|token| state.remove(token))
        else {
            return;
        };
        let response = match result {
            Ok(KeyspaceResponse::Deferred(deferred)) => deferred.partial(),
            Ok(response) => response,
            Err(_) => return,
        };
        if let KeyspaceResponse::Txn(result) = response {
            let _ = sender.send(result.clone());
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("lock is not poisoned")
    }
}

impl State {
    fn remove(&mut self, token: RequestToken) -> Option<ResultSender> {
        let (id, sender) = self.senders.remove(&token)?;
        if let Some(id) = id {
            self.tokens.remove(&id);
        }
        Some(sender)
    }
}
