//! Admin requests to take or restore a snapshot.

use super::ReplicaLoop;
use crate::engine::Event;
use crate::error::RestoreObstacle;
use crate::messages::{AdminRequest, MessageFromReplica, PreparedRestore};
use consensus::Role;
use tokio::sync::oneshot;
use zookeeper_storage::PublishedSnapshot;

/// Pending admin requests.
#[derive(Default)]
pub(super) struct AdminRequests {
    incoming: Vec<AdminRequest>,
    /// Requests waiting for the next snapshot. One that started earlier may lack recent writes.
    waiting: Vec<oneshot::Sender<PublishedSnapshot>>,
    /// The same for a repair.
    repair: Option<oneshot::Sender<PublishedSnapshot>>,
    /// Requests waiting for the snapshot in progress.
    in_progress: Vec<oneshot::Sender<PublishedSnapshot>>,
}

impl AdminRequests {
    pub(super) fn add(&mut self, requests: Vec<AdminRequest>) {
        self.incoming.extend(requests);
    }

    /// Replies to the requests for a durable snapshot, ignoring disconnected callers.
    pub(super) fn on_snapshot_saved(&mut self, durable: &PublishedSnapshot) {
        for reply in self.in_progress.drain(..) {
            let _ = reply.send(durable.clone());
        }
    }

    /// Cancels the snapshot requests after the data was replaced.
    pub(super) fn cancel_snapshots(&mut self) {
        self.waiting.clear();
        self.in_progress.clear();
    }
}

impl ReplicaLoop {
    /// Runs last in an iteration, after all other inputs to the replica.
    pub(super) fn on_admin_requests(&mut self) {
        for request in std::mem::take(&mut self.admin_requests.incoming) {
            match request {
                AdminRequest::Snapshot(reply) => self.admin_requests.waiting.push(reply),
                AdminRequest::RepairSnapshot(reply) => self.admin_requests.repair = Some(reply),
                AdminRequest::AcquireLeadership => {
                    self.send_to_protocol(MessageFromReplica::AcquireLeadership)
                }
                AdminRequest::Replace(replacement) => self.begin_restore(replacement),
            }
        }

        let is_requested =
            !self.admin_requests.waiting.is_empty() || self.admin_requests.repair.is_some();
        if !is_requested || self.core.replica.borrow().is_snapshotting() {
            return;
        }

        let is_serving = self.core.replica.borrow().serving();
        let mut waiting = std::mem::take(&mut self.admin_requests.waiting);
        // The callers of dropped requests get a "not serving" error.
        waiting.retain(|_| is_serving);
        // Any other server may be about to install a leader's snapshot, so the repair waits.
        if is_serving || self.core.status().role == Role::Leader {
            waiting.extend(self.admin_requests.repair.take());
        }

        if !waiting.is_empty() {
            self.admin_requests.in_progress = waiting;
            self.handle(Event::TakeSnapshot);
        }
    }

    /// Checks that the snapshot has the current tree's membership, and passes it to the protocol
    /// loop for the remaining checks.
    fn begin_restore(&self, restore: PreparedRestore) {
        let tree = self.core.tree();
        if tree.config_node() == restore.snapshot.tree.config_node() {
            self.send_to_protocol(MessageFromReplica::Restore {
                restore: Box::new(restore),
                membership_version: tree.configuration_version(),
            });
        } else {
            restore.reject(RestoreObstacle::Outdated);
        }
    }
}
