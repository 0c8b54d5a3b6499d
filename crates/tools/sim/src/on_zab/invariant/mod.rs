//! Zab's own invariants.

mod epoch;
mod history;
mod lists;
mod messages;
