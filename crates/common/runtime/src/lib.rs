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
pub mod http_client;
pub mod integrity;
pub mod journal_queue;
pub mod management;
pub mod memory_limit;
pub mod own_pod;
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
pub mod status_client;
pub mod task;
pub mod threads;
pub mod timer;
pub mod web;
pub mod withdrawal;
