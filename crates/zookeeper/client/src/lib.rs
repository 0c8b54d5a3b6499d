//! `quorate zk`, a small ZooKeeper client, and `zkCli.sh`, the same client with Java's name and
//! syntax.

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

mod access;
mod actions;
mod batch;
mod calls;
mod connect_string;
mod connection;
mod connections;
mod copy;
mod encryption;
mod local;
mod options;
mod quota;
mod reconfig;
mod recursive;
mod sasl;
mod script;
mod security;
mod show;
mod snapshot;
mod status;
mod top;
mod tree;
mod user;
mod variables;
mod walk;
mod watch;
mod writes;

pub use encryption::ZkTlsArgs;

pub use access::{entry as acl_entry, hides_hashes};
pub use batch::BatchClient;
pub use connection::{ClientError, Connection, Session};
pub use copy::{is_ephemeral, sequence_counter};
pub use local::OpenSource;
pub use options::{ConnectionArgs, ZkSubcommand};
pub use script::run as run_script;
pub use snapshot::{create_data_dir, read_snapshot};
pub use status::{srvr, status_if_zookeeper};
pub use tree::{ServerReply, TreeRequestError};
pub use user::ZkUserArgs;
pub use writes::write_node;

use anyhow::{Context, Result, anyhow, bail};
use bytes::Bytes;
use cli::dev_endpoints::{Product, select_dev};
use connection::ConnectError;
use local::LocalTree;
use options::{AclAction, ConfigArgs, QuotaAction};
use std::process::ExitCode;
use std::time::{Duration, Instant};

const DEFAULT_SERVER: &str = "127.0.0.1:2181";
/// Kept short, so that the session of a killed client expires soon.
const SESSION_TIMEOUT: Duration = Duration::from_secs(10);
/// Delay between rounds of connection attempts.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Runs a subcommand and prints any error to stderr.
pub fn run(connection_args: &ConnectionArgs, action: &ZkSubcommand, open: OpenSource) -> ExitCode {
    match resolve(connection_args, action, open) {
        Ok(connection_args) => run_resolved(&connection_args, action),
        Err(error) => report_failure(action, &error),
    }
}

/// Loads the command's source, or else applies the environment variables.
fn resolve(
    args: &ConnectionArgs,
    action: &ZkSubcommand,
    open: OpenSource,
) -> Result<ConnectionArgs> {
    use snapshot::SnapshotAction::{Restore, Status};
    // The variables describe one ensemble, whose credentials must not reach the other side of a
    // copy.
    if let ZkSubcommand::Copy(options) = action {
        return Ok(ConnectionArgs { local: options.open_source(args, open)?, ..args.clone() });
    }

    match (action, args.source.name()?) {
        (
            ZkSubcommand::Snapshot { action: Status { .. } | Restore { data_dir: Some(_), .. } },
            None,
        ) => Ok(args.clone()),
        (_, None) => args.with_variables(),
        _ if !args.servers.is_empty() => {
            bail!("--source needs no ensemble; remove --servers, or --source")
        }
        (
            ZkSubcommand::Get { .. }
            | ZkSubcommand::Ls { .. }
            | ZkSubcommand::Stat { .. }
            | ZkSubcommand::Top(_)
            | ZkSubcommand::Acl { action: AclAction::Get { .. } }
            | ZkSubcommand::Quota { action: QuotaAction::List { .. } }
            | ZkSubcommand::Config(ConfigArgs { watch: false, .. }),
            Some(name),
        ) => Ok(ConnectionArgs {
            servers: vec![name.to_owned()],
            local: Some(LocalTree::read_only(open(&args.source)?)),
            ..args.clone()
        }),
        _ => bail!("--source works only with get, ls, stat, top, acl get, quota list and config"),
    }
}

/// Like [`run`], without reading any variable.
fn run_resolved(connection_args: &ConnectionArgs, action: &ZkSubcommand) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let outcome = match runtime {
        Ok(runtime) => match *action {
            ZkSubcommand::Status { check } => {
                let outcome = runtime.block_on(status::status(connection_args, check));
                // Do not wait for name lookups that have timed out.
                runtime.shutdown_background();
                outcome
            }
            _ => runtime.block_on(execute(connection_args, action)).map(|()| ExitCode::SUCCESS),
        },
        Err(error) => Err(error).context("cannot start the async runtime"),
    };
    outcome.unwrap_or_else(|error| report_failure(action, &error))
}

fn report_failure(action: &ZkSubcommand, error: &anyhow::Error) -> ExitCode {
    if let Some(actions::OutputError(error)) = error.downcast_ref()
        && error.kind() == std::io::ErrorKind::BrokenPipe
    {
        // A shell's status for SIGPIPE, as in etcd's commands.
        return 141.into();
    }

    eprintln!("quorate zk: {error:#}");
    if matches!(action, ZkSubcommand::Status { check: true }) {
        health::EXIT_UNKNOWN.into()
    } else {
        ExitCode::FAILURE
    }
}

