//! Locates the configuration and loads the environment, as `zkEnv.sh` does.
//!
//! Environment files are shell code: they compute paths, source other files and call `ulimit`. If there are any, the process
//! executes bash, which sources them and executes this binary again under the same pid.

use super::super::container_files;
use super::super::error::ConfigError;
use super::super::flags::{self, SystemPropertyFlags};
use super::super::process::env_var;
use super::super::properties::{self, Property};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Set once the files have been sourced: to [`EXPLICIT`] if the operator named the configuration directory, else to `default`.
const SOURCED: &str = "QUORATE_ZOOCFGDIR_SOURCED";
const EXPLICIT: &str = "explicit";
/// The variables through which the script configures the server.
pub(super) const SERVER_VARIABLES: [&str; 6] =
    [SOURCED, "ZOOCFGDIR", "ZOO_DATADIR_AUTOCREATE_DISABLE", "JAVA_OPTS", "SERVER_JVMFLAGS", "JVMFLAGS"];
const DEBIAN_CONFIG_DIR: &str = "/etc/zookeeper/conf";
/// Script directories that are not part of a ZooKeeper installation directory.
const SYSTEM_BIN_DIRS: [&str; 4] = ["/bin", "/usr/bin", "/usr/local/bin", "/usr/share/zookeeper/bin"];

pub(super) struct Environment {
    bin_dir: PathBuf,
    config_dir: PathBuf,
    /// The path of zoo.cfg.
    pub(super) config: PathBuf,
}

/// `dataDir` and `dataLogDir`.
pub(super) struct DataDirs {
    pub(super) data: PathBuf,
    pub(super) log: PathBuf,
}

impl Environment {
    /// `config_dir` is the value of `--config`, and `arguments` follow it.
    pub(super) fn load(program: &str, config_dir: Option<&str>, arguments: &[String]) -> Result<Environment, String> {
        let bin_dir = bin_dir(program);
        let explicit = config_dir.map(str::to_owned).or_else(|| env_var("ZOOCFGDIR")).map(PathBuf::from);
        let config = PathBuf::from(env_var("ZOOCFG").unwrap_or_else(|| "zoo.cfg".to_owned()));
        let is_explicit = explicit.is_some();
        let config_dir = explicit.unwrap_or_else(|| default_config_dir(&bin_dir, &config));
        if env_var(SOURCED).is_some() {
            return Ok(Environment { bin_dir, config_dir, config });
        }
        let environment = Environment { bin_dir, config: config_dir.join(config), config_dir };
        // Never run code merely because it is below the working directory.
        if is_explicit || environment.config_dir.is_absolute() {
            environment.source_files(program, is_explicit, arguments)?;
        }
        Ok(environment)
    }

    /// Returns only if there are no files, or bash cannot run.
    fn source_files(&self, program: &str, is_explicit: bool, arguments: &[String]) -> Result<(), String> {
        let debian =
            (!is_explicit && self.config_dir == Path::new(DEBIAN_CONFIG_DIR)).then(|| self.config_dir.join("environment"));
        let installed = ["../libexec/zkEnv.sh", "zkEnv.sh"].map(|name| self.bin_dir.join(name));
        let zk_env = installed.into_iter().chain(debian).find(|path| path.is_file());
        if zk_env.is_none() && !["zookeeper-env.sh", "java.env"].iter().any(|name| self.config_dir.join(name).is_file()) {
            return Ok(());
        }
        let error = Command::new(if Path::new("/bin/bash").exists() { "/bin/bash" } else { "bash" })
            .args(["--norc", "-c", include_str!("environment.bash"), program])
            .arg(cli::processes::current_executable())
            .args(arguments)
            .env("ZOOBINDIR", &self.bin_dir)
            .env("ZOOCFGDIR", &self.config_dir)
            .env("QUORATE_ZK_ENV", zk_env.unwrap_or_default())
            .env(SOURCED, if is_explicit { EXPLICIT } else { "default" })
            .exec();
        if error.kind() != std::io::ErrorKind::NotFound {
            return Err(format!("cannot run bash to source the environment files: {error}"));
        }
        eprintln!(
            "quorate: bash is not installed: ignoring zkEnv.sh, and reading only JVM flags from zookeeper-env.sh and java.env"
        );
        Ok(())
    }

    /// Selects a file from the command line. A bare name is looked up in the configuration directory first.
    pub(super) fn select_config(&mut self, file: &str) {
        let in_dir = self.config_dir.join(file);
        if !file.is_empty() {
            self.config = if !file.contains('/') && in_dir.is_file() { in_dir } else { file.into() };
        }
    }

