//! `etcdctl`, with the flags, output and exit codes of etcd 3.6.
//!
//! | Exit code | Meaning |
//! |---|---|
//! | 1 | The request failed, or a command or flag is unknown |
//! | 2 | Authentication or a lease query failed |
//! | 3 | Invalid input for `txn` or `watch -i`, or the prefix of `check` is in use |
//! | 4 | Unsupported flag value, such as an output format |
//! | 5 | A watch was canceled, or `snapshot save` failed |
//! | 128 | Invalid arguments |
//!
//! `lock NAME COMMAND` exits with the code of the command.
//!
//! `docs/commands.md` lists the differences from Go's tool that can break a script. The others are:
//!
//! | Case | Go 3.6 | Quorate |
//! |---|---|---|
//! | A flag and its variable are both set | Fails | The flag takes precedence |
//! | Default of `--max-request-bytes` | 2 MiB | The member's limit |
//! | Control characters on a terminal | Printed | Escaped |
//! | `snapshot save` with several endpoints | Fails | Uses one of them |
//! | `check` | One connection per client | The clients share 15 connections |
//! | `member list -w json --hex` | `clientURLs` | Also 3.5's `clientURLS` |
//! | `lease … -w protobuf` | Only the header | The whole response |

use super::syntax::{self, Parsed};
use super::{exit_code, run_tool_command};
use crate::args::options::{ConnectionArgs, EtcdctlOptions};
use crate::args::snapshot::SnapshotCommand;
use crate::args::{Etcdctl, EtcdctlCommand, SharedCommand};
use crate::commands::{
    self, Context, block_on, check, concurrency, endpoint, maintenance, mirror, offline, watch,
};
use crate::connection::{KeepAlive, Policy};
use crate::error::{Error, Result};
use crate::output;
use clap::{Command, CommandFactory};
use cli::signals::Signals;
use runtime::srv;
use std::ffi::OsString;
use std::process::ExitCode;
use std::time::Duration;

/// Runs `etcdctl` with the arguments that follow the program name.
pub fn etcdctl(arguments: &[OsString]) -> ExitCode {
    let variables =
        std::env::vars_os().filter_map(|(name, value)| Some((name.into_string().ok()?, value)));
    let variables = variables
        .filter(|(name, value)| name.starts_with("ETCDCTL_") && !value.is_empty())
        .collect();
    exit_code(syntax::parse(&definition(), arguments, &variables).and_then(|parsed| match parsed {
        Parsed::Help(text) => output::write(text),
        Parsed::Command(line) => execute(line),
    }))
}

pub(super) fn definition() -> Command {
    syntax::define("etcdctl", Etcdctl::command()).after_help(
        "Each option above can also be set in the environment, for example --endpoints as \
             ETCDCTL_ENDPOINTS.",
    )
}

