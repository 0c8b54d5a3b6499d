//! etcd's wire formats: requests, responses, peer messages and log entries. There is no network IO
//! here.
//!
//! Quorate serves etcd clients and joins clusters with etcd servers, so the encodings match etcd's
//! byte for byte (3.5.16 where versions differ). Messages from 3.6 and 3.7 are also decoded. Other
//! crates use this crate for all bytes exchanged with clients, peers and the log.
//!
//! | format | module | decoded as |
//! |---|---|---|
//! | gRPC messages and services | [`pb`] (generated from `proto/`), `grpc` | generated types |
//! | KV requests and responses | [`kv`] | [`keyspace`] requests and responses |
//! | errors | [`error`] | 62 messages and their gRPC codes |
//! | JSON over HTTP | [`json`], [`health`] | members, versions, health |
//! | gRPC messages as JSON | [`transcode`] | the equivalent protobuf |
//! | peer messages | [`peer`] | [`raft::Message`] |
//! | log entries | [`codec`], [`conf_change`] | [`keyspace::Command`] |
//! | cluster flags | [`url`], [`bootstrap`] | ids and the initial log |
//! | Go etcd's backend file | [`backend`], [`buckets`] | data file rows and their checksum |
//! | Go etcd's WAL and v2 store | [`wal`], [`v2_store`] | entries and members |
//! | request and lease ids | [`request_id`] | |
//!
//! Untrusted input is parsed once, here, and invalid input yields a [`Malformed`] with the reason.
//! Input from a peer or client never causes a panic. Length prefixes are not trusted for
//! allocation: memory grows only with the bytes received.
//!
//! The services in `proto/` require the `grpc` feature.
//!
//! Ids, bootstrap entries and log entries match Go etcd's, as rafthttp and raftpb do, so mixed
//! clusters work. `/version` reports the matching etcd release, and `quorate --version` Quorate's
//! own.

#![forbid(unsafe_code)]

pub mod backend;
pub mod bootstrap;
pub mod buckets;
pub mod codec;
pub mod conf_change;
pub mod error;
#[cfg(feature = "grpc")]
pub mod grpc;
pub mod health;
pub mod json;
pub mod kv;
mod malformed;
mod membership;
pub mod pb;
pub mod peer;
pub mod request_id;
pub mod transcode;
pub mod url;
mod v2;
pub mod v2_store;
pub mod version;
pub mod wal;
pub mod watch;

pub use malformed::Malformed;
