//! `quorate etcd`: runs one member with etcd-compatible configuration.

mod compatibility;
mod config;
mod data_dir;
mod dry_run;
mod error;
mod exit;
mod file;
mod flags;
mod gateway;
mod help;
mod log;
pub mod pod;
mod sources;
mod systemd;
mod value;

use crate::{Config, FatalError, Server, StartOrFatalError};
use cli::dump;
use cli::exit_code;
use cli::signals;
use cli::signals::Signals;
use error::ConfigError;
use sources::{CommandLine, FlagValues};
use std::process::ExitCode;

pub use compatibility::flag_table;
pub use dry_run::dry_run;

/// Returns the `--help` text.
pub fn help() -> String {
    help::text()
}

/// Runs a member until a signal stops it. `arguments` are those after the program's name (or after
/// `etcd`).
pub fn run(arguments: &[String]) -> ExitCode {
    match arguments.first().map(String::as_str) {
        Some("gateway") => return gateway::run(arguments),
        Some("grpc-proxy") => {
            eprintln!(
                "quorate: grpc-proxy is not supported; use Go's `etcd grpc-proxy`, which works \
                 with Quorate members"
            );
            return ExitCode::from(2);
        }
        _ => {}
    }

    match sources::read(arguments, environment()) {
        Ok(CommandLine::Help) => {
            print!("{}", help::text());
            ExitCode::SUCCESS
        }
        Ok(CommandLine::Version) => {
            // Container images and startup scripts parse the first line.
            println!(
                "etcd Version: {}\nquorate {}",
                etcd_wire::version::SERVER,
                cli::version::version()
            );
            ExitCode::SUCCESS
        }
        Ok(CommandLine::Member(values)) => load(values)
            .map_or_else(|error| report_error(&error), |config| serve(config, exit::report)),
        Err(error) => report_error(&error),
    }
}

fn environment() -> impl Iterator<Item = (String, String)> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
}

fn report_error(error: &ConfigError) -> ExitCode {
    eprintln!("quorate: {error}");
    // DNS failures may be transient, so allow a restart.
    if matches!(error, ConfigError::UnresolvedHost(_)) {
        ExitCode::from(error.exit_code())
    } else {
        exit_code::fatal(error.exit_code())
    }
}

/// Validates the settings, and starts logging.
fn load(mut values: FlagValues) -> Result<Config, ConfigError> {
    let mut warnings = std::mem::take(&mut values.warnings);
    let settings = log::LogSettings::read(&values, &mut warnings)?;
    let checked = config::config(&values, &mut warnings)
        .and_then(|config| data_dir::check(&config.data_dir).map(|()| config));
    let mut config = checked.inspect_err(|error| {
        // An operator who logs to a file expects to find the error there.
        if settings.writes_files() && settings.start().is_ok() {
            tracing::error!("cannot start: {error}");
        }
    })?;
    config.test_disk = storage::Disk::test_override();
    settings.start()?;
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    Ok(config)
}

/// Runs the member until it exits. The member has its own threads; the calling thread only waits.
fn serve(config: Config, on_failure: impl FnOnce(&StartOrFatalError) -> ExitCode) -> ExitCode {
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            tracing::error!("cannot start: {error}");
            return ExitCode::FAILURE;
        }
    };
    match runtime.block_on(run_until_signal(config)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(StartOrFatalError::Stop(FatalError::Damaged(damage))) => {
            tracing::error!("restarting for a repair: {damage}");
            cli::processes::restart()
        }
        Err(StartOrFatalError::Stop(
            reason @ (FatalError::DataFileReplaced | FatalError::DataFileDiscarded),
        )) => {
            tracing::info!("restarting: {reason}");
            cli::processes::restart()
        }
        Err(StartOrFatalError::Stop(FatalError::Diverged(evidence))) => {
            tracing::error!("restarting without serving clients: {evidence}");
            cli::processes::restart()
        }
        Err(failure) => on_failure(&failure),
    }
}

async fn run_until_signal(config: Config) -> Result<(), StartOrFatalError> {
    let mut signals = Signals::listen();
    let report_requests = dump::listen(dump::Stream::Stderr);
    // Startup can wait for peers indefinitely, so a signal must be able to interrupt it.
    let mut member = tokio::select! {
        started = Server::start(config) => started?,
        () = signals.wait_for_shutdown() => {
            signals::log_startup_aborted();
            return Ok(());
        }
    };
    member.serve_reports(report_requests);

    let outcome = tokio::select! {
        result = async {
            if member.ready().await {
                systemd::notify_ready();
            }
            member.stopped().await
        } => Some(result),
        () = signals.wait_for_shutdown() => None,
    };

    match outcome {
        Some(result) => Ok(result?),
        None => {
            tracing::info!("closing etcd server");
            match member.stop().await {
                Err(FatalError::Damaged(damage)) => {
                    tracing::error!("the next start will attempt a repair: {damage}")
                }
                Err(FatalError::DataFileReplaced | FatalError::DataFileDiscarded) => {}
                stopped => stopped?,
            }
            tracing::info!("closed etcd server");
            Ok(())
        }
    }
}
