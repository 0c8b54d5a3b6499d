//! The fault harness. A scenario is a cluster, workloads, faults and checkers, and any of them
//! combine.
//!
//! ```text
//!   Spec ─▶ Cluster    etcd or ZooKeeper; Quorate, originals or both; network, disks, memory limit, TLS, backup
//!   Workload           writers that are pinned, impatient or behind a balancer; etcdctl; kazoo and Curator;
//!                      etcd's transactions, watchers and leases, and its locks and elections, which check their own histories
//!   Fault              of processes, disks, clocks, links, certificates and the archive
//!   Checker            acknowledged writes, hashes, files, the backup, certificates
//! ```
//!
//! [`Scenario`] runs them in rounds. A test with a plot of its own calls [`Cluster`] and the
//! checkers directly. Either way, the cluster's ledger records every write of a [`Writer`].
//!
//! [`Nodes`] and [`Registers`] are the cluster and the workload of `raft-node`'s key-value example.
//!
//! No member may have a lost, duplicate or invented write. The harness also checks real-time order,
//! locks, watches, service by a healthy majority, hashes, files and the backup. Clock steps and
//! hung disks use `LD_PRELOAD`, and so do not affect Go.

pub mod checkers;
mod client;
mod cluster;
pub mod damage;
pub mod executor;
mod fault;
mod history;
pub mod ledger;
pub mod process;
pub mod proxy;
pub mod report;
mod scenario;
pub mod workload;

pub use client::{Channels, Client, ROOT_PASSWORD};
pub use cluster::{
    ArchiveKind, Cluster, Disk, FileSystem, Network, NodeDisk, Nodes, Product, SAMPLE_TIMEOUTS,
    Spec,
};
pub use fault::{Cut, Fault, Injected};
pub use scenario::{Round, Scenario, Surge, Target};
pub use workload::registers::Registers;
pub use workload::writers::{Keys, Load, Route, Writer, Writers, Writes};

/// Defines the tests `NAME::etcd` and `NAME::zookeeper` for each function `NAME(Product)`.
macro_rules! for_both_products {
    ($($(#[$attribute:meta])* $name:ident),* $(,)?) => {$(
        mod $name {
            #[test]
            $(#[$attribute])*
            fn etcd() {
                super::$name($crate::harness::Product::Etcd);
            }

            #[test]
            $(#[$attribute])*
            fn zookeeper() {
                super::$name($crate::harness::Product::ZooKeeper);
            }
        }
    )*};
}

pub(crate) use for_both_products;
