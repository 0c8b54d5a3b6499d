//! Clients that time out while their write is pending, and continue on another server.
//!
//! They send one write per connection and restart their xids, as kazoo does. So all their writes
//! have the same xid.

use super::checked_tree::ZooKeeperStack;
use super::session_clients::SessionOperation;
use super::session_safety::AbandonedWrite;
use super::{Zab, session_checks, session_clients, session_safety};
use crate::world::World;
use std::time::Duration;

/// Number of these clients in a run.
pub(super) const IMPATIENT_CLIENTS: usize = 2;

/// Gives up the connection, and opens the next one.
pub(super) fn on_timeout(world: &mut World<Zab<ZooKeeperStack>>, client: usize) {
    session_checks::read_frames(world, client);
    record_abandoned_write(world, client);
    session_clients::lose_connection(world, client);
    session_clients::connect_to(world, client, None);

    let timeout_max = Duration::from_millis([10, 60, 2_000][world.clients.rng.below(3) as usize]);
    let timeout = world.clients.rng.between(Duration::from_millis(2), timeout_max);
    session_clients::schedule_client(&mut world.time, client, timeout);
}

pub(super) fn on_connected(world: &mut World<Zab<ZooKeeperStack>>, client: usize) {
    if !world.workload.is_stopped {
        session_clients::send_all(world, client, &[SessionOperation::Create { ephemeral: true }]);
    }
}

fn record_abandoned_write(world: &mut World<Zab<ZooKeeperStack>>, client: usize) {
    let session_client = &world.clients.session_clients[client];
    let Some(connection) = session_client.connection.as_ref() else {
        return;
    };
    if session_client.pending.is_empty() {
        return;
    }
    // The leader cannot distinguish the observers of one master, as in Java.
    if world.plan.config.observer_config.masters {
        return;
    }

    let left_at = session_safety::serving_period(&world.clients, &world.members, connection.to.0);
    let write =
        AbandonedWrite { path: session_client.created_path.clone(), left_at, settled_at: None };
    world.clients.session_clients[client].abandoned_writes.push(write);
    world.clients.count_check("writes that timed out");
}
