//! A rustc wrapper for test builds.
//!
//! It never optimizes test binaries, regardless of the profile: that takes four times as long, and
//! the crates they use are already optimized. With Clippy, one pass both lints and builds the
//! workspace's crates.

use anyhow::{Context, Result};
use std::env;
use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::Command;

/// Cargo keeps the output of this wrapper apart, so a build without lints never passes for one with
/// them.
const CLIPPY_WRAPPER: &str = "RUSTC_WORKSPACE_WRAPPER";

/// The output of this wrapper is shared with `cargo run` and `cargo test`.
const RUSTC_WRAPPER: &str = "RUSTC_WRAPPER";

pub(crate) type Environment = Vec<(&'static str, String)>;

/// Returns the environment that makes cargo compile with Clippy and deny warnings. `cargo clippy`
/// sets the same variables, but only checks.
pub(crate) fn clippy_env() -> Result<Environment> {
    Ok(vec![
        (CLIPPY_WRAPPER, executable()?),
        ("CLIPPY_ARGS", "-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__".to_owned()),
    ])
}

/// Returns the environment for a build without lints. A wrapper that the user has set, such as
/// sccache, takes precedence.
pub(crate) fn rustc_env() -> Result<Environment> {
    Ok(if env::var_os(RUSTC_WRAPPER).is_some() {
        Vec::new()
    } else {
        vec![(RUSTC_WRAPPER, executable()?)]
    })
}

fn executable() -> Result<String> {
    let path = env::current_exe().context("cannot determine the path of the current executable")?;
    Ok(path.display().to_string())
}

/// Execs the compiler if invoked as cargo's wrapper. Returns an error message if the exec fails, or
/// `None` if not invoked as the wrapper.
pub(crate) fn exec_if_wrapper(arguments: &[OsString]) -> Option<String> {
    let is_wrapper =
        |name| env::var(name).is_ok_and(|wrapper| executable().is_ok_and(|path| path == wrapper));
    let mut compiler = match arguments {
        _ if is_wrapper(CLIPPY_WRAPPER) => command(&"clippy-driver".into(), arguments),
        [rustc, arguments @ ..] if is_wrapper(RUSTC_WRAPPER) => command(rustc, arguments),
        _ => return None,
    };
    let error = compiler.exec();
    Some(format!("cannot run {}: {error}", compiler.get_program().display()))
}

fn command(program: &OsString, arguments: &[OsString]) -> Command {
    let mut compiler = Command::new(program);
    compiler.args(arguments);
    if arguments.iter().any(|argument| argument == "--test") {
        compiler.args(["-C", "opt-level=0"]); // the last flag wins
    }
    compiler
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_test_binaries_are_unoptimized() {
        let args_for = |arguments: &[&str]| {
            let command = command(
                &"clippy-driver".into(),
                &arguments.iter().map(OsString::from).collect::<Vec<_>>(),
            );
            command
                .get_args()
                .map(|argument| argument.to_string_lossy().into_owned())
                .collect::<Vec<_>>()
                .join(" ")
        };
        assert_eq!(args_for(&["rustc", "-C", "opt-level=1"]), "rustc -C opt-level=1");
        assert_eq!(
            args_for(&["rustc", "-C", "opt-level=1", "--test"]),
            "rustc -C opt-level=1 --test -C opt-level=0"
        );
    }
}
