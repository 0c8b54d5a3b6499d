//! `etcd gateway start`: a TCP proxy that gives clients one stable address for a cluster.
//!
//! SRV records are read once, at startup. `--endpoints` is then the fallback.
//!
//! | | Go etcd | Quorate |
//! |---|---|---|
//! | All endpoints have failed | Closes connections until the next check | Tries them again for each connection |
//! | An endpoint's name does not resolve | Does not start | Logs a warning, and treats it as failed |
//! | `--trusted-ca-file` | Checks only that the port accepts connections | Verifies the certificate, for its host or for the domain |

mod proxy;

use super::{systemd, value};
use anyhow::{Context, anyhow, bail};
use clap::builder::BoolishValueParser;
use clap::{ArgAction, Args, Parser};
use cli::logging::{self, LogFormat};
use cli::signals::Signals;
use etcd_wire::url::{Address, Url};
use proxy::{Proxy, connect};
use resolver::{Resolver, local_addresses, split_host_port};
use runtime::open_files::raise_open_files_max;
use runtime::srv::{self, Record};
use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::process::ExitCode;
use std::time::Duration;
use tls::{Connector, Settings};
use tokio::net::TcpListener;
use tracing::{info, warn};

/// Run a TCP proxy in front of a cluster
#[derive(Parser)]
#[command(bin_name = "etcd gateway", args_override_self = true)]
enum GatewayCommand {
    /// Start the gateway
    Start(Options),
}

#[derive(Args)]
struct Options {
    /// Address to listen on
    #[arg(long, default_value = "127.0.0.1:23790")]
    listen_addr: String,
    /// Comma-separated client endpoints of the cluster
    #[arg(long, default_value = "127.0.0.1:2379", value_delimiter = ',', value_parser = parse_endpoint)]
    endpoints: Vec<Record>,
    /// DNS domain whose SRV records list the endpoints
    #[arg(long, default_value = "")]
    discovery_srv: String,
    /// Service name suffix for DNS SRV discovery
    #[arg(long, default_value = "")]
    discovery_srv_name: String,
    /// Accept SRV records without TLS, and skip verification
    #[arg(long, default_value = "false", default_missing_value = "true", num_args = 0..=1, require_equals = true)]
    #[arg(action = ArgAction::Set, value_parser = BoolishValueParser::new())]
    insecure_discovery: bool,
    /// CA bundle for verifying discovered endpoints
    #[arg(long, default_value = "")]
    trusted_ca_file: String,
    /// Delay before a failed endpoint is retried
    #[arg(long, default_value = "1m0s", value_parser = parse_delay)]
    retry_delay: Duration,
}

/// Runs the gateway until a signal stops it. The first argument is `gateway`.
pub(super) fn run(arguments: &[String]) -> ExitCode {
    let options = match GatewayCommand::try_parse_from(arguments) {
        Ok(GatewayCommand::Start(options)) => options,
        Err(error) => {
            let _ = error.print();
            return ExitCode::from(u8::from(error.use_stderr() && arguments.len() > 1));
        }
    };

    let log = logging::Settings {
        level: "info".to_owned(),
        format: LogFormat::Json,
        outputs: vec!["stderr".to_owned()],
    };
    let result = logging::start(&log).and_then(|()| {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let result = runtime.block_on(async {
            let mut signals = Signals::listen();
            drop(cli::dump::listen(cli::dump::Stream::Stderr));
            tokio::select! {
                result = serve(options) => result,
                () = signals.wait_for_shutdown() => Ok(()),
            }
        });
        // Do not wait for SRV lookups.
        runtime.shutdown_background();
        result
    });

    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("quorate: {error:#}");
            ExitCode::FAILURE
        }
    }
}

async fn serve(options: Options) -> anyhow::Result<()> {
    let endpoints = endpoints(&options).await?;
    let address = &options.listen_addr;
    let any_host = if address.starts_with(':') { "0.0.0.0" } else { "" };
    let listeners = listen(&format!("{any_host}{address}"))
        .await
        .with_context(|| format!("cannot listen on --listen-addr={address}"))?;
    let bound: Vec<SocketAddr> = listeners.iter().flat_map(TcpListener::local_addr).collect();
    let is_own = |target: SocketAddr| bound.iter().any(|bound| reaches(target, *bound));
    for Record { host, port, .. } in &endpoints {
        match Resolver::system()
            .lookup(host, *port)
            .await
            .map(|targets| targets.into_iter().any(is_own))
        {
            Ok(true) => {
                bail!(
                    "SRV or endpoint ({host}:{port}) should not resolve to the gateway listen addr \
                     ({address})"
                );
            }
            Ok(false) => {}
            Err(error) => {
                warn!(%error, "failed to resolve endpoint host {host}; retrying when clients connect")
            }
        }
    }
    let _ = raise_open_files_max();
    info!(
        endpoints = endpoints.iter().map(proxy::address).collect::<Vec<_>>().join(","),
        "ready to proxy client requests"
    );
    systemd::notify_ready();
    Proxy::new(endpoints, options.retry_delay).serve(listeners).await;
    Ok(())
}

