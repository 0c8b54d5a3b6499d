//! Routes lease renewals and time-to-live queries to the leader, the only member that can serve them.
//!
//! ```text
//!   client ──▶ LeaseService ──▶ LeaseQueryForwarder ──▶ on the leader:  linearizable read ──▶ the keyspace's lease timers
//!                                                  └──▶ on a follower:  POST /leases, /leases/internal (peer/lease)
//!   peer ────▶ peer_port/lease ────▶ LeaseQueryForwarder::query_local
//! ```
//!
//! These requests bypass the log, except for one entry when a checkpointed lease is renewed; see [`Renewal::Renewed`].

use crate::peer::Transport;
use crate::peer::lease::{self, LeaderReply, LeaseQuery};
use crate::shared::handle::{NoAnswer, Operation, ReplicaHandle, RequestOutcome};
use crate::shared::status::{Leadership, StatusBoard};
use consensus::{NodeId, Position};
use keyspace::{Answer, AnswerOrError, Command, KeyspaceError, LeaseCheckpoint, Query, Renewal};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep, timeout_at};

/// Delay between retries, as in etcd.
const AGAIN: Duration = Duration::from_millis(50);
/// Retry delay for an expired lease. Revocation can take seconds, and the retries must not hold up other requests.
const AGAIN_EXPIRED: Duration = Duration::from_millis(250);
/// Maximum number of in-flight requests to the leader, each on its own connection. Thousands of clients may renew through one
/// member over a high-latency link.
const FORWARDED_MAX: usize = 64;

/// Sends lease queries to the leader.
#[derive(Clone, Debug)]
pub(crate) struct LeaseQueryForwarder {
    handle: ReplicaHandle,
    board: StatusBoard,
    transport: Arc<Transport>,
    patience: Duration,
    forwarding: Arc<Semaphore>,
}

/// An error from serving a lease query locally.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LocalLeaseQueryError {
    NotLeader,
    /// The replica rejected the request or has stopped.
    NoAnswer(NoAnswer),
}

/// An error from a lease query, after all retries.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum LeaseQueryError {
    NoLeader,
    /// The leader did not respond in time.
    TimedOut,
    /// This member is stopping.
    Stopped,
}

impl LeaseQueryForwarder {
    pub(crate) fn new(
        handle: ReplicaHandle,
        board: StatusBoard,
        transport: Arc<Transport>,
        patience: Duration,
    ) -> LeaseQueryForwarder {
        LeaseQueryForwarder { handle, board, transport, patience, forwarding: Arc::new(Semaphore::new(FORWARDED_MAX)) }
    }

    /// Queries the leader, retrying until the timeout. Switches to a new leader immediately.
    pub(crate) async fn ask(&self, question: LeaseQuery) -> Result<LeaderReply, LeaseQueryError> {
        let deadline = Instant::now() + self.patience;
        let mut leadership = self.board.leadership();
        loop {
            let Ok(known) = timeout_at(deadline, leadership.wait_for(|known| known.leader.is_some())).await else {
                return Err(LeaseQueryError::NoLeader);
            };
            let Ok(Some(leader)) = known.map(|known| known.leader) else { return Err(LeaseQueryError::Stopped) };
            let answered = tokio::select! {
                answered = timeout_at(deadline, self.ask_member(leader, question)) => answered.map_err(|_| LeaseQueryError::TimedOut)?,
                _ = led_by_another(&mut leadership, leader) => continue,
            };
            match answered {
                // As in etcd, a late renewal gets its response only after the lease is revoked.
                Ok(LeaderReply::Expired) => sleep(AGAIN_EXPIRED).await,
                Ok(word) => return Ok(word),
                Err(LocalLeaseQueryError::NoAnswer(NoAnswer::Stopped)) => return Err(LeaseQueryError::Stopped),
                Err(_) => sleep(AGAIN).await,
            }
            if Instant::now() >= deadline {
                return Err(LeaseQueryError::TimedOut);
            }
        }
    }

