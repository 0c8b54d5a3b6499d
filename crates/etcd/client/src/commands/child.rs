//! Runs the user's command for `lock` and `watch`.

use crate::error::{Error, ErrorKind, Result};
use std::ffi::OsString;
use std::io;
use std::process::{Command, ExitStatus, Stdio};

/// Runs a non-empty command line, and fails unless it succeeds.
pub(super) async fn run(command: &[OsString], variables: &[(&str, OsString)]) -> Result {
    let mut process = tokio::process::Command::from(prepare(command));
    let status = process.envs(variables.iter().cloned()).status().await;
    outcome(status.map_err(|error| start_error(command, &error))?)
}

/// As with Go's etcdctl, the command has no standard input.
pub(super) fn prepare(command: &[OsString]) -> Command {
    let mut process = Command::new(&command[0]);
    process.args(&command[1..]).stdin(Stdio::null());
    process
}

pub(super) fn start_error(command: &[OsString], error: &io::Error) -> Error {
    let program = &command[0];
    if error.kind() == io::ErrorKind::NotFound && !program.as_encoded_bytes().contains(&b'/') {
        Error::failed(format!("exec: {program:?}: executable file not found in $PATH"))
    } else {
        Error::failed(format!("fork/exec {}: {error}", program.display()))
    }
}

pub(super) fn outcome(status: ExitStatus) -> Result {
    match status.code() {
        Some(0) => Ok(()),
        Some(code) => Err(Error::new(ErrorKind::Child(code as u8), format!("exit status {code}"))),
        None => Err(Error::new(ErrorKind::Child(u8::MAX), status)),
    }
}
