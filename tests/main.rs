//! Black-box tests of the binary.
//!
//! The `originals` modules need the servers and clients that `cargo xtask peers` fetches.

#![allow(unreachable_pub, missing_docs, reason = "modules of a single test binary")]

mod deployment;
mod etcd;
mod harness;
mod scenarios;
mod support;
mod tools;
mod zookeeper;
