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

Stop the server with SIGTERM or SIGINT.

-Dzookeeper.KEY=VALUE flags are read from these variables, of which later ones take precedence: JAVA_TOOL_OPTIONS,
JDK_JAVA_OPTIONS, JAVA_OPTS, KAFKA_HEAP_OPTS, KAFKA_JVM_PERFORMANCE_OPTS, KAFKA_GC_LOG_OPTS, KAFKA_JMX_OPTS,
KAFKA_LOG4J_OPTS, KAFKA_OPTS, EXTRA_ARGS, SERVER_JVMFLAGS, JVMFLAGS and _JAVA_OPTIONS. The variables may also be set in
the zookeeper-env.sh and java.env next to ZOO.CFG, with quotes, other variables and ${NAME:-default}. @FILE and
-XX:VMOptionsFile=FILE are expanded. In those files and in the JDK's variables, quotes preserve whitespace.

The binary can also be invoked through a link named zookeeper or zkServer.sh. As zkCleanup.sh it purges old snapshots and
logs, and as zkServer-initialize.sh it creates the data directories.

Commands of zkServer.sh [--config DIR] COMMAND [ZOO.CFG]:

  start             Start the server in the background, write the pid file, and wait up to 20 s for it to listen. Needs no
                    quorum. Exits with 1 if the server is already running, or has exited
  start-foreground  Run the server in this process, without a pid file
  stop              Send SIGTERM to the Quorate or Java server in the pid file. Exits with 1 if it still runs after 60 s
  restart           Stop and start the server
  status            Print the server's mode. Exits with 1 if it is not serving. On a TLS port, it uses the -Dzookeeper.ssl.*
                    stores in CLIENT_JVMFLAGS, or else the server's own certificate. It never verifies the host name, and
                    verifies the certificate only with a trust store in CLIENT_JVMFLAGS
  version           Print the ZooKeeper version, and Quorate's on standard error
  print-cmd         Print a shell command that runs the server

Variables of the scripts:

  ZOOCFGDIR         Configuration directory; --config overrides it. Defaults to the first of ./conf, ../conf,
                    /etc/zookeeper/conf, /etc/zookeeper and ../etc/zookeeper that has a configuration, where .. is relative
                    to the link. Its scripts are parsed instead of executed without bash, or if it defaults to a ./conf
                    outside the installation
  ZOOCFG            Configuration file. Defaults to zoo.cfg
  ZOOPIDFILE        Pid file. Defaults to zookeeper_server.pid in dataDir. If its process is gone or is not a ZooKeeper
                    server, start replaces the file, and stop removes it without sending a signal
  ZOO_LOG_DIR       Directory of the server's output, zookeeper-$USER-server-$HOSTNAME.out, which start truncates. Defaults
                    to logs in the installation, to /var/log/zookeeper for a system-wide link, or to dataDir if that is
                    not writable
  ZOO_LOG_FILE      Another name or path for the output, if it ends in .out
  ZOO_DATADIR_AUTOCREATE_DISABLE
                    If set, the data directories must exist";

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
