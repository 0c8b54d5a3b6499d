//! Finds out whether a signal for `etcdctl` has also reached the command.
//!
//! Ctrl-C, `timeout` and systemd signal all processes, and `kill PID` only one. Passing on a signal
//! that the command has received would interrupt its cleanup. The receiver cannot see the
//! difference, so an idle process in the same group dies of such signals.

use super::guard::own_program;
use rustix::process::Signal;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::{Child, ChildStdin};

/// Time for a sender to reach all processes.
const SIGNAL_TIMEOUT: Duration = Duration::from_millis(100);

pub(super) struct Witness {
    process: Child,
    /// The process exits at the end of its input.
    _input: Option<ChildStdin>,
}

impl Witness {
    pub(super) fn start() -> io::Result<Witness> {
        let mut command = own_program();
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut process = command.spawn()?;
        Ok(Witness { _input: process.stdin.take(), process })
    }

    /// Call this when `etcdctl` has received `signal`.
    pub(super) async fn has_received(&mut self, signal: Signal) -> bool {
        let Ok(Ok(status)) = tokio::time::timeout(SIGNAL_TIMEOUT, self.process.wait()).await else {
            return false;
        };
        if let Ok(next) = Witness::start() {
            *self = next;
        }
        status.signal() == Some(signal.as_raw())
    }
}

/// The witness process.
pub(super) fn wait_for_end_of_input() {
    let _ = io::copy(&mut io::stdin(), &mut io::sink());
}
