//! Whole processes, seen from outside.
//!
//! What is in [`originals`] talks to the original servers and clients, too, which `cargo xtask peers` fetches.

#![allow(unreachable_pub, missing_docs, reason = "modules of one program")]

mod access;
mod browser;
mod certificate_expiry;
mod check;
mod command_line;
mod compatibility;
mod crowd;
mod data_directory;
mod deploy;
mod dev;
mod dev_page;
mod durability;
mod etcd_hosts;
mod etcd_threads;
mod failover;
mod incidents;
mod lab;
mod originals;
mod pages;
mod recovery;
mod restore;
mod support;
mod two_disks;
mod under_load;
mod units;
mod upgrade;
mod watches;
mod why;
mod zookeeper_command;
mod zookeeper_consistency;
mod zookeeper_dump;
mod zookeeper_failover;
mod zookeeper_lists;
mod zookeeper_reconfig;
mod zookeeper_restore;
mod zookeeper_secure;
mod zookeeper_sessions;
mod zookeeper_threads;
mod zookeeper_watch;
