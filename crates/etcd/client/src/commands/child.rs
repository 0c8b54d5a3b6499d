//! Runs the user's command for `lock` and `watch`.

use crate::error::{Error, ErrorKind, Result};
use rustix::process::{Pid, Signal, kill_process, test_kill_process};
use std::ffi::OsString;
use std::fs;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::Command;
use tokio::time::{sleep, timeout};

/// Time that a command has to exit after SIGTERM.
const TERMINATION_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A running command.
pub(super) struct Child(tokio::process::Child);

impl Child {
    /// Starts a non-empty command line. As with Go's etcdctl, the command has no standard input.
    pub(super) fn spawn(command: &[OsString], variables: &[(&str, OsString)]) -> Result<Child> {
        let (program, arguments) = command.split_first().expect("the command is not empty");
        let child = Command::new(program)
            .args(arguments)
            .envs(variables.iter().cloned())
            .stdin(Stdio::null())
            .spawn();
        child.map(Child).map_err(|error| match error.kind() {
            std::io::ErrorKind::NotFound if !program.as_encoded_bytes().contains(&b'/') => {
                Error::failed(format!("exec: {program:?}: executable file not found in $PATH"))
            }
            _ => Error::failed(format!("fork/exec {}: {error}", program.display())),
        })
    }

    /// Waits for the command to exit, and fails unless it has succeeded. Cancel safe.
    pub(super) async fn wait(&mut self) -> Result {
        let status = self
            .0
            .wait()
            .await
            .map_err(|error| Error::failed(format!("cannot wait for the command: {error}")))?;
        match status.code() {
            Some(0) => Ok(()),
            Some(code) => {
                Err(Error::new(ErrorKind::Child(code as u8), format!("exit status {code}")))
            }
            None => Err(Error::new(ErrorKind::Child(u8::MAX), status)),
        }
    }

    /// Stops the command and its descendants. They are not a process group of their own, which
    /// would lose the terminal and Ctrl-C.
    pub(super) async fn terminate(mut self) {
        let mut processes =
            Vec::from_iter(self.0.id().and_then(|id| Pid::from_raw(id.cast_signed())));
        signal_with_descendants(&mut processes, Signal::TERM);

        let exited = async {
            while !processes.is_empty() {
                sleep(POLL_INTERVAL).await;
                let _ = self.0.try_wait();
                processes.retain(|&pid| test_kill_process(pid).is_ok());
            }
        };
        if timeout(TERMINATION_TIMEOUT, exited).await.is_err() {
            signal_with_descendants(&mut processes, Signal::KILL);
        }
    }
}

/// Adds the descendants of `processes`, and signals all. Parents come first, so that a script does
/// not continue with its next command.
fn signal_with_descendants(processes: &mut Vec<Pid>, signal: Signal) {
    let mut next = 0;
    while let Some(&pid) = processes.get(next) {
        let children: Vec<Pid> =
            children_of(pid).filter(|child| !processes.contains(child)).collect();
        processes.extend(children);
        // The process may have exited meanwhile.
        let _ = kill_process(pid, signal);
        next += 1;
    }
}

/// Reads `/proc/PID/task/TID/children` (proc(5)).
fn children_of(pid: Pid) -> impl Iterator<Item = Pid> {
    let threads = fs::read_dir(format!("/proc/{}/task", pid.as_raw_nonzero()))
        .into_iter()
        .flatten()
        .flatten();
    let lists =
        threads.filter_map(|thread| fs::read_to_string(thread.path().join("children")).ok());
    lists.flat_map(|list| {
        Vec::from_iter(
            list.split_whitespace().filter_map(|child| Pid::from_raw(child.parse().ok()?)),
        )
    })
}