async fn execute(connection_args: &ConnectionArgs, action: &ZkSubcommand) -> Result<()> {
    if let ZkSubcommand::Copy(options) = action {
        return copy::run(options, connection_args).await;
    }
    let connection_args = &connection_args.load()?;
    if let ZkSubcommand::Top(options) = action {
        return top::run(connection_args, options).await;
    }
    if let ZkSubcommand::Connections(options) = action {
        return connections::run(connection_args, options).await;
    }
    if let ZkSubcommand::Snapshot { action } = action {
        return snapshot::run(connection_args, action).await;
    }
    if let ZkSubcommand::Watch { path, recursive } = action {
        return watch::watch(connection_args, path, *recursive).await;
    }
    // A slow pipe must not let the session expire.
    let input = actions::read_input(action)?;
    let mut connection = connect(connection_args).await?;
    if recursive::is_recursive(action) {
        return recursive::run(connection, connection_args, action).await;
    }
    actions::perform(&mut connection, connection_args, action, input).await?;
    connection.close().await;
    Ok(())
}

/// Opens a session on the first available server, retrying until the timeout.
async fn connect(connection_args: &ConnectionArgs) -> Result<Connection> {
    connect_after(connection_args, SESSION_TIMEOUT, &Session::default(), 0).await.map_err(|error| {
        match error {
            ConnectError::AuthFailed(reason) => anyhow!(reason),
            ConnectError::Unavailable(reason) => {
                anyhow!(
                    "{reason}\nis the ensemble running? Start a local one with `quorate dev \
                 --zookeeper`, or set --servers"
                )
            }
        }
    })
}

/// Like [`connect`], but requires a server that has reached `last_zxid`. Resumes `session` unless
/// it is the default.
async fn connect_after(
    connection_args: &ConnectionArgs,
    session_timeout: Duration,
    session: &Session,
    last_zxid: i64,
) -> Result<Connection, ConnectError> {
    if let Some(tree) = &connection_args.local {
        return Ok(Connection::local(tree.clone()));
    }

    let servers = servers(connection_args);
    let request_timeout = connection_args.request_timeout();
    let total_timeout = connection_args.reconnect_timeout.unwrap_or(request_timeout);
    let deadline = Instant::now() + total_timeout;
    let culprits = if matches!(connection_args.security.sasl, Some(sasl::Sasl::Kerberos(_))) {
        " from the server or the KDC"
    } else {
        ""
    };
    let mut last_error = String::new();
    loop {
        // During a rolling change of credentials, another server may accept them.
        let mut auth_error = None;
        for (server, untried) in servers.iter().zip((0..servers.len() as u32).rev()) {
            // Split the remaining time, so that an unresponsive server cannot use it all.
            let remaining = deadline.saturating_duration_since(Instant::now());
            let attempt_timeout = remaining.min(request_timeout) / (untried + 1);
            match tokio::time::timeout(
                attempt_timeout,
                open(server, connection_args, session_timeout, session, last_zxid),
            )
            .await
            {
                Ok(Err(ConnectError::Unavailable(reason))) => last_error = reason,
                Ok(Err(ConnectError::AuthFailed(reason))) => {
                    auth_error = Some(format!("{server}: {reason}"))
                }
                Ok(Ok(connection)) => return Ok(connection),
                Err(_) if last_error.is_empty() => {
                    last_error = format!("{server}: no response{culprits}")
                }
                Err(_) => {}
            }
        }
        if let Some(reason) = auth_error {
            return Err(ConnectError::AuthFailed(reason));
        }
        if Instant::now() + RETRY_DELAY >= deadline {
            let timeout_secs = total_timeout.as_secs_f64();
            return Err(ConnectError::Unavailable(format!(
                "no server available within {timeout_secs} s; last error: {last_error}"
            )));
        }
        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// Identities belong to a connection, so a resumed session authenticates again.
async fn open(
    server: &str,
    connection_args: &ConnectionArgs,
    session_timeout: Duration,
    session: &Session,
    last_zxid: i64,
) -> Result<Connection, ConnectError> {
    let mut connection = Connection::handshake_over(
        server,
        &connection_args.security.transport,
        session,
        session_timeout,
        last_zxid,
    )
    .await?;
    connection.set_request_timeout(connection_args.request_timeout());
    if let Some(sasl) = &connection_args.security.sasl {
        sasl.authenticate(&mut connection, server).await?;
    }
    if let Some(digest) = &connection_args.digest {
        connection.authenticate("digest", Some(Bytes::copy_from_slice(digest.as_bytes()))).await?;
    }
    for identity in &connection_args.auth {
        connection
            .authenticate(&identity.scheme, Some(identity.credentials.clone().into()))
            .await?;
    }
    Ok(connection)
}

fn servers(connection_args: &ConnectionArgs) -> Vec<String> {
    if let Some(servers) = [&connection_args.servers, &connection_args.default_servers]
        .into_iter()
        .find(|list| !list.is_empty())
    {
        return servers.clone();
    }
    select_dev(Product::Zookeeper, DEFAULT_SERVER)
        .map_or_else(|| vec![DEFAULT_SERVER.to_owned()], |dev| dev.endpoints)
}
