//! The `AWS_` environment variables.

use super::error::ConfigError;
use std::collections::BTreeMap;
use std::ffi::OsString;

const PREFIX: &str = "AWS_";
/// Other names of a variable, which apply only if the variable is not set.
const ALIASES: [(&str, &str); 3] = [
    ("AWS_DEFAULT_REGION", "AWS_REGION"),
    ("AWS_ENDPOINT", "AWS_ENDPOINT_URL"),
    ("AWS_TOKEN", "AWS_SESSION_TOKEN"),
];

pub(super) struct Variables(BTreeMap<String, String>);

impl Variables {
    /// Trims the values, because a Kubernetes secret often ends in a newline.
    pub(super) fn new(
        environment: impl IntoIterator<Item = (impl Into<OsString>, impl Into<OsString>)>,
    ) -> Result<Variables, ConfigError> {
        let mut variables = Variables(BTreeMap::new());
        for (name, value) in environment {
            let name: OsString = name.into();
            let value: OsString = value.into();
            let Some(name) = name.to_str().filter(|name| name.starts_with(PREFIX)) else {
                continue;
            };
            let value = value
                .to_str()
                .ok_or_else(|| ConfigError::NotUtf8 { name: name.to_owned() })?
                .trim();
            // An empty address stays, as an invalid one. Its default would send the data to another
            // server.
            let is_address = name.starts_with("AWS_ENDPOINT")
                || (name.contains("METADATA") && name.ends_with("ENDPOINT"));
            if !value.is_empty() || is_address {
                variables.0.insert(name.to_owned(), value.to_owned());
            }
        }

        for (alias, name) in ALIASES {
            if let Some(value) = variables.0.remove(alias) {
                variables.set_default(name, &value);
            }
        }
        Ok(variables)
    }

    /// The variables of an environment file if it has any, and otherwise those of this process.
    pub(super) fn from_file_or_process(
        file: &[(String, String)],
    ) -> Result<Variables, ConfigError> {
        if file.iter().any(|(name, _)| name.starts_with(PREFIX)) {
            Variables::new(file.iter().cloned())
        } else {
            Variables::new(std::env::vars_os())
        }
    }

    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.0.contains_key(name)
    }

    /// Accepts the same words as the S3 library.
    pub(super) fn boolean(&self, name: &str) -> Result<Option<bool>, ConfigError> {
        let Some(value) = self.get(name) else { return Ok(None) };
        match value.to_ascii_lowercase().as_str() {
            "true" | "1" | "on" | "yes" | "y" => Ok(Some(true)),
            "false" | "0" | "off" | "no" | "n" => Ok(Some(false)),
            _ => Err(ConfigError::invalid(name, value, "true or false")),
        }
    }

    /// The address of an S3 server other than AWS.
    pub(super) fn endpoint(&self) -> Option<&str> {
        self.get("AWS_ENDPOINT_URL_S3").or(self.get("AWS_ENDPOINT_URL"))
    }

    /// The variable that selects the credentials, if they take precedence over a profile's.
    pub(super) fn credential_source(&self) -> Option<&'static str> {
        if self.has("AWS_ACCESS_KEY_ID") {
            Some("AWS_ACCESS_KEY_ID")
        } else {
            (self.has("AWS_ROLE_ARN") && self.has("AWS_WEB_IDENTITY_TOKEN_FILE"))
                .then_some("AWS_WEB_IDENTITY_TOKEN_FILE")
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Returns whether the variable was set.
    pub(super) fn remove(&mut self, name: &str) -> bool {
        self.0.remove(name).is_some()
    }

    /// Returns whether the variable was unset.
    pub(super) fn set_default(&mut self, name: &str, value: &str) -> bool {
        !self.has(name) && self.0.insert(name.to_owned(), value.to_owned()).is_none()
    }
}
