//! Configuration errors. Each message gives the key, the value, the line and the expected value.

use std::fmt;
use std::path::PathBuf;

pub const USAGE: &str = "usage: quorate zookeeper ZOO.CFG
       quorate zookeeper PORT DATADIR [TICKTIME] [MAXCLIENTCNXNS]";

/// Where a key and its value came from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum KeySource {
    /// A file and line number.
    Line(PathBuf, usize),
    /// An environment variable.
    Variable(String),
    /// The position of a command-line argument.
    Argument(usize),
}

/// An error that keeps a server or client from starting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ConfigError {
    /// Invalid command line.
    Usage(String),
    /// A file cannot be read.
    File { path: PathBuf, reason: String },
    /// Invalid key or value.
    InvalidSetting {
        location: KeySource,
        /// Has no trailing period.
        message: String,
    },
    /// Conflicting or missing settings.
    Validation(String),
    /// The data directory is unusable.
    DataDir(String),
}

impl ConfigError {
    /// Java's exit code: 2 for invalid arguments or configuration, 3 for the data directory.
    pub fn exit_code(&self) -> u8 {
        match self {
            ConfigError::DataDir(_) => 3,
            _ => 2,
        }
    }
}

impl fmt::Display for KeySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            KeySource::Line(path, line) => write!(f, "{}, line {line}", path.display()),
            KeySource::Variable(name) => f.write_str(name),
            KeySource::Argument(number) => write!(f, "argument {number}"),
        }
    }
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ConfigError::Usage(reason) => write!(f, "{reason}\n{USAGE}"),
            ConfigError::File { path, reason } => {
                write!(f, "failed to load {}: {reason}", path.display())
            }
            ConfigError::InvalidSetting { location, message } => write!(f, "{location}: {message}"),
            ConfigError::Validation(message) | ConfigError::DataDir(message) => {
                f.write_str(message)
            }
        }
    }
}

impl std::error::Error for ConfigError {}
