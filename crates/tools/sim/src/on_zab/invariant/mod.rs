//! Zab-specific invariants.

mod epoch;
mod history;
mod lists;
mod messages;
