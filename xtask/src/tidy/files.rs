//! Style checks for tracked files.

use crate::shell::{read, root};
use std::fs;
use std::process::Command;

/// Maximum file length. A longer file likely covers more than one concept.
const LINES_MAX: usize = 700;

/// Macros that must not be committed. Split with `concat!`, so that this file does not match.
const LEFTOVERS: [&str; 3] = [concat!("todo", "!("), concat!("unimplemented", "!("), concat!("dbg", "!(")];

/// Host names and paths that are specific to one machine.
const PRIVATE: [&str; 8] = [
    concat!("deb", ".debian.org"),
    concat!("security", ".debian.org"),
    concat!("static", ".crates.io"),
    concat!("index", ".crates.io"),
    concat!("proxy", ".golang.org"),
    concat!("/wor", "k/"),
    concat!("/roo", "t/"),
    concat!("/hom", "e/"),
];

const PAGES: [&str; 7] =
    ["README.md", "ARCHITECTURE.md", "STYLE.md", "CONTRIBUTING.md", "CHANGELOG.md", "COMPATIBILITY.md", "LICENSE"];

pub(super) fn check(wrong: &mut Vec<String>) -> Result<(), String> {
    for page in PAGES {
        if !root().join(page).is_file() {
            wrong.push(format!("{page} is missing"));
        }
    }
    let tracked = read(Command::new("git").args(["ls-files"]).current_dir(root()))?;
    for path in tracked.lines().filter(|path| !path.ends_with("Cargo.lock")) {
        // Skip uncommitted deletions and binary files.
        let Ok(text) = fs::read_to_string(root().join(path)) else { continue };
        for private in PRIVATE {
            if let Some(line) = text.lines().position(|line| line.contains(private)) {
                wrong.push(format!("{path}:{} contains the machine-specific string {private}", line + 1));
            }
        }
        if path.ends_with(".rs") {
            check_code(path, &text, wrong);
            check_home(path, wrong);
        }
    }
    Ok(())
}

/// A file without a `mod` declaration is never compiled, and its tests never run.
fn check_home(path: &str, wrong: &mut Vec<String>) {
    let Some((folder, name)) = path.strip_suffix(".rs").and_then(|path| path.rsplit_once('/')) else { return };
    if ["main", "lib", "mod"].contains(&name) {
        return;
    }
    let homes = ["/main.rs", "/lib.rs", "/mod.rs", ".rs"].map(|home| fs::read_to_string(root().join(format!("{folder}{home}"))));
    let homes: Vec<String> = homes.into_iter().flatten().collect();
    if !homes.is_empty() && !homes.iter().any(|home| home.contains(&format!("mod {name};"))) {
        wrong.push(format!("{path}: the parent module has no `mod {name};`, so the file is never compiled"));
    }
}

fn check_code(path: &str, text: &str, wrong: &mut Vec<String>) {
    let lines = text.lines().count();
    if lines > LINES_MAX {
        wrong.push(format!("{path} has {lines} lines, over the limit of {LINES_MAX}; split it"));
    }
    if !text.is_empty() && (!text.ends_with('\n') || text.ends_with("\n\n")) {
        wrong.push(format!("{path} must end with exactly one newline"));
    }
    for (number, line) in text.lines().enumerate() {
        for leftover in LEFTOVERS.iter().filter(|leftover| line.contains(**leftover)) {
            wrong.push(format!("{path}:{} contains {leftover}…)", number + 1));
        }
        if line.ends_with([' ', '\t']) {
            wrong.push(format!("{path}:{} has trailing whitespace", number + 1));
        }
    }
    let name = path.rsplit('/').next().unwrap_or(path);
    if ["utils.rs", "util.rs", "common.rs", "helpers.rs", "misc.rs"].contains(&name) {
        wrong.push(format!("{path}: generic file name; name the file after its contents"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_what_is_wrong_with_a_file() {
        let mut wrong = Vec::new();
        check_code("crates/raft/src/utils.rs", &format!("fn f() {{ {}) }} \n\n", LEFTOVERS[0]), &mut wrong);
        assert_eq!(wrong.len(), 4, "{wrong:?}");
    }
}
