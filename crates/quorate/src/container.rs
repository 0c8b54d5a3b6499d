//! The first process of a container: what the originals' images do before their servers start.
//!
//! ```text
//!   /docker-entrypoint.sh etcd --name m1 …             runs it
//!   /docker-entrypoint.sh zkServer.sh start-foreground writes zoo.cfg and myid of ZOO_* variables, hands the folders to the user
//!                                                      zookeeper, and runs it as that user
//!   /docker-entrypoint.sh bash -c 'echo … >>/conf/zoo.cfg; zkServer.sh start-foreground'
//!                                                      writes these files, and runs it
//!   /docker-entrypoint.sh                              etcd if there are ETCD_* variables, else ZooKeeper
//! ```

use rustix::process::{WaitOptions, getuid, wait};
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};
use tokio::signal::unix::{SignalKind, signal};
use zookeeper_server::command::{EntrypointFiles, container_files};

/// The user `zookeeper` of ZooKeeper's own image, and of ours: folders that the one has written belong to the other's, too.
const ZOOKEEPER: u32 = 1000;

/// Prepares what `words` need, and becomes them.
pub(crate) fn enter(words: &[String]) -> ExitCode {
    let words = match words {
        [] if std::env::vars_os().any(|(name, _)| is_etcds(&name.to_string_lossy())) => vec!["etcd".to_owned()],
        [] => ["zkServer.sh", "start-foreground"].map(str::to_owned).to_vec(),
        // Flags alone can only be etcd's: ZooKeeper has none.
        [flag, ..] if flag.starts_with('-') => [&["etcd".to_owned()], words].concat(),
        words => words.to_vec(),
    };
    let name = Path::new(&words[0]).file_name().and_then(|name| name.to_str());
    let mut command = Command::new(&words[0]);
    command.args(&words[1..]);
    let is_server = name.is_some_and(|name| matches!(name, "zkServer.sh" | "zkServer" | "zookeeper"));
    if is_server || !concerns_etcd(&words) {
        let files = container_files();
        // A zoo.cfg that was mounted stays whose it is.
        let new = files.as_ref().map(EntrypointFiles::config).filter(|path| !path.exists());
        if let Err(why) = files.as_ref().map_or(Ok(()), EntrypointFiles::write) {
            eprintln!("quorate: {why}");
        }
        if is_server && getuid().is_root() {
            let folders = files.map(|files| files.folders).unwrap_or_default();
            let handed = folders.iter().chain(&new).try_for_each(|path| hand_over(path));
            let error = handed.map_or_else(|error| error, |()| command.uid(ZOOKEEPER).gid(ZOOKEEPER).exec());
            eprintln!("quorate: the server goes on as root, since it cannot become another user: {error}");
            command = Command::new(&words[0]);
            command.args(&words[1..]);
        }
    }
    let error = command.exec();
    eprintln!("quorate: cannot run {}: {error}", words[0]);
    ExitCode::from(if error.kind() == io::ErrorKind::NotFound { 127 } else { 126 })
}

/// Whether a command has to do with etcd: files of ZooKeeper's would be in the way of its data.
fn concerns_etcd(words: &[String]) -> bool {
    words.iter().any(|word| word.contains("etcd")) || std::env::vars_os().any(|(name, _)| is_etcds(&name.to_string_lossy()))
}

/// Whether a variable sets a flag of etcd's. Kubernetes tells every pod of a service called etcd, too: `ETCD_SERVICE_HOST`, `ETCD_PORT`.
fn is_etcds(variable: &str) -> bool {
    variable.starts_with("ETCD_") && !variable.contains("_SERVICE_") && !variable.contains("_PORT")
}

/// Gives a folder and all in it to the user `zookeeper`.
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

/// The first process inherits all whose parents have died, such as what an impatient probe leaves behind. They stay as zombies until it has
/// asked how they ended. To be called by servers only: who starts processes wants to know this himself.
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
    // Without it there are zombies, and nothing worse.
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
