//! Zab-specific invariants.

mod epoch;
mod history;
mod java;
mod membership;
mod messages;
mod reconfig_rules;
pub(super) mod repair;
pub(super) mod sync;