    /// The default of `ZOO_LOG_DIR`.
    pub(super) fn default_log_dir(&self) -> PathBuf {
        if SYSTEM_BIN_DIRS.iter().any(|dir| self.bin_dir == Path::new(dir)) {
            return "/var/log/zookeeper".into();
        }
        self.bin_dir.join(if self.bin_dir.ends_with("bin") { "../logs" } else { "logs" })
    }

    pub(super) fn data_dirs(&self) -> Result<DataDirs, String> {
        match container_files().filter(|_| !self.config.exists()) {
            Some(files) => Ok(DataDirs { data: files.dirs[0].clone(), log: files.dirs[1].clone() }),
            None => DataDirs::read(&self.config),
        }
    }
}

impl DataDirs {
    /// Validates no other key, so that a server can be stopped after a mistake in its file.
    pub(super) fn read(config: &Path) -> Result<DataDirs, String> {
        let properties = properties::load(config).map_err(|error| error.to_string())?;
        let data =
            value(&properties, "dataDir").ok_or_else(|| format!("Unable to determine dataDir from {}", config.display()))?;
        Ok(DataDirs { data: data.into(), log: value(&properties, "dataLogDir").unwrap_or(data).into() })
    }

    /// Each directory with its name in Java's messages.
    pub(super) fn named(&self) -> [(&'static str, &Path); 2] {
        [("data", &self.data), ("txnlog", &self.log)]
    }
}

/// The server's JVM flags for a zoo.cfg in `dir`. Files that bash has sourced are not parsed again.
pub(in super::super) fn server_flags(dir: Option<&Path>) -> Result<SystemPropertyFlags, ConfigError> {
    flags::read(unsourced(dir), &flag_variable)
}

/// Like [`server_flags`], for a client.
pub(super) fn client_flags(dir: Option<&Path>) -> Result<SystemPropertyFlags, ConfigError> {
    flags::read_for_client(unsourced(dir), &flag_variable)
}

fn unsourced(dir: Option<&Path>) -> Option<&Path> {
    let Some((origin, sourced)) = env_var(SOURCED).zip(env_var("ZOOCFGDIR")) else { return dir };
    dir.filter(|dir| origin != EXPLICIT && !is_same_dir(&dir.join("."), Path::new(&sourced)))
}

fn flag_variable(name: &str) -> Option<String> {
    env_var(name).filter(|_| name != "ZOOCFGDIR" || env_var(SOURCED).is_none())
}

/// The last value of `key`, unless it is empty.
pub(super) fn value<'a>(properties: &'a [Property], key: &str) -> Option<&'a str> {
    properties.iter().rfind(|property| property.key == key).map(|property| property.value.trim()).filter(|text| !text.is_empty())
}

pub(super) fn is_same_dir(first: &Path, second: &Path) -> bool {
    first.canonicalize().is_ok_and(|first| second.canonicalize().is_ok_and(|second| first == second))
}

/// The directory of the link through which this binary was invoked.
fn bin_dir(program: &str) -> PathBuf {
    let link = if program.contains('/') {
        Some(PathBuf::from(program))
    } else {
        std::env::split_paths(&env_var("PATH").unwrap_or_default()).map(|dir| dir.join(program)).find(|path| path.is_file())
    };
    let mut path = link.and_then(|link| std::path::absolute(link).ok()).unwrap_or_else(cli::processes::current_executable);
    path.pop();
    path
}

/// Searches the installation's directories, then `./conf`, then the directories of distribution packages.
fn default_config_dir(bin_dir: &Path, config: &Path) -> PathBuf {
    let installed = ["../conf", "../etc/zookeeper"].map(|dir| bin_dir.join(dir));
    // An installation with several servers has files such as zoo1.cfg, and no zoo.cfg. Every installation has the sample.
    let mut files = installed[0].read_dir().into_iter().flatten().flatten().filter(|file| file.file_name() != "zoo_sample.cfg");
    if files.any(|file| file.path().extension().is_some_and(|extension| extension == "cfg")) {
        return installed[0].clone();
    }
    let candidates = [&installed[..], &["conf", DEBIAN_CONFIG_DIR, "/etc/zookeeper"].map(PathBuf::from)].concat();
    let has_config = |dir: &&PathBuf| dir.is_dir() && dir.join(config).is_file();
    candidates.iter().find(has_config).unwrap_or(&installed[0]).clone()
}
