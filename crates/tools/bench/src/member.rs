//! One server process under test: Quorate, etcd or ZooKeeper.

use cli::processes::{current_executable, send, supervised_command};
use rustix::process::Signal;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use tokio::process::{Child, Command};

/// A restartable member process, which exits when this process does.
pub(super) struct Member {
    pub(super) name: String,
    /// Client address.
    pub(super) client: String,
    program: PathBuf,
    arguments: Vec<String>,
    log: PathBuf,
    child: Option<Child>,
}

impl Member {
    /// Creates a member that logs to `dir`, without starting it.
    pub(super) fn new(name: String, client: String, program: PathBuf, arguments: Vec<String>, dir: &Path) -> Member {
        Member { log: dir.join(format!("{name}.log")), name, client, program, arguments, child: None }
    }

    /// Makes the member run in the network namespace that is mounted at this path, if any.
    pub(super) fn in_namespace(mut self, namespace: Option<&Path>) -> Member {
        if let Some(namespace) = namespace {
            let program = std::mem::replace(&mut self.program, "nsenter".into());
            self.arguments
                .splice(..0, [format!("--net={}", namespace.display()), "--".to_owned(), program.display().to_string()]);
        }
        self
    }

    pub(super) fn spawn(&mut self) -> Result<(), String> {
        let log = File::options().create(true).append(true).open(&self.log);
        let log = log.map_err(|error| format!("cannot write {}: {error}", self.log.display()))?;
        let mut command = supervised_command(&self.program, &self.arguments);
        let variables = std::env::vars_os().map(|(name, _)| name).filter(|name| name.to_string_lossy().starts_with("ETCD_"));
        for variable in variables.collect::<Vec<_>>() {
            command.env_remove(variable);
        }
        let stdout = log.try_clone().map_err(|error| format!("cannot write {}: {error}", self.log.display()))?;
        command.stdin(Stdio::null()).stdout(stdout).stderr(log);
        let child = Command::from(command).kill_on_drop(true).spawn();
        self.child = Some(child.map_err(|error| format!("cannot start {}: {error}", self.name))?);
        Ok(())
    }

    pub(super) fn signal(&self, signal: Signal) {
        if let Some(pid) = self.child.as_ref().and_then(Child::id) {
            send(pid, signal);
        }
    }

    /// Waits for the killed process to exit.
    pub(super) async fn reap(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.wait().await;
        }
    }
}

/// Locates a download of `cargo xtask peers`, in this binary's target directory or in `./target`.
pub(super) fn peer(name: &str) -> Option<PathBuf> {
    let current_exe = current_executable();
    let targets = current_exe.ancestors().map(Path::to_owned).chain([PathBuf::from("target")]);
    targets.map(|target| target.join("peers").join(name)).find(|path| path.exists())
}
