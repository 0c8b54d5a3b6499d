//! Helpers for running external commands.

use anyhow::{Context, Result, anyhow, bail};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Returns the workspace root.
pub(crate) fn root() -> PathBuf {
    let manifest_dir = Path::new(env!("CARGO_MANIFEST_DIR"));
    manifest_dir.parent().expect("xtask is inside the workspace").to_owned()
}

/// Echoes and runs `command` with inherited output. Fails on a nonzero exit status.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    let command_line = format_command(command);
    eprintln!("xtask: {command_line}");
    let status = command.status().with_context(|| format!("cannot run `{command_line}`"))?;
    if !status.success() {
        bail!("`{command_line}` failed ({status})");
    }
    Ok(())
}

/// Runs `command` silently. On failure, the error includes its stderr.
pub(crate) fn run_quiet(command: &mut Command) -> Result<()> {
    read(command).map(|_| ())
}

/// Runs `command` and returns its stdout.
pub(crate) fn read(command: &mut Command) -> Result<String> {
    let command_line = format_command(command);
    let output = command
        .stdin(Stdio::null())
        .stderr(Stdio::piped())
        .output()
        .with_context(|| format!("cannot run `{command_line}`"))?;
    if !output.status.success() {
        let stderr = String::from_utf8_lossy(&output.stderr);
        bail!("`{command_line}` failed ({}): {}", output.status, stderr.trim());
    }
    String::from_utf8(output.stdout)
        .map_err(|_| anyhow!("the output of `{command_line}` is not valid UTF-8"))
}

/// Returns whether `program` is on `PATH`.
pub(crate) fn exists(program: &str) -> bool {
    std::env::var_os("PATH")
        .is_some_and(|path| std::env::split_paths(&path).any(|dir| dir.join(program).is_file()))
}

pub(crate) fn format_command(command: &Command) -> String {
    let args = std::iter::once(command.get_program()).chain(command.get_args());
    args.map(|arg| arg.to_string_lossy().into_owned()).collect::<Vec<_>>().join(" ")
}

/// Returns whether this is a CI run, in which nothing may be skipped.
pub(crate) fn is_ci() -> bool {
    std::env::var_os("CI").is_some()
}

pub(crate) fn is_root() -> bool {
    read(Command::new("id").arg("-u")).is_ok_and(|id| id.trim() == "0")
}

/// Returns the output of `cargo metadata`.
pub(crate) fn metadata() -> Result<Value> {
    let args = ["--no-deps", "--format-version", "1"];
    let output = read(cargo("metadata").args(args).arg("--offline"))
        .or_else(|_| read(cargo("metadata").args(args)))?;
    serde_json::from_str(&output).context("cargo metadata")
}

pub(crate) fn target_dir() -> Result<PathBuf> {
    let metadata = metadata()?;
    let dir =
        metadata["target_directory"].as_str().context("cargo metadata has no target_directory")?;
    Ok(PathBuf::from(dir))
}

/// Returns the path of a workspace binary of the test build.
pub(crate) fn built(program: &str) -> Result<PathBuf> {
    let path = target_dir()?.join("debug").join(program);
    if path.is_file() {
        Ok(path)
    } else {
        Err(anyhow!("{} is missing: run the tests to build it", path.display()))
    }
}

/// Returns a command for the invoking cargo, set to run in the workspace root.
pub(crate) fn cargo(command: &str) -> Command {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.arg(command).current_dir(root());
    // `cargo run` has set these for xtask. A build script that tracks them would run again, and its
    // dependents be rebuilt.
    for (name, _) in std::env::vars_os() {
        if ["CARGO_PKG_", "CARGO_MANIFEST_"]
            .iter()
            .any(|prefix| name.to_string_lossy().starts_with(prefix))
        {
            cargo.env_remove(name);
        }
    }
    cargo
}
