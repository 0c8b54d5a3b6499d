//! The binary. What it does is chosen by its first word, or by the name under which it is called:
//!
//! ```text
//!   quorate etcd …   or a link called etcd     one member, configured as etcd is          member
//!   quorate zookeeper … or a link called zookeeper or zkServer
//!                                              one server, configured as ZooKeeper is    zookeeper
//!   a link called etcdctl, etcdutl or zkCli.sh the originals' own clients                 etcdctl, zk
//!   a link called docker-entrypoint.sh         the first process of a container           container
//!   quorate dev                                a cluster of three on this machine         dev
//!   quorate lab                                elections, step by step in a browser        lab
//!   quorate check                              what a configuration would do    check
//!   quorate get, put, del, watch, lease, …      a small client                             client
//!   quorate zk                                 a small client for ZooKeeper               zk
//!   quorate why                                why the leader changed                 why
//!   quorate restore                            a new cluster of an old one's folders        restore
//!   quorate recover                            one member goes on without the others       recover
//!   quorate sim, bench                         simulated clusters; measurements           sim, bench
//! ```

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

mod args;
mod check;
mod container;
mod manual;
mod version;

use args::{Cli, Command};
use bench::args::BenchCommand;
use clap::Parser;
use cli::processes;
use lab::simulate;
use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;

/// Messages are small and short-lived; glibc's allocator retains their memory and contends on locks.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    tls::ignore_system_configuration();
    // What is no text is no flag either, and is refused as one.
    let arguments: Vec<String> = std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    let called = arguments.first().and_then(|path| Path::new(path).file_name()).and_then(|name| name.to_str());
    match (called, arguments.get(1).map(String::as_str)) {
        // A drop-in: linked under etcd's name, the binary takes etcd's flags and nothing else.
        (Some("etcd"), _) => serve(|| etcd_server::command::run(&arguments[1..])),
        (Some("etcdctl"), _) => etcd_client::etcdctl(&arguments[1..]),
        (Some("etcdutl"), _) => etcd_client::etcdutl(&arguments[1..]),
        (_, Some("etcd")) => serve(|| etcd_server::command::run(&arguments[2..])),
        (Some("zookeeper"), _) => serve(|| zookeeper_server::command::run(&arguments[1..])),
        (Some("zkServer" | "zkServer.sh"), _) => serve(|| zookeeper_server::command::run_script(&arguments[0], &arguments[1..])),
        (Some("zkCli" | "zkCli.sh"), _) => zookeeper_client::run_script(&arguments[1..]),
        (Some("docker-entrypoint.sh"), _) => container::enter(&arguments[1..]),
        (_, Some("zookeeper")) => serve(|| zookeeper_server::command::run(&arguments[2..])),
        (_, Some(processes::LEASHED)) => processes::become_leashed(&arguments[2..]),
        _ if version::is_asked(&arguments[1..]) => version::tell(),
        _ => command(Cli::parse().command),
    }
}

/// Runs a server, which may be the first process of a container.
fn serve(server: impl FnOnce() -> ExitCode) -> ExitCode {
    container::adopt_orphans();
    server()
}

fn command(command: Command) -> ExitCode {
    match command {
        Command::Etcd { .. } | Command::Zookeeper { .. } => unreachable!("main has taken it"),
        Command::Dev(options) => dev::run(&options),
        Command::Lab(options) => lab::run(&options),
        Command::Check(options) => check::run(&options),
        Command::EtcdClient(command) => command.run(),
        Command::Zk { reach, action } => zookeeper_client::run(&reach, &action),
        Command::Completion { shell } => {
            // Without a reader nobody misses it.
            let _ = std::io::stdout().write_all(&Cli::completion(shell));
            ExitCode::SUCCESS
        }
        Command::Why(options) => why::run(&options),
        Command::Sim(options) => simulate::run(&options),
        Command::Bench { action: BenchCommand::Failover(options) } => bench::failover(&options),
        Command::Bench { action: BenchCommand::Zookeeper(options) } => bench::zookeeper(&options),
        Command::Bench { action: BenchCommand::Etcd { load } } => bench::etcd(&load),
        Command::FlagTable => {
            print!("{}", etcd_server::command::flag_table());
            ExitCode::SUCCESS
        }
        Command::KeyTable => {
            print!("{}", zookeeper_server::command::key_table());
            ExitCode::SUCCESS
        }
        Command::Manual { folder } => {
            written(manual::write(&folder).map_err(|error| format!("cannot write {}: {error}", folder.display())))
        }
        Command::Reference { folder } => written(reference::write(&folder)),
    }
}

fn written(result: Result<(), String>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("quorate: {why}");
            ExitCode::FAILURE
        }
    }
}
