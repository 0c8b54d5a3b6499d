//! Prepares a restored keyspace for a new cluster, with the same keys.

use crate::members::Members;
use crate::restore::COUNTER_MAX;
use crate::{CompactRequest, DowngradeState, Keyspace, KeyspaceError, Member, ValueStore};
use alloc::string::String;
use consensus::{Position, SmallSet};

impl<V: ValueStore> Keyspace<V> {
    /// Re-bootstraps the keyspace with new members, whose log continues after `position`. Keeps
    /// keys, revisions, leases and alarms. Replaces the membership and the cluster version, and
    /// ends any downgrade.
    pub fn rebootstrap(
        &mut self,
        position: Position,
        members: impl IntoIterator<Item = Member>,
        cluster_version: String,
    ) {
        self.applied = position;
        self.members = Members::from_parts(members, SmallSet::new());
        self.set_cluster_version(cluster_version);
        self.downgrade = DowngradeState::default();
    }

    /// Increases the revision by `amount` and compacts at the result. Otherwise, clients that saw
    /// revisions newer than the restored state would treat new ones as old. A resumed watch now
    /// learns that it missed events.
    ///
    /// # Errors
    ///
    /// Fails if the resulting revision is out of range.
    pub fn bump_revision(&mut self, amount: i64) -> Result<(), KeyspaceError> {
        let revision = self
            .revision
            .checked_add(amount)
            .filter(|revision| (self.revision..=COUNTER_MAX).contains(revision));
        self.revision = revision.ok_or(KeyspaceError::FutureRevision)?;
        match self.compact(CompactRequest { revision: self.revision, physical: false }) {
            // Already compacted at this revision.
            Err(KeyspaceError::Compacted) => Ok(()),
            result => result,
        }
    }
}
