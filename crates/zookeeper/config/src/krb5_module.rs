//! The options of Java's `Krb5LoginModule`.

use super::error::ConfigError;
use super::jaas::LoginModule;
use kerberos::{Initiator, KeytabPathAndPrincipal};
use std::path::Path;

pub const MODULE: &str = "com.sun.security.auth.module.Krb5LoginModule";

/// Builds the initiator for a section that authenticates outgoing connections.
pub fn initiator(module: &LoginModule) -> Result<Initiator, ConfigError> {
    match (module.is_enabled("useTicketCache"), keys(module)?) {
        (true, keys) => {
            Initiator::with_cache(module.option("ticketCache"), module.option("principal"), keys)
                .map_err(|error| module.error(error))
        }
        (false, Some(keys)) => Ok(Initiator::with_keytab(keys)),
        (false, None) => {
            Err(module.error("Krb5LoginModule requires useKeyTab=true or useTicketCache=true"))
        }
    }
}

/// Returns `None` unless `useKeyTab` is set.
pub fn keys(module: &LoginModule) -> Result<Option<KeytabPathAndPrincipal>, ConfigError> {
    if !module.is_enabled("useKeyTab") {
        return Ok(None);
    }
    let (Some(keytab), Some(principal)) = (module.option("keyTab"), module.option("principal"))
    else {
        return Err(module
            .error("useKeyTab=true requires keyTab=\"FILE\" and principal=\"NAME/HOST@REALM\""));
    };
    let path =
        ["FILE:", "file:"].iter().find_map(|kind| keytab.strip_prefix(kind)).unwrap_or(keytab);
    KeytabPathAndPrincipal::find(Path::new(path), principal)
        .map(Some)
        .map_err(|error| module.error(error))
}
