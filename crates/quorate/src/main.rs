//! The multi-call binary. It dispatches on the name it is invoked under, or on its first argument:
//!
//! ```text
//!   quorate etcd, or a link named etcd          an etcd member
//!   quorate zookeeper, or a link named          a ZooKeeper server
//!     zookeeper or zkServer
//!   a link named etcdctl, etcdutl or zk*.sh     drop-in replacements for those tools
//!   a link named docker-entrypoint.sh           the container entrypoint
//!   a link named zookeeper-server-start.sh      a ZooKeeper server, in place of Kafka's script
//!   quorate pod                                 either server, with a membership that follows a StatefulSet
//!   quorate dev                                 a local three-member cluster
//!   quorate lab                                 elections, step by step in a browser
//!   quorate check                               configuration validation
//!   quorate get, put, del, watch, lease, …      a small etcd client
//!   quorate zk                                  a small ZooKeeper client
//!   quorate changes, diff                       read snapshots, data directories and archives
//!   quorate why                                 explains leader changes
//!   quorate restore                             creates a new cluster from old data directories
//!   quorate recover                             makes one member the only member
//!   quorate backup                              restores any point from the archive of a continuous backup
//!   quorate verify, salvage                     check a data directory, and copy its readable data
//!   quorate bench                               benchmarks
//! ```

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

mod args;
mod check;
mod container;
mod habits;
mod help;
mod manual;
mod version;

use anyhow::Context;
use args::{Cli, Command};
use bench::args::BenchCommand;
use cli::processes;
use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;

/// Messages are small and short-lived; glibc's allocator retains their memory and contends on
/// locks.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    tls::ignore_system_configuration();
    let _flush_guard = cli::logging::FlushGuard;
    let raw_arguments: Vec<_> = std::env::args_os().collect();
    // Only etcd's keys and values need the exact bytes.
    let arguments: Vec<String> =
        raw_arguments.iter().map(|argument| argument.to_string_lossy().into_owned()).collect();
    let program_name = arguments
        .first()
        .and_then(|path| Path::new(path).file_name())
        .and_then(|name| name.to_str());
    match (program_name, arguments.get(1).map(String::as_str)) {
        // Drop-in mode: invoked as `etcd`, the binary accepts only etcd's flags.
        (Some("etcd"), _) => serve(|| etcd_server::command::run(&arguments[1..])),
        (Some("etcdctl"), _) => etcd_client::etcdctl(&raw_arguments[1..]),
        (Some("etcdutl"), _) => etcd_client::etcdutl(&raw_arguments[1..]),
        (_, Some("etcd")) => serve(|| etcd_server::command::run(&arguments[2..])),
        (Some("zookeeper"), _) => serve(|| zookeeper_server::command::run(&arguments[1..])),
        (Some("zkServer" | "zkServer.sh"), _) => {
            serve(|| zookeeper_server::command::run_script(&arguments[0], &arguments[1..]))
        }
        (Some("zkCli" | "zkCli.sh"), _) => {
            zookeeper_client::run_script(&arguments[0], &arguments[1..])
        }
        (Some("zkCleanup" | "zkCleanup.sh"), _) => {
            zookeeper_server::command::run_cleanup_script(&arguments[0], &arguments[1..])
        }
        (Some("zkServer-initialize.sh"), _) => {
            zookeeper_server::command::run_initialize_script(&arguments[0], &arguments[1..])
        }
        (Some("docker-entrypoint.sh"), _) => container::entrypoint(&arguments[1..]),
        (Some("zookeeper-server-start" | "zookeeper-server-start.sh"), _) => {
            serve(|| zookeeper_server::command::run_kafka_script(&arguments[1..]))
        }
        (_, Some("zookeeper")) => serve(|| zookeeper_server::command::run(&arguments[2..])),
        (_, Some(processes::SUPERVISED_SUBCOMMAND)) => processes::exec_supervised(&arguments[2..]),
        (_, Some(etcd_client::LOCK_GUARD_SUBCOMMAND)) => {
            etcd_client::run_lock_guard(&raw_arguments[2..])
        }
        _ if version::is_requested(&arguments[1..]) => version::print_verbose(),
        _ => command(Cli::from_command_line(&raw_arguments).command),
    }
}

/// Runs a server, which may be PID 1 in a container.
fn serve(server: impl FnOnce() -> ExitCode) -> ExitCode {
    container::reap_orphans();
    server()
}

fn command(command: Command) -> ExitCode {
    match command {
        Command::Etcd { .. } | Command::Zookeeper { .. } => unreachable!("handled in main"),
        Command::Pod { action } => serve(|| pod::run(&action)),
        Command::Dev(options) => dev::run(&options),
        Command::Lab(options) => lab::run(&options),
        Command::Check(options) => check::run(&options),
        Command::EtcdClient(command) => command.run(
            |status| {
                zookeeper_client::status_if_zookeeper(
                    &status.endpoints,
                    status.tls_files,
                    status.timeout,
                    status.json,
                    status.is_simple,
                    status.check,
                )
            },
            inspect::open_keys,
        ),
        Command::Zk { reach, action } => zookeeper_client::run(&reach, &action, inspect::open_tree),
        Command::Changes(options) => inspect::changes(&options),
        Command::Diff(options) => inspect::diff(&options),
        Command::Completion { shell } => {
            // Ignore write errors: the reader may close the pipe early.
            let _ = std::io::stdout().write_all(&Cli::completion(shell));
            ExitCode::SUCCESS
        }
        Command::Backup { action } => backup::run(&action),
        Command::Verify(options) => salvage::verify(&options),
        Command::Salvage(options) => salvage::salvage(&options),
        Command::Why(options) => why::run(&options),
        Command::Bench { action: BenchCommand::Failover(options) } => bench::failover(&options),
        Command::Bench { action: BenchCommand::Zookeeper(options) } => bench::zookeeper(&options),
        Command::Bench { action: BenchCommand::Etcd { load } } => bench::etcd(&load),
        Command::Bench { action: BenchCommand::Latency(options) } => bench::latency(&options),
        Command::Bench { action: BenchCommand::Fairness(options) } => bench::fairness(&options),
        Command::Version => version::print_verbose(),
        Command::Manual { dir } => exit_code(
            manual::write(&dir).with_context(|| format!("cannot write {}", dir.display())),
        ),
        Command::Reference { dir } => exit_code(reference::write(&dir)),
    }
}

fn exit_code(result: anyhow::Result<()>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("quorate: {error:#}");
            ExitCode::FAILURE
        }
    }
}
