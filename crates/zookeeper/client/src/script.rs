//! `zkCli.sh`: emulates ZooKeeper's client when the binary is invoked under that name, as is common in containers.
//!
//! ```text
//!   zkCli.sh [-server host:port[,…][/chroot]] ls /      one command
//!   echo 'ls /' | zkCli.sh                              one command per line, in one session
//! ```
//!
//! Results go to standard output and errors to standard error, with Java's messages and exit codes.

mod client;
mod command;
mod interactive;
mod perform;
mod quotas;
mod show;
mod watches;

pub(super) use command::words;

use super::connect_string::ConnectString;
use client::Client;
use command::Command;
use std::process::ExitCode;

/// A failed command: its error message and exit code.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Failure {
    sentence: String,
    code: u8,
}

impl Failure {
    fn new(sentence: impl Into<String>) -> Failure {
        Failure { sentence: sentence.into(), code: 1 }
    }
}

/// Runs zkCli.sh. `arguments` excludes the program name.
pub fn run(arguments: &[String]) -> ExitCode {
    let done = options(arguments).and_then(|(place, words)| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let runtime = runtime.map_err(|error| Failure::new(format!("cannot start the async runtime: {error}")))?;
        runtime.block_on(attend(place, words))
    });
    match done {
        Ok(code) => code,
        Err(Failure { sentence, code }) => {
            complain(&sentence);
            ExitCode::from(code)
        }
    }
}

/// Parses the global options. Returns the connect string and the remaining arguments.
fn options(arguments: &[String]) -> Result<(ConnectString, &[String]), Failure> {
    let mut place = ConnectString::parse("localhost").map_err(Failure::new)?;
    let mut rest = arguments;
    while let [option, others @ ..] = rest
        && let Some(name) = option.strip_prefix('-')
    {
        let value = others.first().ok_or_else(|| Failure::new(format!("{option} needs a value")));
        rest = others.get(1..).unwrap_or_default();
        match name {
            "server" => place = ConnectString::parse(value?).map_err(Failure::new)?,
            // Ignored: the session ends with this process, so its timeout is always short. Connecting is limited by
            // `CONNECT_TIMEOUT`.
            "timeout" => _ = value?,
            "r" | "readonly" | "waitforconnection" => rest = others,
            "client-configuration" => {
                return Err(Failure::new(
                    "-client-configuration is not supported: this client does not implement TLS or SASL yet",
                ));
            }
            "h" | "help" | "-help" => return Err(Failure { sentence: command::usage(), code: 0 }),
            _ => {
                return Err(Failure::new(format!(
                    "unknown option {option}: expected -server host:port, -timeout or -r\n{}",
                    command::usage()
                )));
            }
        }
    }
    Ok((place, rest))
}

async fn attend(place: ConnectString, words: &[String]) -> Result<ExitCode, Failure> {
    say(&format!("Connecting to {place}\n"))?;
    let mut client = Client::new(place);
    if words.is_empty() {
        return interactive::converse(client).await;
    }
    let command = Command::parse(words)?;
    if command.is_end() {
        return Ok(ExitCode::SUCCESS);
    }
    let done = perform::perform(&mut client, &command).await;
    client.close().await;
    done.and_then(|told| told.tell()).map(|()| ExitCode::SUCCESS)
}

/// Writes to standard output immediately.
fn say(text: &str) -> Result<(), Failure> {
    cli::text::write_stdout(text.as_bytes()).map_err(|error| Failure::new(format!("cannot write to standard output: {error}")))
}

fn complain(sentence: &str) {
    // A failure to write to stderr cannot be reported anywhere.
    eprintln!("{}", sentence.trim_end());
}
