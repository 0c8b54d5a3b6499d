//! The pid file of a Java or Quorate server. After a crash or a reboot, its pid may belong to an
//! unrelated process.

use super::super::process::env_var;
use super::cannot;
use super::environment::{DataDirs, Environment};
use rustix::io::Errno;
use rustix::process::{Pid, getpid, test_kill_process};
use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::process::Command;
use zookeeper_config::zk_env::is_same_dir;

pub(super) struct PidFile {
    pub(super) path: PathBuf,
    /// The `dataDir` that the file belongs to, unless `ZOOPIDFILE` is set.
    data_dir: Option<PathBuf>,
}

impl PidFile {
    pub(super) fn locate(environment: &Environment) -> anyhow::Result<PidFile> {
        if let Some(path) = env_var("ZOOPIDFILE") {
            return Ok(PidFile { path: path.into(), data_dir: None });
        }
        let dir = environment.data_dirs()?.data;
        Ok(PidFile { path: dir.join("zookeeper_server.pid"), data_dir: Some(dir) })
    }

    /// Returns `None` if the file is missing or stale.
    pub(super) fn running_server(&self) -> anyhow::Result<Option<Pid>> {
        let bytes = match storage::whole_file::read(&self.path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(cannot("read", &self.path))?,
        };
        // For kill(2), zero and negative numbers select groups of processes.
        let pid = String::from_utf8_lossy(&bytes)
            .trim()
            .parse::<i32>()
            .ok()
            .filter(|&pid| pid > 0)
            .and_then(Pid::from_raw);
        Ok(pid.filter(|&pid| {
            pid != getpid()
                && is_alive(pid)
                && command_line(pid)
                    .is_none_or(|words| is_server(&words) && !self.is_other_instance(pid, &words))
        }))
    }

    /// Whether the server's last argument is a zoo.cfg with another `dataDir`.
    fn is_other_instance(&self, pid: Pid, words: &[String]) -> bool {
        let working_dir = proc_path(pid, "cwd");
        let dirs = words.last().and_then(|config| DataDirs::read(&working_dir.join(config)).ok());
        let theirs = dirs.map(|dirs| working_dir.join(dirs.data)).filter(|dir| dir.exists());
        self.data_dir.as_ref().zip(theirs).is_some_and(|(ours, theirs)| !is_same_dir(ours, &theirs))
    }

    pub(super) fn write(&self, pid: u32) -> anyhow::Result<()> {
        if let Some(parent) = self.path.parent() {
            fs::create_dir_all(parent).map_err(cannot("create the directory of", &self.path))?;
        }
        fs::write(&self.path, pid.to_string()).map_err(cannot("write", &self.path))
    }

    pub(super) fn remove(&self) -> anyhow::Result<()> {
        match fs::remove_file(&self.path) {
            // systemd also removes its PIDFile.
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.map_err(cannot("remove", &self.path)),
        }
    }
}

/// Whether the process may still hold files and ports. A container's init may never reap a zombie.
pub(super) fn is_alive(pid: Pid) -> bool {
    let status = fs::read_to_string(proc_path(pid, "status")).unwrap_or_default();
    let is_zombie = status.contains("\nState:\tZ") && status.contains("\nThreads:\t1\n");
    !is_zombie && test_kill_process(pid) != Err(Errno::SRCH)
}

/// Returns `None` if the system hides the process.
fn command_line(pid: Pid) -> Option<Vec<String>> {
    if cfg!(target_os = "linux") {
        let bytes = fs::read(proc_path(pid, "cmdline")).ok()?;
        return Some(
            String::from_utf8_lossy(&bytes).split_terminator('\0').map(str::to_owned).collect(),
        );
    }
    let output = Command::new("ps")
        .args(["-ww", "-o", "args=", "-p", &pid.as_raw_nonzero().to_string()])
        .output()
        .ok()?;
    Some(String::from_utf8_lossy(&output.stdout).split_whitespace().map(str::to_owned).collect())
}

fn is_server(words: &[String]) -> bool {
    let [program, arguments @ ..] = words else { return false };
    match Path::new(program).file_name().and_then(|name| name.to_str()).unwrap_or_default() {
        "zookeeper" => true,
        "zkServer" | "zkServer.sh" => arguments.iter().any(|word| word == "start-foreground"),
        name if name.starts_with("quorate") => {
            arguments.first().is_some_and(|word| word == "zookeeper")
        }
        _ => arguments.iter().any(|word| {
            word.ends_with(".QuorumPeerMain") || word.ends_with(".ZooKeeperServerMain")
        }),
    }
}

fn proc_path(pid: Pid, name: &str) -> PathBuf {
    format!("/proc/{}/{name}", pid.as_raw_nonzero()).into()
}
