//! Sends a follower's batches of renewals to the leader, and confirms them with a local read
//! ([`etcd_member::RenewedBatch`]).
//!
//! That read waits for this member's state machine, and a lagging member must not cost its clients
//! their leases. If the read is late, the leader is therefore asked to confirm the batch itself,
//! and the first result counts.

use crate::peer::lease::{self, BatchError, BatchReply, ConfirmedBy};
use crate::peer::{Peer, Transport};
use crate::shared::handle::{Operation, ReplicaHandle, RequestOutcome};
use consensus::{NodeId, Position};
use futures_util::future::{FutureExt, maybe_done};
use keyspace::{KeyspaceResponse, Query};
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Minimum time to wait for the local read after the leader's reply.
const READ_GRACE_MIN: Duration = Duration::from_millis(5);
/// Time for which the leader confirms all batches after a local read was late, unless that read
/// still finishes first.
const LEADER_CONFIRMS_PERIOD: Duration = Duration::from_secs(5);

/// Renews batches at another member.
#[derive(Debug)]
pub(super) struct RemoteRenewer {
    handle: ReplicaHandle,
    transport: Arc<Transport>,
    leader_confirms_until: Mutex<Instant>,
}

impl RemoteRenewer {
    pub(super) fn new(handle: ReplicaHandle, transport: Arc<Transport>) -> RemoteRenewer {
        RemoteRenewer { handle, transport, leader_confirms_until: Mutex::new(Instant::now()) }
    }

    /// Renews `ids` at `leader`, and returns their confirmed TTLs.
    pub(super) async fn renew(&self, leader: NodeId, ids: &[i64]) -> Result<Vec<i64>, BatchError> {
        let leader = self.transport.peer(leader).ok_or(BatchError::Failed)?;
        let started = Instant::now();
        let cannot_apply = self.transport.shared.own_condition().is_suspended;
        if cannot_apply || started < *self.leader_confirms_until() {
            return self.renew_confirmed(&leader, ids).await;
        }

        // The first poll queues the read, which then runs beside the request.
        let mut read = pin!(maybe_done(self.read_granted_ttls(ids)));
        read.as_mut().now_or_never();
        let batch =
            match lease::renew_batch(&self.transport.shared, &leader, ids, ConfirmedBy::Follower)
                .await?
            {
                BatchReply::Unconfirmed(batch) => batch,
                BatchReply::Confirmed(ttls) => {
                    self.suspend_local_reads();
                    return Ok(ttls);
                }
            };

        let confirmed_here = async {
            read.as_mut().await;
            let (position, granted_ttls) = read.as_mut().take_output().flatten()?;
            Some(batch.confirm(position, &granted_ttls))
        };
        let confirmed_by_leader = async {
            sleep((started.elapsed() / 2).max(READ_GRACE_MIN)).await;
            self.suspend_local_reads();
            Box::pin(self.renew_confirmed(&leader, ids)).await
        };
        tokio::select! {
            biased;
            Some(ttls) = confirmed_here => {
                *self.leader_confirms_until() = started;
                Ok(ttls)
            }
            result = confirmed_by_leader => result,
        }
    }

    /// Lets the leader confirm the next batches.
    fn suspend_local_reads(&self) {
        *self.leader_confirms_until() = Instant::now() + LEADER_CONFIRMS_PERIOD;
    }

    async fn renew_confirmed(&self, leader: &Peer, ids: &[i64]) -> Result<Vec<i64>, BatchError> {
        match lease::renew_batch(&self.transport.shared, leader, ids, ConfirmedBy::Leader).await? {
            BatchReply::Confirmed(ttls) => Ok(ttls),
            BatchReply::Unconfirmed(_) => Err(BatchError::Failed),
        }
    }

    async fn read_granted_ttls(&self, ids: &[i64]) -> Option<(Position, Vec<Option<i64>>)> {
        match self.handle.outcome(Operation::Read(Query::LeaseTtls(ids.to_vec()))).await {
            Ok(RequestOutcome::Read(position, Ok(KeyspaceResponse::LeaseTtls(ttls)))) => {
                Some((position, ttls))
            }
            _ => None,
        }
    }

    fn leader_confirms_until(&self) -> MutexGuard<'_, Instant> {
        self.leader_confirms_until.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
