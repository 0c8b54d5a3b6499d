//! etcd's bytes from outside, and as Go members were heard to say them.

mod auth;
mod captured;
mod kv;
mod log;
mod peer;
mod transcode;
