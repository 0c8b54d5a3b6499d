//! A single server whose peers are played by the test, and ensembles on the scripts' driver.
#![allow(unreachable_pub, reason = "shared by the modules of one test binary")]

mod durable;
pub mod single;

use bytes::Bytes;
use consensus::{Consensus as _, Entry, EntryKind, NodeId, Output, Position};
use std::time::Duration;
use zab::{Decision, Message};

pub use durable::Durable;

pub type Cluster = script::Cluster<script::Zab>;
pub type Out = Output<Message, Decision>;

pub fn id(id: u64) -> NodeId {
    NodeId(id)
}

pub fn at(epoch: u64, index: u64) -> Position {
    Position::new(epoch, index)
}

pub fn millis(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

pub fn entry(epoch: u64, index: u64, data: &str) -> Entry {
    Entry {
        position: at(epoch, index),
        kind: EntryKind::Command,
        data: Bytes::copy_from_slice(data.as_bytes()),
    }
}

/// Starts an ensemble with the arguments of a script's `cluster` command.
pub fn ensemble(arguments: &str) -> Cluster {
    Cluster::of(arguments, |_| {})
}

/// Runs until all running servers serve, and returns their leader.
#[track_caller]
pub fn run_until_all_serve(cluster: &mut Cluster, timeout: Duration) -> u64 {
    let all_serve = |cluster: &Cluster| cluster.running().all(|it| cluster.core(it).serving());
    assert!(cluster.run_until(timeout, all_serve), "not all servers serve after {timeout:?}");
    cluster.leader().expect("a leader serves")
}
