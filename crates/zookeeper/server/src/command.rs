//! `quorate zookeeper`: runs one server from ZooKeeper's configuration files.

mod arguments;
mod audit;
mod auth;
mod auth_schemes;
mod compatibility;
mod config;
mod container;
mod data_directory;
mod dry_run;
mod encryption;
mod kafka_script;
mod kerberos_auth;
mod keys;
mod listed_tls;
mod members;
pub mod pod;
mod scripts;
mod sources;
mod value;

use crate::{Config, FatalError, Server, StartError};
use arguments::CommandLine;
use cli::{dump, exit_code, logging, signals};
use error::ConfigError;
use process::env_var;
use scripts::daemon;
use sources::ConfiguredValues;
use std::path::Path;
use std::process::ExitCode;
use zookeeper_config::zk_env::server_flags;
use zookeeper_config::{error, flags, jaas, process, properties, system_properties};

pub use compatibility::key_table;
pub use container::{EntrypointFiles, EntrypointWriteError};
pub use dry_run::{check_jaas, dry_run};
pub use scripts::{run_cleanup_script, run_initialize_script, run_script};

/// The `--help` text.
pub fn help() -> String {
    arguments::help()
}

/// Runs a server until a signal stops it. `arguments` are those after the program's name (or after
/// `zookeeper`).
pub fn run(arguments: &[String]) -> ExitCode {
    execute(arguments::read(arguments))
}

/// The files described by the `ZOO_*` variables, if the environment is that of the official
/// ZooKeeper image.
pub fn container_files() -> Option<EntrypointFiles> {
    EntrypointFiles::from_env(&env_var)
}

/// Like [`run`], but with the command line of Kafka's zookeeper-server-start.sh.
pub fn run_kafka_script(arguments: &[String]) -> ExitCode {
    execute(kafka_script::read(arguments))
}

/// Loads the configuration from `path`, or from the container's variables if the file is missing.
fn load_values(path: &Path) -> Result<ConfiguredValues, ConfigError> {
    let flags = server_flags(path.parent())?;
    match container_files() {
        Some(files) if !path.exists() => ConfiguredValues::from_container(&files, flags),
        _ => ConfiguredValues::read(path, flags),
    }
}

fn execute(command_line: Result<CommandLine, ConfigError>) -> ExitCode {
    let started = match command_line {
        Ok(CommandLine::Help) => {
            print!("{}", arguments::help());
            return ExitCode::SUCCESS;
        }
        Ok(CommandLine::Version) => {
            println!(
                "quorate {}\nApache ZooKeeper, version {}",
                cli::version::version(),
                cli::version::ZOOKEEPER
            );
            return ExitCode::SUCCESS;
        }
        Ok(CommandLine::File(path)) => start_from_file(&path),
        Ok(CommandLine::Keys(keys)) => server_flags(None)
            .and_then(|flags| ConfiguredValues::from_arguments(keys, flags))
            .and_then(start),
        Err(error) => Err(error),
    };
    started.unwrap_or_else(|error| report_error(&error))
}

fn report_error(error: &ConfigError) -> ExitCode {
    eprintln!("quorate: {error}");
    exit_code::fatal(error.exit_code())
}

fn start_from_file(path: &Path) -> Result<ExitCode, ConfigError> {
    // Write `myid` only on start: a `status` invocation does not know the server's id.
    if let Some(files) = container_files()
        && !path.exists()
    {
        files.write_id().map_err(|error| ConfigError::Validation(error.to_string()))?;
    }
    start(load_values(path)?)
}

fn start(values: ConfiguredValues) -> Result<ExitCode, ConfigError> {
    load(values).map(serve)
}

/// Validates the settings, and starts logging.
fn load(mut values: ConfiguredValues) -> Result<Config, ConfigError> {
    kerberos_auth::use_krb5_conf(&values)?;
    let mut warnings = std::mem::take(&mut values.warnings);
    let mut config = config::config(&mut values, &mut warnings)
        .inspect_err(|_| audit::record_failed_start(&values))?;
    config.test_disk = storage::Disk::test_override();
    logging::start(&log_settings(&values, &config)?)
        .map_err(|error| ConfigError::Validation(format!("{error:#}")))?;
    for note in &values.notes {
        tracing::info!("{note}");
    }
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    Ok(config)
}

