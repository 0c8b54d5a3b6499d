//! The arrows between crates. A new one is a design change: it changes ARCHITECTURE.md, and this table, in the same commit.

use crate::shell::{metadata, root};
use std::fs;

/// Who may use whom.
const ARROWS: [(&str, &[&str]); 24] = [
    ("consensus", &[]),
    ("bolt", &[]),
    ("tls", &[]),
    ("http2", &[]),
    ("kerberos", &[]),
    ("raft", &["consensus"]),
    ("zab", &["consensus"]),
    ("keyspace", &["consensus"]),
    ("znodes", &["consensus"]),
    ("replica", &["consensus"]),
    ("etcd", &["keyspace", "raft", "consensus"]),
    ("zookeeper", &["znodes", "zab", "consensus"]),
    ("etcd-member", &["consensus", "keyspace", "replica", "etcd"]),
    ("zookeeper-member", &["consensus", "replica", "zab", "znodes", "zookeeper"]),
    ("storage", &["consensus", "keyspace", "znodes", "etcd", "zookeeper"]),
    (
        "sim",
        &[
            "consensus",
            "raft",
            "zab",
            "keyspace",
            "znodes",
            "replica",
            "etcd",
            "zookeeper",
            "storage",
            "etcd-member",
            "zookeeper-member",
            "script",
        ],
    ),
    ("server", &["consensus", "etcd", "storage"]),
    (
        "etcd-server",
        &["consensus", "raft", "keyspace", "replica", "etcd", "etcd-member", "storage", "server", "bolt", "tls", "http2"],
    ),
    (
        "zookeeper-server",
        &["consensus", "zab", "znodes", "replica", "zookeeper", "zookeeper-member", "storage", "server", "tls", "kerberos"],
    ),
    ("script", &["consensus", "raft", "zab"]),
    (
        "quorate",
        &[
            "consensus",
            "etcd",
            "zookeeper",
            "keyspace",
            "znodes",
            "raft",
            "zab",
            "storage",
            "etcd-server",
            "zookeeper-server",
            "sim",
            "script",
            "load",
            "tls",
            "kerberos",
        ],
    ),
    ("load", &["etcd", "zookeeper", "znodes", "tls"]),
    ("xtask", &[]),
    (
        "fuzz",
        &[
            "consensus",
            "raft",
            "zab",
            "keyspace",
            "znodes",
            "replica",
            "etcd",
            "zookeeper",
            "storage",
            "bolt",
            "http2",
            "kerberos",
            "tls",
        ],
    ),
];

/// Who may be used by tests, besides.
const TEST_ARROWS: [(&str, &[&str]); 5] = [
    ("raft", &["script"]),
    ("zab", &["script"]),
    ("replica", &["raft", "keyspace", "etcd"]),
    ("storage", &["etcd", "keyspace"]),
    ("sim", &["sim"]), // with the known bugs
];

/// Crates that cannot do IO, because they have no standard library.
const PURE: [&str; 8] = ["consensus", "raft", "zab", "keyspace", "znodes", "replica", "etcd-member", "zookeeper-member"];

/// A feature that puts bugs back; only `sim` may pass it on, and nobody by default.
const MUTANTS: &str = "mutants";

pub(super) fn check(wrong: &mut Vec<String>) -> Result<(), String> {
    let metadata = metadata()?;
    let packages = metadata["packages"].as_array().ok_or("cargo metadata has no packages")?;
    let ours: Vec<&str> = packages.iter().filter_map(|package| package["name"].as_str()).collect();
    for package in packages {
        let name = package["name"].as_str().unwrap_or_default();
        let Some((_, allowed)) = ARROWS.iter().find(|(from, _)| *from == name) else {
            wrong.push(format!("crate {name} is in no table of arrows (xtask/src/tidy/arrows.rs)"));
            continue;
        };
        let tests = TEST_ARROWS.iter().find(|(from, _)| *from == name).map_or(&[][..], |(_, to)| to);
        for dependency in package["dependencies"].as_array().into_iter().flatten() {
            let to = dependency["name"].as_str().unwrap_or_default();
            if !ours.contains(&to) {
                continue;
            }
            let for_tests = dependency["kind"] == "dev";
            let known = allowed.contains(&to) || (for_tests && tests.contains(&to));
            if !known {
                wrong.push(format!("{name} -> {to} is no arrow of ARCHITECTURE.md"));
            }
            let features = dependency["features"].as_array().into_iter().flatten();
            if features.into_iter().any(|feature| feature == MUTANTS) && !for_tests {
                wrong.push(format!("{name} enables {to}'s {MUTANTS}, which no build of the product may"));
            }
        }
        if package["features"]["default"].as_array().into_iter().flatten().any(|feature| feature == MUTANTS) {
            wrong.push(format!("{name} enables {MUTANTS} by default"));
        }
    }
    for name in PURE.iter().filter(|name| ours.contains(name)) {
        let text = fs::read_to_string(root().join(format!("crates/{name}/src/lib.rs"))).unwrap_or_default();
        for attribute in ["#![no_std]", "#![forbid(unsafe_code)]"] {
            if !text.contains(attribute) {
                wrong.push(format!("crates/{name}/src/lib.rs has no {attribute}"));
            }
        }
    }
    Ok(())
}
