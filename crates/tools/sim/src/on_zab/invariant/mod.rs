//! Zab-specific invariants.

mod epoch;
mod history;
mod membership;
mod messages;
mod reconfig_rules;
