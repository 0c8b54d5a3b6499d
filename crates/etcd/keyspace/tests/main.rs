//! Tests of the keyspace's client-visible behavior and replicated state.

mod auth;
mod auth_random;
mod check;
mod clocks;
mod compaction;
mod cost;
mod counting_store;
mod gaps;
mod hashes;
mod incremental;
mod index_only;
mod kit;
mod leases;
mod members;
mod model;
mod random;
mod ranges;
mod releases;
mod rows;
mod snapshots;
mod txns;
mod views;
mod watch_costs;
mod watch_rules;
mod watches;
mod writes;
