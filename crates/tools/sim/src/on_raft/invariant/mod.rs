//! Raft-specific invariants.

mod append;
mod election;
mod lease;
mod members;
mod progress;
mod read;
mod snapshot;
