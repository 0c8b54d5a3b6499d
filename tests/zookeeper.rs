//! Tests of ZooKeeper servers.

pub mod admin_tls;
pub mod audit;
pub mod auth_schemes;
pub mod command;
pub mod consistency;
pub mod diagnosis;
pub mod dump;
pub mod elections;
pub mod failover;
pub mod identity;
pub mod membership;
pub mod originals;
pub mod priority;
pub mod quotas;
pub mod reconfig;
pub mod reconnects;
pub mod repair;
pub mod restore;
pub mod scripts;
pub mod secure;
pub mod sessions;
pub mod slow_disk;
pub mod snapshots;
pub mod threads;
pub mod unleased;
pub mod watch;
