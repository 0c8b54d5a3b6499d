//! The optional product features that a seed's clients and servers use.

use crate::options::{SimOptions, SimTarget};
use consensus::Rng;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Feature {
    /// etcd: users, roles and permissions.
    Auth,
    /// etcd: NOSPACE and CORRUPT alarms.
    Alarms,
    /// etcd: members validate membership changes, and promote new voters automatically. Without
    /// this, changes are riskier.
    MembershipChecks,
    /// ZooKeeper: restrictive ACLs.
    Acls,
    /// ZooKeeper: persistent and recursive watches.
    PersistentWatches,
    /// ZooKeeper: TTL and container nodes.
    ExpiringNodes,
    /// ZooKeeper: `localSessionsEnabled`.
    LocalSessions,
    /// ZooKeeper: `localSessionsUpgradingEnabled`.
    SessionUpgrades,
    /// ZooKeeper: `readonlymode.enabled`.
    ReadOnlyMode,
    /// Both: disks of limited size, and the decisions that depend on their free space.
    DiskSizes,
}

impl Feature {
    /// Each feature with its target, and the percentage of seeds that enable it.
    const ALL: [(Feature, SimTarget, u64); 11] = [
        (Feature::Auth, SimTarget::Etcd, 50),
        (Feature::Alarms, SimTarget::Etcd, 50),
        (Feature::MembershipChecks, SimTarget::Etcd, 75),
        (Feature::Acls, SimTarget::ZooKeeper, 50),
        (Feature::PersistentWatches, SimTarget::ZooKeeper, 75),
        (Feature::ExpiringNodes, SimTarget::ZooKeeper, 75),
        (Feature::LocalSessions, SimTarget::ZooKeeper, 33),
        (Feature::SessionUpgrades, SimTarget::ZooKeeper, 66),
        (Feature::ReadOnlyMode, SimTarget::ZooKeeper, 50),
        (Feature::DiskSizes, SimTarget::Etcd, 25),
        (Feature::DiskSizes, SimTarget::ZooKeeper, 25),
    ];

    /// Draws a run's features. The recovery scenario has none, because it measures the default
    /// settings.
    pub(crate) fn select(options: &SimOptions) -> Vec<Feature> {
        let mut rng = Rng::new(options.seed ^ 0x6665_6174);
        let candidates = Feature::ALL
            .into_iter()
            .filter(|&(_, target, _)| target == options.protocol && !options.measures_recovery());
        candidates
            .filter(|&(.., percent)| rng.below(100) < percent)
            .map(|(feature, ..)| feature)
            .collect()
    }
}
