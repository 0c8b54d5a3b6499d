//! Logs the nodes that have lost their ACL. The tree digest does not cover ACLs, so nothing else
//! reveals them.

use crate::engine::Tree;
use tracing::warn;

/// Maximum number of paths logged for one tree.
const PATHS_MAX: usize = 1_000;

/// Checks each loaded or installed tree once.
#[derive(Debug, Default)]
pub(crate) struct MissingAclReporter {
    /// The number of snapshots that had been installed at the last check.
    checked_installs: Option<u64>,
}

impl MissingAclReporter {
    /// Call this only while serving, because replay supplies most missing ACLs.
    pub(crate) fn check(&mut self, tree: &Tree, installs: u64) {
        if self.checked_installs.replace(installs) == Some(installs) {
            return;
        }

        let mut paths = tree.nodes_without_acl();
        for path in paths.by_ref().take(PATHS_MAX) {
            warn!(
                "node {path} has no ACL, and denies all access. Unless a client has set \
                 world:anyone without permissions, the ACL was missing from a Java snapshot: set \
                 it again as the superuser"
            );
        }

        let remaining = paths.count();
        if remaining > 0 {
            warn!(
                "{remaining} more nodes have no ACL: list them with `quorate zk snapshot save FILE`"
            );
        }
    }
}
