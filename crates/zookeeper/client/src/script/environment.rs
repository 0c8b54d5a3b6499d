//! Collects the properties that zkCli.sh and zkEnv.sh would pass to Java's client.

use crate::security::{ClientProperties, Security};
use std::path::{Path, PathBuf};
use zookeeper_config::error::ConfigError;
use zookeeper_config::flags;
use zookeeper_config::process::env_var;

/// `config_dir` and `file` are the values of `--config` and `-client-configuration`.
pub(super) fn security(program: &str, config_dir: Option<&Path>, file: Option<&Path>) -> Result<Security, ConfigError> {
    let bin_dir = bin_dir(program);
    let prefix = bin_dir.join("..");
    let defaults = [prefix.join("conf"), "/etc/zookeeper/conf".into(), prefix.join("etc/zookeeper"), "/etc/zookeeper".into()];
    let config_dir = config_dir.map(Path::to_owned).or_else(|| env_var("ZOOCFGDIR").map(PathBuf::from));
    let config_dir = config_dir.or_else(|| defaults.into_iter().find(|dir| dir.is_dir()));
    let variable = |name: &str| match name {
        "ZOOCFGDIR" => config_dir.as_ref().map(|dir| dir.display().to_string()),
        "ZOOBINDIR" => Some(bin_dir.display().to_string()),
        "ZOOKEEPER_PREFIX" => Some(prefix.display().to_string()),
        _ => env_var(name),
    };
    let mut properties = ClientProperties::from_flags(flags::read_for_client(None, &variable)?);
    if let Some(file) = file {
        properties = properties.with_file(file)?;
    }
    Security::from_properties(&properties)
}

/// The directory of the link through which this process was started.
fn bin_dir(program: &str) -> PathBuf {
    let parent = Path::new(program).parent().filter(|dir| !dir.as_os_str().is_empty()).map(Path::to_owned);
    let in_path = || std::env::split_paths(&std::env::var_os("PATH")?).find(|dir| dir.join(program).is_file());
    parent.or_else(in_path).unwrap_or_else(|| "/usr/bin".into())
}
