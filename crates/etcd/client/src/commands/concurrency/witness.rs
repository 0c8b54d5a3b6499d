//! Receives the signals for `etcdctl`, and finds out whether they have also reached the command.
//!
//! Ctrl-C, a hangup, `timeout` and systemd signal all processes, and `kill PID` only one. Passing
//! on a signal that the command has received would interrupt its cleanup. The receiver cannot see
//! the difference, so an idle process in the same group dies of such signals.

use super::guard::own_program;
use rustix::process::Signal;
use std::fs;
use std::io;
use std::os::unix::process::ExitStatusExt;
use std::process::Stdio;
use std::time::Duration;
use tokio::process::{Child, ChildStdin};
use tokio::signal::unix::{Signal as Listener, SignalKind, signal};

/// Time for a sender to reach all processes.
const SIGNAL_TIMEOUT: Duration = Duration::from_millis(100);

pub(super) struct Witness {
    process: Process,
    terminate: Listener,
    interrupt: Listener,
    /// `None` under `nohup`. With a handler, the command would no longer ignore the signal.
    hangup: Option<Listener>,
}

struct Process {
    child: Child,
    /// The process exits at the end of its input.
    _input: Option<ChildStdin>,
}

impl Witness {
    pub(super) fn start() -> io::Result<Witness> {
        Ok(Witness {
            terminate: signal(SignalKind::terminate())?,
            interrupt: signal(SignalKind::interrupt())?,
            hangup: is_hangup_fatal().then(|| signal(SignalKind::hangup())).transpose()?,
            process: Process::start()?,
        })
    }

    /// Waits until `etcdctl` receives a signal to pass on. Cancel safe.
    pub(super) async fn next_signal(&mut self) -> Signal {
        tokio::select! {
            biased;
            _ = self.terminate.recv() => Signal::TERM,
            _ = self.interrupt.recv() => Signal::INT,
            Some(()) = async { self.hangup.as_mut()?.recv().await } => Signal::HUP,
        }
    }

    /// Call this when `etcdctl` has received `signal`.
    pub(super) async fn has_received(&mut self, signal: Signal) -> bool {
        let exit = self.process.child.wait();
        let Ok(Ok(status)) = tokio::time::timeout(SIGNAL_TIMEOUT, exit).await else {
            return false;
        };
        if let Ok(next) = Process::start() {
            self.process = next;
        }
        status.signal() == Some(signal.as_raw())
    }
}

impl Process {
    fn start() -> io::Result<Process> {
        let mut command = own_program();
        command.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut child = command.spawn()?;
        Ok(Process { _input: child.stdin.take(), child })
    }
}

/// Whether this process is known not to ignore SIGHUP, which is the lowest bit of `SigIgn`
/// (proc_pid_status(5)).
fn is_hangup_fatal() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    mask.and_then(|mask| u128::from_str_radix(mask.trim(), 16).ok())
        .is_some_and(|mask| mask & 1 == 0)
}

/// The witness process.
pub(super) fn wait_for_end_of_input() {
    let _ = io::copy(&mut io::stdin(), &mut io::sink());
}
