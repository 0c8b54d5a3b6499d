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

/// As Rust's own, which panics if nobody reads any more: `etcd --help | head` wants no more than the first lines.
macro_rules! print {
    ($($text:tt)*) => { $crate::text::print(format_args!($($text)*)) };
}

/// The same with a line's end.
macro_rules! println {
    ($($text:tt)*) => { $crate::text::print(format_args!("{}\n", format_args!($($text)*))) };
}

/// Like Rust's own, but escapes control characters: errors quote text from servers and other clients.
macro_rules! eprintln {
    () => { eprintln!("") };
    ($($text:tt)*) => { $crate::text::print_error(format_args!($($text)*)) };
}

mod bench;
mod certificates;
mod check;
mod cli;
mod client;
mod container;
mod dev;
mod ending;
mod etcdctl;
mod lab;
mod logging;
mod manual;
mod member;
mod processes;
mod recover;
mod reference;
mod restore;
mod signals;
mod simulate;
mod snapshot;
mod text;
mod version;
mod web;
mod why;
mod zk;
mod zookeeper;

use clap::Parser;
use cli::{Cli, Command};
use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;
use version::{ZOOKEEPER, version};

fn main() -> ExitCode {
    tls::ignore_system_configuration();
    // What is no text is no flag either, and is refused as one.
    let arguments: Vec<String> = std::env::args_os().map(|word| word.to_string_lossy().into_owned()).collect();
    let called = arguments.first().and_then(|path| Path::new(path).file_name()).and_then(|name| name.to_str());
    match (called, arguments.get(1).map(String::as_str)) {
        // A drop-in: linked under etcd's name, the binary takes etcd's flags and nothing else.
        (Some("etcd"), _) => serve(|| member::run(&arguments[1..])),
        (Some("etcdctl"), _) => etcdctl::run(&arguments[1..]),
        (Some("etcdutl"), _) => etcdctl::run_utl(&arguments[1..]),
        (_, Some("etcd")) => serve(|| member::run(&arguments[2..])),
        (Some("zookeeper"), _) => serve(|| zookeeper::run(&arguments[1..])),
        (Some("zkServer" | "zkServer.sh"), _) => serve(|| zookeeper::run_script(&arguments[0], &arguments[1..])),
        (Some("zkCli" | "zkCli.sh"), _) => zk::run_script(&arguments[1..]),
        (Some("docker-entrypoint.sh"), _) => container::enter(&arguments[1..]),
        (_, Some("zookeeper")) => serve(|| zookeeper::run(&arguments[2..])),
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
        Command::Get(options) => client::run(client::EtcdClientCommand::Get(options)),
        Command::Put(options) => client::run(client::EtcdClientCommand::Put(options)),
        Command::Del(options) => client::run(client::EtcdClientCommand::Del(options)),
        Command::Txn(options) => client::run(client::EtcdClientCommand::Txn(options)),
        Command::Watch(options) => client::run(client::EtcdClientCommand::Watch(options)),
        Command::Lease { action } => client::run(client::EtcdClientCommand::Lease(action)),
        Command::Compact(options) => client::run(client::EtcdClientCommand::Compact(options)),
        Command::Zk { reach, action } => zk::run(&reach, &action),
        Command::Status(options) => client::run(client::EtcdClientCommand::Status(options)),
        Command::Member { action } => client::run(client::EtcdClientCommand::Member(action)),
        Command::Auth { action } => client::run(client::EtcdClientCommand::Auth(action)),
        Command::User { action } => client::run(client::EtcdClientCommand::User(action)),
        Command::Role { action } => client::run(client::EtcdClientCommand::Role(action)),
        Command::Snapshot { action: cli::SnapshotCommand::Save(options) } => {
            client::run(client::EtcdClientCommand::Save(options))
        }
        Command::Snapshot { action: cli::SnapshotCommand::Status(options) } => snapshot::status(&options),
        Command::Snapshot { action: cli::SnapshotCommand::Restore(options) } | Command::Restore(options) => {
            restore::run(&options)
        }
        Command::Completion { shell } => {
            // Without a reader nobody misses it.
            let _ = std::io::stdout().write_all(&Cli::completion(shell));
            ExitCode::SUCCESS
        }
        Command::Recover(options) => recover::run(&options),
        Command::ToEtcd(options) => recover::to_etcd(&options),
        Command::Why(options) => why::run(&options),
        Command::Sim(options) => simulate::run(&options),
        Command::Bench { action: cli::BenchCommand::Failover(options) } => bench::failover(&options),
        Command::Bench { action: cli::BenchCommand::Zookeeper(options) } => bench::zookeeper(&options),
        Command::Bench { action: cli::BenchCommand::Etcd { load } } => bench::etcd(&load),
        Command::FlagTable => {
            print!("{}", member::flag_table());
            ExitCode::SUCCESS
        }
        Command::KeyTable => {
            print!("{}", zookeeper::key_table());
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
