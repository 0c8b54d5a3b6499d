//! Raft-specific invariants.

mod append;
mod change_rules;
mod election;
pub(super) mod granted_lease;
mod lease;
mod lost_entries;
mod members;
mod progress;
mod read;
mod snapshot;
