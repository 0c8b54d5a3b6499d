//! A complete Raft member for your own state machine.
//!
//! Implement [`StateMachine`], and start a [`Node`] in each process. `crates/raft-node/README.md` is the
//! manual.
//!
//! ```no_run
//! # async fn elect() -> Result<(), raft_node::NodeError> {
//! use raft_node::{Node, Options, parse_peers};
//!
//! let peers = parse_peers("1=127.0.0.1:7001,2=127.0.0.1:7002,3=127.0.0.1:7003")?;
//! let node = Node::start(Options::new(1, "data/1", peers), ()).await?;
//! let mut watch = node.leadership();
//! while let Some(leadership) = watch.next().await {
//!     println!("fencing token: {:?}", leadership.token);
//! }
//! # Ok(()) }
//! ```
//!
//! A member runs on its own threads, so its futures work on any executor. [`tokio`] is re-exported
//! for programs that have none.
//!
//! # Source layout
//!
//! The crate only performs I/O. The rules are in `raft`, `replica` and `identity`.
//!
//! ```text
//!   node ──▶ calls ──▶ replica_loop ◀──▶ protocol_loop ◀──▶ peer: links, handshakes, snapshot transfers
//!     └─▶ admin ─┘       machine              └──▶ disk: WAL, snapshots, metadata
//! ```
//!
//! `startup` opens or creates the data directory, and `supervisor` starts and stops the threads.
//! `offline` and `recovery` change the directory of a stopped member.

#![forbid(unsafe_code)]
#![warn(missing_docs)]

// The unit tests share the cluster of the integration tests.
#[cfg(test)]
extern crate self as raft_node;

mod admin;
mod calls;
mod codec;
mod disk;
mod error;
mod frame;
mod links;
mod machine;
mod node;
mod offline;
mod options;
mod peer;
mod protocol_loop;
mod recorder;
mod recovery;
mod replica_loop;
mod responses;
mod restore;
mod shared;
mod startup;
mod state_machine;
mod status;
mod supervisor;
#[cfg(test)]
mod tests;
mod ticks;
mod until_stopped;

pub use error::{Cause, Error, NodeError};
pub use node::Node;
pub use offline::{change_address, recover, restore};
#[cfg(feature = "tls")]
pub use options::Tls;
pub use options::{Options, parse_peers};
pub use state_machine::{ApplyError, Snapshot, StateMachine};
pub use status::{Leadership, LeadershipWatch, Member, Progress, Status};
/// Tokio 1, with the features `rt`, `macros`, `net`, `io-util`, `signal`, `sync` and `time`.
pub use tokio;

#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct Manual;
