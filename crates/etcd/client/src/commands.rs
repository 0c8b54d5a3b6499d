//! Command implementations: each builds a request, sends it and passes the response to the printer.

mod auth;
pub(crate) mod check;
mod child;
pub(crate) mod concurrency;
pub(crate) mod connections;
pub(crate) mod endpoint;
mod kv;
mod lease;
pub(crate) mod maintenance;
pub(crate) mod member;
pub(crate) mod mirror;
pub(crate) mod offline;
pub(crate) mod recover;
pub(crate) mod restore;
mod snapshot;
pub(crate) mod source;
pub(crate) mod status;
pub(crate) mod top;
mod txn;
pub(crate) mod version;
pub(crate) mod watch;

use crate::args::SharedCommand;
use crate::args::options::ConnectionArgs;
use crate::args::snapshot::{SnapshotCommand, SnapshotFileCommand};
use crate::connection::{Client, Policy};
use crate::dialect::Dialect;
use crate::error::{Error, Result};
use crate::output::{Format, Printer};

/// The settings that a front end passes to a command.
pub(crate) struct Context {
    connection: ConnectionArgs,
    policy: Policy,
    printer: Printer,
}

impl Context {
    pub(crate) fn new(
        connection: ConnectionArgs,
        policy: Policy,
        format: Format,
        hex: bool,
    ) -> Context {
        Context { connection, policy, printer: Printer::new(policy.dialect, format, hex) }
    }

    /// Creates the client. This may read a password from standard input, so call it once.
    fn client(&self) -> Result<Client> {
        Client::new(&self.connection, self.policy)
    }

    /// Like [`Context::client`], for a command that receives a stream.
    fn streaming_client(&self) -> Result<Client> {
        Client::new(&self.connection, self.policy.for_streams())
    }

    fn is_etcdctl(&self) -> bool {
        self.policy.dialect == Dialect::Etcdctl
    }

    /// Whether to print JSON in a command for which etcdctl ignores `-w json`.
    fn is_quorate_json(&self) -> bool {
        !self.is_etcdctl() && self.printer.format == Format::Json
    }
}

pub(crate) fn run(ctx: &Context, command: SharedCommand) -> Result {
    match command {
        SharedCommand::Get(args) => block_on(kv::get(ctx, &args)),
        SharedCommand::Put(args) => block_on(kv::put(ctx, &args)),
        SharedCommand::Del(args) => block_on(kv::delete(ctx, &args)),
        SharedCommand::Compact(args) => block_on(kv::compact(ctx, &args)),
        SharedCommand::Txn { interactive } => block_on(txn::run(ctx, interactive)),
        SharedCommand::Lease(command) => block_on(lease::run(ctx, command)),
        SharedCommand::Member(command) => block_on(member::run(ctx, command)),
        SharedCommand::Auth(command) => block_on(auth::auth(ctx, command)),
        SharedCommand::User(command) => block_on(auth::user(ctx, command)),
        SharedCommand::Role(command) => block_on(auth::role(ctx, command)),
        SharedCommand::Snapshot(SnapshotCommand::Save { file, consistency }) => {
            block_on(snapshot::save(ctx, &file, consistency == "s"))
        }
        SharedCommand::Snapshot(SnapshotCommand::File(SnapshotFileCommand::Status { file })) => {
            snapshot::status(ctx, &file)
        }
        SharedCommand::Snapshot(SnapshotCommand::File(SnapshotFileCommand::Restore(args))) => {
            restore::run(&args, ctx.policy.dialect)
        }
    }
}

pub(crate) fn block_on<T>(future: impl Future<Output = Result<T>>) -> Result<T> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime
        .map_err(|error| Error::failed(format!("cannot start the async runtime: {error}")))?;
    let result = runtime.block_on(future);
    // Do not wait for the DNS lookup of an endpoint that was not needed.
    runtime.shutdown_background();
    result
}