/// The logging settings. The format defaults to ZooKeeper's.
fn log_settings(
    values: &ConfiguredValues,
    config: &Config,
) -> Result<logging::Settings, ConfigError> {
    let one_of = |key: &'static str, choices: &[&str]| match values.text(key).to_lowercase() {
        value if choices.contains(&value.as_str()) => Ok(value),
        _ => Err(values.invalid(key, &format!("must be {}", choices.join(" or ")))),
    };
    let format = match one_of("quorate.log.format", &["zookeeper", "json"])?.as_str() {
        "json" => logging::LogFormat::Json,
        _ => logging::LogFormat::Zookeeper {
            myid: if values.members().is_empty() && config.ensemble.servers.is_empty() {
                String::new()
            } else {
                config.id.to_string()
            },
        },
    };
    let level = one_of("quorate.log.level", &["debug", "info", "warn", "error"])?;
    Ok(logging::Settings {
        level,
        format,
        outputs: vec![values.text("quorate.log.file").to_owned()],
    })
}

/// Runs the server and maps its result to an exit code.
fn serve(config: Config) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            tracing::error!("cannot start: {error}");
            return ExitCode::FAILURE;
        }
    };

    let admin = config.listen_addresses(config.admin_address);
    let non_peer_ports =
        [config.client_address, config.secure_client_address, config.metrics_address];
    let non_peer_addresses =
        non_peer_ports.map(|address| config.listen_addresses(address)).concat();
    match runtime.block_on(run_until_signal(config)) {
        Ok(Ok(())) => ExitCode::SUCCESS,
        Err(error) => {
            tracing::error!("cannot start: {error}");
            let is_permanent = error.is_permanent();
            let code = match error {
                // Java: ExitCode.ERROR_STARTING_ADMIN_SERVER, UNABLE_TO_BIND_QUORUM_PORT,
                // UNABLE_TO_ACCESS_DATADIR.
                StartError::Listen { address, .. } if admin.contains(&address) => 4,
                StartError::Listen { address, .. } if !non_peer_addresses.contains(&address) => 14,
                StartError::Resolve { .. } => 14,
                StartError::Data(_)
                | StartError::Membership(_)
                | StartError::InUse(_)
                | StartError::Disk(_) => 3,
                // The exit code of a Rust program that panics.
                StartError::Panicked => 101,
                _ => 1,
            };
            if is_permanent { exit_code::fatal(code) } else { ExitCode::from(code) }
        }
        Ok(Err(FatalError::Damaged(damage))) => {
            tracing::error!("restarting for a repair: {damage}");
            cli::processes::restart()
        }
        Ok(Err(error)) => {
            tracing::error!("stopped: {error}");
            if matches!(error, FatalError::Setting(_) | FatalError::Membership(_)) {
                exit_code::fatal(2)
            } else {
                ExitCode::FAILURE
            }
        }
    }
}

/// Runs the server until it fails or the process receives SIGTERM or SIGINT.
async fn run_until_signal(config: Config) -> Result<Result<(), FatalError>, StartError> {
    let mut signals = signals::Signals::listen();
    daemon::detach();
    let mut server = tokio::select! {
        biased;
        started = Server::start_with_diagnostics(config, dump::listen(dump::Stream::Stdout)) => started?,
        () = signals.wait_for_shutdown() => {
            signals::log_startup_aborted();
            return Ok(Ok(()));
        }
    };
    daemon::report_started(&server).await;
    tokio::select! {
        result = server.stopped() => Ok(result),
        () = signals.wait_for_shutdown() => match server.stop().await {
            Err(FatalError::Damaged(damage)) => {
                tracing::error!("the next start will attempt a repair: {damage}");
                Ok(Ok(()))
            }
            stopped => Ok(stopped),
        },
    }
}

#[cfg(test)]
mod tests;
