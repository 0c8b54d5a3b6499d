//! Checks that the release configuration compiles. Test builds differ from it, because
//! dev-dependencies enable extra features.

use crate::shell::{cargo, read, run};
use anyhow::{Result, bail};
use std::collections::BTreeSet;

/// Checks that all dependencies have the same features in both builds, and that `storage` compiles
/// without its test hooks. A full second build would prove no more and take four times as long.
pub(crate) fn check() -> Result<()> {
    let tested = features(&["--workspace", "--edges", "normal,build,dev"])?;
    let shipped = features(&["--package", "quorate", "--edges", "normal,build"])?;
    let differing = differing(&shipped, &tested);
    if !differing.is_empty() {
        bail!(
            "these crates have different features in test and release builds, so the tests do not \
             prove that the release compiles, and the builds do not share them; enable the tests' \
             features in crates/quorate too:\n    {}",
            differing.join("\n    ")
        );
    }
    // A single job takes no more CPU from the concurrent tests than one test does.
    run(cargo("clippy").args([
        "--package",
        "storage",
        "--lib",
        "--jobs",
        "1",
        "--",
        "--deny",
        "warnings",
    ]))
}

/// Returns one line per crate, with its name, version and features.
fn features(selection: &[&str]) -> Result<BTreeSet<String>> {
    let tree = read(
        cargo("tree")
            .args(["--prefix", "none", "--no-dedupe", "--format", "{p} {f}"])
            .args(selection),
    )?;
    Ok(tree.lines().map(|line| line.trim_end().to_owned()).collect())
}

fn differing<'a>(shipped: &'a BTreeSet<String>, tested: &'a BTreeSet<String>) -> Vec<&'a str> {
    shipped
        .difference(tested)
        .filter(|line| !line.starts_with("storage "))
        .map(String::as_str)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_dependency_with_extra_test_features() {
        let lines =
            |lines: &[&str]| lines.iter().map(|line| (*line).to_owned()).collect::<BTreeSet<_>>();
        let tested = lines(&["bytes v1 std", "serde v1 alloc,std", "storage v1 test-hooks"]);
        let shipped = lines(&["bytes v1 std", "serde v1 std", "storage v1"]);
        assert_eq!(differing(&shipped, &tested), ["serde v1 std"]);
    }
}
