//! Checks that docs/limits.md names every RPC, HTTP path, operation and admin command that
//! docs/reference/ lists.

use crate::shell::root;
use anyhow::{Context, Result};
use std::fs;

const REFERENCE_PAGES: [&str; 3] = [
    "docs/reference/etcd-rpcs.md",
    "docs/reference/zookeeper-operations.md",
    "docs/reference/zookeeper-commands.md",
];

pub(super) fn check(errors: &mut Vec<String>) -> Result<()> {
    let text = |path: &str| {
        fs::read_to_string(root().join(path)).with_context(|| format!("cannot read {path}"))
    };
    let limits = text("docs/limits.md")?;
    for page in REFERENCE_PAGES {
        for name in missing(&text(page)?, &limits) {
            errors.push(format!("docs/limits.md must say what bounds {name}"));
        }
    }
    Ok(())
}

/// The supported names in the first column of `reference` that no table of `limits` has in its first
/// column. An RPC may be named without its service.
fn missing<'a>(reference: &'a str, limits: &str) -> Vec<&'a str> {
    let listed: Vec<&str> = limits.lines().flat_map(names).collect();
    reference
        .lines()
        .filter(|row| !row.contains("| not supported |"))
        .flat_map(names)
        .filter(|name| {
            let method = name.split_once('.').map_or(*name, |(_, method)| method);
            !listed.contains(name) && !listed.contains(&method)
        })
        .collect()
}

/// The code spans in the first cell of a table's row.
fn names(row: &str) -> impl Iterator<Item = &str> {
    let cell = row.strip_prefix('|').and_then(|row| row.split('|').next());
    cell.unwrap_or_default().split('`').skip(1).step_by(2)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_names_without_a_row() {
        let reference = "| `KV.Put` | yes |\n| `KV.Txn` | yes |\n| `ping`, `sync` | yes |\n";
        let limits = "`Txn`\n| `Put`, `ping` | like `sync` |\n";
        assert_eq!(missing(reference, limits), ["KV.Txn", "sync"]);
    }
}
