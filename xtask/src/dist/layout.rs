//! Puts the code that an idle member has run into one place of the binary.
//!
//! Linux maps a file's pages 64 KiB at a time. Functions that lie scattered make half of the binary resident, although they are a small part of it.
//!
//! This relies on Rust's legacy symbol names (`_ZN…`) for all but its own library. With v0 names (`_R…`) the script would gain nothing.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

/// How a script begins.
pub(super) const SCRIPT_HEAD: &str = "SECTIONS { .text.idle : {\n";

/// How the names of the functions begin that no profile counts: those of Rust's own library, and of the allocator.
const UNCOUNTED: [&str; 3] = ["_R", "mi_", "_mi_"];
/// The part of Rust's library that prints backtraces. It goes first, so that it does not lie among the rest.
const BACKTRACES: &str = "*(.text._R*gimli* .text._R*addr2line* .text._R*backtrace_rs* .text._R*miniz_oxide*)\n";
/// How the names of all `drop_in_place` begin.
const DROP: &str = "_ZN4core3ptr";

/// A function in a listing of `llvm-profdata`.
struct ProfiledFunction<'a> {
    symbol: &'a str,
    /// A hash of its control flow.
    shape: &'a str,
}

/// Where the linker script is that belongs to a profile.
pub(super) fn beside(profile: &Path) -> PathBuf {
    profile.with_extension("ld")
}

/// A linker script, from `llvm-profdata show --all-functions` of the functions that `ran` and of `all`. `None` if it lists none.
pub(super) fn script(ran: &str, all: &str) -> Option<String> {
    let ran: BTreeSet<_> = functions(ran).map(|function| function.family()).collect();
    let wanted = functions(all).filter(|function| ran.contains(&function.family()));
    let symbols: BTreeSet<&str> = wanted.map(|function| function.symbol).collect();
    let mut script = format!("{SCRIPT_HEAD}{BACKTRACES}*(\n");
    // Each function has a section, whose name says whether it is hot. Link-time optimization may add a number to it.
    for symbol in symbols.iter().chain(&UNCOUNTED) {
        let _ = writeln!(script, ".text.{symbol}* .text.hot.{symbol}* .text.unlikely.{symbol}*");
    }
    (!symbols.is_empty()).then(|| script + ")\n} } INSERT BEFORE .text;\n")
}

fn functions(listing: &str) -> impl Iterator<Item = ProfiledFunction<'_>> {
    listing.lines().zip(listing.lines().skip(1)).filter_map(|(name, next)| {
        // A private function has its crate before its name.
        let symbol = name.trim().strip_suffix(':')?.rsplit(';').next()?;
        Some(ProfiledFunction { symbol, shape: next.trim().strip_prefix("Hash: ")? })
    })
}

impl<'a> ProfiledFunction<'a> {
    /// What the instances of a generic function share if they may be equal. LLVM merges those, and keeps the name of any one.
    fn family(&self) -> (&'a str, &'a str) {
        let without_hash = self.symbol.rsplit_once("17h").map_or(self.symbol, |(name, _)| name);
        (if self.symbol.starts_with(DROP) { DROP } else { without_hash }, self.shape)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_function_that_ran_brings_along_those_that_it_may_be_merged_with() {
        let listed = |symbol, shape| format!("  raft.1f-cgu.0;{symbol}:\n    Hash: {shape}\n    Counters: 1\n");
        let ran = listed("_ZN4push17h01E", 1) + &listed("_ZN4core3ptr2u817h02E", 2);
        for (symbol, shape, is_named) in [
            ("_ZN4push17h03E", 1, true),
            ("_ZN4push17h03E", 2, false),
            ("_ZN3pop17h03E", 1, false),
            ("_ZN4core3ptr3u1617h03E", 2, true),
        ] {
            let written = script(&ran, &(listed(symbol, shape) + &ran)).unwrap();
            assert_eq!(written.contains(&format!(".text.{symbol}*")), is_named, "{written}");
        }
        assert_eq!(script("Counters:\nFunctions shown: 0\n", &ran), None);
    }
}
