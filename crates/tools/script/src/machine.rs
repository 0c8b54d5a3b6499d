//! A minimal state machine for scripts.

use crate::members::ClusterMembership;
use crate::zab;
use bytes::Bytes;
use consensus::{Entry, EntryKind, Position};
use std::error::Error;

/// Counts applied entries and stores the latest command, which reads return.
#[derive(Clone, Default)]
pub(crate) struct StateMachine {
    /// The last entry applied.
    pub(crate) applied: Position,
    /// Total number of applied entries.
    pub(crate) count: usize,
    /// The latest command that is neither a no-op nor a read.
    pub(crate) newest: Option<Bytes>,
    pub(crate) members: ClusterMembership,
}

impl StateMachine {
    pub(crate) fn apply(&mut self, entry: &Entry) -> Result<(), Box<dyn Error>> {
        self.applied = entry.position;
        self.count += 1;
        if entry.kind == EntryKind::Configuration {
            return self.members.change(str::from_utf8(&entry.data)?);
        }
        if let Some(configuration) = zab::memberships::voters(&entry.data) {
            self.members = ClusterMembership::initial(&configuration);
        }
        let is_read = entry.data.starts_with(b"read ");
        if !entry.data.is_empty() && !is_read {
            self.newest = Some(entry.data.clone());
        }
        Ok(())
    }
}
