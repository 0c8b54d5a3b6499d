//! Kafka's `zookeeper-server-start.sh`, with which Strimzi's and Confluent's images start the
//! server.

use super::arguments::CommandLine;
use super::error::ConfigError;

/// Reads the script's arguments.
pub(super) fn read(arguments: &[String]) -> Result<CommandLine, ConfigError> {
    if arguments.first().is_some_and(|argument| argument == "-daemon") {
        // Kafka's stop script searches for a Java process, and could not stop the daemon.
        let message =
            "-daemon is not supported: use `zkServer.sh start FILE` and `zkServer.sh stop FILE`";
        return Err(ConfigError::Usage(message.to_owned()));
    }
    super::arguments::read(arguments)
}