    /// Serves the query locally. Fails unless this member is the leader.
    pub(crate) async fn ask_here(&self, question: LeaseQuery) -> Result<LeaderReply, LocalLeaseQueryError> {
        match question {
            LeaseQuery::Renew { id } => self.renew(id).await,
            LeaseQuery::Look { id, keys } => self.look(id, keys).await,
        }
    }

    async fn ask_member(&self, leader: NodeId, question: LeaseQuery) -> Result<LeaderReply, LocalLeaseQueryError> {
        if leader == self.me() {
            return self.ask_here(question).await;
        }
        let peer = self.transport.peer(leader).ok_or(LocalLeaseQueryError::NotLeader)?;
        let _turn = self.forwarding.acquire().await.expect("the semaphore is never closed");
        for url in peer.urls.all() {
            if let Some(word) = lease::ask(&self.transport.shared, leader, &url, question).await {
                return Ok(word);
            }
        }
        Err(LocalLeaseQueryError::NotLeader)
    }

    async fn renew(&self, id: i64) -> Result<LeaderReply, LocalLeaseQueryError> {
        let (position, renewal) = match self.read(Query::LeaseRenew { id }).await? {
            (_, Err(KeyspaceError::LeaseNotFound)) => return Ok(LeaderReply::NoLease),
            (position, Ok(Answer::LeaseRenewal(renewal))) => (position, renewal),
            _ => return Err(LocalLeaseQueryError::NotLeader),
        };
        match renewal {
            Renewal::Renewed { ttl, checkpointed: false } => Ok(LeaderReply::Renewed(ttl)),
            Renewal::Renewed { ttl, checkpointed: true } => {
                let clear = Command::LeaseCheckpoint(vec![LeaseCheckpoint { id, remaining_ttl: 0 }]);
                // If the entry was applied in another term, the new leader may already have started its timer without this
                // renewal.
                match self.handle.outcome(Operation::Write(clear)).await.map_err(LocalLeaseQueryError::NoAnswer)? {
                    RequestOutcome::Applied(applied, _) if applied.epoch == position.epoch => Ok(LeaderReply::Renewed(ttl)),
                    RequestOutcome::Refused(refusal) => Err(LocalLeaseQueryError::NoAnswer(NoAnswer::Refused(refusal))),
                    _ => Err(LocalLeaseQueryError::NotLeader),
                }
            }
            Renewal::Expired => Ok(LeaderReply::Expired),
            Renewal::NotLeader => Err(LocalLeaseQueryError::NotLeader),
        }
    }

    async fn look(&self, id: i64, keys: bool) -> Result<LeaderReply, LocalLeaseQueryError> {
        match self.read(Query::Lease { id, keys }).await?.1 {
            Ok(Answer::Lease { lease: None, .. }) => Ok(LeaderReply::NoLease),
            Ok(Answer::Lease { lease: Some(lease), .. }) if lease.left.is_some() => Ok(LeaderReply::Lease(lease)),
            _ => Err(LocalLeaseQueryError::NotLeader),
        }
    }

    /// Reads the local state machine after confirming leadership.
    async fn read(&self, query: Query) -> Result<(Position, AnswerOrError), LocalLeaseQueryError> {
        if self.board.status().leader != Some(self.me()) {
            return Err(LocalLeaseQueryError::NotLeader);
        }
        match self.handle.outcome(Operation::Read(query)).await.map_err(LocalLeaseQueryError::NoAnswer)? {
            RequestOutcome::Read(position, response) => Ok((position, response)),
            RequestOutcome::Refused(refusal) => Err(LocalLeaseQueryError::NoAnswer(NoAnswer::Refused(refusal))),
            _ => Err(LocalLeaseQueryError::NotLeader),
        }
    }

    fn me(&self) -> NodeId {
        self.transport.shared.identity.me
    }
}

/// Returns when another member becomes the leader, or when there is no leader.
async fn led_by_another(leadership: &mut watch::Receiver<Leadership>, leader: NodeId) {
    let _ = leadership.wait_for(|known| known.leader != Some(leader)).await;
}
