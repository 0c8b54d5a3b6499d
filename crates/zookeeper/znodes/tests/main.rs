//! Integration tests of the ZooKeeper state machine.

mod charsets;
mod missing_acls;
mod model;
mod reads;
mod sessions;
mod sizes;
mod snapshots;
mod speed;
mod support;
mod watches;
mod writes;
