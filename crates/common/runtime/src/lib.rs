//! Code shared by the servers of both products: a clock, the disk's threads and the journal, log messages about slow work, tasks
//! that must not panic, threads for clients and for the second loop, process resource usage, the page that shows a cluster, and
//! links that can be cut for it.

#![forbid(unsafe_code)]

pub mod busy;
pub mod clock;
pub mod cuts;
pub mod disk_thread;
pub mod journal_queue;
pub mod leader_probe;
pub mod page;
pub mod panic_watch;
pub mod process_usage;
pub mod protocol_queues;
pub mod runtime_thread;
pub mod second_loop;
pub mod status_client;
pub mod task;
pub mod threads;
pub mod timer;
pub mod web;
