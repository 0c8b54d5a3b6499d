//! `zkCli.sh`: emulates ZooKeeper's client when the binary is invoked under that name, as is common
//! in containers.
//!
//! ```text
//!   zkCli.sh [-server host:port[,…][/chroot]] ls /      one command
//!   echo 'ls /' | zkCli.sh                              one command per line, in one session
//! ```
//!
//! Results go to standard output and errors to standard error, with Java's messages and exit codes.

mod client;
mod command;
mod environment;
mod interactive;
mod perform;
mod quotas;
mod recursive;
mod show;
mod watches;

pub(super) use command::words;

use super::connect_string::ConnectString;
use client::Client;
use command::Command;
use std::path::Path;
use std::process::ExitCode;

/// A failed command: its error message and exit code.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Failure {
    message: String,
    code: u8,
}

impl Failure {
    fn new(message: impl Into<String>) -> Failure {
        Failure { message: message.into(), code: 1 }
    }
}

impl From<anyhow::Error> for Failure {
    fn from(error: anyhow::Error) -> Failure {
        Failure::new(format!("{error:#}"))
    }
}

/// Runs zkCli.sh. `arguments` excludes the program name.
pub fn run(program: &str, arguments: &[String]) -> ExitCode {
    let result = parse_options(program, arguments).and_then(|(client, args)| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime
            .map_err(|error| Failure::new(format!("cannot start the async runtime: {error}")))?;
        runtime.block_on(run_session(client, args))
    });
    match result {
        Ok(code) => code,
        Err(Failure { message, code }) => {
            print_stderr(&message);
            ExitCode::from(code)
        }
    }
}

/// Parses the global options. Returns the configured client and the remaining arguments.
fn parse_options<'a>(
    program: &str,
    arguments: &'a [String],
) -> Result<(Client, &'a [String]), Failure> {
    let mut connect_string = ConnectString::parse("localhost")?;
    let mut config_dir = None;
    let mut file = None;
    let mut rest = arguments;
    while let [option, others @ ..] = rest
        && let Some(name) = option.strip_prefix('-')
    {
        let value = others.first().ok_or_else(|| Failure::new(format!("{option} needs a value")));
        rest = others.get(1..).unwrap_or_default();
        match name {
            "server" => connect_string = ConnectString::parse(value?)?,
            // Ignored: the session ends with this process, so its timeout is always short.
            // Connecting is limited by `CONNECT_TIMEOUT`.
            "timeout" => _ = value?,
            "r" | "readonly" | "waitforconnection" => rest = others,
            "client-configuration" => file = Some(Path::new(value?)),
            "-config" => config_dir = Some(Path::new(value?)),
            "h" | "help" | "-help" => return Err(Failure { message: command::usage(), code: 0 }),
            _ => {
                return Err(Failure::new(format!(
                    "unknown option {option}: expected -server host:port, -client-configuration \
                     FILE, -timeout or -r\n{}",
                    command::usage()
                )));
            }
        }
    }
    let security = environment::security(program, arguments, config_dir, file)
        .map_err(|error| Failure { message: error.to_string(), code: error.exit_code() })?;
    Ok((Client::new(connect_string, security), rest))
}

async fn run_session(mut client: Client, args: &[String]) -> Result<ExitCode, Failure> {
    print_stdout(&format!("Connecting to {}\n", client.connect_string))?;
    if args.is_empty() {
        return interactive::run_repl(client).await;
    }
    let command = Command::parse(args)?;
    if command.is_quit() {
        return Ok(ExitCode::SUCCESS);
    }
    let result = perform::perform(&mut client, &command).await;
    client.close().await;
    result.and_then(|output| output.print()).map(|()| ExitCode::SUCCESS)
}

/// Writes to standard output immediately.
fn print_stdout(output: &(impl AsRef<[u8]> + ?Sized)) -> Result<(), Failure> {
    cli::text::write_stdout(output.as_ref())
        .map_err(|error| Failure::new(format!("cannot write to standard output: {error}")))
}

fn print_stderr(message: &str) {
    // A failure to write to stderr cannot be reported anywhere.
    eprintln!("{}", message.trim_end());
}
