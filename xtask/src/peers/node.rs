//! What tests need of Node's packages, from its registry, by lock files of our own.

use super::{aside, folder, into_place};
use crate::shell::{exists, quietly, root};
use std::fs;
use std::process::Command;

/// Where it goes, the folder with its lock file, and the package that tests ask for.
const PACKAGES: [(&str, &str, &str); 3] = [
    ("node-etcd3", "tests/etcd/node", "etcd3"),
    ("node-playwright", "tests/tools/browser", "playwright-core"),
    ("node-typescript", "tests/tools/page-types", "typescript"),
];

/// Puts etcd3, Playwright and TypeScript, and what they need, into `target/peers/node-*/node_modules`, where `NODE_PATH` finds them.
pub(super) fn fetch() -> Result<(), String> {
    PACKAGES.into_iter().try_for_each(|(name, source, package)| fetch_one(name, source, package))
}

pub(crate) fn fetch_one(name: &str, source: &str, package: &str) -> Result<(), String> {
    let source = root().join(source);
    if !source.join("package.json").is_file() {
        return Ok(());
    }
    if !folder(name).join("node_modules").join(package).join("package.json").is_file() {
        println!("peers: fetching {package} for Node");
        for program in ["node", "npm"] {
            if !exists(program) {
                return Err(format!(
                    "peers: {package} for Node needs {program}, and there is none on this machine (Debian: nodejs, npm)"
                ));
            }
        }
        let aside = aside(name)?;
        for file in ["package.json", "package-lock.json"] {
            fs::copy(source.join(file), aside.join(file)).map_err(|error| format!("cannot copy {file}: {error}"))?;
        }
        quietly(Command::new("npm").args(["ci", "--silent", "--no-audit", "--no-fund", "--ignore-scripts"]).current_dir(&aside))?;
        into_place(name)?;
    }
    println!("peers: {package} for Node is here: {}", folder(name).display());
    Ok(())
}
