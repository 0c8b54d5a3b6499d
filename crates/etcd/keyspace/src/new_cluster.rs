//! Prepares a restored keyspace for a new cluster, with the same keys.

use crate::members::Members;
use crate::restore::MAX_COUNT;
use crate::{CompactRequest, DowngradeState, Keyspace, KeyspaceError, Member, ValueStore};
use consensus::{Position, SmallSet};

impl<V: ValueStore> Keyspace<V> {
    /// Re-bootstraps the keyspace with new members, whose log continues after `position`. Keeps keys, revisions, leases and
    /// alarms. Resets the membership, cluster version and downgrade state.
    pub fn refound(&mut self, beginning: Position, members: impl IntoIterator<Item = Member>) {
        self.applied = beginning;
        self.members = Members::from_parts(members, SmallSet::new());
        self.cluster_version = None;
        self.downgrade = DowngradeState::default();
    }

    /// Increases the revision by `amount` and compacts at the result. Otherwise, clients that saw revisions newer than the
    /// restored state would treat new ones as old. A resumed watch now learns that it missed events.
    ///
    /// # Errors
    ///
    /// Fails if the resulting revision is out of range.
    pub fn skip_revisions(&mut self, by: i64) -> Result<(), KeyspaceError> {
        let revision = self.revision.checked_add(by).filter(|revision| (self.revision..=MAX_COUNT).contains(revision));
        self.revision = revision.ok_or(KeyspaceError::FutureRevision)?;
        match self.compact(CompactRequest { revision: self.revision, physical: false }) {
            // Already compacted at this revision.
            Err(KeyspaceError::Compacted) => Ok(()),
            done => done,
        }
    }
}
