//! Configuration errors. Every message names the key, the value and the expected form.

use super::flags::Flag;
use super::value::ExpectedValue;
use std::fmt;

/// Where a value came from.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Source {
    /// The command line.
    Flag,
    /// An `ETCD_*` variable.
    Environment,
    /// The YAML file.
    File,
}

impl Source {
    /// Returns the setting's name in this source: `--name`, `ETCD_NAME` or the YAML key.
    pub(super) fn name_of(self, flag: &Flag) -> String {
        match self {
            Source::Flag => format!("--{}", flag.name),
            Source::Environment => flag.env_var(),
            Source::File => flag.key.unwrap_or(flag.name).to_owned(),
        }
    }
}

/// A configuration error that keeps a member from starting.
#[derive(Debug)]
pub(super) enum ConfigError {
    /// An unexpected positional argument.
    NotAFlag {
        argument: String,
    },
    UnknownFlag {
        name: String,
        /// The most similar known flag.
        nearest: Option<&'static str>,
    },
    /// The last flag lacks its value.
    MissingValue {
        flag: &'static str,
    },
    InvalidValue {
        flag: &'static str,
        value: String,
        source: Source,
        expected: ExpectedValue,
    },
    /// An unsupported flag that is unsafe to ignore.
    Unsupported {
        flag: &'static str,
        source: Source,
        /// The consequence of ignoring the flag.
        reason: &'static str,
    },
    /// The configuration file cannot be read or parsed.
    File {
        path: String,
        reason: String,
    },
    /// A host name does not resolve yet. Holds the full message.
    UnresolvedHost(String),
    /// A validation error. Uses etcd's message where one exists.
    Invalid(String),
}

impl ConfigError {
    /// Matches etcd: 2 for flag parsing errors, 1 for everything else.
    pub(super) fn exit_code(&self) -> u8 {
        match self {
            ConfigError::UnknownFlag { .. }
            | ConfigError::MissingValue { .. }
            | ConfigError::InvalidValue { source: Source::Flag, .. } => 2,
            _ => 1,
        }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConfigError::NotAFlag { argument } => write!(f, "'{argument}' is not a valid flag"),
            ConfigError::UnknownFlag { name, nearest } => {
                let suggestion = nearest
                    .map(|nearest| format!("; did you mean --{nearest}?"))
                    .unwrap_or_default();
                write!(f, "flag provided but not defined: -{name}{suggestion}")
            }
            ConfigError::MissingValue { flag } => write!(f, "flag needs an argument: -{flag}"),
            ConfigError::InvalidValue { flag, value, source, expected } => {
                let setting = match source {
                    Source::Flag => format!("flag -{flag}"),
                    Source::Environment => flag_of(flag).env_var(),
                    Source::File => format!("key {}", Source::File.name_of(flag_of(flag))),
                };
                write!(f, "invalid value {value:?} for {setting}: expected {}", expected.0)
            }
            ConfigError::Unsupported { flag, source, reason } => {
                write!(
                    f,
                    "{} is not supported and cannot be safely ignored: {reason}",
                    source.name_of(flag_of(flag))
                )
            }
            ConfigError::File { path, reason } => {
                write!(f, "cannot use the configuration file {path}: {reason}")
            }
            ConfigError::UnresolvedHost(message) | ConfigError::Invalid(message) => {
                f.write_str(message)
            }
        }
    }
}

impl std::error::Error for ConfigError {}

fn flag_of(name: &str) -> &'static Flag {
    super::flags::find(name).expect("the flag is in the table")
}

pub(super) fn invalid<T>(message: impl Into<String>) -> Result<T, ConfigError> {
    Err(ConfigError::Invalid(message.into()))
}
