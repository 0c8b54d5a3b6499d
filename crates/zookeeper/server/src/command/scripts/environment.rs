//! Locates the configuration and loads the environment, as `zkEnv.sh` does.

use super::super::container_files;
use super::super::process::env_var;
use super::super::properties::{self, Property};
use anyhow::Context;
use std::path::{Path, PathBuf};
use zookeeper_config::zk_env::{DEBIAN_CONFIG_DIR, SOURCED, bin_dir, is_same_dir, source_files};

/// The variables through which the script configures the server.
pub(super) const SERVER_VARIABLES: [&str; 6] = [
    SOURCED,
    "ZOOCFGDIR",
    "ZOO_DATADIR_AUTOCREATE_DISABLE",
    "JAVA_OPTS",
    "SERVER_JVMFLAGS",
    "JVMFLAGS",
];
/// Script directories that are not part of a ZooKeeper installation directory.
const SYSTEM_BIN_DIRS: [&str; 4] =
    ["/bin", "/usr/bin", "/usr/local/bin", "/usr/share/zookeeper/bin"];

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
    pub(super) fn load(
        program: &str,
        config_dir: Option<&str>,
        arguments: &[String],
    ) -> anyhow::Result<Environment> {
        let bin_dir = bin_dir(program);
        let explicit =
            config_dir.map(str::to_owned).or_else(|| env_var("ZOOCFGDIR")).map(PathBuf::from);
        let config = PathBuf::from(env_var("ZOOCFG").unwrap_or_else(|| "zoo.cfg".to_owned()));
        let is_explicit = explicit.is_some();
        let config_dir = explicit.unwrap_or_else(|| default_config_dir(&bin_dir, &config));
        if env_var(SOURCED).is_some() {
            return Ok(Environment { bin_dir, config_dir, config });
        }
        let environment = Environment { bin_dir, config: config_dir.join(config), config_dir };
        // Never run code merely because it is below the working directory.
        if is_explicit || environment.config_dir.is_absolute() {
            source_files(program, &environment.config_dir, is_explicit, arguments)?;
        }
        Ok(environment)
    }

    /// Selects a file from the command line. A bare name is looked up in the configuration
    /// directory first.
    pub(super) fn select_config(&mut self, file: &str) {
        let in_dir = self.config_dir.join(file);
        if !file.is_empty() {
            self.config =
                if !file.contains('/') && in_dir.is_file() { in_dir } else { file.into() };
        }
    }

    /// The default of `ZOO_LOG_DIR`.
    pub(super) fn default_log_dir(&self) -> PathBuf {
        if SYSTEM_BIN_DIRS.iter().any(|dir| self.bin_dir == Path::new(dir)) {
            return "/var/log/zookeeper".into();
        }
        self.bin_dir.join(if self.bin_dir.ends_with("bin") { "../logs" } else { "logs" })
    }

    pub(super) fn data_dirs(&self) -> anyhow::Result<DataDirs> {
        match container_files() {
            Some(files) if !self.config.exists() => {
                Ok(DataDirs { data: files.dirs[0].clone(), log: files.dirs[1].clone() })
            }
            _ => DataDirs::read(&self.config),
        }
    }
}

impl DataDirs {
    /// Validates no other key, so that a server can be stopped after a mistake in its file.
    pub(super) fn read(config: &Path) -> anyhow::Result<DataDirs> {
        let properties = properties::load(config)?;
        let data = value(&properties, "dataDir")
            .with_context(|| format!("Unable to determine dataDir from {}", config.display()))?;
        Ok(DataDirs {
            data: data.into(),
            log: value(&properties, "dataLogDir").unwrap_or(data).into(),
        })
    }

    /// Each directory with its name in Java's messages.
    pub(super) fn named(&self) -> [(&'static str, &Path); 2] {
        [("data", &self.data), ("txnlog", &self.log)]
    }
}

/// The last value of `key`, unless it is empty.
pub(super) fn value<'a>(properties: &'a [Property], key: &str) -> Option<&'a str> {
    properties
        .iter()
        .rfind(|property| property.key == key)
        .map(|property| property.value.trim())
        .filter(|text| !text.is_empty())
}

/// Searches `./conf`, the installation's `conf`, then the directories of packages. Changing the
/// order could select another `dataDir` after an upgrade.
fn default_config_dir(bin_dir: &Path, config: &Path) -> PathBuf {
    let candidates = ["../conf", DEBIAN_CONFIG_DIR, "/etc/zookeeper", "../etc/zookeeper"]
        .map(|dir| bin_dir.join(dir));
    let local = PathBuf::from("conf");
    let installed = &candidates[0];
    // Environment files are sourced only under a candidate's absolute path.
    let local = candidates.iter().find(|dir| is_same_dir(dir, &local)).unwrap_or(&local);
    if local.join("zoo.cfg").is_file() {
        return local.clone();
    }
    // An installation with several servers has files such as zoo1.cfg, and no zoo.cfg. Every
    // installation has the sample.
    let mut files = installed
        .read_dir()
        .into_iter()
        .flatten()
        .flatten()
        .filter(|file| file.file_name() != "zoo_sample.cfg");
    if files.any(|file| file.path().extension().is_some_and(|extension| extension == "cfg")) {
        return installed.clone();
    }
    let has_config = |dir: &&PathBuf| dir.is_dir() && dir.join(config).is_file();
    candidates.iter().chain([local]).find(has_config).unwrap_or(installed).clone()
}
