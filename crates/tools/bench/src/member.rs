//! One server process under test: Quorate, etcd or ZooKeeper.

use crate::cloud_disk::CloudDisk;
use anyhow::Result;
use cli::processes::{MemberProcess, current_executable, member_command};
use rustix::process::Signal;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// A restartable member process, which exits when this process does.
pub(super) struct Member {
    pub(super) name: String,
    /// Client address.
    pub(super) client: String,
    program: PathBuf,
    arguments: Vec<String>,
    process: MemberProcess,
    /// A directory on the device to which the member's writes are limited.
    limited_dir: Option<PathBuf>,
    cloud_disk: Option<CloudDisk>,
}

impl Member {
    /// Creates a member that logs to `dir`, without starting it.
    pub(super) fn new(
        name: String,
        client: String,
        program: PathBuf,
        arguments: Vec<String>,
        dir: &Path,
    ) -> Member {
        Member {
            process: MemberProcess::new(dir, &name),
            name,
            client,
            program,
            arguments,
            limited_dir: None,
            cloud_disk: None,
        }
    }

    /// Makes the member run in the network namespace that is mounted at this path, if any.
    pub(super) fn in_namespace(mut self, namespace: Option<&Path>) -> Member {
        if let Some(namespace) = namespace {
            let program = std::mem::replace(&mut self.program, "nsenter".into());
            self.arguments.splice(
                ..0,
                [
                    format!("--net={}", namespace.display()),
                    "--".to_owned(),
                    program.display().to_string(),
                ],
            );
        }
        self
    }

    /// Gives the member the write limits of a cloud volume on the device of this directory, if any.
    pub(super) fn on_cloud_disk(mut self, dir: Option<&Path>) -> Member {
        self.limited_dir = dir.map(Path::to_owned);
        self
    }

    pub(super) fn add_argument(&mut self, argument: &str) {
        self.arguments.push(argument.to_owned());
    }

    pub(super) fn spawn(&mut self) -> Result<()> {
        self.process.spawn(&mut member_command(&self.program, &self.arguments))?;
        if let (Some(dir), Some(pid)) = (&self.limited_dir, self.process.pid()) {
            self.cloud_disk = Some(CloudDisk::attach(pid, dir)?);
        }
        Ok(())
    }

    pub(super) fn signal(&self, signal: Signal) {
        self.process.signal(signal);
    }

    /// Waits for the killed process to exit.
    pub(super) async fn reap(&mut self) {
        while !self.process.has_exited() {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
    }
}

impl Drop for Member {
    fn drop(&mut self) {
        self.process.kill();
    }
}

/// Locates a download of `cargo xtask peers`, in this binary's target directory or in `./target`.
pub(super) fn peer(name: &str) -> Option<PathBuf> {
    let current_exe = current_executable();
    let targets = current_exe.ancestors().map(Path::to_owned).chain([PathBuf::from("target")]);
    targets.map(|target| target.join("peers").join(name)).find(|path| path.exists())
}
