//! Helpers for running external commands.

use serde_json::Value;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

/// Returns the workspace root.
pub(crate) fn root() -> PathBuf {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.parent().expect("xtask is inside the workspace").to_owned()
}

/// Echoes and runs `command` with inherited output. Fails on a nonzero exit status.
pub(crate) fn run(command: &mut Command) -> Result<(), String> {
    let shown = show(command);
    eprintln!("xtask: {shown}");
    match command.status() {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(format!("`{shown}` failed ({status})")),
        Err(error) => Err(format!("cannot run `{shown}`: {error}")),
    }
}

/// Runs `command` silently. On failure, the error includes its stderr.
pub(crate) fn quietly(command: &mut Command) -> Result<(), String> {
    read(command).map(|_| ())
}

/// Runs `command` and returns its stdout.
pub(crate) fn read(command: &mut Command) -> Result<String, String> {
    let shown = show(command);
    let output =
        command.stdin(Stdio::null()).stderr(Stdio::piped()).output().map_err(|error| format!("cannot run `{shown}`: {error}"))?;
    if !output.status.success() {
        let said = String::from_utf8_lossy(&output.stderr);
        return Err(format!("`{shown}` failed ({}): {}", output.status, said.trim()));
    }
    String::from_utf8(output.stdout).map_err(|_| format!("the output of `{shown}` is not valid UTF-8"))
}

/// Returns whether `program` is on `PATH`.
pub(crate) fn exists(program: &str) -> bool {
    std::env::var_os("PATH").is_some_and(|path| std::env::split_paths(&path).any(|folder| folder.join(program).is_file()))
}

pub(crate) fn show(command: &Command) -> String {
    let words = std::iter::once(command.get_program()).chain(command.get_args());
    words.map(|word| word.to_string_lossy().into_owned()).collect::<Vec<_>>().join(" ")
}

/// Returns whether this is a CI run, in which nothing may be skipped.
pub(crate) fn is_ci() -> bool {
    std::env::var_os("CI").is_some()
}

pub(crate) fn is_root() -> bool {
    read(Command::new("id").arg("-u")).is_ok_and(|id| id.trim() == "0")
}

/// Returns the output of `cargo metadata`.
pub(crate) fn metadata() -> Result<Value, String> {
    let ask = ["--no-deps", "--format-version", "1"];
    let said = read(cargo("metadata").args(ask).arg("--offline")).or_else(|_| read(cargo("metadata").args(ask)))?;
    serde_json::from_str(&said).map_err(|error| format!("cargo metadata: {error}"))
}

/// The cargo profile for all builds except releases.
pub(crate) const PROFILE: [&str; 2] = ["--profile", "proof"];

/// Returns the path of a workspace binary built with [`PROFILE`].
pub(crate) fn built(program: &str) -> Result<PathBuf, String> {
    let target = metadata()?["target_directory"].as_str().map(PathBuf::from).ok_or("cargo metadata has no target_directory")?;
    let path = target.join(PROFILE[1]).join(program);
    if path.is_file() { Ok(path) } else { Err(format!("{} is missing: run the tests to build it", path.display())) }
}

/// Returns a command for the invoking cargo, set to run in the workspace root.
pub(crate) fn cargo(command: &str) -> Command {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.arg(command).current_dir(root());
    cargo
}
