//! Generates a linker script that groups the functions an idle member executes.
//!
//! Linux maps file pages 64 KiB at a time. If scattered, this small set of functions makes half of
//! the binary resident.
//!
//! This relies on legacy symbol mangling (`_ZN…`) for everything except the standard library. With
//! v0 mangling (`_R…`) the script would have no benefit.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

pub(super) const SCRIPT_HEAD: &str = "SECTIONS { .text.idle : {\n";

/// Symbol prefixes of uninstrumented functions: the standard library and the allocator.
const UNINSTRUMENTED_PREFIXES: [&str; 3] = ["_R", "mi_", "_mi_"];
/// The standard library's backtrace code. Placed first, so that it is not interleaved with the
/// rest.
const BACKTRACES: &str =
    "*(.text._R*gimli* .text._R*addr2line* .text._R*backtrace_rs* .text._R*miniz_oxide*)\n";
/// Symbol prefix of every `drop_in_place`.
const DROP_PREFIX: &str = "_ZN4core3ptr";

/// A function in a listing of `llvm-profdata`.
struct ProfiledFunction<'a> {
    symbol: &'a str,
    /// A hash of its control flow.
    cfg_hash: &'a str,
}

/// Returns the path of the linker script that accompanies `profile`.
pub(super) fn script_path(profile: &Path) -> PathBuf {
    profile.with_extension("ld")
}

/// Builds a linker script from the `llvm-profdata show --all-functions` listings of the `executed`
/// functions and of `all` functions. Returns `None` if no function matches.
pub(super) fn script(executed: &str, all: &str) -> Option<String> {
    let executed: BTreeSet<_> = functions(executed).map(|function| function.merge_key()).collect();
    let wanted = functions(all).filter(|function| executed.contains(&function.merge_key()));
    let symbols: BTreeSet<&str> = wanted.map(|function| function.symbol).collect();
    let mut script = format!("{SCRIPT_HEAD}{BACKTRACES}*(\n");
    // Each function has a section whose name indicates its hotness. LTO may append a number.
    for symbol in symbols.iter().chain(&UNINSTRUMENTED_PREFIXES) {
        let _ = writeln!(script, ".text.{symbol}* .text.hot.{symbol}* .text.unlikely.{symbol}*");
    }
    (!symbols.is_empty()).then(|| script + ")\n} } INSERT BEFORE .text;\n")
}

fn functions(listing: &str) -> impl Iterator<Item = ProfiledFunction<'_>> {
    listing.lines().zip(listing.lines().skip(1)).filter_map(|(name, next)| {
        // Private functions are prefixed with their crate.
        let symbol = name.trim().strip_suffix(':')?.rsplit(';').next()?;
        Some(ProfiledFunction { symbol, cfg_hash: next.trim().strip_prefix("Hash: ")? })
    })
}

impl<'a> ProfiledFunction<'a> {
    /// Returns a key shared by potentially identical instances of a generic function. LLVM merges
    /// those and keeps an arbitrary one's name.
    fn merge_key(&self) -> (&'a str, &'a str) {
        let without_hash = self.symbol.rsplit_once("17h").map_or(self.symbol, |(name, _)| name);
        (
            if self.symbol.starts_with(DROP_PREFIX) { DROP_PREFIX } else { without_hash },
            self.cfg_hash,
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn script_includes_functions_mergeable_with_executed_ones() {
        let listed = |symbol, cfg_hash| {
            format!("  raft.1f-cgu.0;{symbol}:\n    Hash: {cfg_hash}\n    Counters: 1\n")
        };
        let executed = listed("_ZN4push17h01E", 1) + &listed("_ZN4core3ptr2u817h02E", 2);
        for (symbol, cfg_hash, is_included) in [
            ("_ZN4push17h03E", 1, true),
            ("_ZN4push17h03E", 2, false),
            ("_ZN3pop17h03E", 1, false),
            ("_ZN4core3ptr3u1617h03E", 2, true),
        ] {
            let written = script(&executed, &(listed(symbol, cfg_hash) + &executed)).unwrap();
            assert_eq!(written.contains(&format!(".text.{symbol}*")), is_included, "{written}");
        }
        assert_eq!(script("Counters:\nFunctions shown: 0\n", &executed), None);
    }
}
