//! Command implementations: each builds a request, sends it and passes the response to the printer.

mod auth;
pub(crate) mod endpoint;
mod kv;
mod lease;
pub(crate) mod maintenance;
pub(crate) mod member;
pub(crate) mod recover;
pub(crate) mod restore;
mod snapshot;
mod txn;
mod watch;

use crate::args::SharedCommand;
use crate::args::options::ConnectionArgs;
use crate::args::snapshot::SnapshotCommand;
use crate::connection::{Client, Policy};
use crate::dialect::Dialect;
use crate::error::{Error, Result};
use crate::output::{Format, Printer};
use std::process::ExitCode;

/// The settings that a front end passes to a command.
pub(crate) struct Context {
    connection: ConnectionArgs,
    policy: Policy,
    printer: Printer,
}

impl Context {
    pub(crate) fn new(connection: ConnectionArgs, policy: Policy, format: Format, hex: bool) -> Context {
        Context { connection, policy, printer: Printer::new(policy.dialect, format, hex) }
    }

    /// Reports a command's error, if any, and returns the exit code.
    pub(crate) fn finish(&self, error_prefix: &str, result: Result) -> ExitCode {
        let Err(error) = result else { return ExitCode::SUCCESS };
        eprintln!("{error_prefix}: {error}");
        error.exit_code(self.policy.dialect)
    }

    /// Creates the client. This may read a password from standard input, so call it once, after reading any other input.
    fn client(&self) -> Result<Client> {
        Client::new(&self.connection, self.policy)
    }

    fn is_etcdctl(&self) -> bool {
        self.policy.dialect == Dialect::Etcdctl
    }
}

pub(crate) fn run(ctx: &Context, command: SharedCommand) -> Result {
    match command {
        SharedCommand::Get(args) => block_on(kv::get(ctx, &args)),
        SharedCommand::Put(args) => block_on(kv::put(ctx, &args)),
        SharedCommand::Del(args) => block_on(kv::delete(ctx, &args)),
        SharedCommand::Compact(args) => block_on(kv::compact(ctx, &args)),
        SharedCommand::Txn => block_on(txn::run(ctx)),
        SharedCommand::Watch(args) => block_on(watch::run(ctx, &args)),
        SharedCommand::Lease(command) => block_on(lease::run(ctx, command)),
        SharedCommand::Member(command) => block_on(member::run(ctx, command)),
        SharedCommand::Auth(command) => block_on(auth::auth(ctx, command)),
        SharedCommand::User(command) => block_on(auth::user(ctx, command)),
        SharedCommand::Role(command) => block_on(auth::role(ctx, command)),
        SharedCommand::Snapshot(SnapshotCommand::Save { file }) => block_on(snapshot::save(ctx, &file)),
        SharedCommand::Snapshot(SnapshotCommand::Status { file }) => snapshot::status(ctx, &file),
        SharedCommand::Snapshot(SnapshotCommand::Restore(args)) => restore::run(&args),
    }
}

pub(crate) fn block_on<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.map_err(|error| Error::failed(format!("cannot start the async runtime: {error}")))?.block_on(future)
}
