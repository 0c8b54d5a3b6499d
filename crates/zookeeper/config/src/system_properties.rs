//! The JVM's system properties, and the expansion of `${name}` in its security configuration (JDK:
//! `PropertyExpander`).

use crate::error::{ConfigError, KeySource};
use std::collections::BTreeMap;

/// Maximum size of the expanded values of one file.
pub(crate) const EXPANDED_BYTES_MAX: usize = 1 << 20;

/// Values by name. An error explains why a value cannot be determined without running a script.
#[derive(Clone, Debug, Default)]
pub struct SystemProperties(BTreeMap<String, Result<String, PropertyError>>);

/// Why a property has no usable value.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum PropertyError {
    #[error("{location}: {reason}")]
    Unresolvable { location: KeySource, reason: String },
    #[error("cannot expand ${{{0}}}: set -D{0}=VALUE in JVMFLAGS")]
    Undefined(String),
    #[error("{0} expands to an empty value")]
    EmptyExpansion(String),
    #[error("the values exceed 1 MiB with all properties expanded; shorten the properties")]
    LongExpansion,
}

impl From<PropertyError> for ConfigError {
    fn from(error: PropertyError) -> ConfigError {
        ConfigError::Validation(error.to_string())
    }
}

impl SystemProperties {
    pub fn define(&mut self, name: String, value: Result<String, PropertyError>) {
        self.0.insert(name, value);
    }

    /// Defines a property unless it already has a value.
    pub fn define_default(&mut self, name: &str, value: Result<String, PropertyError>) {
        self.0.entry(name.to_owned()).or_insert(value);
    }

    /// Adds the properties that the JVM defines itself. It takes the user from the user database,
    /// not from the environment.
    pub fn define_jvm_defaults(&mut self, java_home: Option<String>) {
        let users = std::fs::read_to_string("/etc/passwd").unwrap_or_default();
        let uid = rustix::process::getuid().as_raw();
        let user = users
            .lines()
            .find(|line| line.split(':').nth(2).is_some_and(|id| id.parse() == Ok(uid)));
        let field = |index, fallback| {
            user.and_then(|line| line.split(':').nth(index))
                .map(str::to_owned)
                .or_else(|| std::env::var(fallback).ok())
        };
        let defaults = [
            ("user.name", field(0, "USER")),
            ("user.home", field(5, "HOME")),
            ("user.dir", std::env::current_dir().ok().map(|path| path.display().to_string())),
            ("java.home", java_home),
            ("java.io.tmpdir", Some("/tmp".to_owned())),
            ("file.separator", Some("/".to_owned())),
            ("path.separator", Some(":".to_owned())),
        ];
        for (name, value) in defaults {
            if let Some(value) = value {
                self.define_default(name, Ok(value));
            }
        }
    }

    pub fn get(&self, name: &str) -> Result<Option<String>, PropertyError> {
        self.0.get(name).cloned().transpose()
    }

    /// Replaces `${name}` and `${/}`, without recursion. `${{…}}` and an unclosed `${` stay as they
    /// are.
    pub fn expand(&self, mut text: &str) -> Result<String, PropertyError> {
        let mut expanded = String::new();
        while let Some((before, after)) = text.split_once("${") {
            let is_literal = after.starts_with('{');
            let Some((name, rest)) = after.split_once(if is_literal { "}}" } else { "}" }) else {
                break;
            };
            expanded += before;
            match name {
                _ if is_literal => expanded.extend(["${", name, "}}"]),
                "/" => expanded.push('/'),
                _ => {
                    expanded +=
                        &self.get(name)?.ok_or_else(|| PropertyError::Undefined(name.to_owned()))?
                }
            }
            if expanded.len() > EXPANDED_BYTES_MAX {
                return Err(PropertyError::LongExpansion);
            }
            text = rest;
        }
        Ok(expanded + text)
    }
}
