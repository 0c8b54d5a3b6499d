//! Third-party release tools, installed in `target/tools`. Versions are pinned because their output is released. `llvm-profdata`
//! is not installed here, since it must match rustc's LLVM.

use crate::shell::{quietly, read, root, run};
use std::path::{Path, PathBuf};
use std::process::Command;

/// A tool from crates.io.
pub(super) struct Tool {
    name: &'static str,
    version: &'static str,
    features: &'static str,
}

/// Collects the licenses of the linked libraries.
pub(super) const ABOUT: Tool = Tool { name: "cargo-about", version: "0.9.3", features: "cli" };
/// Generates a CycloneDX SBOM for scanners.
pub(super) const CYCLONEDX: Tool = Tool { name: "cargo-cyclonedx", version: "0.5.10", features: "" };

/// Zig, used to link against an old glibc, and its cargo integration. Both are prebuilt binaries from PyPI.
const ZIG: [&str; 2] = ["cargo-zigbuild==0.24.1", "ziglang==0.15.2"];

impl Tool {
    /// Returns the tool's path, building it first if necessary.
    pub(super) fn path(&self) -> Result<PathBuf, String> {
        let path = folder().join(self.version).join("bin").join(self.name);
        if !path.is_file() {
            let mut install = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
            install.args(["install", "--locked", "--version", self.version, self.name, "--features", self.features]);
            install.arg("--root").arg(folder().join(self.version));
            run(install.env("CARGO_TARGET_DIR", folder().join("build")).current_dir(root()))?;
        }
        Ok(path)
    }
}

/// Returns the virtualenv's `bin` directory, with `cargo-zigbuild` and a Python that can find Zig.
pub(super) fn zig() -> Result<PathBuf, String> {
    let place = folder().join(ZIG.join("-").replace("==", "-"));
    if !place.join("bin/cargo-zigbuild").is_file() {
        quietly(Command::new("python3").args(["-m", "venv"]).arg(&place))
            .map_err(|why| format!("Python 3 with the venv module (package python3-venv) is required: {why}"))?;
        run(Command::new(place.join("bin/pip")).args(["install", "--quiet"]).args(ZIG))?;
    }
    Ok(place.join("bin"))
}

/// Finds `llvm-profdata` in the rustup toolchain or on `PATH`. The profile format changes between LLVM versions, so it must match
/// rustc's.
pub(super) fn llvm_profdata() -> Result<PathBuf, String> {
    let rustc = |arguments: &[&str]| read(Command::new("rustc").args(arguments).current_dir(root()));
    let wanted = llvm_version(&rustc(&["--version", "--verbose"])?).ok_or("cannot determine rustc's LLVM version")?;
    let of_rustup = Path::new(rustc(&["--print", "target-libdir"])?.trim()).with_file_name("bin").join("llvm-profdata");
    let fits =
        |program: &PathBuf| read(Command::new(program).arg("--version")).is_ok_and(|said| llvm_version(&said) == Some(wanted));
    [of_rustup, format!("llvm-profdata-{wanted}").into(), "llvm-profdata".into()].into_iter().find(fits).ok_or_else(|| {
        format!("llvm-profdata for LLVM {wanted} is required: run `rustup component add llvm-tools`, or add it to PATH")
    })
}

/// Parses the LLVM major version from `--version` output.
fn llvm_version(said: &str) -> Option<u32> {
    said.split_once("LLVM version")?.1.trim_start_matches([':', ' ']).split('.').next()?.parse().ok()
}

fn folder() -> PathBuf {
    root().join("target/tools")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rustc_and_llvm_tell_the_version_in_their_own_ways() {
        assert_eq!(llvm_version("release: 1.95.0\nLLVM version: 22.1.2\n"), Some(22));
        assert_eq!(llvm_version("LLVM (http://llvm.org/):\n  LLVM version 22.1.2-rust-1.95.0-stable\n"), Some(22));
        assert_eq!(llvm_version("Debian LLVM version 19.1.7\n"), Some(19));
        assert_eq!(llvm_version("USAGE: llvm-profdata <merge|show|overlap>"), None);
    }
}
