//! Deletes the key of a Lock or Campaign call that ends while it waits.
//!
//! A retry at a Go member writes no claim that would stop the deletion ([`CandidateKey`]). So the deletion is never sent later than Go
//! etcd's: it goes to one leader, within the request timeout. If it fails, the key remains until its lease ends.

use crate::listen::caller::CallerContext;
use crate::listen::limits::retry::wait_for_capacity;
use etcd_member::{Candidate, CandidateKey};
use keyspace::Command;
use runtime::task::spawn;
use tokio::time::timeout;

/// Withdraws a candidate when it is dropped.
pub(super) struct CandidateGuard(Option<Box<Withdrawal>>);

struct Withdrawal {
    ctx: CallerContext,
    command: Command,
}

impl CandidateGuard {
    pub(super) fn new(ctx: &CallerContext, key: &CandidateKey, candidate: Candidate) -> CandidateGuard {
        CandidateGuard(Some(Box::new(Withdrawal { ctx: ctx.for_cleanup(), command: Command::Txn(key.withdraw(candidate)) })))
    }

    /// Disarms the guard, keeping the key.
    pub(super) fn keep(mut self) {
        self.0 = None;
    }

    /// Waits for the deletion, because a stopping member waits only for calls. It continues after a cancellation.
    pub(super) async fn withdraw(mut self) {
        if let Some(withdrawal) = self.0.take() {
            let _ = tokio::spawn(withdrawal.run()).await;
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

impl Withdrawal {
    async fn run(self) {
        let _ = timeout(self.ctx.config.request_timeout(), self.send_to_one_leader()).await;
    }

    /// Ends with the leadership, or the replica would submit a lost deletion to the next leader.
    async fn send_to_one_leader(&self) {
        let mut leadership = self.ctx.status.leadership();
        let Ok(term) = leadership.wait_for(|state| state.leader.is_some()).await.map(|state| state.term) else { return };

        tokio::select! {
            _ = wait_for_capacity(|| self.ctx.submit(self.command.clone())) => {}
            _ = leadership.wait_for(|state| state.term != term || state.leader.is_none()) => {}
        }
    }
}
