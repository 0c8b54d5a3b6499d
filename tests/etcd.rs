//! Tests of etcd members.

pub mod connection_limit;
pub mod data_directory;
pub mod dump;
pub mod failover;
pub mod file_permissions;
pub mod hosts;
pub mod identity;
pub mod originals;
pub mod priority;
pub mod recovery;
pub mod request_logs;
pub mod restore;
pub mod secrets;
pub mod tcp_gateway;
pub mod threads;
pub mod under_load;
pub mod verdict;
pub mod wal_dir;
pub mod watches;
