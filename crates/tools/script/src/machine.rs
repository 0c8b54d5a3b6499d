//! A state machine that remembers what it was given.

use crate::members::ClusterMembership;
use crate::zab;
use bytes::Bytes;
use consensus::{Entry, EntryKind, Position};
use std::error::Error;

/// Counts the entries applied and keeps the newest command, which is what a read returns.
#[derive(Clone, Default)]
pub(crate) struct Machine {
    /// The last entry applied.
    pub(crate) applied: Position,
    /// How many entries were applied, from the log's beginning.
    pub(crate) count: usize,
    /// The newest command that said something.
    pub(crate) newest: Option<Bytes>,
    /// Who is a member.
    pub(crate) members: ClusterMembership,
}

impl Machine {
    /// Applies one entry.
    pub(crate) fn apply(&mut self, entry: &Entry) -> Result<(), Box<dyn Error>> {
        self.applied = entry.position;
        self.count += 1;
        if entry.kind == EntryKind::Configuration {
            return self.members.change(str::from_utf8(&entry.data)?);
        }
        if let Some(configuration) = zab::memberships::voters(&entry.data) {
            self.members = ClusterMembership::founders(&configuration);
        }
        let reads = entry.data.starts_with(b"read ");
        if !entry.data.is_empty() && !reads {
            self.newest = Some(entry.data.clone());
        }
        Ok(())
    }
}
