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
            Source::Environment => flag.variable(),
            Source::File => flag.key.unwrap_or(flag.name).to_owned(),
        }
    }
}

/// A configuration error that keeps a member from starting.
#[derive(Debug)]
pub(super) enum ConfigFault {
    /// An unexpected positional argument.
    NotAFlag {
        word: String,
    },
    UnknownFlag {
        name: String,
        /// The most similar known flag.
        nearest: Option<&'static str>,
    },
    /// The last flag lacks its value.
    NoValue {
        flag: &'static str,
    },
    BadValue {
        flag: &'static str,
        value: String,
        source: Source,
        wanted: ExpectedValue,
    },
    /// An unsupported flag that is unsafe to ignore.
    NotBuilt {
        flag: &'static str,
        source: Source,
        /// The consequence of ignoring the flag.
        why: &'static str,
    },
    /// The configuration file cannot be read or parsed.
    File {
        path: String,
        why: String,
    },
    /// The configuration file has an unknown key.
    UnknownKey {
        path: String,
        key: String,
        /// The most similar known key.
        nearest: Option<&'static str>,
    },
    /// A host name does not resolve yet. Holds the full message.
    Unknown(String),
    /// A validation error. Uses etcd's message where one exists.
    Rule(String),
}

impl ConfigFault {
    /// Matches etcd: 2 for flag parsing errors, 1 for everything else.
    pub(super) fn exit_code(&self) -> u8 {
        match self {
            ConfigFault::UnknownFlag { .. }
            | ConfigFault::NoValue { .. }
            | ConfigFault::BadValue { source: Source::Flag, .. } => 2,
            _ => 1,
        }
    }
}

impl fmt::Display for ConfigFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let guess = |nearest: &Option<&str>, dashes: &str| match nearest {
            Some(name) => format!("; did you mean {dashes}{name}?"),
            None => String::new(),
        };
        match self {
            ConfigFault::NotAFlag { word } => write!(f, "'{word}' is not a valid flag"),
            ConfigFault::UnknownFlag { name, nearest } => {
                write!(f, "flag provided but not defined: -{name}{}", guess(nearest, "--"))
            }
            ConfigFault::NoValue { flag } => write!(f, "flag needs an argument: -{flag}"),
            ConfigFault::BadValue { flag, value, source, wanted } => {
                let place = match source {
                    Source::Flag => format!("flag -{flag}"),
                    Source::Environment => flag_of(flag).variable(),
                    Source::File => format!("key {}", Source::File.name_of(flag_of(flag))),
                };
                write!(f, "invalid value {value:?} for {place}: expected {}", wanted.0)
            }
            ConfigFault::NotBuilt { flag, source, why } => {
                write!(f, "{} is not supported and cannot be safely ignored: {why}", source.name_of(flag_of(flag)))
            }
            ConfigFault::File { path, why } => write!(f, "cannot use the configuration file {path}: {why}"),
            ConfigFault::UnknownKey { path, key, nearest } => {
                write!(f, "unknown key {key:?} in the configuration file {path}{}", guess(nearest, ""))
            }
            ConfigFault::Unknown(sentence) | ConfigFault::Rule(sentence) => f.write_str(sentence),
        }
    }
}

impl std::error::Error for ConfigFault {}

fn flag_of(name: &str) -> &'static Flag {
    super::flags::find(name).expect("the flag is in the table")
}

pub(super) fn rule<T>(sentence: impl Into<String>) -> Result<T, ConfigFault> {
    Err(ConfigFault::Rule(sentence.into()))
}
