//! Collects the properties that zkCli.sh and zkEnv.sh would pass to Java's client.

use crate::security::{ClientProperties, Security};
use std::path::{Path, PathBuf};
use zookeeper_config::error::ConfigError;
use zookeeper_config::flags::{self, SystemPropertyFlags};
use zookeeper_config::process::env_var;
use zookeeper_config::zk_env::{self, DEBIAN_CONFIG_DIR, SOURCED};

/// `config_dir` and `file` are the values of `--config` and `-client-configuration`. May restart
/// `program` with `arguments`.
pub(super) fn security(
    program: &str,
    arguments: &[String],
    config_dir: Option<&Path>,
    file: Option<&Path>,
) -> Result<Security, ConfigError> {
    let mut properties = ClientProperties::from_flags(jvm_flags(program, arguments, config_dir)?);
    if let Some(file) = file {
        properties = properties.with_file(file)?;
    }
    Security::from_properties(&properties)
}

fn jvm_flags(
    program: &str,
    arguments: &[String],
    config_dir: Option<&Path>,
) -> Result<SystemPropertyFlags, ConfigError> {
    if env_var(SOURCED).is_some() {
        return zk_env::client_flags(None);
    }
    let bin_dir = zk_env::bin_dir(program);
    let prefix = bin_dir.join("..");
    // Unlike a server's directory, a client's need not contain zoo.cfg.
    let defaults = [
        prefix.join("conf"),
        DEBIAN_CONFIG_DIR.into(),
        prefix.join("etc/zookeeper"),
        "/etc/zookeeper".into(),
    ];
    let explicit =
        config_dir.map(Path::to_owned).or_else(|| env_var("ZOOCFGDIR").map(PathBuf::from));
    let config_dir = explicit
        .as_ref()
        .or_else(|| defaults.iter().find(|dir| dir.is_dir()))
        .unwrap_or(&defaults[0]);
    zk_env::source_files(program, config_dir, explicit.is_some(), arguments)?;
    flags::read_for_client(None, &|name| match name {
        "ZOOCFGDIR" => Some(config_dir.display().to_string()),
        "ZOOBINDIR" => Some(bin_dir.display().to_string()),
        "ZOOKEEPER_PREFIX" => Some(prefix.display().to_string()),
        _ => env_var(name),
    })
}
