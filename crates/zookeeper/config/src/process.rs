//! This process's environment and command line.

use std::os::unix::process::CommandExt;
use std::process::Command;

pub fn env_var(name: &str) -> Option<String> {
    std::env::var_os(name)
        .map(|value| value.to_string_lossy().into_owned())
        .filter(|value| !value.is_empty())
}

/// A command that re-runs this executable with the same arguments.
pub fn current_command() -> std::io::Result<Command> {
    let mut arguments = std::env::args_os();
    let mut program = Command::new(std::env::current_exe()?);
    program.arg0(arguments.next().unwrap_or_default()).args(arguments);
    Ok(program)
}
