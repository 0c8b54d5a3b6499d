//! Prepares a restored keyspace for a new cluster, with the same keys.

use crate::members::Members;
use crate::restore::MAX_COUNT;
use crate::{CompactRequest, DowngradeState, Keyspace, KeyspaceError, Member, ValueStore};
use consensus::{Position, SmallSet};

impl<V: ValueStore> Keyspace<V> {
    /// Makes this the beginning of a cluster of these members, whose log goes on after `beginning`. What clients have written stays: keys,
    /// revisions and leases, and the alarms. What the old members agreed on about themselves goes.
    pub fn refound(&mut self, beginning: Position, members: impl IntoIterator<Item = Member>) {
        self.applied = beginning;
        self.members = Members::from_parts(members, SmallSet::new());
        self.cluster_version = None;
        self.downgrade = DowngradeState::default();
    }

    /// Raises the newest revision by `by`, and compacts at it. Otherwise clients that have seen later revisions would wait for revisions that they
    /// consider old. Now a watch that resumes from there learns that it has missed events.
    ///
    /// # Errors
    ///
    /// There are no revisions that far.
    pub fn skip_revisions(&mut self, by: i64) -> Result<(), KeyspaceError> {
        let revision = self.revision.checked_add(by).filter(|revision| (self.revision..=MAX_COUNT).contains(revision));
        self.revision = revision.ok_or(KeyspaceError::FutureRevision)?;
        match self.compact(CompactRequest { revision: self.revision, physical: false }) {
            // Everything up to here was compacted before.
            Err(KeyspaceError::Compacted) => Ok(()),
            done => done,
        }
    }
}
