//! Describes and runs one member process, for `quorate dev`, `quorate bench` and the tests.

use anyhow::{Context, Result};
use rustix::process::Signal;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// A restartable process that appends its output to a log file. Dropping it does not stop the
/// process.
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
        command.stdin(Stdio::null()).stdout(open_log(&self.log)?).stderr(open_log(&self.log)?);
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
        if let Some(pid) = self.pid() {
            super::send(pid, signal);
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

/// Opens a member's log for appending.
pub fn open_log(path: &Path) -> Result<File> {
    let file = storage::permissions::open(File::options().create(true).append(true), path);
    file.with_context(|| format!("cannot write {}", path.display()))
}

/// The flags that name an etcd member and its data directory in `dir`. Each pair has the listen URL
/// and the advertised URL.
pub fn etcd_flags(dir: &Path, name: &str, client: [&str; 2], peer: [&str; 2]) -> Vec<String> {
    vec![
        format!("--name={name}"),
        format!("--data-dir={}", dir.join(name).display()),
        format!("--listen-client-urls={}", client[0]),
        format!("--advertise-client-urls={}", client[1]),
        format!("--listen-peer-urls={}", peer[0]),
        format!("--initial-advertise-peer-urls={}", peer[1]),
    ]
}
