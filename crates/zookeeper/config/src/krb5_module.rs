//! The options of Java's `Krb5LoginModule`, and the location of krb5.conf.

use super::error::ConfigError;
use super::jaas::LoginModule;
use super::process::current_command;
use kerberos::{Initiator, KeytabPathAndPrincipal};
use std::os::unix::process::CommandExt;
use std::path::Path;

pub const MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";
/// The system property that names krb5.conf.
pub const KRB5_CONF: &str = "java.security.krb5.conf";

/// Makes the library read `file` as krb5.conf, unless the name is empty. The library takes the path only from the environment,
/// which a process with threads cannot change safely. So this process executes itself again with the variable set.
pub fn use_krb5_conf(file: &str) -> Result<(), String> {
    const VARIABLE: &str = "KRB5_CONFIG";
    if file.is_empty() || std::env::var_os(VARIABLE).is_some_and(|current| current == file) {
        return Ok(());
    }
    let error = current_command().map_or_else(|error| error, |mut program| program.env(VARIABLE, file).exec());
    Err(format!("requires {VARIABLE}={file} in the environment, and re-executing with it failed: {error}"))
}

/// Builds the initiator for a section that authenticates outgoing connections.
pub fn initiator(module: &LoginModule) -> Result<Initiator, ConfigError> {
    match (module.is_enabled("useTicketCache"), keys(module)?) {
        (true, keys) => Initiator::with_cache(module.option("ticketCache"), module.option("principal"), keys)
            .map_err(|error| module.error(error)),
        (false, Some(keys)) => Ok(Initiator::with_keytab(keys)),
        (false, None) => Err(module.error("Krb5LoginModule requires useKeyTab=true or useTicketCache=true")),
    }
}

/// Returns `None` unless `useKeyTab` is set.
pub fn keys(module: &LoginModule) -> Result<Option<KeytabPathAndPrincipal>, ConfigError> {
    if !module.is_enabled("useKeyTab") {
        return Ok(None);
    }
    let (Some(keytab), Some(principal)) = (module.option("keyTab"), module.option("principal")) else {
        return Err(module.error("useKeyTab=true requires keyTab=\"FILE\" and principal=\"NAME/HOST@REALM\""));
    };
    let path = ["FILE:", "file:"].iter().find_map(|kind| keytab.strip_prefix(kind)).unwrap_or(keytab);
    KeytabPathAndPrincipal::find(Path::new(path), principal).map(Some).map_err(|error| module.error(error))
}
