//! Tests that need the original servers or third-party clients.

pub mod clients;
pub mod etcdctl;
pub mod gateway;
pub mod gateway_framing;
pub mod go_quirks;
pub mod installers;
pub mod large_responses;
pub mod leases;
pub mod locks;
pub mod maintenance;
pub mod mixed;
pub mod mixed_access;
pub mod mixed_requests;
pub mod patroni;
pub mod permissions;
pub mod priority;
pub mod prometheus;
pub mod quorate_client;
pub mod replacement;
pub mod snapshots;
pub mod takeover;
pub mod tls;
pub mod unix_sockets;
pub mod versions;
pub mod watches;
pub mod websockets;
