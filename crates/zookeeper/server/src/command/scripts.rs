//! Replacements for ZooKeeper's server-side scripts. Their standard output has Java's wording,
//! which init scripts and probes parse.

mod cleanup;
pub(super) mod daemon;
mod environment;
mod initialize;
mod pid_file;
mod status;

use super::arguments::{self, CommandLine};
use super::execute;
use environment::Environment;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitCode};

const USAGE: &str =
    "[--config <conf-dir>] {start|start-foreground|stop|version|restart|status|print-cmd}";

/// Runs `zkServer.sh`. `program` is `argv[0]`.
pub fn run_script(program: &str, arguments: &[String]) -> ExitCode {
    run(program, arguments, |environment, arguments| server(program, environment, arguments))
}

/// Runs `zkCleanup.sh`.
pub fn run_cleanup_script(program: &str, arguments: &[String]) -> ExitCode {
    run(program, arguments, cleanup::run)
}

/// Runs `zkServer-initialize.sh`.
pub fn run_initialize_script(program: &str, arguments: &[String]) -> ExitCode {
    run(program, arguments, initialize::run)
}

fn run(
    program: &str,
    arguments: &[String],
    script: impl FnOnce(Environment, &[String]) -> anyhow::Result<ExitCode>,
) -> ExitCode {
    let (config_dir, arguments) = match arguments {
        [flag, dir, rest @ ..] if flag == "--config" => (Some(dir.as_str()), rest),
        _ => (None, arguments),
    };
    let result = Environment::load(program, config_dir, arguments)
        .and_then(|environment| script(environment, arguments));
    result.unwrap_or_else(|error| {
        eprintln!("quorate: {error:#}");
        ExitCode::FAILURE
    })
}

fn server(
    program: &str,
    mut environment: Environment,
    arguments: &[String],
) -> anyhow::Result<ExitCode> {
    let usage = || {
        eprintln!("Usage: {program} {USAGE}");
        Ok(ExitCode::from(2))
    };

    let [name, rest @ ..] = arguments else { return usage() };
    let action: fn(&Environment) -> anyhow::Result<ExitCode> = match name.as_str() {
        "start" => daemon::start,
        "start-foreground" => {
            |environment| Ok(execute(Ok(CommandLine::File(environment.config.clone()))))
        }
        "stop" => daemon::stop,
        "restart" => {
            |environment| daemon::stop(environment).and_then(|_| daemon::start(environment))
        }
        "status" => status::run,
        "print-cmd" => daemon::print_command,
        "version" => |_| Ok(print_version()),
        _ => {
            return match arguments::read(arguments) {
                Ok(CommandLine::File(path)) if !path.exists() && path.extension().is_none() => {
                    usage()
                }
                command_line => Ok(execute(command_line)),
            };
        }
    };

    if let [file, extra @ ..] = rest {
        environment.select_config(file);
        // Units often end in `&` or a redirection, which systemd passes as arguments.
        if !extra.is_empty() {
            eprintln!(
                "quorate: ignoring the arguments after the configuration file: {}",
                extra.join(" ")
            );
        }
    }

    // In the foreground, standard error is the server's log, which may be JSON.
    if name != "start-foreground" {
        eprintln!("Using config: {}", environment.config.display());
    } else if rest.is_empty() {
        add_config_to_command_line(program, &environment.config);
    }
    action(&environment)
}

/// Executes this binary again with `config` as its last argument, because hooks search the process
/// list for `zoo.cfg`. Returns on failure, which does not prevent serving.
fn add_config_to_command_line(program: &str, config: &Path) {
    // The executed path determines the process name.
    let link = zookeeper_config::zk_env::bin_dir(program)
        .join(Path::new(program).file_name().unwrap_or_default());
    let executable = cli::processes::current_executable();
    let path = if link.canonicalize().is_ok_and(|target| target == executable) {
        link
    } else {
        executable
    };
    let _ = Command::new(path).arg0(program).args(std::env::args_os().skip(1)).arg(config).exec();
}

fn print_version() -> ExitCode {
    let (_, build_time) = crate::four_letter_words::VERSION
        .split_once("built on ")
        .expect("the version has a build time");
    eprintln!("quorate {}", cli::version::version());
    println!("Apache ZooKeeper, version {} {build_time}", cli::version::ZOOKEEPER);
    ExitCode::SUCCESS
}

/// Adds the context `cannot VERB PATH` to an I/O error.
fn cannot(verb: &str, path: &Path) -> impl FnOnce(std::io::Error) -> anyhow::Error + use<> {
    let context = format!("cannot {verb} {}", path.display());
    move |error| anyhow::Error::new(error).context(context)
}
