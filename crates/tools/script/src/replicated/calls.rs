//! The calls that clients have made to one process.

use bytes::Bytes;
use replica::{CallHandle, RequestToken};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// All calls since the process started. A call's token is its index.
#[derive(Clone, Default)]
pub(crate) struct Calls(Vec<Call>);

#[derive(Clone)]
pub(crate) struct Call {
    pub(crate) kind: CallKind,
    pub(crate) state: CallState,
    /// The flag behind the write's [`CallHandle`]. All forks of a cluster share it.
    has_ended: Option<Arc<AtomicBool>>,
}

#[derive(Clone)]
pub(crate) enum CallKind {
    Write(Bytes),
    /// A linearizable read, with the number of entries that were committed when it arrived.
    Read {
        committed: u64,
    },
    /// The sync after which a ZooKeeper server submits its lost writes again.
    Hold,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CallState {
    Pending,
    Succeeded,
    /// Rejected or canceled.
    Failed,
}

impl Calls {
    /// Begins a call that cannot be canceled.
    pub(crate) fn begin(&mut self, kind: CallKind) -> RequestToken {
        self.0.push(Call { kind, state: CallState::Pending, has_ended: None });
        RequestToken(self.0.len() as u64 - 1)
    }

    pub(crate) fn begin_cancelable(&mut self, write: Bytes) -> (RequestToken, CallHandle) {
        let has_ended = Arc::<AtomicBool>::default();
        self.0.push(Call {
            kind: CallKind::Write(write),
            state: CallState::Pending,
            has_ended: Some(has_ended.clone()),
        });
        (RequestToken(self.0.len() as u64 - 1), has_ended.into())
    }

    /// Ends a call, and returns it unless it had ended before.
    pub(crate) fn end(&mut self, token: RequestToken, state: CallState) -> Option<Call> {
        let call =
            self.0.get_mut(token.0 as usize).filter(|call| call.state == CallState::Pending)?;
        call.state = state;
        call.update_flag();
        Some(call.clone())
    }

    pub(crate) fn state(&self, token: RequestToken) -> CallState {
        self.0[token.0 as usize].state
    }

    pub(crate) fn pending(&self) -> impl Iterator<Item = (RequestToken, &Call)> {
        (0..).map(RequestToken).zip(&self.0).filter(|(_, call)| call.state == CallState::Pending)
    }

    pub(crate) fn pending_writes(&self) -> impl Iterator<Item = RequestToken> {
        self.pending()
            .filter(|(_, call)| matches!(call.kind, CallKind::Write(_)))
            .map(|(token, _)| token)
    }

    /// Undoes the changes that other forks have made to the shared flags.
    pub(crate) fn restore_flags(&self) {
        self.0.iter().for_each(Call::update_flag);
    }
}

impl Call {
    pub(crate) fn is_cancelable(&self) -> bool {
        self.has_ended.is_some()
    }

    fn update_flag(&self) {
        if let Some(has_ended) = &self.has_ended {
            has_ended.store(self.state != CallState::Pending, Ordering::Release);
        }
    }
}
