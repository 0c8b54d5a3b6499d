//! Runs the user's command for `lock` and `watch`.

use crate::error::{Error, ErrorKind, Result};
use std::ffi::OsString;
use std::process::Stdio;
use tokio::process::Command;

/// Runs a non-empty command line to completion. As with Go's etcdctl, the command has no standard input.
pub(super) async fn run(command: &[OsString], variables: &[(&str, OsString)]) -> Result {
    let (program, arguments) = command.split_first().expect("the command is not empty");
    let status = Command::new(program).args(arguments).envs(variables.iter().cloned()).stdin(Stdio::null()).status().await;
    let status = status.map_err(|error| match error.kind() {
        std::io::ErrorKind::NotFound if !program.as_encoded_bytes().contains(&b'/') => {
            Error::failed(format!("exec: {program:?}: executable file not found in $PATH"))
        }
        _ => Error::failed(format!("fork/exec {}: {error}", program.display())),
    })?;
    match status.code() {
        Some(0) => Ok(()),
        Some(code) => Err(Error::new(ErrorKind::Child(code as u8), format!("exit status {code}"))),
        None => Err(Error::new(ErrorKind::Child(u8::MAX), status)),
    }
}
