//! Admin requests to take or restore a snapshot.

use super::ReplicaLoop;
use crate::engine::Event;
use crate::messages::{AdminRequest, MessageFromReplica, PreparedRestore};
use tokio::sync::oneshot;
use zookeeper_storage::PublishedSnapshot;

/// Pending admin requests.
#[derive(Default)]
pub(super) struct AdminRequests {
    new: Vec<AdminRequest>,
    /// Requests waiting for the next snapshot. One that started earlier may lack recent writes.
    waiting: Vec<oneshot::Sender<PublishedSnapshot>>,
    /// Requests waiting for the snapshot in progress.
    begun: Vec<oneshot::Sender<PublishedSnapshot>>,
}

impl AdminRequests {
    pub(super) fn add(&mut self, orders: Vec<AdminRequest>) {
        self.new.extend(orders);
    }

    /// Replies to the requests for a durable snapshot, ignoring disconnected callers.
    pub(super) fn done(&mut self, durable: &PublishedSnapshot) {
        for tell in self.begun.drain(..) {
            let _ = tell.send(durable.clone());
        }
    }

    /// Cancels the snapshot requests after the data was replaced.
    pub(super) fn lost(&mut self) {
        self.waiting.clear();
        self.begun.clear();
    }
}

impl ReplicaLoop {
    /// Runs last in an iteration, after all other inputs to the replica.
    pub(super) fn on_admin_requests(&mut self) {
        for order in std::mem::take(&mut self.orders.new) {
            match order {
                AdminRequest::Snapshot(tell) => self.orders.waiting.push(tell),
                AdminRequest::Lead => self.tell_protocol(MessageFromReplica::Lead),
                AdminRequest::Replace(replacement) => self.begin_restore(replacement),
            }
        }
        if self.orders.waiting.is_empty() || self.core.replica.borrow().takes_snapshot() {
            return;
        }
        let waiting = std::mem::take(&mut self.orders.waiting);
        // Otherwise the requests are dropped, and the callers get a "not serving" error.
        if self.core.replica.borrow().serving() {
            self.orders.begun = waiting;
            self.handle(Event::TakeSnapshot);
        }
    }

    /// Checks that the snapshot has the current tree's membership, and passes it to the protocol loop for the remaining checks.
    fn begin_restore(&self, restore: PreparedRestore) {
        let tree = self.core.tree();
        if tree.config_node() == restore.snapshot.tree.config_node() {
            self.tell_protocol(MessageFromReplica::Restore {
                restore: Box::new(restore),
                list_version: tree.configuration_version(),
            });
        } else {
            restore.refuse(PreparedRestore::outdated());
        }
    }
}
