//! Clusters of both products under faults, on the [harness](crate::harness).

pub mod backup;
pub mod backup_recover;
pub mod combined;
pub mod corruption;
pub mod dead_host;
pub mod diagnosis;
pub mod durability;
pub mod elections;
pub mod faults;
pub mod full_disks;
pub mod incidents;
pub mod late_lock_calls;
pub mod node;
pub mod other_builds;
pub mod sites;
pub mod sources;
