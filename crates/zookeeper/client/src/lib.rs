//! `quorate zk`, a small ZooKeeper client, and `zkCli.sh`, the same client with Java's name and syntax.

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

mod access;
mod actions;
mod calls;
mod connect_string;
mod connection;
mod copy;
mod encryption;
mod options;
mod quota;
mod reconfig;
mod script;
mod show;
mod status;
mod tree;
mod watch;
mod writes;

pub use encryption::ZkTlsArgs;

pub use connection::{ClientError, Connection, Session};
pub use options::{ConnectionArgs, ZkSubcommand};
pub use script::run as run_script;
pub use status::srvr;
pub use writes::write_node;

use bytes::Bytes;
use cli::dev_endpoints::{Product, select_dev};
use std::process::ExitCode;
use std::time::{Duration, Instant};

const DEFAULT: &str = "127.0.0.1:2181";
/// Kept short, so that the session of a killed client expires soon.
const SESSION: Duration = Duration::from_secs(10);
/// Delay between rounds of connection attempts.
const PAUSE: Duration = Duration::from_millis(100);

/// Runs a subcommand and prints any error to stderr.
pub fn run(reach: &ConnectionArgs, action: &ZkSubcommand) -> ExitCode {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let outcome = match runtime {
        Ok(runtime) => runtime.block_on(attempt(reach, action)),
        Err(error) => Err(format!("cannot start the async runtime: {error}")),
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(why) => {
            eprintln!("quorate zk: {why}");
            ExitCode::FAILURE
        }
    }
}

async fn attempt(reach: &ConnectionArgs, action: &ZkSubcommand) -> Result<(), String> {
    // Fail early on invalid TLS files: retrying would not help.
    reach.encryption.connector()?;
    match action {
        // Needs no session, so it also works on servers that are not serving clients.
        ZkSubcommand::Status => return status::status(&servers(reach), reach).await,
        ZkSubcommand::Copy(options) => return copy::run(options, reach).await,
        ZkSubcommand::Watch { path, recursive } => {
            return watch::watch(reach, path, *recursive).await.map_err(actions::Failure::sentence);
        }
        _ => {}
    }
    let mut connection = connect(reach).await?;
    let done = match action {
        // A watch has no timeout.
        ZkSubcommand::Config(options) if options.watch => actions::perform(&mut connection, reach, action).await,
        other => match tokio::time::timeout(reach.timeout, actions::perform(&mut connection, reach, other)).await {
            Ok(done) => done,
            Err(_) => Err(actions::Failure::Told(format!("no response within {} s", reach.timeout.as_secs_f64()))),
        },
    };
    let ended = done.map_err(|failure| failure.sentence());
    if ended.is_ok() {
        connection.close().await;
    }
    ended
}

/// Opens a session on the first available server, retrying until the timeout.
async fn connect(reach: &ConnectionArgs) -> Result<Connection, String> {
    connect_after(reach, SESSION, &Session::default(), 0).await.map_err(|trouble| match trouble {
        ClientError::Refused(code) => show::error(code),
        ClientError::Connection(why) => {
            format!("{why}\nis the ensemble running? Start a local one with `quorate dev --zookeeper`, or set --servers")
        }
    })
}

/// Like [`connect`], but requires a server that has reached `last_zxid`. Resumes `session` unless it is the default.
async fn connect_after(
    reach: &ConnectionArgs,
    session_timeout: Duration,
    session: &Session,
    seen: i64,
) -> Result<Connection, ClientError> {
    let servers = servers(reach);
    let deadline = Instant::now() + reach.timeout;
    let mut last = String::new();
    loop {
        for (server, others) in servers.iter().zip((0..servers.len() as u32).rev()) {
            // Split the remaining time, so that an unresponsive server cannot use it all.
            let left = deadline.saturating_duration_since(Instant::now()) / (others + 1);
            match tokio::time::timeout(left, open(server, reach, session_timeout, session, seen)).await {
                Ok(Err(ClientError::Connection(why))) => last = why,
                Ok(done) => return done,
                Err(_) if last.is_empty() => last = format!("{server}: no response"),
                Err(_) => {}
            }
        }
        if Instant::now() + PAUSE >= deadline {
            let patience = reach.timeout.as_secs_f64();
            return Err(ClientError::Connection(format!(
                "no server available within {patience} s; last error: {last}"
            )));
        }
        tokio::time::sleep(PAUSE).await;
    }
}

async fn open(
    server: &str,
    reach: &ConnectionArgs,
    session_timeout: Duration,
    session: &Session,
    seen: i64,
) -> Result<Connection, ClientError> {
    let mut connection = Connection::greet(server, &reach.encryption, session, session_timeout, seen).await?;
    if let Some(digest) = &reach.digest {
        connection.authenticate("digest", Some(Bytes::copy_from_slice(digest.as_bytes()))).await?;
    }
    for identity in &reach.auth {
        connection.authenticate(&identity.scheme, Some(identity.credentials.clone().into())).await?;
    }
    Ok(connection)
}

fn servers(reach: &ConnectionArgs) -> Vec<String> {
    if !reach.servers.is_empty() {
        return reach.servers.clone();
    }
    select_dev(Product::Zookeeper, DEFAULT).map_or_else(|| vec![DEFAULT.to_owned()], |dev| dev.endpoints)
}
