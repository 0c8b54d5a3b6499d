//! Gives the Kerberos library the realm and the KDCs that Java would use (JDK:
//! `sun.security.krb5.Config`).
//!
//! The library takes them only from files, and the paths only from the environment, which a process
//! with threads cannot change safely. So this process executes itself again with `KRB5_CONFIG` set:
//! to Java's file, or to a translation in memory. A file in Java's looser syntax is therefore read
//! only at startup.

mod syntax;

use super::error::ConfigError;
use super::process::{current_command, env_var};
use super::tls_keys::KeyLookup;
use kerberos::{MEMORY_FILE_PREFIX, MemoryFile};
use std::os::unix::process::CommandExt;
use std::path::Path;

/// The system property that names krb5.conf.
pub const KRB5_CONF: &str = "java.security.krb5.conf";
/// The system properties that override the default realm and its KDCs.
pub const KRB5_REALM: &str = "java.security.krb5.realm";
pub const KRB5_KDC: &str = "java.security.krb5.kdc";

const VARIABLE: &str = "KRB5_CONFIG";
const SYSTEM_FILE: &str = "/etc/krb5.conf";
/// The places below `JAVA_HOME` that take precedence over [`SYSTEM_FILE`]. The last two are Java
/// 8's.
const JAVA_FILES: [&str; 3] =
    ["conf/security/krb5.conf", "jre/lib/security/krb5.conf", "lib/security/krb5.conf"];

/// A configuration that the library does not find by itself.
pub enum Krb5Conf {
    /// Colon-separated paths.
    Files(String),
    Text(String),
}

impl Krb5Conf {
    /// Merges the settings of several clients. Returns `None` if the library already has the
    /// result.
    pub fn find<K: KeyLookup>(sides: &[&K]) -> Result<Option<Krb5Conf>, ConfigError> {
        let current = env_var(VARIABLE);
        if current
            .as_ref()
            .is_some_and(|path| path.starts_with(MEMORY_FILE_PREFIX) && Path::new(path).exists())
        {
            return Ok(None);
        }
        let named: Vec<&str> =
            sides.iter().map(|side| side.text(KRB5_CONF)).filter(|file| !file.is_empty()).collect();
        let files =
            (!named.is_empty()).then(|| named.join(":")).or(current.clone()).or_else(java_file);
        let overrides =
            sides.iter().map(|side| from_properties(side.text(KRB5_REALM), side.text(KRB5_KDC)));
        let overrides = overrides.collect::<Result<String, _>>()?;
        let translation =
            syntax::translate(files.as_deref().unwrap_or(SYSTEM_FILE).split(':').map(Path::new));
        if translation.is_needed || !overrides.is_empty() {
            // The library uses the first value of a key.
            return Ok(Some(Krb5Conf::Text(overrides + &translation.text)));
        }
        Ok(files.filter(|files| Some(files) != current.as_ref()).map(Krb5Conf::Files))
    }

    /// Executes this process again. Returns only on failure.
    pub fn apply(self) -> ConfigError {
        let exec = |path: &str| {
            current_command()
                .map_or_else(|error| error, |mut program| program.env(VARIABLE, path).exec())
        };
        let error = match self {
            Krb5Conf::Files(files) => exec(&files),
            Krb5Conf::Text(text) => {
                let file = MemoryFile::new(text.as_bytes())
                    .and_then(|file| file.keep_across_exec().map(|()| file));
                file.map_or_else(|error| error, |file| exec(&file.path()))
            }
        };
        ConfigError::Validation(format!(
            "cannot pass the Kerberos settings to the library by re-executing with {VARIABLE} in \
             the environment: {error}"
        ))
    }
}

/// The library would silently ignore a missing file. Java needs none if the properties name the
/// realm and its KDCs.
pub fn check_file(values: &impl KeyLookup) -> Result<(), ConfigError> {
    match std::fs::File::open(values.text(KRB5_CONF)) {
        Err(error) if !values.text(KRB5_CONF).is_empty() && values.text(KRB5_REALM).is_empty() => {
            Err(values.invalid(KRB5_CONF, &format!("is not readable: {error}")))
        }
        _ if values.text(KRB5_REALM).is_empty() != values.text(KRB5_KDC).is_empty() => {
            let (set, missing) = if values.text(KRB5_KDC).is_empty() {
                (KRB5_REALM, KRB5_KDC)
            } else {
                (KRB5_KDC, KRB5_REALM)
            };
            Err(values.invalid(set, &format!("requires -D{missing} too, as in Java")))
        }
        _ => Ok(()),
    }
}

fn java_file() -> Option<String> {
    let home = env_var("JAVA_HOME")?;
    JAVA_FILES
        .into_iter()
        .map(|file| format!("{home}/{file}"))
        .find(|file| Path::new(file).is_file())
}

/// `kdcs` are separated by colons. A number is the port of the host before it.
fn from_properties(realm: &str, kdcs: &str) -> Result<String, ConfigError> {
    if realm.is_empty() || kdcs.is_empty() {
        return Ok(String::new());
    }
    if realm.contains(|character: char| character.is_whitespace() || "[]{}=".contains(character)) {
        return Err(ConfigError::Validation(format!(
            "invalid {KRB5_REALM} {realm:?}: expected a realm, such as EXAMPLE.COM"
        )));
    }
    let words = kdcs
        .split(|character: char| character == ':' || character.is_whitespace())
        .filter(|word| !word.is_empty());
    let lines = words.map(|word| {
        if word.parse::<u16>().is_ok() { format!(":{word}") } else { format!("\nkdc = {word}") }
    });
    Ok(format!(
        "[libdefaults]\ndefault_realm = {realm}\n[realms]\n{realm} = {{{}\n}}\n",
        lines.collect::<String>()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn properties_become_a_realm_with_its_kdcs() {
        let expected =
            "[libdefaults]\ndefault_realm = A.B\n[realms]\nA.B = {\nkdc = one:750\nkdc = two\n}\n";
        assert_eq!(from_properties("A.B", "one:750:two").unwrap(), expected);
        assert!(from_properties("A\n[x]", "one").is_err());
    }
}
