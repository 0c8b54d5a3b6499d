//! `quorate zookeeper`: one server, configured as ZooKeeper is.

mod arguments;
mod compatibility;
mod config;
mod container;
mod dry_run;
mod dump;
mod encryption;
mod fault;
mod flags;
mod folder;
mod jaas;
mod kerberos_login;
mod keys;
mod logins;
mod members;
mod properties;
mod sources;
mod stored_membership;
mod system_properties;
mod value;

use crate::{Config, FatalError, StartError, StartOrFatalError};
use arguments::CommandLine;
use cli::{exit_code, logging, signals};
use fault::Fault;
use sources::ConfiguredValues;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};

pub use compatibility::key_table;
pub use container::EntrypointFiles;
pub use dry_run::dry_run;

/// How long a server may take to say how it is.
const PATIENCE: Duration = Duration::from_secs(5);

/// What `--help` says.
pub fn help() -> String {
    arguments::help()
}

/// Runs a server until a signal stops it. `arguments` are those after the program's name (or after `zookeeper`).
pub fn run(arguments: &[String]) -> ExitCode {
    answer(arguments::read(arguments))
}

/// The same, called as zkServer.sh is.
pub fn run_script(program: &str, arguments: &[String]) -> ExitCode {
    answer(arguments::read_script(Path::new(program), arguments, variable))
}

fn variable(name: &str) -> Option<String> {
    std::env::var_os(name).map(|value| value.to_string_lossy().into_owned()).filter(|value| !value.is_empty())
}

/// What a container's variables say in the place of files, if this is an image like ZooKeeper's own.
pub fn container_files() -> Option<EntrypointFiles> {
    EntrypointFiles::of(&variable)
}

/// What is said by a file; or by a container's variables, where it is missing.
fn given(path: &Path) -> Result<ConfiguredValues, Fault> {
    let flags = flags::read(path.parent(), &variable)?;
    match container_files().filter(|_| !path.exists()) {
        Some(files) => ConfiguredValues::of_variables(&files, flags),
        None => ConfiguredValues::read(path, flags),
    }
}

fn answer(asked: Result<CommandLine, Fault>) -> ExitCode {
    let started = match asked {
        Ok(CommandLine::Help) => {
            print!("{}", arguments::help());
            return ExitCode::SUCCESS;
        }
        Ok(CommandLine::Version) => {
            println!("quorate {}\nApache ZooKeeper, version {}", cli::version::version(), cli::version::ZOOKEEPER);
            return ExitCode::SUCCESS;
        }
        Ok(CommandLine::File(path)) => {
            // Who only asks how it is does not know who it is.
            let id = container_files().filter(|_| !path.exists()).map_or(Ok(()), |files| files.write_id());
            id.map_err(Fault::Rule).and_then(|()| given(&path)).and_then(start)
        }
        Ok(CommandLine::Status(path)) => given(&path).and_then(|given| status(&path, given)),
        Ok(CommandLine::Keys(keys)) => {
            flags::read(None, &variable).and_then(|flags| ConfiguredValues::of(keys, flags)).and_then(start)
        }
        Err(fault) => Err(fault),
    };
    started.unwrap_or_else(|fault| {
        eprintln!("quorate: {fault}");
        exit_code::for_good(fault.exit_code())
    })
}

/// What `zkServer.sh status` says of the server with this file, in its words: probes read them.
fn status(path: &Path, mut given: ConfiguredValues) -> Result<ExitCode, Fault> {
    kerberos_login::use_krb5_conf(&given)?;
    let config = config::config(&mut given, &mut Vec::new())?;
    eprintln!("Using config: {}", path.display());
    let Some(address) = config.client_address else {
        eprintln!("Client port not found in {}", path.display());
        return Ok(ExitCode::FAILURE);
    };
    let (host, place) = match address.ip() {
        ip if ip.is_unspecified() => ("localhost".to_owned(), format!("localhost:{}", address.port())),
        ip => (ip.to_string(), address.to_string()),
    };
    println!("Client port found: {}. Client address: {host}. Client SSL: false.", address.port());
    let asked = |runtime: Runtime| runtime.block_on(zookeeper_client::srvr(&place, PATIENCE));
    match Builder::new_current_thread().enable_all().build().map_err(|error| error.to_string()).and_then(asked) {
        Ok(srvr) => {
            println!("Mode: {}", srvr.mode);
            Ok(ExitCode::SUCCESS)
        }
        Err(why) => {
            eprintln!("Error contacting service. It is probably not running. ({why})");
            Ok(ExitCode::FAILURE)
        }
    }
}

