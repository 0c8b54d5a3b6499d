//! Checks for sessions whose connections outlive a leader.

use super::checked_tree::ZooKeeperStack;
use super::session_clients::SessionClientsAndPorts;
use super::{Zab, java_server, session_kinds};
use crate::members::Members;
use crate::world::World;
use checker::{Invariant, SharedChecker, ZabRules};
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
    /// The zxid of the first reply that makes the outcome final: to a write or a sync, or any reply
    /// from the same server.
    pub(super) settled_at: Option<i64>,
}

/// Records that `member` has started serving. In a new epoch, all session timeouts have just
/// restarted.
pub(super) fn record_serving(world: &mut World<Zab<ZooKeeperStack>>, member: usize) {
    let epoch = world.process(member).replica.status().epoch;
    if epoch > world.clients.latest_epoch {
        world.clients.latest_epoch = epoch;
        for (port, other) in world.clients.ports.iter_mut().zip(world.members.iter()) {
            port.superseded_at.get_or_insert(other.clock.read(world.time.now()));
        }
    }
    let superseded_at = (epoch < world.clients.latest_epoch)
        .then(|| world.members[member].clock.read(world.time.now()));
    world.port(member).superseded_at = superseded_at;
}

/// Checks output to a client, which then trusts its locks for two thirds of the session timeout. A
/// later leader may release them one timeout after it began. Uses only the sender's clock, so the
/// check holds under clock faults.
pub(super) fn check_lease(world: &mut World<Zab<ZooKeeperStack>>, member: usize, id: ConnectionId) {
    if world.plan.config.java_server == Some(member) {
        return java_server::check_java_output(world, member, id);
    }
    let port = &world.clients.ports[member];
    let node = &world.members[member];
    let (Some(superseded_at), Some(&(client, _))) = (port.superseded_at, port.clients.get(&id))
    else {
        return;
    };
    let Some((session, timeout)) =
        world.clients.session_clients[client].open_session((member, node.incarnation, id))
    else {
        return;
    };
    // Other sessions hold no locks.
    if !session_kinds::is_global_session(&world.clients.tree_history, session) {
        return;
    }
    *world.clients.check_counts.get_or_default("replies under a replaced leader") += 1;
    let elapsed = node.clock.read(world.time.now()).since(superseded_at);
    if elapsed > timeout / 3 {
        let detail = format!(
            "m{} sent to session {session:x} (timeout {timeout:?}) {elapsed:?} after its leader \
             was replaced",
            member + 1
        );
        world.violate(Invariant::OneLockHolder, detail);
    }
}

/// A snapshot skips transactions and their watch events, so no connection may be held through it.
pub(super) fn check_hold_ended(world: &mut World<Zab<ZooKeeperStack>>, member: usize) {
    let connections = &world.port(member).connections;
    if connections.is_holding() && connections.is_iteration_finished() {
        world.violate(
            Invariant::WatchesPrecedeReplies,
            format!("m{} holds its connections through a snapshot", member + 1),
        );
    }
}

pub(super) fn serving_period(
    clients: &SessionClientsAndPorts,
    members: &Members<Zab<ZooKeeperStack>>,
    member: usize,
) -> ServingPeriod {
    (member, members[member].incarnation, clients.ports[member].serving_changes)
}

/// Handles a reply to a client. It follows all writes that the client has left on that server.
pub(super) fn settle_writes_at_same_server(
    clients: &mut SessionClientsAndPorts,
    members: &Members<Zab<ZooKeeperStack>>,
    client: usize,
    zxid: i64,
) {
    let Some(connection) = &clients.session_clients[client].connection else { return };
    let period = serving_period(clients, members, connection.to.0);
    for write in clients.session_clients[client]
        .abandoned_writes
        .iter_mut()
        .filter(|write| write.left_at == period)
    {
        write.settled_at.get_or_insert(zxid);
    }
}

/// Checks that no abandoned write was applied after its client had learned the outcome.
pub(super) fn check_abandoned_writes(
    clients: &SessionClientsAndPorts,
    checker: &SharedChecker<ZabRules>,
    position: Position,
    events: &[Event],
) {
    let zxid = position.zxid() as i64;
    for event in events {
        let Event::Node { kind: NodeEventKind::Created, path, .. } = event else { continue };
        let mut writes = clients.session_clients.iter().flat_map(|client| &client.abandoned_writes);
        if let Some(next) = writes
            .find(|write| *write.path == **path)
            .and_then(|write| write.settled_at)
            .filter(|&next| next < zxid)
        {
            checker.violate(
                Invariant::FifoClientOrder,
                format!(
                    "{path} was created at 0x{zxid:x}, after a later request of its session \
                     completed at 0x{next:x}"
                ),
            );
        }
    }
}
