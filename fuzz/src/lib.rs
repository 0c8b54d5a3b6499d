//! Fuzz targets for code that reads untrusted input.
//!
//! Each target accepts arbitrary bytes. `tests/noise.rs` feeds it mutated examples for a
//! configurable time in every test run. `cargo xtask fuzz` runs coverage-guided fuzzing with
//! libFuzzer.

#![forbid(unsafe_code)]
// The unit tests of files included by path belong to their own crates.
#![cfg(not(test))]

mod examples;
mod mutation;

mod appends;
mod backup_archive;
mod bolt_file;
mod claims;
mod clients;
mod corruption;
mod data_file;
mod digest_md5;
mod entries;
mod frames;
mod gateway;
mod go_member;
mod headers;
mod jks;
mod jwt;
mod kerberos_names;
mod membership_text;
mod message;
mod notifications;
mod packets;
mod peer_requests;
mod peer_stream;
mod recovery;
mod rows;
mod snapshot;
mod transactions;
mod watches;
mod zookeeper_log;
mod zookeeper_snapshot;

// In-memory disk and history generators, shared with the storage tests.
#[path = "../../crates/etcd/storage/tests/keys/mod.rs"]
mod keys;
#[path = "../../crates/zookeeper/storage/tests/ledger/mod.rs"]
mod ledger;
#[path = "../../crates/common/storage/tests/memory/mod.rs"]
mod memory;

pub use mutation::mutated_input;

/// A fuzz target.
#[derive(Clone, Copy, Debug)]
pub struct Target {
    pub name: &'static str,
    /// Processes one input. Panics if it finds a bug.
    pub run: fn(&[u8]),
    /// Returns the seed corpus, which is empty if random bytes work equally well.
    pub examples: fn() -> Vec<Vec<u8>>,
}

pub const TARGETS: [Target; 28] = [
    Target { name: "appends", run: appends::run, examples: examples::appends },
    Target { name: "backup_archive", run: backup_archive::run, examples: backup_archive::examples },
    Target { name: "bolt_file", run: bolt_file::run, examples: examples::bolt_file },
    Target { name: "claims", run: claims::run, examples: claims::examples },
    Target { name: "clients", run: clients::run, examples: examples::clients },
    Target { name: "data_file", run: data_file::run, examples: Vec::new },
    Target { name: "digest_md5", run: digest_md5::run, examples: digest_md5::examples },
    Target { name: "entries", run: entries::run, examples: examples::entries },
    Target { name: "frames", run: frames::run, examples: examples::frames },
    Target { name: "gateway", run: gateway::run, examples: gateway::examples },
    Target { name: "go_member", run: go_member::run, examples: examples::go_member },
    Target { name: "headers", run: headers::run, examples: examples::headers },
    Target { name: "jks", run: jks::run, examples: jks::examples },
    Target { name: "jwt", run: jwt::run, examples: jwt::examples },
    Target { name: "kerberos_names", run: kerberos_names::run, examples: kerberos_names::examples },
    Target {
        name: "membership_text",
        run: membership_text::run,
        examples: membership_text::examples,
    },
    Target { name: "message", run: message::run, examples: examples::message },
    Target { name: "notifications", run: notifications::run, examples: examples::notifications },
    Target { name: "packets", run: packets::run, examples: examples::packets },
    Target { name: "peer_requests", run: peer_requests::run, examples: examples::peer_requests },
    Target { name: "peer_stream", run: peer_stream::run, examples: peer_stream::examples },
    Target { name: "recovery", run: recovery::run, examples: Vec::new },
    Target { name: "rows", run: rows::run, examples: examples::rows },
    Target { name: "snapshot", run: snapshot::run, examples: examples::snapshot },
    Target { name: "transactions", run: transactions::run, examples: examples::transactions },
    Target { name: "watches", run: watches::run, examples: examples::watches },
    Target { name: "zookeeper_log", run: zookeeper_log::run, examples: Vec::new },
    Target {
        name: "zookeeper_snapshot",
        run: zookeeper_snapshot::run,
        examples: examples::zookeeper_snapshot,
    },
];
