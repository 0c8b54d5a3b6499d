//! Applies a run's features to its trees.

use super::Zab;
use super::checked_tree::ZooKeeperStack;
use super::tree_history::SharedTreeHistory;
use crate::feature::Feature;
use crate::members::Members;
use crate::plan::Plan;
use crate::world::id;
use std::time::Duration;

/// Connects a newly restored tree to the model, and applies the run's settings.
pub(super) fn attach_tree(
    tree_history: &SharedTreeHistory,
    members: &mut Members<Zab<ZooKeeperStack>>,
    plan: &Plan<Zab<ZooKeeperStack>>,
    member: usize,
) {
    let Some(process) = &mut members[member].process else { return };
    let machine = process.replica.machine_mut();
    if machine.history.is_none() {
        machine.history = Some(tree_history.clone());
        *machine.tree_mut().settings_mut() = settings(member, plan);
    }
}

/// The settings of a server's tree and connections in this run.
pub(super) fn settings(member: usize, plan: &Plan<Zab<ZooKeeperStack>>) -> znodes::Settings {
    znodes::Settings {
        me: id(member),
        local_sessions: plan.uses(Feature::LocalSessions),
        upgrade_local_sessions: plan.uses(Feature::SessionUpgrades),
        // Frequent scans and slow deletions, so that clients write in between.
        container_check_interval: Duration::from_millis(if plan.uses(Feature::ExpiringNodes) {
            500
        } else {
            60_000
        }),
        containers_per_minute: 60,
        ..super::checked_tree::settings()
    }
}
