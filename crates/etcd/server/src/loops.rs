//! The two event loops of a member: [`protocol`] drives Raft, and [`self::replica`] drives the state machine.

mod apply_observer;
pub(crate) mod codec;
pub(crate) mod messages;
mod pending;
pub(crate) mod protocol;
mod read_batching;
pub(crate) mod replica;
mod step_budget;
mod tracked_writes;
pub(crate) mod types;
pub(crate) mod watch_streams;
