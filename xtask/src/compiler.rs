//! A rustc wrapper that compiles workspace crates with Clippy, so that one pass both lints and builds them for the tests.
//!
//! Test binaries are never optimized, regardless of the profile: that takes four times as long, and the crates they use are
//! already optimized.

use std::env;
use std::ffi::OsString;
use std::os::unix::process::CommandExt;
use std::process::Command;

const WRAPPER: &str = "RUSTC_WORKSPACE_WRAPPER";

/// Returns the environment that makes cargo use this wrapper and denies warnings. `cargo clippy` sets the same variables, but
/// only checks.
pub(crate) fn wrapper_env() -> Result<[(&'static str, String); 2], String> {
    let exe = env::current_exe().map_err(|error| format!("cannot determine the path of the current executable: {error}"))?;
    Ok([(WRAPPER, exe.display().to_string()), ("CLIPPY_ARGS", "-D__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__".to_owned())])
}

/// Execs clippy-driver if invoked as cargo's wrapper. Returns an error message if the exec fails, or `None` if not invoked as the
/// wrapper.
pub(crate) fn exec_if_wrapper(arguments: &[OsString]) -> Option<String> {
    let is_wrapper = env::var_os(WRAPPER).is_some_and(|wrapper| env::current_exe().is_ok_and(|exe| exe == wrapper));
    is_wrapper.then(|| format!("cannot run clippy-driver: {}", command(arguments).exec()))
}

fn command(arguments: &[OsString]) -> Command {
    let mut clippy = Command::new("clippy-driver");
    clippy.args(arguments);
    if arguments.iter().any(|argument| argument == "--test") {
        clippy.args(["-C", "opt-level=0"]); // the last flag wins
    }
    clippy
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_test_binaries_are_unoptimized() {
        let args_for = |arguments: &[&str]| {
            let command = command(&arguments.iter().map(OsString::from).collect::<Vec<_>>());
            command.get_args().map(|argument| argument.to_string_lossy().into_owned()).collect::<Vec<_>>().join(" ")
        };
        assert_eq!(args_for(&["rustc", "-C", "opt-level=1"]), "rustc -C opt-level=1");
        assert_eq!(args_for(&["rustc", "-C", "opt-level=1", "--test"]), "rustc -C opt-level=1 --test -C opt-level=0");
    }
}
