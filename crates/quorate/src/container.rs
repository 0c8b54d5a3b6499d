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

/// The uid and gid of the `zookeeper` user. They match the official image, so that volumes work
/// with either one.
const ZOOKEEPER_UID: u32 = 1000;

/// Prepares the environment for the command in `args`, then execs it.
pub(crate) fn entrypoint(args: &[String]) -> ExitCode {
    let args = match args {
        [] if std::env::vars_os().any(|(name, _)| is_etcd_variable(&name.to_string_lossy())) => {
            vec!["etcd".to_owned()]
        }
        [] => ["zkServer.sh", "start-foreground"].map(str::to_owned).to_vec(),
        // Bare flags must be for etcd, since ZooKeeper takes none.
        [flag, ..] if flag.starts_with('-') => [&["etcd".to_owned()], args].concat(),
        args => args.to_vec(),
    };
    let name = Path::new(&args[0]).file_name().and_then(|name| name.to_str());
    let mut command = Command::new(&args[0]);
    command.args(&args[1..]);
    let is_server =
        name.is_some_and(|name| matches!(name, "zkServer.sh" | "zkServer" | "zookeeper"));
    if is_server || !involves_etcd(&args) {
        let files = container_files();
        // Do not change the owner of a mounted zoo.cfg.
        let new_config =
            files.as_ref().map(EntrypointFiles::config_path).filter(|path| !path.exists());
        if let Some(files) = &files
            && let Err(error) = files.write()
        {
            eprintln!("quorate: {error}");
        }
        if is_server && getuid().is_root() {
            let dirs = files.map(|files| files.dirs).unwrap_or_default();
            let chowned = dirs.iter().chain(&new_config).try_for_each(|path| chown_recursive(path));
            let error = chowned.map_or_else(
                |error| error,
                |()| command.uid(ZOOKEEPER_UID).gid(ZOOKEEPER_UID).exec(),
            );
            eprintln!(
                "quorate: cannot switch to the zookeeper user; running the server as root: {error}"
            );
            command = Command::new(&args[0]);
            command.args(&args[1..]);
        }
    }
    let error = command.exec();
    eprintln!("quorate: cannot run {}: {error}", args[0]);
    ExitCode::from(if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 })
}

/// Returns whether the command involves etcd, in which case ZooKeeper's files would interfere with
/// its data.
fn involves_etcd(args: &[String]) -> bool {
    args.iter().any(|arg| arg.contains("etcd"))
        || std::env::vars_os().any(|(name, _)| is_etcd_variable(&name.to_string_lossy()))
}

/// Returns whether a variable sets an etcd flag. Excludes those that Kubernetes injects into every
/// pod for a service named etcd, such as `ETCD_SERVICE_HOST` and `ETCD_PORT`.
fn is_etcd_variable(variable: &str) -> bool {
    variable.starts_with("ETCD_") && !variable.contains("_SERVICE_") && !variable.contains("_PORT")
}

/// Recursively changes the owner of `path` to the `zookeeper` user.
fn chown_recursive(path: &Path) -> io::Result<()> {
    let metadata = match path.symlink_metadata() {
        Ok(metadata) => metadata,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error),
    };
    if metadata.uid() != ZOOKEEPER_UID {
        lchown(path, Some(ZOOKEEPER_UID), Some(ZOOKEEPER_UID))?;
    }
    if metadata.is_dir() {
        for entry in path.read_dir()? {
            chown_recursive(&entry?.path())?;
        }
    }
    Ok(())
}

/// When running as PID 1, reaps orphaned processes, such as those left by a timed-out probe, so
/// that they do not remain zombies. Only for servers: a command that spawns children needs their
/// exit statuses.
pub(crate) fn reap_orphans() {
    if std::process::id() != 1 {
        return;
    }
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_io().build() else {
        return;
    };
    let reap = move || {
        runtime.block_on(async {
            let Ok(mut sigchld) = signal(SignalKind::child()) else { return };
            loop {
                while let Ok(Some(_)) = wait(WaitOptions::NOHANG) {}
                sigchld.recv().await;
            }
        });
    };
    // If the thread fails to start, the only consequence is zombies.
    let _ = std::thread::Builder::new().name("orphans".to_owned()).spawn(reap);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn kubernetes_service_variables_are_not_etcd_flags() {
        assert!(["ETCD_NAME", "ETCD_INITIAL_CLUSTER"].iter().all(|name| is_etcd_variable(name)));
        let others = [
            "ETCD_SERVICE_HOST",
            "ETCD_PORT",
            "ETCD_MEMBERS_PORT_2379_TCP",
            "ETCDCTL_API",
            "ZOO_MY_ID",
        ];
        assert!(!others.iter().any(|name| is_etcd_variable(name)));
    }
}
