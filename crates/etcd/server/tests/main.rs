//! Integration tests with in-process members on real sockets.

mod abandoned_writes;
mod api_responses;
mod auth_port;
mod client_port;
mod cluster;
mod data_repair;
mod discovery;
mod diverged;
#[path = "../examples/embedded.rs"]
mod embedded;
#[cfg(target_os = "linux")]
mod free_space;
mod guards;
mod lease_port;
mod limits;
mod lock_port;
mod long_range;
mod membership;
mod metrics;
mod overload;
mod peer_port;
mod pings;
mod pipelining;
mod probes;
mod range_stream;
mod recovery_flags;
mod rejected_peers;
mod reverted_disk;
mod revocation;
mod scrub;
mod standalone;
mod startup;
mod support;
mod versions;
mod wal_repair;
mod watch_port;
