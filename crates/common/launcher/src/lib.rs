//! Configures and runs local members, for `quorate dev`, `quorate bench`, xtask and the tests.
//!
//! It depends on no other crate of ours, because every `cargo xtask` command first builds it.

#![forbid(unsafe_code)]

pub mod etcd;
mod ports;
mod process;
pub mod zookeeper;

pub use ports::{free_ports, wait_until_free};
pub use process::MemberProcess;
pub use rustix::process::Signal;
