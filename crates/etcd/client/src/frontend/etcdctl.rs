//! `etcdctl`: this binary under the name of etcd's own client, as people, probes and backup scripts call it in containers.
//!
//! ```text
//!   words ──▶ arguments: which command, its flags, ETCDCTL_* variables ──▶ a command ──▶ cluster: ask a member ──▶ print
//! ```
//!
//! Flags, output and exit codes are those of etcdctl 3.5. Streams (`watch`, `lease keep-alive`, `snapshot save`) and `txn` are done by
//! [`crate::client`], whose watches outlive the member that they run at.

mod access;
mod arguments;
mod cluster;
mod commands;
mod endpoint;
mod fault;
mod go;
mod keys;
mod lease;
mod maintenance;
mod member;
mod password;
mod print;
mod streams;

use arguments::{ParsedCommand, ParsedCommandLine};
use commands::CommandKind;
use fault::Fault;
use print::Printer;
use std::process::ExitCode;

/// Does what the words after the program's name ask for.
pub fn run(arguments: &[String]) -> ExitCode {
    run_as(arguments, |_| true)
}

/// The same for `etcdutl`, which looks at files and asks no member.
pub fn run_utl(arguments: &[String]) -> ExitCode {
    run_as(arguments, |verb| matches!(verb, CommandKind::SnapshotStatus | CommandKind::SnapshotRestore | CommandKind::Version))
}

fn run_as(arguments: &[String], is_known: fn(CommandKind) -> bool) -> ExitCode {
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let done = match arguments::read(arguments, variable) {
        Ok(ParsedCommandLine::Help(text)) => print::out(text.as_bytes()).map(|()| ExitCode::SUCCESS),
        Ok(ParsedCommandLine::Command(given)) if is_known(given.verb) => perform(&given),
        Ok(ParsedCommandLine::Command(_)) => {
            Err(Fault::new("etcdutl does snapshot status, snapshot restore and version here; etcdctl does the rest"))
        }
        Err(fault) => Err(fault),
    };
    done.unwrap_or_else(|fault| {
        // Nobody is left to hear of it if this fails.
        eprintln!("Error: {fault}");
        fault.exit_code()
    })
}

fn perform(given: &ParsedCommand) -> Result<ExitCode, Fault> {
    match given.verb {
        CommandKind::Version => {
            let text = format!(
                "etcdctl version: {}\nAPI version: 3.5\nquorate {}\n",
                etcd_wire::version::SERVER,
                cli::version::version()
            );
            return print::out(text.as_bytes()).map(|()| ExitCode::SUCCESS);
        }
        CommandKind::NotHere(instead) => return Err(Fault::bad_feature(instead)),
        CommandKind::Watch | CommandKind::Txn | CommandKind::KeepAlive | CommandKind::Save => return streams::perform(given),
        CommandKind::SnapshotStatus | CommandKind::SnapshotRestore => return streams::snapshot(given),
        _ => {}
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| Fault::new(format!("cannot start: {error}")))?.block_on(ask(given))
}

async fn ask(given: &ParsedCommand) -> Result<ExitCode, Fault> {
    let printer = Printer::new(given)?;
    match given.verb {
        CommandKind::Health => return endpoint::health(given, &printer).await,
        CommandKind::Status => return endpoint::status(given, &printer).await,
        CommandKind::HashKv => return endpoint::hash(given, &printer).await,
        CommandKind::Defrag => return maintenance::defragment(given).await,
        _ => {}
    }
    let told = match given.verb {
        CommandKind::Get => keys::get(given, &printer).await?,
        CommandKind::Put => keys::put(given, &printer).await?,
        CommandKind::Del => keys::del(given, &printer).await?,
        CommandKind::Compaction => maintenance::compact(given).await?,
        CommandKind::AlarmList | CommandKind::AlarmDisarm => maintenance::alarm(given, &printer).await?,
        CommandKind::MoveLeader => maintenance::move_leader(given, &printer).await?,
        CommandKind::MemberList => member::list(given, &printer).await?,
        CommandKind::MemberAdd => member::add(given, &printer).await?,
        CommandKind::MemberRemove | CommandKind::MemberUpdate | CommandKind::MemberPromote => {
            member::change(given, &printer).await?
        }
        CommandKind::Grant | CommandKind::Revoke | CommandKind::TimeToLive | CommandKind::Leases | CommandKind::KeepAliveOnce => {
            lease::perform(given, &printer).await?
        }
        _ => access::perform(given, &printer).await?,
    };
    print::out(&told)?;
    Ok(ExitCode::SUCCESS)
}
