//! Runtime support shared by the etcd and ZooKeeper servers: clocks, disk threads, the journal queue, slow-startup logging, panic
//! detection, client and event loop threads, process metrics, disk space, the status page, peer sockets, DNS SRV lookups, and
//! simulated network partitions.

pub mod busy;
pub mod clock;
pub mod contacts;
pub mod cuts;
pub mod descriptors;
pub mod disk_thread;
pub mod host_probe;
#[cfg(feature = "http")]
pub mod http_client;
pub mod integrity;
pub mod journal_queue;
pub mod management;
pub mod memory_limit;
pub mod own_pod;
#[cfg(feature = "http")]
pub mod page;
pub mod panic_watch;
pub mod peer_socket;
pub mod process_usage;
pub mod protocol_queues;
pub mod replica_queue;
pub mod runtime_thread;
pub mod scrub;
pub mod second_loop;
pub mod shutdown;
pub mod space;
pub mod srv;
#[cfg(feature = "http")]
pub mod status_client;
pub mod task;
pub mod threads;
pub mod timer;
#[cfg(feature = "http")]
pub mod web;
pub mod withdrawal;
