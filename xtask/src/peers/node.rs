//! Fetches the npm packages that the tests use, pinned by checked-in lock files.

use super::{commit_staging, peer_dir, staging_dir};
use crate::shell::{exists, root, run_quiet};
use anyhow::{Context, Result, bail};
use std::fs;
use std::process::Command;

/// Install directory, lock file directory and package name.
const PACKAGES: [(&str, &str, &str); 3] = [
    ("node-etcd3", "tests/etcd/node", "etcd3"),
    ("node-playwright", "tests/tools/browser", "playwright-core"),
    ("node-typescript", "tests/tools/page-types", "typescript"),
];

/// Installs etcd3, Playwright and TypeScript into `target/peers/node-*/node_modules`, for use with
/// `NODE_PATH`.
pub(super) fn fetch() -> Result<()> {
    PACKAGES.into_iter().try_for_each(|(name, source, package)| fetch_one(name, source, package))
}

pub(crate) fn fetch_one(name: &str, source: &str, package: &str) -> Result<()> {
    let source = root().join(source);
    if !source.join("package.json").is_file() {
        return Ok(());
    }
    if !peer_dir(name).join("node_modules").join(package).join("package.json").is_file() {
        println!("peers: fetching npm package {package}");
        for program in ["node", "npm"] {
            if !exists(program) {
                bail!(
                    "peers: npm package {package} requires {program}, which was not found (Debian: \
                     nodejs, npm)"
                );
            }
        }
        let staging = staging_dir(name)?;
        for file in ["package.json", "package-lock.json"] {
            fs::copy(source.join(file), staging.join(file))
                .with_context(|| format!("cannot copy {file}"))?;
        }
        run_quiet(
            Command::new("npm")
                .args(["ci", "--silent", "--no-audit", "--no-fund", "--ignore-scripts"])
                .current_dir(&staging),
        )?;
        commit_staging(name)?;
    }
    println!("peers: npm package {package} is ready at {}", peer_dir(name).display());
    Ok(())
}
