//! `etcdctl` and `etcdutl`, with the flags, output and exit codes of etcd 3.5.

mod syntax;
#[cfg(test)]
mod tests;

use crate::args::kv::{LeaseCommand, Order, SortBy};
use crate::args::options::EtcdctlOptions;
use crate::args::snapshot::SnapshotCommand;
use crate::args::{EtcdctlCommand, SharedCommand};
use crate::commands::{self, Context, block_on, endpoint, maintenance};
use crate::connection::Policy;
use crate::dialect::Dialect;
use crate::error::Result;
use crate::output::{self, Format};
use std::process::ExitCode;
use syntax::Parsed;

/// Runs `etcdctl` with the arguments that follow the program name.
pub fn etcdctl(arguments: &[String]) -> ExitCode {
    run("etcdctl", arguments)
}

/// Runs `etcdutl`, which has only the commands that need no running cluster.
pub fn etcdutl(arguments: &[String]) -> ExitCode {
    run("etcdutl", arguments)
}

fn run(program: &'static str, arguments: &[String]) -> ExitCode {
    let env = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let result = syntax::parse(program, arguments, env).and_then(|parsed| match parsed {
        Parsed::Help(text) => output::write(text).map(|()| ExitCode::SUCCESS),
        Parsed::Command(command, options) => context(&command, *options).map(|ctx| ctx.finish("Error", execute(&ctx, command))),
    });
    result.unwrap_or_else(|error| {
        eprintln!("Error: {error}");
        error.exit_code(Dialect::Etcdctl)
    })
}

fn context(command: &EtcdctlCommand, options: EtcdctlOptions) -> Result<Context> {
    let EtcdctlOptions { write_out: format, hex, command_timeout: timeout, dial_timeout, mut connection } = options;
    for endpoint in &mut connection.endpoints {
        *endpoint = endpoint.trim().to_owned();
    }
    match command {
        // These commands follow the `quorate` dialect under both names.
        EtcdctlCommand::Shared(
            SharedCommand::Txn
            | SharedCommand::Watch(_)
            | SharedCommand::Lease(LeaseCommand::KeepAlive { once: false, .. })
            | SharedCommand::Snapshot(SnapshotCommand::Save { .. }),
        ) => match format {
            Format::Simple | Format::Json => Ok(Context::new(connection, Policy { timeout, ..Policy::QUORATE }, format, false)),
            _ => Err(format.unsupported()),
        },
        _ => Ok(Context::new(connection, Policy { timeout, connect_timeout: dial_timeout, ..Policy::ETCDCTL }, format, hex)),
    }
}

fn execute(ctx: &Context, command: EtcdctlCommand) -> Result {
    match command {
        EtcdctlCommand::Shared(SharedCommand::Get(mut args)) => {
            // As in clientv3: keys are already in ascending order, and every other sort target defaults to ascending.
            args.order = match args.sort_by {
                None | Some(SortBy::Key) => args.order.filter(|order| *order == Order::Descend),
                Some(_) => args.order.or(Some(Order::Ascend)),
            };
            args.rev = args.rev.max(0);
            commands::run(ctx, SharedCommand::Get(args))
        }
        EtcdctlCommand::Shared(command) => commands::run(ctx, command),
        EtcdctlCommand::Alarm(command) => block_on(maintenance::alarm(ctx, command)),
        EtcdctlCommand::Defrag(scope) => block_on(endpoint::defragment(ctx, scope)),
        EtcdctlCommand::Endpoint(command) => block_on(endpoint::run(ctx, command)),
        EtcdctlCommand::MoveLeader { id } => block_on(maintenance::move_leader(ctx, id)),
        EtcdctlCommand::Version => {
            let (etcd, quorate) = (etcd_wire::version::SERVER, cli::version::version());
            output::write(format!("etcdctl version: {etcd}\nAPI version: 3.5\nquorate {quorate}\n"))
        }
    }
}