fn execute(Etcdctl { command, options }: Etcdctl) -> Result {
    let is_offline = matches!(
        command,
        EtcdctlCommand::Tool(_)
            | EtcdctlCommand::Options
            | EtcdctlCommand::Defrag { data_dir: Some(_), .. }
            | EtcdctlCommand::Shared(SharedCommand::Snapshot(SnapshotCommand::File(_)))
    );
    let connection = if is_offline { ConnectionArgs::default() } else { connection(&options)? };
    let ctx = &Context::new(connection, policy(&options), options.write_out, options.hex);
    if !matches!(
        command,
        EtcdctlCommand::Lock(_)
            | EtcdctlCommand::Elect(_)
            | EtcdctlCommand::MakeMirror(_)
            | EtcdctlCommand::Check(_)
    ) {
        exit_on_signal_as_init();
    }
    match command {
        EtcdctlCommand::Shared(command) => commands::run(ctx, command),
        EtcdctlCommand::Watch(args) => block_on(watch::etcdctl(ctx, args)),
        EtcdctlCommand::Lock(args) => block_on(concurrency::lock(ctx, &args)),
        EtcdctlCommand::Elect(args) => block_on(concurrency::elect(ctx, args)),
        EtcdctlCommand::MakeMirror(args) => block_on(mirror::run(ctx, *args)),
        EtcdctlCommand::Check(command) => block_on(check::run(ctx, command)),
        EtcdctlCommand::Alarm(command) => block_on(maintenance::alarm(ctx, command)),
        EtcdctlCommand::Defrag { data_dir: Some(data_dir), .. } => {
            offline::defragment(&data_dir, policy(&options).timeout)
        }
        EtcdctlCommand::Defrag { scope, .. } => block_on(endpoint::defragment(ctx, scope)),
        EtcdctlCommand::Downgrade(command) => block_on(maintenance::downgrade(ctx, command)),
        EtcdctlCommand::Endpoint(command) => block_on(endpoint::run(ctx, command)),
        EtcdctlCommand::MoveLeader { id } => {
            block_on(maintenance::move_leader(ctx, &format!("{id:x}")))
        }
        EtcdctlCommand::Options => {
            let template = "The following options can be passed to any command:\n\n{options}";
            output::write(definition().help_template(template).render_help().to_string())
        }
        EtcdctlCommand::Tool(command) => run_tool_command(definition(), command),
    }
}

fn policy(options: &EtcdctlOptions) -> Policy {
    let limit = |bytes: usize| (bytes > 0).then_some(bytes);
    let connect_timeout =
        if options.dial_timeout.is_zero() { Duration::MAX } else { options.dial_timeout };
    Policy {
        timeout: options.command_timeout.unwrap_or(Policy::ETCDCTL.timeout),
        transfer_timeout: options.command_timeout,
        connect_timeout,
        auth_timeout: connect_timeout.max(Policy::ETCDCTL.auth_timeout),
        keep_alive: KeepAlive::new(options.keepalive_time, options.keepalive_timeout),
        request_bytes_max: limit(options.max_request_bytes),
        response_bytes_max: limit(options.max_recv_bytes),
        debug: options.debug,
        ..Policy::ETCDCTL
    }
}

fn connection(options: &EtcdctlOptions) -> Result<ConnectionArgs> {
    let mut connection =
        ConnectionArgs { token: options.auth_jwt_token.clone(), ..options.connection.clone() };
    // Go reads the list as CSV, so quotes that an environment file leaves in the value are removed.
    let endpoints = connection.endpoints.iter().map(|endpoint| endpoint.trim().trim_matches('"'));
    connection.endpoints =
        endpoints.filter(|endpoint| !endpoint.is_empty()).map(str::to_owned).collect();
    if let Some(domain) = &options.discovery_srv {
        let lookup = srv::lookup(
            srv::ETCD_CLIENT,
            options.discovery_srv_name.as_deref().unwrap_or_default(),
            domain,
        );
        connection.endpoints = block_on(async { lookup.await.map_err(Error::failed) })?
            .iter()
            .map(srv::Record::url)
            .collect();
        if !options.insecure_discovery || connection.tls.imply_tls() {
            for endpoint in
                connection.endpoints.extract_if(.., |endpoint| endpoint.starts_with("http://"))
            {
                eprintln!("ignoring discovered insecure endpoint {endpoint:?}");
            }
        }
        if !options.insecure_discovery {
            // DNS responses can be forged, so the certificate must be valid for the domain that the
            // user named.
            connection.server_name = Some(domain.clone());
        }
    }
    Ok(connection)
}

/// Exits on SIGTERM and SIGINT as the first process of a container, for which these signals have no
/// default action.
fn exit_on_signal_as_init() {
    if std::process::id() == 1 {
        std::thread::spawn(|| {
            block_on::<()>(async {
                Signals::listen().wait_for_shutdown().await;
                // The Go runtime exits with this code in the same situation.
                std::process::exit(2)
            })
        });
    }
}
