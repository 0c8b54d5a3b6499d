//! Checks the dependencies between crates against the layers in ARCHITECTURE.md. A crate's
//! directory determines its layer.

use crate::shell::{metadata, root};
use anyhow::Result;
use serde_json::Value;
use std::fs;
use std::path::Path;

/// Crates without the standard library, and therefore without I/O.
const PURE: [&str; 11] = [
    "archivist",
    "consensus",
    "identity",
    "raft",
    "zab",
    "keyspace",
    "znodes",
    "replica",
    "reconciler",
    "etcd-member",
    "zookeeper-member",
];

/// The feature that only a dev-dependency may enable.
const TEST_FEATURE: &str = "test-hooks";

pub(super) fn check(errors: &mut Vec<String>) -> Result<()> {
    let metadata = metadata()?;
    for package in items(&metadata["packages"]) {
        let name = package["name"].as_str().unwrap_or_default();
        let manifest = package["manifest_path"].as_str().unwrap_or_default();
        for dependency in items(&package["dependencies"]) {
            let (Some(target), Some(path)) =
                (dependency["name"].as_str(), dependency["path"].as_str())
            else {
                continue;
            };
            let is_dev = dependency["kind"] == "dev";
            if !(may_depend(layer(manifest), layer(path)) || is_dev && may_test_with(name, target))
            {
                errors.push(format!(
                    "{name} must not depend on {target}: see the layers in ARCHITECTURE.md"
                ));
            }
            if is_dev {
                continue;
            }
            if !may_link(name, target) {
                errors.push(format!(
                    "{name} must not depend on {target}, which must stay out of the server binary"
                ));
            }
            if is_io_free(name) && !is_io_free(target) {
                errors.push(format!("{name} must not depend on {target}, which may do I/O"));
            }
            if let Some(feature) = test_feature(&dependency["features"]) {
                errors.push(format!(
                    "{name} enables {target}/{feature}; only a dev-dependency may do so"
                ));
            }
        }
        if let Some(feature) = test_feature(&package["features"]["default"]) {
            errors.push(format!(
                "{name} enables {feature} by default; only a dev-dependency may enable it"
            ));
        }
        if PURE.contains(&name) {
            let source = fs::read_to_string(Path::new(manifest).with_file_name("src/lib.rs"))
                .unwrap_or_default();
            let missing = ["#![no_std]", "#![forbid(unsafe_code)]"]
                .into_iter()
                .filter(|attribute| !source.contains(attribute));
            errors.extend(missing.map(|attribute| format!("lib.rs of {name} lacks {attribute}")));
        }
    }
    Ok(())
}

/// The directory below `crates/`, or the top-level directory of any other crate. Empty for a path
/// outside the workspace.
fn layer(path: &str) -> &str {
    let path = Path::new(path);
    let relative = path.strip_prefix(root().join("crates")).or_else(|_| path.strip_prefix(root()));
    relative.ok().and_then(|path| path.iter().next()?.to_str()).unwrap_or_default()
}

fn may_depend(from: &str, to: &str) -> bool {
    match from {
        "raft" | "zab" => to == "consensus",
        "common" => ["consensus", "raft", "zab", "common"].contains(&to),
        "raft-node" => ["consensus", "raft", "common", "raft-node"].contains(&to),
        "etcd" => ["consensus", "raft", "common", "etcd"].contains(&to),
        "zookeeper" => ["consensus", "zab", "common", "zookeeper"].contains(&to),
        "operations" => {
            ["consensus", "raft", "zab", "common", "etcd", "zookeeper", "operations"].contains(&to)
        }
        "tools" | "quorate" | "fuzz" | "xtask" => true,
        _ => false,
    }
}

/// The protocols' cluster tests run on the scripts' driver.
fn may_test_with(name: &str, target: &str) -> bool {
    ["raft", "zab"].contains(&name) && target == "script"
}

/// Only its command line links the simulator, so the server binary cannot depend on it through
/// another crate.
fn may_link(name: &str, target: &str) -> bool {
    target != "sim" || name == "simulate"
}

fn is_io_free(name: &str) -> bool {
    PURE.contains(&name) || name.ends_with("-wire")
}

fn test_feature(features: &Value) -> Option<&str> {
    items(features).filter_map(Value::as_str).find(|feature| feature.ends_with(TEST_FEATURE))
}

fn items(array: &Value) -> impl Iterator<Item = &Value> {
    array.as_array().into_iter().flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn products_are_independent_and_common_code_depends_on_neither() {
        let allows =
            |from: &str, to: &str| allows_path(&format!("crates/{from}"), &format!("crates/{to}"));
        assert!(allows("etcd/server", "common/tls") && allows("tools/dev", "zookeeper/client"));
        assert!(!allows("common/runtime", "etcd/wire"));
        assert!(!allows("zookeeper/server", "etcd/server") && !allows("etcd/server", "zab"));
        assert!(!allows("etcd/client", "tools/dev") && !allows("raft", "common/storage"));
        assert!(allows("raft-node", "common/replica") && !allows("raft-node", "etcd/wire"));
    }

    #[test]
    fn operations_depend_only_on_production_code() {
        for to in [
            "crates/raft",
            "crates/common/tls",
            "crates/etcd/server",
            "crates/zookeeper/client",
            "crates/operations/why",
        ] {
            assert!(allows_path("crates/operations/pod", to), "{to}");
        }
        for to in ["crates/tools/sim", "crates/quorate", "fuzz", "xtask"] {
            assert!(!allows_path("crates/operations/pod", to), "{to}");
        }
        assert!(!allows_path("crates/etcd/server", "crates/operations/backup"));
    }

    #[test]
    fn only_the_binary_and_development_code_depend_on_tools() {
        for from in ["crates/tools/lab", "crates/quorate", "fuzz", "xtask"] {
            assert!(allows_path(from, "crates/tools/script"), "{from}");
        }
        for from in [
            "crates/consensus",
            "crates/zab",
            "crates/common/cli",
            "crates/zookeeper/server",
            "crates/new",
            "new",
        ] {
            assert!(!allows_path(from, "crates/tools/sim"), "{from}");
        }
    }

    #[test]
    fn only_the_protocols_test_with_the_scripts() {
        assert!(may_test_with("raft", "script") && may_test_with("zab", "script"));
        assert!(!may_test_with("consensus", "script") && !may_test_with("raft", "sim"));
    }

    #[test]
    fn server_binary_does_not_link_the_simulator() {
        assert!(may_link("simulate", "sim") && may_link("quorate", "lab"));
        assert!(!may_link("quorate", "sim") && !may_link("lab", "sim"));
    }

    fn allows_path(from: &str, to: &str) -> bool {
        let absolute = |path: &str| root().join(path).display().to_string();
        may_depend(layer(&absolute(from)), layer(&absolute(to)))
    }
}
