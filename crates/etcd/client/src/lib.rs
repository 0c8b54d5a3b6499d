//! The etcd client commands: `quorate get` and the like, `etcdctl` and `etcdutl`.

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

pub mod args;
pub mod client;
pub mod etcdctl;
pub mod recover;
pub mod restore;
pub mod snapshot;
