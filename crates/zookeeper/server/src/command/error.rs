//! Configuration errors. Every message names the key, the value, the line and what would be right.

use std::fmt;
use std::path::PathBuf;

pub(super) const USAGE: &str = "usage: quorate zookeeper ZOO.CFG
       quorate zookeeper PORT DATADIR [TICKTIME] [MAXCLIENTCNXNS]";

/// Where a key and its value came from.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum KeySource {
    /// On a line of a file.
    Line(PathBuf, usize),
    /// In this variable of the environment.
    Variable(String),
    /// On the command line: the number of the argument.
    Argument(usize),
}

/// An error that keeps a server from starting.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum ConfigError {
    /// The command line is none.
    Usage(String),
    /// A file cannot be read.
    File {
        /// Which.
        path: PathBuf,
        /// Why.
        why: String,
    },
    /// A key or its value is wrong.
    At {
        /// Where.
        place: KeySource,
        /// What is wrong, as a sentence without its end.
        sentence: String,
    },
    /// Several lines, or none, do not make sense together.
    Rule(String),
    /// The folder for the data cannot be used.
    Folder(String),
}

impl ConfigError {
    /// Java's exit code: 2 for invalid arguments or configuration, 3 for the data folder.
    pub(super) fn exit_code(&self) -> u8 {
        match self {
            ConfigError::Folder(_) => 3,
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
            ConfigError::Usage(why) => write!(f, "{why}\n{USAGE}"),
            ConfigError::File { path, why } => write!(f, "cannot use the file {}: {why}", path.display()),
            ConfigError::At { place, sentence } => write!(f, "{place}: {sentence}"),
            ConfigError::Rule(sentence) | ConfigError::Folder(sentence) => f.write_str(sentence),
        }
    }
}

impl std::error::Error for ConfigError {}
