//! Deletes the key of a Lock or Campaign call that ends without the lock.
//!
//! Among Quorate members, a late deletion is harmless ([`CandidateKey`]), so it is repeated until
//! it is applied. A retry at a Go member writes no claim that would stop it. So beside Go members,
//! the deletion is never sent later than Go etcd's: only for a waiting call, to one leader, and
//! within the request timeout.

use super::range_when_admitted;
use crate::listen::caller::CallerContext;
use crate::listen::limits::retry::wait_for_capacity;
use crate::shared::handle::NoResponse;
use etcd_member::{Candidate, CandidateKey, ClusterKind};
use etcd_wire::error::KnownError;
use keyspace::{Command, KeyspaceResponse, OpResult, TxnResult};
use runtime::task::spawn;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

/// Delay between the attempts of a deletion.
const RETRY_DELAY: Duration = Duration::from_millis(500);

/// Withdraws a waiting candidate when it is dropped.
pub(super) struct CandidateGuard(Option<Box<Withdrawal>>);

/// When it is dropped, awaits the result of a write, and withdraws the candidate that this write
/// has left.
pub(super) struct WriteGuard(Option<Box<AbandonedWrite>>);

struct Withdrawal {
    ctx: CallerContext,
    command: Command,
}

struct AbandonedWrite {
    ctx: CallerContext,
    key: CandidateKey,
    claimed: Option<Candidate>,
    results: mpsc::UnboundedReceiver<TxnResult>,
}

impl CandidateGuard {
    pub(super) fn new(
        ctx: &CallerContext,
        key: &CandidateKey,
        candidate: Candidate,
    ) -> CandidateGuard {
        CandidateGuard(Some(Box::new(Withdrawal::new(ctx.for_cleanup(), key, candidate))))
    }

    /// Disarms the guard, keeping the key.
    pub(super) fn keep(mut self) {
        self.0 = None;
    }

    /// Waits for the deletion, because a stopping member waits only for calls. It continues after a
    /// cancellation or a timeout.
    pub(super) async fn withdraw(mut self) {
        if let Some(withdrawal) = self.0.take() {
            let _ =
                timeout(withdrawal.ctx.config.request_timeout(), tokio::spawn(withdrawal.run()))
                    .await;
        }
    }

    /// Starts a deletion that Go etcd would not send.
    pub(super) fn withdraw_among_quorate(mut self) {
        if let Some(withdrawal) = self.0.take() {
            spawn(withdrawal.repeat_among_quorate());
        }
    }
}

impl Drop for CandidateGuard {
    fn drop(&mut self) {
        if let Some(withdrawal) = self.0.take() {
            spawn(withdrawal.run());
        }
    }
}

impl WriteGuard {
    /// Also returns the context for the write. See [`CandidateKey::on_abandoned`] for `claimed`.
    pub(super) fn new(
        ctx: &CallerContext,
        key: &CandidateKey,
        claimed: Option<Candidate>,
    ) -> (WriteGuard, CallerContext) {
        let (result_tx, results) = mpsc::unbounded_channel();
        let write = AbandonedWrite { ctx: ctx.for_cleanup(), key: key.clone(), claimed, results };
        (WriteGuard(Some(Box::new(write))), ctx.tracked(result_tx))
    }

    /// Disarms the guard, because the call has the result.
    pub(super) fn keep(mut self) {
        self.0 = None;
    }
}

impl Drop for WriteGuard {
    fn drop(&mut self) {
        if let Some(write) =
            self.0.take().filter(|write| write.ctx.status.cluster_kind() != ClusterKind::Mixed)
        {
            spawn(write.run());
        }
    }
}

impl AbandonedWrite {
    async fn run(mut self) {
        let Some(result) = self.results.recv().await else { return };
        let mut result = if matches!(result.responses[..], [OpResult::Txn(_)]) {
            result.unwrapped()
        } else {
            result
        };

        // A successful claim finds at least its own key, unless the read was deferred or skipped.
        if self.claimed.is_some()
            && let [_, OpResult::Range(oldest)] = &mut result.responses[..]
            && oldest.kvs.is_empty()
        {
            let request = self.key.oldest_at(result.revision);
            let Ok(read) = range_when_admitted(&self.ctx, request).await else { return };
            *oldest = read;
        }

        if let Some(candidate) = self.key.on_abandoned(self.claimed, &result) {
            Withdrawal::new(self.ctx, &self.key, candidate).repeat_among_quorate().await;
        }
    }
}

impl Withdrawal {
    fn new(ctx: CallerContext, key: &CandidateKey, candidate: Candidate) -> Withdrawal {
        Withdrawal { ctx, command: Command::Txn(key.withdraw(candidate)) }
    }

    async fn run(self) {
        if timeout(self.ctx.config.request_timeout(), self.send_to_one_leader()).await != Ok(true) {
            self.repeat_among_quorate().await;
        }
    }

    /// Ends with the leadership, or the replica would submit a lost deletion to the next leader.
    /// Returns whether the result is final.
    async fn send_to_one_leader(&self) -> bool {
        let mut leadership = self.ctx.status.leadership();
        let Ok(term) =
            leadership.wait_for(|state| state.leader.is_some()).await.map(|state| state.term)
        else {
            return true;
        };

        tokio::select! {
            result = wait_for_capacity(|| self.ctx.submit(self.command.clone())) => is_final(&result),
            _ = leadership.wait_for(|state| state.term != term || state.leader.is_none()) => false,
        }
    }

    async fn repeat_among_quorate(self) {
        while self.ctx.status.cluster_kind() != ClusterKind::Mixed {
            // Catch up first, because a Go member may have been added meanwhile.
            let caught_up = self.ctx.handle.wait_read_index().await;
            if caught_up == Err(NoResponse::Stopped) {
                return;
            }

            let is_safe =
                caught_up.is_ok() && self.ctx.status.cluster_kind() == ClusterKind::OnlyQuorate;
            if is_safe && is_final(&self.ctx.submit(self.command.clone()).await) {
                return;
            }
            sleep(RETRY_DELAY).await;
        }
    }
}

/// Whether another attempt would have the same result.
fn is_final(result: &Result<KeyspaceResponse, Status>) -> bool {
    let Err(status) = result else { return true };
    let is_transient = matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded);
    !is_transient && KnownError::from_text(status.message()) != Some(KnownError::AuthOldRevision)
}
