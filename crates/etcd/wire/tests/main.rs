//! Tests of etcd's wire formats, including traffic captured from Go members.

mod auth;
mod captured;
mod kv;
mod log;
mod peer;
mod transcode;
