//! Tests of the keyspace's client-visible behavior and replicated state.

mod auth;
mod auth_random;
mod check;
mod clocks;
mod compaction;
mod hashes;
mod kit;
mod leases;
mod members;
mod model;
mod parts;
mod random;
mod ranges;
mod rows;
mod snapshots;
mod txns;
mod unread;
mod views;
mod watch_rules;
mod watches;
mod writes;
