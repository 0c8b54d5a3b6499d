//! Server status from `srvr`, the four-letter command that every ZooKeeper server supports, and the
//! verdict on the ensemble.

mod probe;
mod survey;

pub(crate) use probe::probe_all;
pub(crate) use survey::Survey;

use super::connection::{ConnectError, Session};
use super::encryption::{Transport, ZkTlsArgs};
use super::options::{ConnectionArgs, ZkSubcommand};
use anyhow::{Result, anyhow};
use cli::table::Table;
use health::{Contact, Verdict};
use probe::{Probe, exchange, time_limit};
use serde_json::{Value, json};
use std::io;
use std::process::ExitCode;
use std::time::Duration;

/// The parsed output of `srvr`.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct SrvrOutput {
    /// "leader", "follower", "observer", "standalone".
    pub mode: String,
    version: String,
    is_quorate: bool,
    zxid: String,
    connections: String,
    outstanding: String,
    nodes: String,
    /// min/avg/max, in milliseconds.
    latency: String,
}

/// Runs `quorate zk status` for `quorate status`. Prints nothing and returns `None` if no endpoint
/// is a ZooKeeper server.
pub fn status_if_zookeeper(
    endpoints: &[String],
    tls_files: [Option<String>; 3],
    timeout: Option<Duration>,
    json: bool,
    is_simple: bool,
    check: bool,
) -> Option<ExitCode> {
    let first = endpoints.first()?;
    let uses_tls = first.starts_with("https://")
        || !first.starts_with("http://") && tls_files.iter().any(Option::is_some);
    let encryption = if uses_tls { ZkTlsArgs::from_files(tls_files) } else { ZkTlsArgs::default() };
    let address =
        |url: &String| url.trim_start_matches("http://").trim_start_matches("https://").to_owned();
    let servers = endpoints.iter().filter(|url| !url.starts_with("unix")).map(address).collect();
    let mut args = ConnectionArgs {
        servers,
        json,
        is_simple,
        timeout,
        encryption,
        ..ConnectionArgs::default()
    };
    args.security.transport = args.encryption.transport().ok()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().ok()?;
    let probes = runtime.block_on(probe_all(&args.servers, &args));
    runtime.shutdown_background();
    probes
        .iter()
        .any(|probe| probe.contact == Contact::Responded)
        .then(|| super::run_resolved(&args, &ZkSubcommand::Status { check }))
}

/// Queries each server separately, so that one being down does not hide the others' status.
pub(super) async fn status(connection_args: &ConnectionArgs, check: bool) -> Result<ExitCode> {
    let connection_args = &connection_args.load()?;
    let servers = super::servers(connection_args);
    let probes = probe_all(&servers, connection_args).await;
    check_credentials(&probes, connection_args).await?;
    let mut survey = Survey::run(&probes, connection_args).await;
    if let Some(survey) = &mut survey {
        crate::top::name_dominants(survey, connection_args).await;
    }
    let verdict = survey.map(Survey::verdict);
    let responses: Vec<_> = probes.iter().map(|probe| (&probe.address, &probe.srvr)).collect();
    if connection_args.json {
        print!("{}", format_json(&responses, verdict.as_ref()));
    } else {
        let verdict = verdict.as_ref().filter(|_| !connection_args.is_simple);
        print!(
            "{}{}",
            format_table(&responses, |index| probes[index].condition()),
            verdict.map(|verdict| format!("\n{}", verdict.text())).unwrap_or_default()
        );
    }
    if check && let Some(verdict) = verdict {
        let mut code = verdict.exit_code();
        for probe in probes.iter().filter(|probe| probe.contact != Contact::Responded) {
            code = code.max(1);
            if let Err(error) = &probe.srvr {
                eprintln!("quorate zk: {}: {error:#}", probe.address);
            }
        }
        return Ok(code.into());
    }
    let failures: Vec<String> = responses
        .iter()
        .filter_map(|(server, response)| Some(format!("{server}: {:#}", response.as_ref().err()?)))
        .collect();
    match failures.len() {
        0 => Ok(ExitCode::SUCCESS),
        count if probes.iter().any(|probe| probe.is_listening && probe.srvr.is_err()) => {
            Err(anyhow!(
                "{count} of {} servers reported no mode\n  {}",
                servers.len(),
                failures.join("\n  ")
            ))
        }
        count if count == servers.len() => Err(anyhow!(
            "no server responded\n  {}\nis the ensemble running? Start a local one with `quorate \
             dev --zookeeper`, or set --servers",
            failures.join("\n  ")
        )),
        count => Err(anyhow!(
            "{count} of {} servers did not respond\n  {}",
            servers.len(),
            failures.join("\n  ")
        )),
    }
}

/// Fails if credentials were given, and the servers reject them. `srvr` itself needs no session.
async fn check_credentials(probes: &[Probe], args: &ConnectionArgs) -> Result<()> {
    // The digest scheme accepts every password.
    if args.security.sasl.is_none() && args.auth.is_empty() {
        return Ok(());
    }
    let mut outcome = Ok(());
    for Probe { address, .. } in probes.iter().filter(|probe| probe.srvr.is_ok()) {
        let session = Session::default();
        let open = crate::open(address, args, crate::SESSION_TIMEOUT, &session, 0);
        match tokio::time::timeout(time_limit(args), open).await {
            Ok(Ok(connection)) => {
                let _ = tokio::time::timeout(time_limit(args), connection.close()).await;
                return Ok(());
            }
            Ok(Err(ConnectError::AuthFailed(reason))) => {
                outcome = Err(anyhow!("{address}: {reason}"))
            }
            // The verdict explains why a server grants no session.
            _ => {}
        }
    }
    outcome
}