/// Listens on every local address of `host_port`.
async fn listen(host_port: &str) -> io::Result<Vec<TcpListener>> {
    const BACKLOG: u32 = 4096;
    let (host, port) = split_host_port(host_port)?;
    let addresses = local_addresses(Resolver::system().lookup(host, port).await?);
    addresses
        .into_iter()
        .map(|address| cli::socket::bind(address, false)?.listen(BACKLOG))
        .collect()
}

/// Whether a connection to `target` arrives at the listener on `bound`.
fn reaches(target: SocketAddr, bound: SocketAddr) -> bool {
    // Only a local address can be bound.
    let is_local = || UdpSocket::bind((target.ip(), 0)).is_ok();
    let is_loopback = target.ip().is_unspecified() && bound.ip().is_loopback();
    target.port() == bound.port()
        && (target.ip() == bound.ip() || is_loopback || bound.ip().is_unspecified() && is_local())
}

/// Returns the acceptable SRV records, or else `--endpoints`.
async fn endpoints(options: &Options) -> anyhow::Result<Vec<Record>> {
    let Options {
        discovery_srv: domain, discovery_srv_name: suffix, trusted_ca_file: ca_file, ..
    } = options;
    if !ca_file.is_empty() && (domain.is_empty() || options.insecure_discovery) {
        warn!(
            "--trusted-ca-file has no effect: it applies only to --discovery-srv without \
             --insecure-discovery"
        );
    }

    if domain.is_empty() {
        if !suffix.is_empty() || options.insecure_discovery {
            warn!(
                "--discovery-srv-name and --insecure-discovery have no effect without \
                 --discovery-srv"
            );
        }
        return Ok(options.endpoints.clone());
    }

    let records = srv::lookup(srv::ETCD_CLIENT, suffix, domain).await?;
    if options.insecure_discovery {
        return Ok(records);
    }

    let tls = (!ca_file.is_empty()).then(|| {
        Connector::new(Settings { ca_file: Some(ca_file.into()), ..Settings::default() }, None)
    });
    let tls = tls.transpose().map_err(|error| anyhow!("--trusted-ca-file: {error}"))?;

    let mut accepted = Vec::new();
    for record in records {
        match validate(&record, domain, tls.as_ref()).await {
            Ok(()) => accepted.push(record),
            Err(error) => {
                warn!(endpoint = record.url(), %error, "failed to validate discovered endpoint")
            }
        }
    }

    if accepted.is_empty() {
        warn!("no discovered endpoint is valid; using --endpoints");
        return Ok(options.endpoints.clone());
    }
    Ok(accepted)
}

/// Requires a TLS record. With a CA, also requires a certificate for the domain or for the record's
/// host.
async fn validate(record: &Record, domain: &str, tls: Option<&Connector>) -> std::io::Result<()> {
    if !record.is_secure {
        return Err(std::io::Error::other(
            "the endpoint is insecure; set --insecure-discovery to accept it",
        ));
    }
    if let Some(tls) = tls
        && tls.connect(connect(record).await?, &record.host).await.is_err()
    {
        tls.connect(connect(record).await?, domain).await?;
    }
    Ok(())
}

fn parse_endpoint(text: &str) -> Result<Record, &'static str> {
    let authority = text
        .split_once("://")
        .map_or(text, |(_, authority)| authority)
        .trim()
        .trim_end_matches('/');
    match Url::parse(&format!("http://{authority}")).as_ref().map(Url::address) {
        Ok(Address::Tcp { host, port }) if !host.is_empty() => {
            Ok(Record { host: host.clone(), port: *port, priority: 0, weight: 0, is_secure: false })
        }
        _ => Err("expected host:port, such as 127.0.0.1:2379"),
    }
}

fn parse_delay(text: &str) -> Result<Duration, &'static str> {
    match value::parse_duration(text).and_then(|nanoseconds| u64::try_from(nanoseconds).ok()) {
        // As in etcd.
        Some(0) => Ok(Duration::from_secs(5 * 60)),
        Some(nanoseconds) => Ok(Duration::from_nanos(nanoseconds)),
        None => Err("expected a duration such as 30s or 1m"),
    }
}
