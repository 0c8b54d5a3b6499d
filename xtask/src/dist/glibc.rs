//! The minimum glibc version of the released binary.

use crate::shell::read;
use anyhow::{Context, Result, bail};
use std::path::Path;
use std::process::Command;

/// Released in 2012. Covers Debian 8, Ubuntu 14.04, RHEL 7 and later.
pub(super) const GLIBC_MIN: &str = "2.17";

/// Fails if the binary requires a newer glibc.
pub(super) fn check(binary: &Path) -> Result<()> {
    let required_version = required_version(binary)?;
    if parse_version(&required_version) > parse_version(GLIBC_MIN) {
        bail!(
            "{} requires glibc {required_version}, but must run on {GLIBC_MIN}",
            binary.display()
        );
    }
    eprintln!("xtask: the binary requires glibc {required_version}");
    Ok(())
}

/// Returns the minimum glibc version that `binary` requires.
pub(super) fn required_version(binary: &Path) -> Result<String> {
    let table = read(
        Command::new("readelf").args(["--version-info", "--wide"]).arg(binary).env("LC_ALL", "C"),
    )?;
    let (major, minor) = newest(&table)
        .with_context(|| format!("{} references no glibc version", binary.display()))?;
    Ok(format!("{major}.{minor}"))
}

/// Returns the highest `GLIBC_x.y` version in readelf's output.
fn newest(table: &str) -> Option<(u32, u32)> {
    table.split_whitespace().filter_map(|word| parse_version(word.strip_prefix("GLIBC_")?)).max()
}

fn parse_version(version: &str) -> Option<(u32, u32)> {
    let mut parts = version.split('.');
    Some((parts.next()?.parse().ok()?, parts.next()?.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_compared_as_numbers() {
        let table = "  0x0010: Version: 1  File: libc.so.6  Cnt: 3
  0x0020:   Name: GLIBC_2.9  Flags: none  Version: 4
  0x0030:   Name: GLIBC_2.17  Flags: none  Version: 3
  0x0040:   Name: GLIBC_2.2.5  Flags: none  Version: 2";
        assert_eq!(newest(table), parse_version(GLIBC_MIN));
        assert_eq!(newest("GCC_3.0"), None);
    }
}
