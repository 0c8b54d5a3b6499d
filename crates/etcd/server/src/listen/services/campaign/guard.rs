//! Deletes the key of a Lock or Campaign call that fails or is canceled. [`CandidateKey`] makes a late deletion safe.

use crate::listen::caller::CallerContext;
use crate::listen::limits::retry::Backoff;
use etcd_member::{Candidate, CandidateKey, Withdrawal};
use etcd_wire::error::KnownError;
use keyspace::Command;
use runtime::task::spawn;
use tokio::time::timeout;
use tonic::{Code, Status};

/// Withdraws a candidate when it is dropped.
pub(super) struct CandidateGuard(Option<Box<Cleanup>>);

struct Cleanup {
    ctx: CallerContext,
    key: CandidateKey,
    candidate: Candidate,
    /// Whether the cleanup starts at the end of the call. Otherwise, the call ended before the key was written.
    is_prompt: bool,
}

impl CandidateGuard {
    pub(super) fn new(ctx: &CallerContext, key: CandidateKey, candidate: Candidate) -> CandidateGuard {
        let cleanup = || Box::new(Cleanup { ctx: ctx.for_cleanup(), key, candidate, is_prompt: false });
        CandidateGuard(candidate.needs_withdrawal().then(cleanup))
    }

    /// Records that the call has received the guard.
    pub(super) fn attach_to_call(&mut self) {
        if let Some(cleanup) = &mut self.0 {
            cleanup.is_prompt = true;
        }
    }

    /// Disarms the guard, keeping the key.
    pub(super) fn keep(mut self) {
        self.0 = None;
    }

    /// Waits for the deletion, because a stopping member waits only for calls. It continues after a timeout or a cancellation.
    pub(super) async fn withdraw(mut self) {
        if let Some(cleanup) = self.0.take() {
            let _ = timeout(cleanup.ctx.config.request_timeout(), tokio::spawn(cleanup.run())).await;
        }
    }
}

impl Drop for CandidateGuard {
    fn drop(&mut self) {
        if let Some(cleanup) = self.0.take() {
            spawn(cleanup.run());
        }
    }
}

impl Cleanup {
    async fn run(self) {
        if self.ctx.transport.all_claim_lock_keys() {
            return self.delete(Withdrawal::IfUnclaimed).await;
        }
        let config = &self.ctx.config;
        for (condition, limit) in Withdrawal::without_claims(self.is_prompt, config.election_timeout, config.request_timeout()) {
            if timeout(limit, self.delete(condition)).await.is_ok() {
                return;
            }
        }
    }

    /// After a permanent error, the key remains until its lease expires.
    async fn delete(&self, condition: Withdrawal) {
        let command = Command::Txn(self.key.withdraw(self.candidate, condition));
        let mut backoff = Backoff::default();
        while self.ctx.submit(command.clone()).await.is_err_and(|status| is_transient(&status)) {
            backoff.wait().await;
        }
    }
}

fn is_transient(status: &Status) -> bool {
    match KnownError::from_text(status.message()) {
        Some(KnownError::Stopped) => false,
        Some(KnownError::AuthOldRevision) => true,
        _ => matches!(status.code(), Code::Unavailable | Code::DeadlineExceeded),
    }
}