/// Queries one server without TLS.
pub async fn srvr(server: &str, timeout: Duration) -> Result<SrvrOutput> {
    parse_response(exchange(server, &Transport::Plaintext, b"srvr", timeout).await)
}

fn parse_response(response: io::Result<String>) -> Result<SrvrOutput> {
    match response {
        Ok(response) => parse(&response)
            .ok_or_else(|| anyhow!("{}", response.lines().next().unwrap_or("empty response"))),
        Err(error) if error.kind() == io::ErrorKind::ConnectionRefused => {
            Err(anyhow!("connection refused"))
        }
        Err(error) => Err(anyhow::Error::msg(error)),
    }
}

/// Returns `None` for any other output, such as when the server is not serving or rejects the
/// command.
fn parse(response: &str) -> Option<SrvrOutput> {
    let value = |name: &str| {
        let line = response.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
        line.unwrap_or_default().trim().to_owned()
    };
    let version = value("Zookeeper version");
    let srvr = SrvrOutput {
        mode: value("Mode"),
        // "3.9.3-c26634f34490bb0ea7a09cc51e05ede3b4e320ee, built on …"
        version: version.split([',', '-']).next().unwrap_or_default().to_owned(),
        is_quorate: version.contains("-quorate-"),
        zxid: value("Zxid"),
        connections: value("Connections"),
        outstanding: value("Outstanding"),
        nodes: value("Node count"),
        latency: value("Latency min/avg/max"),
    };
    (!srvr.mode.is_empty()).then_some(srvr)
}

type SrvrOutputsByServer<'a> = [(&'a String, &'a Result<SrvrOutput>)];

fn format_table(
    responses: &SrvrOutputsByServer<'_>,
    condition: impl Fn(usize) -> &'static str,
) -> String {
    let mut table = Table::new(&[
        "server",
        "mode",
        "zxid",
        "nodes",
        "connections",
        "outstanding",
        "latency min/avg/max ms",
        "version",
    ]);
    for (index, (server, response)) in responses.iter().enumerate() {
        match response {
            Ok(srvr) => table.row([
                (*server).clone(),
                srvr.mode.clone(),
                srvr.zxid.clone(),
                srvr.nodes.clone(),
                srvr.connections.clone(),
                srvr.outstanding.clone(),
                srvr.latency.clone(),
                format!("{}{}", srvr.version, if srvr.is_quorate { "-quorate" } else { "" }),
            ]),
            Err(_) => table.row([(*server).clone(), condition(index).to_owned()]),
        }
    }
    table.text()
}

fn format_json(responses: &SrvrOutputsByServer<'_>, verdict: Option<&Verdict>) -> String {
    let number = |text: &str| text.parse::<u64>().map_or(Value::Null, Value::from);
    let to_json = |(server, response): &(&String, &Result<SrvrOutput>)| match response {
        Ok(srvr) => {
            let latency: Vec<Value> = srvr
                .latency
                .split('/')
                .map(|part| part.parse::<f64>().map_or(Value::Null, Value::from))
                .collect();
            json!({
                "server": server,
                "mode": srvr.mode,
                "zxid": srvr.zxid,
                "nodes": number(&srvr.nodes),
                "connections": number(&srvr.connections),
                "outstanding": number(&srvr.outstanding),
                "latency_ms": latency,
                "version": srvr.version,
            })
        }
        Err(error) => json!({ "server": server, "error": format!("{error:#}") }),
    };
    let mut rows: Vec<Value> = responses.iter().map(to_json).collect();
    if let Some(verdict) = verdict {
        rows.iter_mut().for_each(|row| row["verdict"] = json!(verdict));
    }
    format!("{}\n", Value::from(rows))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_java_srvr_output() {
        let response = "Zookeeper version: 3.9.3-c26634f34490bb0ea7a09cc51e05ede3b4e320ee, built on \
             2024-10-17 23:21 UTC\nLatency min/avg/max: 0/0.5/12\nReceived: 7\nSent: 6\n\
             Connections: 2\nOutstanding: 0\nZxid: 0x100000004\nMode: follower\nNode count: 6\n";
        let srvr = parse(response).expect("valid srvr output");
        assert_eq!(
            (srvr.mode.as_str(), srvr.version.as_str(), srvr.zxid.as_str()),
            ("follower", "3.9.3", "0x100000004")
        );
        let server = "a:1".to_owned();
        let down = "b:1".to_owned();
        let responses = [(&server, &Ok(srvr)), (&down, &Err(anyhow!("connection refused")))];
        let table = format_table(&responses, |_| "down");
        assert!(
            table.contains(
                "a:1     follower  0x100000004  6      2            0            0/0.5/12"
            ),
            "{table}"
        );
        assert!(table.contains("b:1     down"), "{table}");
        let object: Value =
            serde_json::from_str(&format_json(&responses, None)).expect("valid JSON");
        assert_eq!(
            (&object[0]["latency_ms"][1], &object[1]["error"]),
            (&json!(0.5), &json!("connection refused"))
        );
        assert_eq!(parse("This ZooKeeper instance is not currently serving requests\n"), None);
    }
}
