//! ZooKeeper's wire formats: jute records, client requests and replies, election notifications,
//! quorum packets and transactions.
//!
//! Quorate serves ZooKeeper clients and joins ensembles with Java servers, so these formats match
//! ZooKeeper byte for byte (3.9.3, where versions differ). This crate encodes and decodes data for
//! clients, peers and the log. It does no I/O.
//!
//! | Format | Module | Decoded form |
//! |---|---|---|
//! | Fields and records | [`jute`] | numbers, strings, lists |
//! | Client requests, replies and watch events (both sides) | [`client`] | [`znodes`] requests and responses |
//! | Session ids and passwords | [`session`] | |
//! | Four-letter words | [`words`] | |
//! | Client and peer authentication | [`digest_md5`] | user name |
//! | Election port | [`election`] | [`zab::Notification`] |
//! | Quorum port | [`quorum`] | [`zab::Packet`] |
//! | Writes forwarded to the leader | [`request`] | [`znodes::ClientWriteRequest`] |
//! | Logged transactions | [`txn`] | [`znodes::Txn`] |
//! | Dynamic configuration | [`config`] | [`consensus::Configuration`] and addresses |
//!
//! Untrusted input is parsed once, here. Invalid input yields a [`Malformed`] with the offset and
//! the expected value. No input from a peer, a client or the disk causes a panic. Length and count
//! fields are never trusted for allocation: memory grows only with the bytes received.

#![forbid(unsafe_code)]

pub mod client;
pub mod config;
pub mod digest_md5;
pub mod election;
pub mod jute;
mod malformed;
pub mod opcode;
mod operation;
pub mod quorum;
pub mod request;
pub mod session;
pub mod snapshot_nodes;
pub mod txn;
pub mod words;

pub use malformed::Malformed;