fn start(mut given: ConfiguredValues) -> Result<ExitCode, Fault> {
    kerberos_login::use_krb5_conf(&given)?;
    let mut warnings = std::mem::take(&mut given.warnings);
    let mut config = config::config(&mut given, &mut warnings)?;
    config.lossy_disk = std::env::var_os("QUORATE_TEST_DISK").is_some_and(|disk| disk == "lossy");
    logging::start(&log(&given, &config)?).map_err(Fault::Rule)?;
    for note in &given.notes {
        tracing::info!("{note}");
    }
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    Ok(serve(config))
}

/// How the log is to be written: as ZooKeeper's, unless something else is said.
fn log(given: &ConfiguredValues, config: &Config) -> Result<logging::Settings, Fault> {
    let one_of = |key: &'static str, words: &[&str]| match given.text(key).to_lowercase() {
        word if words.contains(&word.as_str()) => Ok(word),
        _ => Err(given.wrong(key, &format!("should be {}", words.join(" or ")))),
    };
    let form = match one_of("quorate.log.format", &["zookeeper", "json"])?.as_str() {
        "json" => logging::LogFormat::Json,
        _ => logging::LogFormat::Zookeeper {
            myid: if given.members().is_empty() && config.ensemble.servers.is_empty() {
                String::new()
            } else {
                config.id.to_string()
            },
        },
    };
    let level = one_of("quorate.log.level", &["debug", "info", "warn", "error"])?;
    Ok(logging::Settings { level, form, outputs: vec![given.text("quorate.log.file").to_owned()] })
}

/// Runs the server to its end, on this thread and its own.
fn serve(config: Config) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            tracing::error!("cannot start: {error}");
            return ExitCode::FAILURE;
        }
    };
    let (admin, plain) = (config.admin_address, [config.client_address, config.secure_client_address, config.metrics_address]);
    let (stop, questions) = (signals::asked_to_end_once_started(), dump::listen());
    match runtime.block_on(crate::run_and_tell(config, stop, questions)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(StartOrFatalError::Start(error)) => {
            tracing::error!("cannot start: {error}");
            let is_lasting = error.is_lasting();
            let code = match error {
                // Java: ExitCode.ERROR_STARTING_ADMIN_SERVER, UNABLE_TO_BIND_QUORUM_PORT, UNABLE_TO_ACCESS_DATADIR.
                StartError::Listen { address, .. } if Some(address) == admin => 4,
                StartError::Listen { address, .. } if !plain.contains(&Some(address)) => 14,
                StartError::Unknown { .. } => 14,
                StartError::Data(_) | StartError::InUse(_) | StartError::Fault(_) => 3,
                _ => 1,
            };
            if is_lasting { exit_code::for_good(code) } else { ExitCode::from(code) }
        }
        Err(StartOrFatalError::Stop(FatalError::Moved)) => {
            tracing::info!("starts again: the list of servers gives this one other addresses");
            start_again()
        }
        Err(StartOrFatalError::Stop(error)) => {
            tracing::error!("stopped: {error}");
            if matches!(error, FatalError::Setting(_)) { exit_code::for_good(2) } else { ExitCode::FAILURE }
        }
    }
}

/// This process goes on as a new one, which reads zoo.cfg again.
fn start_again() -> ExitCode {
    let error = this_program().map_or_else(|error| error, |mut program| program.exec());
    tracing::error!("cannot start again: {error}");
    ExitCode::FAILURE
}

/// This program, called as it was.
fn this_program() -> std::io::Result<Command> {
    let mut arguments = std::env::args_os();
    let mut program = Command::new(std::env::current_exe()?);
    program.arg0(arguments.next().unwrap_or_default()).args(arguments);
    Ok(program)
}

#[cfg(test)]
mod tests;
