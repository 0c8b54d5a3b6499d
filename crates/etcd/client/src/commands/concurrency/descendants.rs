//! Signals and reaps the processes below this one.
//!
//! They are not a process group of their own, which would lose the terminal and Ctrl-C. On Linux,
//! this process adopts their orphans instead, so that it also finds those that detach.

use rustix::process::{Pid, Signal, WaitOptions, getpgid, getpid, kill_process, wait};
use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Timeout for processes to exit after SIGKILL. Those of another user cannot be killed.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Descendants {
    /// The command, until it is reaped. Without `/proc`, it is the only known descendant.
    pub(super) command: Option<Pid>,
    pub(super) status: Option<ExitStatus>,
    /// Children from before `exec`, which are not part of the command.
    inherited: Vec<Pid>,
}

impl Descendants {
    /// Tracks the processes that are started from now on.
    pub(super) fn track() -> Descendants {
        // Without this setting, only orphans are missed.
        #[cfg(target_os = "linux")]
        let _ = rustix::process::set_child_subreaper(Some(getpid()));
        Descendants { command: None, status: None, inherited: children_of(getpid()) }
    }

    /// Collects the exited children, and returns whether any process remains.
    pub(super) fn reap(&mut self) -> bool {
        while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG) {
            if self.command.take_if(|command| *command == pid).is_some() {
                self.status = Some(ExitStatus::from_raw(status.as_raw()));
            }
        }
        !self.children().is_empty()
    }

    pub(super) fn signal(&self, signal: Signal) {
        self.signal_outside(signal, None);
    }

    /// Omits the processes of `group`. Parents come first, so that a script does not continue with
    /// its next command.
    pub(super) fn signal_outside(&self, signal: Signal, group: Option<Pid>) {
        let mut processes = self.children();
        let mut next = 0;
        while let Some(&pid) = processes.get(next) {
            processes.extend(children_of(pid));
            next += 1;
        }

        processes.retain(|&pid| group.is_none() || getpgid(Some(pid)).ok() != group);
        for pid in processes {
            // The process may have exited meanwhile.
            let _ = kill_process(pid, signal);
        }
    }

    /// Kills all processes, and returns whether they have exited.
    pub(super) async fn kill(&mut self) -> bool {
        let start = Instant::now();
        while self.reap() {
            if start.elapsed() > KILL_TIMEOUT {
                return false;
            }
            self.signal(Signal::KILL);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        true
    }

    fn children(&self) -> Vec<Pid> {
        let mut children = children_of(getpid());
        children.retain(|&pid| !self.inherited.contains(&pid) && Some(pid) != self.command);
        self.command.into_iter().chain(children).collect()
    }
}

/// Reads `/proc/PID/task/TID/children` (proc(5)).
fn children_of(pid: Pid) -> Vec<Pid> {
    let threads = fs::read_dir(format!("/proc/{}/task", pid.as_raw_nonzero()));
    let mut children = Vec::new();
    for thread in threads.into_iter().flatten().flatten() {
        let list = fs::read_to_string(thread.path().join("children")).unwrap_or_default();
        children.extend(list.split_whitespace().filter_map(|id| Pid::from_raw(id.parse().ok()?)));
    }
    children
}
