//! Parses the command lines of Java's main classes and scripts.
//!
//! ```text
//!   zoo.cfg                                        QuorumPeerMain
//!   port dataDir [tickTime] [maxClientCnxns]       ZooKeeperServerMain
//!   start-foreground [zoo.cfg]                     zkServer.sh, which also reads ZOOCFGDIR and ZOOCFG
//! ```

use super::error::{ConfigError, USAGE};
use super::properties::Property;
use std::path::{Path, PathBuf};

const HELP: &str = "Run a ZooKeeper server.

  ZOO.CFG    Configuration file; see docs/reference/zookeeper-keys.md for its keys
  PORT …     Run standalone without a file: client port, data directory, tick length in milliseconds, and maximum
             connections per IP address

As with zkServer.sh, -Dzookeeper.KEY=VALUE flags are read from JVMFLAGS, SERVER_JVMFLAGS and the java.env next to ZOO.CFG.
The variables of the JDK and of other start scripts also apply, such as JAVA_TOOL_OPTIONS, JAVA_OPTS and KAFKA_OPTS.

The binary can also be invoked through a link named zookeeper or zkServer. As zkServer it additionally accepts
start-foreground [ZOO.CFG] and status [ZOO.CFG]; status exits with 0 if the server is serving.
Stop the server with SIGTERM or SIGINT.";

/// The parsed command line.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum CommandLine {
    /// Run a server with this configuration file.
    File(PathBuf),
    /// Print the status of the server that this file configures.
    Status(PathBuf),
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
        [argument] if matches!(argument.as_str(), "--help" | "-h" | "help") => Ok(CommandLine::Help),
        [argument] if matches!(argument.as_str(), "--version" | "version") => Ok(CommandLine::Version),
        [argument, ..] if argument.starts_with('-') => Err(ConfigError::Usage(format!(
            "unexpected flag {argument}: set KEY=VALUE in zoo.cfg, or -Dzookeeper.KEY=VALUE in JVMFLAGS"
        ))),
        [file] => Ok(CommandLine::File(PathBuf::from(file))),
        keys if keys.len() <= 4 => {
            let names = ["clientPort", "dataDir", "tickTime", "maxClientCnxns"];
            let keys = names.into_iter().zip(keys).zip(1..);
            Ok(CommandLine::Keys(
                keys.map(|((key, value), line)| Property { key: key.into(), value: value.clone(), line }).collect(),
            ))
        }
        _ => Err(ConfigError::Usage(format!("too many arguments: got {}, expected at most 4", arguments.len()))),
    }
}

/// Reads the arguments of zkServer.sh. `env_var` looks up environment variables, and `program` is `argv[0]`.
pub(super) fn read_script(
    program: &Path,
    arguments: &[String],
    env_var: impl Fn(&str) -> Option<String>,
) -> Result<CommandLine, ConfigError> {
    let (dir, arguments) = match arguments {
        [argument, dir, rest @ ..] if argument == "--config" => (Some(dir.clone()), rest),
        _ => (env_var("ZOOCFGDIR"), arguments),
    };
    match arguments {
        [argument, rest @ ..] if matches!(argument.as_str(), "start-foreground" | "status") => {
            let dir = dir.map_or_else(|| default_config_dir(program), PathBuf::from);
            let file = match rest {
                [] => dir.join(env_var("ZOOCFG").unwrap_or_else(|| "zoo.cfg".to_owned())),
                // Like the script, resolve a bare file name in the configuration directory.
                [file] if !file.contains('/') && dir.join(file).is_file() => dir.join(file),
                [file] => PathBuf::from(file),
                _ => return Err(ConfigError::Usage(format!("{argument} takes at most one configuration file"))),
            };
            Ok(if argument == "status" { CommandLine::Status(file) } else { CommandLine::File(file) })
        }
        [argument, ..] if matches!(argument.as_str(), "start" | "stop" | "restart" | "upgrade" | "print-cmd") => {
            Err(ConfigError::Usage(format!(
                "{argument} is not supported: use start-foreground or status, and a service manager to start and stop the server"
            )))
        }
        _ => read(arguments),
    }
}

/// Searches for zoo.cfg in `./conf`, in `../conf` relative to the script, then in the directories used by distribution packages.
fn default_config_dir(program: &Path) -> PathBuf {
    let script_relative = program.parent().filter(|dir| !dir.as_os_str().is_empty()).map(|dir| dir.join("../conf"));
    let packaged = ["/etc/zookeeper/conf", "/etc/zookeeper"].map(PathBuf::from);
    let mut candidates = [PathBuf::from("conf")].into_iter().chain(script_relative).chain(packaged);
    candidates.find(|dir| dir.join("zoo.cfg").is_file()).unwrap_or_else(|| "conf".into())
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
        let Ok(CommandLine::Keys(keys)) = read(&split_args("2181 /data 2000")) else { panic!("keys") };
        let keys: Vec<(&str, &str)> = keys.iter().map(|key| (key.key.as_str(), key.value.as_str())).collect();
        assert_eq!(keys, [("clientPort", "2181"), ("dataDir", "/data"), ("tickTime", "2000")]);
        assert_eq!(read(&split_args("--help")), Ok(CommandLine::Help));
        for invalid in ["", "1 2 3 4 5", "-Dzookeeper.snapCount=3 zoo.cfg"] {
            assert!(matches!(read(&split_args(invalid)), Err(ConfigError::Usage(_))), "{invalid}");
        }
    }

    #[test]
    fn accepts_zkserver_subcommands() {
        let root = tempfile::tempdir().expect("create temp dir");
        let (conf, program) = (root.path().join("conf"), root.path().join("bin/zkServer.sh"));
        for dir in [&conf, &root.path().join("bin")] {
            std::fs::create_dir(dir).expect("create directory");
        }
        for file in ["zoo.cfg", "zoo2.cfg"] {
            std::fs::write(conf.join(file), "").expect("write file");
        }
        let env_var = |name: &str| (name == "ZOOCFGDIR").then(|| "/conf".to_owned());
        let read = |line: &str| read_script(&program, &split_args(line), env_var);
        assert_eq!(read("start-foreground"), Ok(CommandLine::File("/conf/zoo.cfg".into())));
        assert_eq!(read("start-foreground a.cfg"), Ok(CommandLine::File("a.cfg".into())));
        assert_eq!(read("a.cfg"), Ok(CommandLine::File("a.cfg".into())));
        assert_eq!(read("status"), Ok(CommandLine::Status("/conf/zoo.cfg".into())));
        assert!(matches!(read("stop"), Err(ConfigError::Usage(_))));
        let conf_dir = conf.display();
        assert_eq!(read(&format!("--config {conf_dir} status zoo2.cfg")), Ok(CommandLine::Status(conf.join("zoo2.cfg"))));
        let script_relative = root.path().join("bin/../conf/zoo.cfg");
        assert_eq!(read_script(&program, &split_args("status"), |_| None), Ok(CommandLine::Status(script_relative)));
    }
}
