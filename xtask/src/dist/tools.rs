//! Third-party release tools, installed in `target/tools`. Versions are pinned because their output
//! is released. `llvm-profdata` is not installed here, since it must match rustc's LLVM.

use crate::peers::conda;
use crate::release::Architecture;
use crate::shell::{read, root, run, run_quiet};
use anyhow::{Context, Result, anyhow};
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
pub(super) const CYCLONEDX: Tool =
    Tool { name: "cargo-cyclonedx", version: "0.5.10", features: "" };

/// Zig, used to link against an old glibc, and its cargo integration. Both are prebuilt binaries
/// from PyPI.
const ZIG: [&str; 2] = ["cargo-zigbuild==0.24.1", "ziglang==0.15.2"];

impl Tool {
    /// Returns the tool's path, building it first if necessary.
    pub(super) fn path(&self) -> Result<PathBuf> {
        let path = tools_dir().join(self.version).join("bin").join(self.name);
        if !path.is_file() {
            let mut install =
                Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
            install.args([
                "install",
                "--locked",
                "--version",
                self.version,
                self.name,
                "--features",
                self.features,
            ]);
            install.arg("--root").arg(tools_dir().join(self.version));
            run(install.env("CARGO_TARGET_DIR", tools_dir().join("build")).current_dir(root()))?;
        }
        Ok(path)
    }
}

/// Returns the virtualenv's `bin` directory, with `cargo-zigbuild` and a Python that can find Zig.
pub(super) fn zig() -> Result<PathBuf> {
    let venv = tools_dir().join(ZIG.join("-").replace("==", "-"));
    if !venv.join("bin/cargo-zigbuild").is_file() {
        run_quiet(Command::new("python3").args(["-m", "venv"]).arg(&venv))
            .context("Python 3 with the venv module (package python3-venv) is required")?;
        run(Command::new(venv.join("bin/pip")).args(["install", "--quiet"]).args(ZIG))?;
    }
    Ok(venv.join("bin"))
}

/// Returns the `bin` directory of a Rust toolchain for `architecture`, or `None` if the current one
/// has its standard library.
pub(super) fn cross_toolchain(architecture: Architecture) -> Result<Option<PathBuf>> {
    let target = architecture.target();
    let libraries = read(
        Command::new("rustc")
            .args(["--print", "target-libdir", "--target", &target])
            .current_dir(root()),
    )?;
    if Path::new(libraries.trim()).is_dir() {
        return Ok(None);
    }
    conda::fetch_rust(&target).map(Some).map_err(|error| {
        anyhow!(
            "{error:#}\nAlternatively, run `rustup target add {target}`, or `cargo xtask dist \
             --native`."
        )
    })
}

/// Finds `llvm-profdata` in the rustup toolchain or on `PATH`. The profile format changes between
/// LLVM versions, so it must match rustc's.
pub(super) fn llvm_profdata() -> Result<PathBuf> {
    let rustc =
        |arguments: &[&str]| read(Command::new("rustc").args(arguments).current_dir(root()));
    let required = llvm_version(&rustc(&["--version", "--verbose"])?)
        .context("cannot determine rustc's LLVM version")?;
    let rustup_path = Path::new(rustc(&["--print", "target-libdir"])?.trim())
        .with_file_name("bin")
        .join("llvm-profdata");
    let is_compatible = |program: &PathBuf| {
        read(Command::new(program).arg("--version"))
            .is_ok_and(|output| llvm_version(&output) == Some(required))
    };
    [rustup_path, format!("llvm-profdata-{required}").into(), "llvm-profdata".into()]
        .into_iter()
        .find(is_compatible)
        .with_context(|| {
            format!(
                "llvm-profdata for LLVM {required} is required: run `rustup component add \
                 llvm-tools`, or add it to PATH"
            )
        })
}

/// Parses the LLVM major version from `--version` output.
fn llvm_version(output: &str) -> Option<u32> {
    output
        .split_once("LLVM version")?
        .1
        .trim_start_matches([':', ' '])
        .split('.')
        .next()?
        .parse()
        .ok()
}

fn tools_dir() -> PathBuf {
    root().join("target/tools")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_llvm_version_from_rustc_and_llvm_output() {
        assert_eq!(llvm_version("release: 1.95.0\nLLVM version: 22.1.2\n"), Some(22));
        assert_eq!(
            llvm_version("LLVM (http://llvm.org/):\n  LLVM version 22.1.2-rust-1.95.0-stable\n"),
            Some(22)
        );
        assert_eq!(llvm_version("Debian LLVM version 19.1.7\n"), Some(19));
        assert_eq!(llvm_version("USAGE: llvm-profdata <merge|show|overlap>"), None);
    }
}
