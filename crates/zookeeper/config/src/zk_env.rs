//! Loads the environment of ZooKeeper's scripts, as `zkEnv.sh` does.
//!
//! Environment files are shell code: they compute paths, source other files and call `ulimit`. If
//! there are any, the process executes bash, which sources them and executes this binary again
//! under the same pid.

use crate::error::ConfigError;
use crate::flags::{self, SystemPropertyFlags};
use crate::process::env_var;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Set once the files have been sourced: to `explicit` if the operator named the configuration
/// directory, else to `default`.
pub const SOURCED: &str = "QUORATE_ZOOCFGDIR_SOURCED";
const EXPLICIT: &str = "explicit";
pub const DEBIAN_CONFIG_DIR: &str = "/etc/zookeeper/conf";

/// Sources the files and restarts `program` with `arguments`. `is_explicit` means that the operator
/// named `config_dir`.
///
/// Returns only if there are no files, or bash cannot run.
pub fn source_files(
    program: &str,
    config_dir: &Path,
    is_explicit: bool,
    arguments: &[String],
) -> Result<(), ConfigError> {
    let bin_dir = bin_dir(program);
    let debian = (!is_explicit && config_dir == Path::new(DEBIAN_CONFIG_DIR))
        .then(|| config_dir.join("environment"));
    let installed = ["../libexec/zkEnv.sh", "zkEnv.sh"].map(|name| bin_dir.join(name));
    let zk_env = installed.into_iter().chain(debian).find(|path| path.is_file());
    if zk_env.is_none()
        && !["zookeeper-env.sh", "java.env"].iter().any(|name| config_dir.join(name).is_file())
    {
        return Ok(());
    }
    let error = Command::new(if Path::new("/bin/bash").exists() { "/bin/bash" } else { "bash" })
        .args(["--norc", "-c", include_str!("zk_env.bash"), program])
        .arg(cli::processes::current_executable())
        .args(arguments)
        .env("ZOOBINDIR", &bin_dir)
        .env("ZOOCFGDIR", config_dir)
        .env("QUORATE_ZK_ENV", zk_env.unwrap_or_default())
        .env(SOURCED, if is_explicit { EXPLICIT } else { "default" })
        .exec();
    if error.kind() != std::io::ErrorKind::NotFound {
        return Err(ConfigError::Validation(format!(
            "cannot run bash to source the environment files: {error}"
        )));
    }
    eprintln!(
        "quorate: bash is not installed: ignoring zkEnv.sh, and reading only JVM flags from \
         zookeeper-env.sh and java.env"
    );
    Ok(())
}

/// The server's JVM flags for a zoo.cfg in `dir`. Files that bash has sourced are not parsed again.
pub fn server_flags(dir: Option<&Path>) -> Result<SystemPropertyFlags, ConfigError> {
    flags::read(unsourced(dir), &flag_variable)
}

/// Like [`server_flags`], for a client.
pub fn client_flags(dir: Option<&Path>) -> Result<SystemPropertyFlags, ConfigError> {
    flags::read_for_client(unsourced(dir), &flag_variable)
}

fn unsourced(dir: Option<&Path>) -> Option<&Path> {
    let Some((origin, sourced)) = env_var(SOURCED).zip(env_var("ZOOCFGDIR")) else { return dir };
    dir.filter(|dir| origin != EXPLICIT && !is_same_dir(&dir.join("."), Path::new(&sourced)))
}

fn flag_variable(name: &str) -> Option<String> {
    if name == "ZOOCFGDIR" && env_var(SOURCED).is_some() {
        return None;
    }
    env_var(name)
}

/// Whether both paths resolve to one existing directory.
pub fn is_same_dir(first: &Path, second: &Path) -> bool {
    first
        .canonicalize()
        .is_ok_and(|first| second.canonicalize().is_ok_and(|second| first == second))
}

/// The directory of the link through which this binary was invoked.
pub fn bin_dir(program: &str) -> PathBuf {
    let link = if program.contains('/') {
        Some(PathBuf::from(program))
    } else {
        std::env::split_paths(&env_var("PATH").unwrap_or_default())
            .map(|dir| dir.join(program))
            .find(|path| path.is_file())
    };
    let mut path = link
        .and_then(|link| std::path::absolute(link).ok())
        .unwrap_or_else(cli::processes::current_executable);
    path.pop();
    path
}
