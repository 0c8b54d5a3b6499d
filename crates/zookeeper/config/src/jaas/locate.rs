//! Finds the JAAS files as the JDK does (`ConfigFile.Spi.init`):
//!
//! 1. `-Djava.security.auth.login.config`. With a second `=`, no other file is read.
//! 2. The security properties `login.config.url.1`, `login.config.url.2` and so on.
//! 3. `${user.home}/.java.login.config`, if neither names a file.

use super::super::error::ConfigError;
use super::super::properties::load;
use super::super::system_properties::SystemProperties;
use super::PROPERTY;
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::{Path, PathBuf};

const PROVIDERS: [&str; 2] =
    ["sun.security.provider.ConfigFile", "com.sun.security.auth.login.ConfigFile"];

pub(super) struct JaasFiles {
    pub(super) paths: Vec<PathBuf>,
    pub(super) expands_properties: bool,
}

pub(super) fn locate(
    location: Option<&str>,
    system: &SystemProperties,
) -> Result<JaasFiles, ConfigError> {
    let security = security_properties(system)?;
    if let Some(class) = security
        .get("login.configuration.provider")
        .filter(|class| !PROVIDERS.contains(&class.as_str()))
    {
        return Err(ConfigError::Validation(format!(
            "login.configuration.provider={class} is not supported: use a JAAS file"
        )));
    }
    let expands_properties =
        security.get("policy.expandProperties").is_none_or(|value| value != "false");
    let mut paths = Vec::new();
    if let Some(location) = location
        && is_enabled(&security, "policy.allowSystemProperty")
    {
        let exclusive = location.strip_prefix('=');
        paths.push(resolve(PROPERTY, exclusive.unwrap_or(location), system)?);
        if exclusive.is_some() {
            return Ok(JaasFiles { paths, expands_properties });
        }
    }
    for (name, url) in
        (1..).map_while(|number| security.get_key_value(&format!("login.config.url.{number}")))
    {
        paths.push(resolve(name, url, system)?);
    }
    if paths.is_empty() {
        let home = system.get("user.home")?;
        paths.extend(
            home.map(|home| Path::new(&home).join(".java.login.config"))
                .filter(|path| path.exists()),
        );
    }
    Ok(JaasFiles { paths, expands_properties })
}

/// Reads the JDK's `java.security`, then `-Djava.security.properties`. Like the JDK, this skips
/// missing files.
fn security_properties(system: &SystemProperties) -> Result<BTreeMap<String, String>, ConfigError> {
    const OVERRIDES: &str = "java.security.properties";
    let read = |path: PathBuf| -> Result<BTreeMap<String, String>, ConfigError> {
        let properties = if path.exists() { load(&path)? } else { Vec::new() };
        Ok(properties.into_iter().map(|property| (property.key, property.value)).collect())
    };
    let mut security = BTreeMap::new();
    if let Some(home) = system.get("java.home")? {
        for directory in ["jre/lib", "lib", "conf"] {
            security.extend(read(Path::new(&home).join(directory).join("security/java.security"))?);
        }
    }
    if is_enabled(&security, "security.overridePropertiesFile")
        && let Some(location) = system.get(OVERRIDES)?
    {
        let exclusive = location.strip_prefix('=');
        if exclusive.is_some() {
            security.clear();
        }
        security.extend(read(resolve(OVERRIDES, exclusive.unwrap_or(&location), system)?)?);
    }
    Ok(security)
}

/// For switches that every JDK ships as `true`.
fn is_enabled(security: &BTreeMap<String, String>, name: &str) -> bool {
    security.get(name).is_none_or(|value| value.eq_ignore_ascii_case("true"))
}

/// Converts the path or `file:` URL in the property `name` to a path.
fn resolve(name: &str, location: &str, system: &SystemProperties) -> Result<PathBuf, ConfigError> {
    let location = system
        .expand(location)
        .map_err(|reason| ConfigError::Validation(format!("{name}: {reason}")))?;
    let not_local = || {
        ConfigError::Validation(format!("{name}: only paths and local file: URLs are supported"))
    };
    let (scheme, rest) = location.split_once(':').unwrap_or_default();
    let path = match (scheme.to_ascii_lowercase().as_str(), rest.strip_prefix("//")) {
        ("file", None) => rest,
        ("file", Some(rest)) => Some(rest.strip_prefix("localhost").unwrap_or(rest))
            .filter(|path| path.starts_with('/'))
            .ok_or_else(not_local)?,
        ("http" | "https" | "ftp" | "jar", _) => return Err(not_local()),
        _ => return Ok(location.into()),
    };
    let decoded = PathBuf::from(OsString::from_vec(percent_decode_str(path).collect()));
    // The JDK falls back to the undecoded path.
    Ok(if decoded.exists() { decoded } else { path.into() })
}
