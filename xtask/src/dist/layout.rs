//! Puts the code that an idle member has run into one place of the binary.
//!
//! Linux maps a file's pages 64 KiB at a time. Functions that lie scattered make most of the binary resident, although they are a small part of it.

use crate::shell::read;
use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// How a script begins.
pub(super) const SCRIPT_HEAD: &str = "SECTIONS { .text.idle : {\n";

/// Where the linker script is that belongs to a profile.
pub(super) fn beside(profile: &Path) -> PathBuf {
    profile.with_extension("ld")
}

/// Writes a linker script for the functions of a sparse `profile`.
pub(super) fn write(llvm_profdata: &Path, profile: &Path, to: &Path) -> Result<(), String> {
    let listing = read(Command::new(llvm_profdata).args(["show", "--all-functions"]).arg(profile))?;
    let script = script(&listing).ok_or_else(|| format!("llvm-profdata lists no functions in {}", profile.display()))?;
    fs::write(to, script).map_err(|error| format!("cannot write {}: {error}", to.display()))
}

/// Each function has a section, whose name says whether it is hot. Link-time optimization may add a number to it.
fn script(listing: &str) -> Option<String> {
    let names = listing.lines().filter_map(|line| line.strip_prefix("  ")?.strip_suffix(':'));
    // A private function has its crate before its name.
    let functions: BTreeSet<&str> = names.filter_map(|name| name.rsplit(';').next()).filter(|name| !name.contains(' ')).collect();
    let mut script = SCRIPT_HEAD.to_owned();
    // The hot ones come last, next to the other hot code.
    for prefix in [".text.unlikely.", ".text.", ".text.hot."] {
        script += "*(\n";
        for function in &functions {
            let _ = writeln!(script, "{prefix}{function}*");
        }
        script += ")\n";
    }
    (!functions.is_empty()).then(|| script + "*(.text.hot.*)\n} } INSERT BEFORE .text;\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn functions_are_named_without_their_crates() {
        let listing = "Counters:\n  raft.1f-cgu.0;_ZN4vote:\n    Hash: 0x1\n    Indirect Target Results:\n  zab.2e-cgu.0;_ZN4vote:\n  main:\n";
        let written = script(listing).unwrap();
        assert!(written.contains("*(\n.text._ZN4vote*\n.text.main*\n)"), "{written}");
        assert_eq!(script("Counters:\nFunctions shown: 0\n"), None);
    }
}
