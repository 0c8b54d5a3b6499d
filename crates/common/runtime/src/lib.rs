//! Runtime support for a member: clocks, disk threads, the journal queue, slow-startup logging,
//! panic detection, the server's threads, process metrics, disk space, peer sockets, and
//! simulated network partitions.
//!
//! The feature `servers` adds what only the etcd and ZooKeeper servers need, such as the status
//! page, the scrub and DNS SRV lookups.

pub mod busy;
pub mod clock;
pub mod contacts;
pub mod cuts;
pub mod descriptors;
pub mod disk_thread;
pub mod host_probe;
#[cfg(feature = "servers")]
pub mod http_client;
#[cfg(feature = "servers")]
pub mod integrity;
pub mod journal_queue;
#[cfg(feature = "servers")]
pub mod lockouts;
#[cfg(feature = "servers")]
pub mod management;
pub mod memory_limit;
pub mod open_files;
pub mod outdated_peer;
#[cfg(feature = "servers")]
pub mod own_pod;
#[cfg(feature = "servers")]
pub mod page;
pub mod panic_watch;
pub mod peer_socket;
pub mod peers_file;
#[cfg(feature = "servers")]
pub mod process_usage;
pub mod protocol_queues;
pub mod replica_queue;
#[cfg(feature = "servers")]
pub mod scrub;
pub mod send_progress;
pub mod serial_cell;
pub mod shutdown;
pub mod space;
#[cfg(feature = "servers")]
pub mod srv;
#[cfg(feature = "servers")]
pub mod status_client;
pub mod task;
pub mod threads;
pub mod timer;
#[cfg(feature = "servers")]
pub mod unresolved;
#[cfg(feature = "servers")]
pub mod web;
#[cfg(feature = "servers")]
pub mod withdrawal;
