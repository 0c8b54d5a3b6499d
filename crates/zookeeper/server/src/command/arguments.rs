//! Parses the command lines of Java's main classes.
//!
//! ```text
//!   zoo.cfg                                        QuorumPeerMain
//!   port dataDir [tickTime] [maxClientCnxns]       ZooKeeperServerMain
//! ```

use super::error::{ConfigError, USAGE};
use super::properties::Property;
use std::path::PathBuf;

const HELP: &str = "Run a ZooKeeper server.

  ZOO.CFG    Configuration file; see docs/reference/zookeeper-keys.md for its keys
  PORT …     Run standalone without a file: client port, data directory, tick length in milliseconds, and maximum
             connections per IP address

As with zkServer.sh, -Dzookeeper.KEY=VALUE flags are read from JVMFLAGS, SERVER_JVMFLAGS and the java.env next to ZOO.CFG.
The variables of the JDK and of other start scripts also apply, such as JAVA_TOOL_OPTIONS, JAVA_OPTS and KAFKA_OPTS.

The binary can also be invoked through a link named zookeeper or zkServer. As zkServer it additionally accepts
start-foreground [ZOO.CFG], and likewise start, stop, restart, print-cmd and status; status exits with 0 if the server is serving.
As zkCleanup.sh it purges old snapshots and logs, and as zkServer-initialize.sh it creates the data directories.
Stop the server with SIGTERM or SIGINT.";

/// The parsed command line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum CommandLine {
    /// Run a server with this configuration file.
    File(PathBuf),
    /// Run a standalone server with these keys.
    Keys(Vec<Property>),
    Help,
    Version,
}

pub(super) fn help() -> String {
    format!("{USAGE}\n\n{HELP}\n")
}

/// Reads the arguments after the program's name (or after `zookeeper`).
pub(super) fn read(arguments: &[String]) -> Result<CommandLine, ConfigError> {
    match arguments {
        [] => Err(ConfigError::Usage("missing argument: the path to zoo.cfg".to_owned())),
        [argument] if matches!(argument.as_str(), "--help" | "-h" | "help") => {
            Ok(CommandLine::Help)
        }
        [argument] if matches!(argument.as_str(), "--version" | "version") => {
            Ok(CommandLine::Version)
        }
        [argument, ..] if argument.starts_with('-') => Err(ConfigError::Usage(format!(
            "unexpected flag {argument}: set KEY=VALUE in zoo.cfg, or -Dzookeeper.KEY=VALUE in \
             JVMFLAGS"
        ))),
        [file] => Ok(CommandLine::File(PathBuf::from(file))),
        keys if keys.len() <= 4 => {
            let names = ["clientPort", "dataDir", "tickTime", "maxClientCnxns"];
            let keys = names.into_iter().zip(keys).zip(1..);
            Ok(CommandLine::Keys(
                keys.map(|((key, value), line)| Property {
                    key: key.into(),
                    value: value.clone(),
                    line,
                })
                .collect(),
            ))
        }
        _ => Err(ConfigError::Usage(format!(
            "too many arguments: got {}, expected at most 4",
            arguments.len()
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split_args(line: &str) -> Vec<String> {
        line.split_whitespace().map(str::to_owned).collect()
    }

    #[test]
    fn accepts_config_file_or_positional_settings() {
        assert_eq!(read(&split_args("conf/zoo.cfg")), Ok(CommandLine::File("conf/zoo.cfg".into())));
        let Ok(CommandLine::Keys(keys)) = read(&split_args("2181 /data 2000")) else {
            panic!("keys")
        };
        let keys: Vec<(&str, &str)> =
            keys.iter().map(|key| (key.key.as_str(), key.value.as_str())).collect();
        assert_eq!(keys, [("clientPort", "2181"), ("dataDir", "/data"), ("tickTime", "2000")]);
        assert_eq!(read(&split_args("--help")), Ok(CommandLine::Help));
        for invalid in ["", "1 2 3 4 5", "-Dzookeeper.snapCount=3 zoo.cfg"] {
            assert!(matches!(read(&split_args(invalid)), Err(ConfigError::Usage(_))), "{invalid}");
        }
    }
}
