//! Operator requests for this server's data: take a snapshot, or restore another tree.

use super::ReplicaLoop;
use crate::engine::Event;
use crate::messages::{AdminRequest, MessageFromReplica, PreparedRestore};
use tokio::sync::oneshot;
use zookeeper_storage::PublishedSnapshot;

/// Pending operator requests.
#[derive(Default)]
pub(super) struct AdminRequests {
    new: Vec<AdminRequest>,
    /// For the next snapshot: one that was begun before they asked may lack what they want to keep.
    waiting: Vec<oneshot::Sender<PublishedSnapshot>>,
    /// For the snapshot that is being taken.
    begun: Vec<oneshot::Sender<PublishedSnapshot>>,
}

impl AdminRequests {
    pub(super) fn add(&mut self, orders: Vec<AdminRequest>) {
        self.new.extend(orders);
    }

    /// The snapshot is durable. Who went away meanwhile is not missed.
    pub(super) fn done(&mut self, durable: &PublishedSnapshot) {
        for tell in self.begun.drain(..) {
            let _ = tell.send(durable.clone());
        }
    }

    /// The data was replaced: the snapshots that were asked for are not taken.
    pub(super) fn lost(&mut self) {
        self.waiting.clear();
        self.begun.clear();
    }
}

impl ReplicaLoop {
    /// Runs last in a turn, after all other inputs to the replica.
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
        // Otherwise the requests are dropped, and the operators get the error that this server is not serving.
        if self.core.replica.borrow().serving() {
            self.orders.begun = waiting;
            self.handle(Event::TakeSnapshot);
        }
    }

    /// Passes a snapshot on to the protocol, which checks the rest, if it has this tree's list of servers.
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
