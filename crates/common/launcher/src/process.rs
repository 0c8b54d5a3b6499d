//! The process of one member.

use anyhow::{Context, Result};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// A restartable process that appends its output to a log file. Dropping it kills the process.
pub struct MemberProcess {
    pub log: PathBuf,
    child: Option<Child>,
}

impl MemberProcess {
    /// A process that has not started, and logs to `NAME.log` in `dir`.
    pub fn new(dir: &Path, name: &str) -> MemberProcess {
        MemberProcess { log: dir.join(format!("{name}.log")), child: None }
    }

    pub fn spawn(&mut self, command: &mut Command) -> Result<()> {
        let log = File::options().create(true).append(true).mode(0o600).open(&self.log);
        let log = log.with_context(|| format!("cannot write {}", self.log.display()))?;
        command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        self.child = Some(
            command
                .spawn()
                .with_context(|| format!("cannot run {}", command.get_program().display()))?,
        );
        Ok(())
    }

    /// The process id, from the start until [`Self::kill`] or [`Self::has_exited`] observes the
    /// exit.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    pub fn signal(&self, signal: Signal) {
        if let Some(child) = &self.child {
            // The process may have exited already.
            let _ = kill_process(Pid::from_child(child), signal);
        }
    }

    pub fn has_exited(&mut self) -> bool {
        self.child.take_if(|child| !matches!(child.try_wait(), Ok(None)));
        self.child.is_none()
    }

    /// Kills the process, and waits for it to exit.
    pub fn kill(&mut self) {
        self.signal(Signal::KILL);
        if let Some(mut child) = self.child.take() {
            let _ = child.wait();
        }
    }

    /// The output of all runs.
    pub fn log_text(&self) -> String {
        String::from_utf8_lossy(&fs::read(&self.log).unwrap_or_default()).into_owned()
    }
}

impl Drop for MemberProcess {
    fn drop(&mut self) {
        self.kill();
    }
}
