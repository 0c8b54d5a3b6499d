//! Checks for sessions whose connections outlive a leader.

use super::Zab;
use super::checked_tree::ZooKeeperStack;
use crate::invariant::Invariant;
use crate::world::World;
use consensus::Position;
use znodes::{Event, NodeEventKind};
use zookeeper_member::ConnectionId;

/// A server, its incarnation, and how often that process has started or stopped serving.
pub(super) type ServingPeriod = (usize, u64, u64);

/// A create that was still in transit or pending when its client moved to another connection.
#[derive(Debug)]
pub(super) struct AbandonedWrite {
    pub(super) path: String,
    pub(super) left_at: ServingPeriod,
    /// The zxid of the first reply that makes the outcome final: to a write or a sync, or any reply from the same server.
    pub(super) settled_at: Option<i64>,
}

impl World<Zab<ZooKeeperStack>> {
    /// Records that `member` has started serving. In a new epoch, all session timeouts have just restarted.
    pub(super) fn record_serving(&mut self, member: usize) {
        let epoch = self.process(member).replica.status().epoch;
        if epoch > self.clients.latest_epoch {
            self.clients.latest_epoch = epoch;
            for (port, other) in self.clients.ports.iter_mut().zip(self.members.iter()) {
                port.superseded_at.get_or_insert(other.clock.read(self.time.now()));
            }
        }
        let superseded_at = (epoch < self.clients.latest_epoch).then(|| self.members[member].clock.read(self.time.now()));
        self.port(member).superseded_at = superseded_at;
    }

    /// Checks output to a client, which then trusts its locks for two thirds of the session timeout. A later leader may release
    /// them one timeout after it began. Uses only the sender's clock, so the check holds under clock faults.
    pub(super) fn check_lease(&mut self, member: usize, id: ConnectionId) {
        if self.plan.config.java_server == Some(member) {
            return self.check_java_output(member, id);
        }
        let (port, node) = (&self.clients.ports[member], &self.members[member]);
        let (Some(superseded_at), Some(&(client, _))) = (port.superseded_at, port.clients.get(&id)) else { return };
        let Some((session, timeout)) = self.clients.session_clients[client].open_session((member, node.incarnation, id)) else {
            return;
        };
        // Other sessions hold no locks.
        if !self.is_global_session(session) {
            return;
        }
        *self.clients.check_counts.get_or_default("replies under a replaced leader") += 1;
        let elapsed = node.clock.read(self.time.now()).since(superseded_at);
        if elapsed > timeout / 3 {
            let detail = format!(
                "m{} sent to session {session:x} (timeout {timeout:?}) {elapsed:?} after its leader was replaced",
                member + 1
            );
            self.violate(Invariant::OneLockHolder, detail);
        }
    }

    /// A snapshot skips transactions and their watch events, so no connection may be held through it.
    pub(super) fn check_hold_ended(&mut self, member: usize) {
        let connections = &self.port(member).connections;
        if connections.is_holding() && connections.is_iteration_finished() {
            self.violate(Invariant::WatchesPrecedeReplies, format!("m{} holds its connections through a snapshot", member + 1));
        }
    }

    pub(super) fn serving_period(&self, member: usize) -> ServingPeriod {
        (member, self.members[member].incarnation, self.clients.ports[member].serving_changes)
    }

    /// Handles a reply to a client. It follows all writes that the client has left on that server.
    pub(super) fn settle_writes_at_same_server(&mut self, client: usize, zxid: i64) {
        let Some(connection) = &self.clients.session_clients[client].connection else { return };
        let period = self.serving_period(connection.to.0);
        for write in self.clients.session_clients[client].abandoned_writes.iter_mut().filter(|write| write.left_at == period) {
            write.settled_at.get_or_insert(zxid);
        }
    }

    /// Checks that no abandoned write was applied after its client had learned the outcome.
    pub(super) fn check_abandoned_writes(&mut self, position: Position, events: &[Event]) {
        let zxid = position.zxid() as i64;
        for event in events {
            let Event::Node { kind: NodeEventKind::Created, path, .. } = event else { continue };
            let mut writes = self.clients.session_clients.iter().flat_map(|client| &client.abandoned_writes);
            if let Some(next) =
                writes.find(|write| *write.path == **path).and_then(|write| write.settled_at).filter(|&next| next < zxid)
            {
                self.violate(
                    Invariant::FifoClientOrder,
                    format!("{path} was created at 0x{zxid:x}, after a later request of its session completed at 0x{next:x}"),
                );
            }
        }
    }
}
