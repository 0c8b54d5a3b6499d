//! Checks that the release configuration compiles. Test builds differ from it, because dev-dependencies enable extra features.

use crate::shell::{PROFILE, cargo, metadata, read, run};
use std::collections::BTreeSet;

/// Checks that direct dependencies have the same features in both builds, and that `storage` compiles without its test hooks.
/// A full second build would prove no more and take four times as long.
pub(crate) fn check() -> Result<(), String> {
    let metadata = metadata()?;
    let packages = metadata["packages"].as_array().ok_or("cargo metadata has no packages")?;
    let dependencies = packages.iter().filter_map(|package| package["dependencies"].as_array()).flatten();
    let used: BTreeSet<&str> = dependencies
        .filter(|dependency| dependency["source"].is_string())
        .filter_map(|dependency| dependency["name"].as_str())
        .collect();
    let tested = features(&["--workspace", "--edges", "normal,build,dev"])?;
    let shipped = features(&["--package", "quorate", "--edges", "normal,build"])?;
    let differing = differing(&shipped, &tested, &used);
    if !differing.is_empty() {
        return Err(format!(
            "these crates have different features in test and release builds, so the tests do not prove that the release \
             compiles; enable the tests' features in the root Cargo.toml as well:\n    {}",
            differing.join("\n    ")
        ));
    }
    // A single job takes no more CPU from the concurrent tests than one test does.
    run(cargo("clippy").args(PROFILE).args(["--package", "storage", "--lib", "--jobs", "1", "--", "--deny", "warnings"]))
}

/// Returns one line per crate, with its name, version and features.
fn features(selection: &[&str]) -> Result<BTreeSet<String>, String> {
    let tree = read(cargo("tree").args(["--prefix", "none", "--no-dedupe", "--format", "{p} {f}"]).args(selection))?;
    Ok(tree.lines().map(|line| line.trim_end().to_owned()).collect())
}

fn differing<'a>(shipped: &'a BTreeSet<String>, tested: &'a BTreeSet<String>, used: &BTreeSet<&str>) -> Vec<&'a str> {
    let is_used = |line: &&String| line.split(' ').next().is_some_and(|name| used.contains(name));
    shipped.difference(tested).filter(is_used).map(String::as_str).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_direct_dependency_with_extra_test_features() {
        let lines = |lines: &[&str]| lines.iter().map(|line| (*line).to_owned()).collect::<BTreeSet<_>>();
        let tested = lines(&["bytes v1 std", "serde v1 alloc,std", "memchr v2 std,use_std"]);
        let shipped = lines(&["bytes v1 std", "serde v1 std", "memchr v2 std"]);
        assert_eq!(differing(&shipped, &tested, &BTreeSet::from(["bytes", "serde"])), ["serde v1 std"]);
    }
}
