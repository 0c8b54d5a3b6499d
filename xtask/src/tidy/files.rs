//! Style checks for tracked files.

use crate::shell::{read, root};
use anyhow::Result;
use std::fs;
use std::process::Command;

/// Maximum file length. A longer file likely covers more than one concept.
const LINES_MAX: usize = 850;

/// Macros that must not be committed. Split with `concat!`, so that this file does not match.
const FORBIDDEN_MACROS: [&str; 3] =
    [concat!("todo", "!("), concat!("unimplemented", "!("), concat!("dbg", "!(")];

/// Host names and paths that are specific to one machine.
const MACHINE_SPECIFIC: [&str; 8] = [
    concat!("deb", ".debian.org"),
    concat!("security", ".debian.org"),
    concat!("static", ".crates.io"),
    concat!("index", ".crates.io"),
    concat!("proxy", ".golang.org"),
    concat!("/wor", "k/"),
    concat!("/roo", "t/"),
    concat!("/hom", "e/"),
];

const REQUIRED_FILES: [&str; 7] = [
    "README.md",
    "ARCHITECTURE.md",
    "STYLE.md",
    "CONTRIBUTING.md",
    "CHANGELOG.md",
    "COMPATIBILITY.md",
    "LICENSE",
];

pub(super) fn check(errors: &mut Vec<String>) -> Result<()> {
    for page in REQUIRED_FILES {
        if !root().join(page).is_file() {
            errors.push(format!("{page} is missing"));
        }
    }
    let tracked = read(Command::new("git").args(["ls-files"]).current_dir(root()))?;
    for path in tracked.lines().filter(|path| !path.ends_with("Cargo.lock")) {
        // Skip uncommitted deletions and binary files.
        let Ok(text) = fs::read_to_string(root().join(path)) else { continue };
        for pattern in MACHINE_SPECIFIC {
            if let Some(line) = text.lines().position(|line| line.contains(pattern)) {
                errors.push(format!(
                    "{path}:{} contains the machine-specific string {pattern}",
                    line + 1
                ));
            }
        }
        if path.ends_with(".rs") {
            check_code(path, &text, errors);
            check_mod_declared(path, errors);
        }
    }
    Ok(())
}

/// A file without a `mod` declaration is never compiled, and its tests never run.
fn check_mod_declared(path: &str, errors: &mut Vec<String>) {
    let Some((dir, name)) = path.strip_suffix(".rs").and_then(|path| path.rsplit_once('/')) else {
        return;
    };
    if ["main", "lib", "mod"].contains(&name) {
        return;
    }
    let parents = ["/main.rs", "/lib.rs", "/mod.rs", ".rs"]
        .map(|parent| fs::read_to_string(root().join(format!("{dir}{parent}"))));
    let parents: Vec<String> = parents.into_iter().flatten().collect();
    if !parents.is_empty() && !parents.iter().any(|parent| parent.contains(&format!("mod {name};")))
    {
        errors.push(format!(
            "{path}: the parent module has no `mod {name};`, so the file is never compiled"
        ));
    }
}

fn check_code(path: &str, text: &str, errors: &mut Vec<String>) {
    let lines = text.lines().count();
    if lines > LINES_MAX {
        errors.push(format!("{path} has {lines} lines, over the limit of {LINES_MAX}; split it"));
    }
    if !text.is_empty() && (!text.ends_with('\n') || text.ends_with("\n\n")) {
        errors.push(format!("{path} must end with exactly one newline"));
    }
    for (number, line) in text.lines().enumerate() {
        for forbidden in FORBIDDEN_MACROS.iter().filter(|forbidden| line.contains(**forbidden)) {
            errors.push(format!("{path}:{} contains {forbidden}…)", number + 1));
        }
        if line.ends_with([' ', '\t']) {
            errors.push(format!("{path}:{} has trailing whitespace", number + 1));
        }
    }
    let name = path.rsplit('/').next().unwrap_or(path);
    if ["utils.rs", "util.rs", "common.rs", "helpers.rs", "misc.rs"].contains(&name) {
        errors.push(format!("{path}: generic file name; name the file after its contents"));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reports_each_style_violation() {
        let mut errors = Vec::new();
        check_code(
            "crates/raft/src/utils.rs",
            &format!("fn f() {{ {}) }} \n\n", FORBIDDEN_MACROS[0]),
            &mut errors,
        );
        assert_eq!(errors.len(), 4, "{errors:?}");
    }
}
