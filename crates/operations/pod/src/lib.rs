//! `quorate pod`: runs a member in a pod of a StatefulSet. The decisions are in `reconciler`; this
//! crate does their I/O.
//!
//! ```text
//!   main thread    loads the product's settings ──▶ waits for the decision to start ──▶ runs the server        run, product
//!   agent thread   each round: reads the size, polls the pods, observes the server, acts                       agent, poller
//!   port thread    serves the report and the probes                                                            port
//! ```
//!
//! The leader adds one pod at a time, and each catches up before it votes. A pod that does not
//! catch up blocks no other change: another etcd pod that waits to join takes its turn after 15
//! minutes, or after 20 s without a connection. When the size shrinks, the surplus pods turn
//! unready. After 10 s, the leader removes one member at a time, if the members that stay can form
//! a quorum. A removed pod stays alive and unready.

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

mod agent;
mod args;
mod commands;
mod poller;
mod port;
mod product;
mod restore;
mod run;
mod sizes;
mod volume;

pub use args::PodCommand;

use product::{Etcd, ZooKeeper};
use std::process::ExitCode;

pub fn run(command: &PodCommand) -> ExitCode {
    // A pod can wait for the others before it starts its server.
    if matches!(command, PodCommand::Etcd { .. } | PodCommand::Zookeeper { .. }) {
        drop(cli::dump::listen(cli::dump::Stream::Stderr));
    }

    let result = match command {
        PodCommand::Etcd { member, root_password_file, flags } => {
            run::run(member, |names, ordinal, _| {
                Etcd::load(flags, names, ordinal, root_password_file.as_deref())
            })
        }
        PodCommand::Zookeeper { member, config } => {
            run::run(member, |names, ordinal, size| ZooKeeper::load(config, names, ordinal, size))
        }
        PodCommand::Status { set } => commands::status(set),
        PodCommand::Wait { set, timeout } => commands::wait(set, *timeout),
        PodCommand::Recover { set, dir, lost, yes } => {
            commands::recover(set, &dir.path, lost, *yes)
        }
    };
    result.unwrap_or_else(|error| fail(&error))
}

fn fail(error: &anyhow::Error) -> ExitCode {
    eprintln!("quorate pod: {error:#}");
    ExitCode::FAILURE
}
