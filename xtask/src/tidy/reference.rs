//! Checks that docs/reference/ lists every etcd RPC and every ZooKeeper operation.
//! `tests/deployment/compatibility.rs` verifies the entries against the binary.

use crate::shell::root;
use anyhow::{Context, Result};
use std::fs;

pub(super) fn check(errors: &mut Vec<String>) -> Result<()> {
    let text = |path: &str| {
        fs::read_to_string(root().join(path)).with_context(|| format!("cannot read {path}"))
    };
    let page = text("docs/reference/etcd-rpcs.md")?;
    for file in fs::read_dir(root().join("crates/etcd/wire/proto")).into_iter().flatten().flatten()
    {
        let file = fs::read_to_string(file.path()).unwrap_or_default();
        for method in
            methods(&file).into_iter().filter(|method| !page.contains(&format!("| `{method}` |")))
        {
            errors
                .push(format!("the table in crates/tools/reference/src/methods.rs lacks {method}"));
        }
    }
    let page = text("docs/reference/zookeeper-operations.md")?;
    let operations = text("crates/zookeeper/wire/src/opcode.rs")?;
    let numbers = operations
        .lines()
        .filter_map(|line| line.strip_prefix("pub const ")?.split_once(": i32 = "));
    for (name, number) in numbers.filter(|(name, _)| !["ERROR", "CREATE_SESSION"].contains(name)) {
        if !page.contains(&format!("` | {} |", number.trim_end_matches(';'))) {
            errors.push(format!(
                "the table in crates/tools/reference/src/operations.rs lacks {name}"
            ));
        }
    }
    Ok(())
}

/// Returns `Service.Method` for each RPC in a .proto file.
fn methods(file: &str) -> Vec<String> {
    let mut service = "";
    let mut methods = Vec::new();
    for line in file.lines().map(str::trim) {
        if let Some(rest) = line.strip_prefix("service ") {
            service = rest.split([' ', '{']).next().unwrap_or_default();
        }
        let method = line.strip_prefix("rpc ").and_then(|rest| rest.split('(').next());
        methods.extend(method.map(|method| format!("{service}.{method}")));
    }
    methods
}
