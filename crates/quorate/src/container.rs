//! The container entrypoint. Performs the same setup as the official etcd and ZooKeeper images.
//!
//! ```text
//!   /docker-entrypoint.sh etcd --name m1 …             runs the command
//!   /docker-entrypoint.sh zkServer.sh start-foreground writes zoo.cfg and myid from ZOO_* variables, chowns the directories
//!                                                      to the zookeeper user, and runs the command as that user
//!   /docker-entrypoint.sh bash -c 'echo … >>/conf/zoo.cfg; zkServer.sh start-foreground'
//!                                                      writes the same files and runs the command
//!   /docker-entrypoint.sh                              runs etcd if ETCD_* variables are set, otherwise ZooKeeper
//! ```

use rustix::process::{WaitOptions, getuid, wait};
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};
use tokio::signal::unix::{SignalKind, signal};
use zookeeper_server::command::{EntrypointFiles, container_files};

/// The uid and gid of the `zookeeper` user. They match the official image, so that volumes work with either one.
const ZOOKEEPER: u32 = 1000;

/// Prepares the environment for the command in `args`, then execs it.
pub(crate) fn enter(words: &[String]) -> ExitCode {
    let words = match words {
        [] if std::env::vars_os().any(|(name, _)| is_etcds(&name.to_string_lossy())) => vec!["etcd".to_owned()],
        [] => ["zkServer.sh", "start-foreground"].map(str::to_owned).to_vec(),
        // Bare flags must be for etcd, since ZooKeeper takes none.
        [flag, ..] if flag.starts_with('-') => [&["etcd".to_owned()], words].concat(),
        words => words.to_vec(),
    };
    let name = Path::new(&words[0]).file_name().and_then(|name| name.to_str());
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]);
    let is_server = name.is_some_and(|name| matches!(name, "zkServer.sh" | "zkServer" | "zookeeper"));
    if is_server || !concerns_etcd(&words) {
        let files = container_files();
        // Do not change the owner of a mounted zoo.cfg.
        let new = files.as_ref().map(EntrypointFiles::config).filter(|path| !path.exists());
        if let Err(why) = files.as_ref().map_or(Ok(()), EntrypointFiles::write) {
            eprintln!("quorate: {why}");
        }
        if is_server && getuid().is_root() {
            let folders = files.map(|files| files.folders).unwrap_or_default();
            let handed = folders.iter().chain(&new).try_for_each(|path| hand_over(path));
            let error = handed.map_or_else(|error| error, |()| command.uid(ZOOKEEPER).gid(ZOOKEEPER).exec());
            eprintln!("quorate: cannot switch to the zookeeper user; running the server as root: {error}");
            command = Command::new(&words[0]);
            command.args(&words[1..]);
        }
    }
    let error = command.exec();
    eprintln!("quorate: cannot run {}: {error}", words[0]);
    ExitCode::from(if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 })
}

/// Returns whether the command involves etcd, in which case ZooKeeper's files would interfere with its data.
fn concerns_etcd(words: &[String]) -> bool {
    words.iter().any(|word| word.contains("etcd")) || std::env::vars_os().any(|(name, _)| is_etcds(&name.to_string_lossy()))
}

/// Returns whether a variable sets an etcd flag. Excludes those that Kubernetes injects into every pod for a service named etcd,
/// such as `ETCD_SERVICE_HOST` and `ETCD_PORT`.
fn is_etcds(variable: &str) -> bool {
    variable.starts_with("ETCD_") && !variable.contains("_SERVICE_") && !variable.contains("_PORT")
}

/// Recursively changes the owner of `path` to the `zookeeper` user.
fn hand_over(path: &Path) -> io::Result<()> {
    let found = match path.symlink_metadata() {
        Ok(found) => found,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    };
    if found.uid() != ZOOKEEPER {
        lchown(path, Some(ZOOKEEPER), Some(ZOOKEEPER))?;
    }
    if found.is_dir() {
        for entry in path.read_dir()? {
            hand_over(&entry?.path())?;
        }
    }
    Ok(())
}

/// When running as PID 1, reaps orphaned processes, such as those left by a timed-out probe, so that they do not remain zombies.
/// Only for servers: a command that spawns children needs their exit statuses.
pub(crate) fn adopt_orphans() {
    if std::process::id() != 1 {
        return;
    }
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_io().build() else { return };
    let attend = move || {
        runtime.block_on(async {
            let Ok(mut ended) = signal(SignalKind::child()) else { return };
            loop {
                while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
                ended.recv().await;
            }
        });
    };
    // If the thread fails to start, the only consequence is zombies.
    let _ = std::thread::Builder::new().name("orphans".to_owned()).spawn(attend);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_service_called_etcd_makes_no_member_of_other_pods() {
        assert!(["ETCD_NAME", "ETCD_INITIAL_CLUSTER"].iter().all(|name| is_etcds(name)));
        let others = ["ETCD_SERVICE_HOST", "ETCD_PORT", "ETCD_MEMBERS_PORT_2379_TCP", "ETCDCTL_API", "ZOO_MY_ID"];
        assert!(!others.iter().any(|name| is_etcds(name)));
    }
}
