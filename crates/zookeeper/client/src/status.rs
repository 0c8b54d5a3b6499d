//! Server status from `srvr`, the four-letter command that every ZooKeeper server supports.

use super::encryption::Transport;
use super::options::ConnectionArgs;
use cli::table::Table;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

/// The parsed output of `srvr`.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct SrvrOutput {
    /// "leader", "follower", "observer", "standalone".
    pub mode: String,
    version: String,
    zxid: String,
    connections: String,
    outstanding: String,
    nodes: String,
    /// min/avg/max, in milliseconds.
    latency: String,
}

/// Queries each server separately, so that one being down does not hide the others' status.
pub(super) async fn status(servers: &[String], connection_args: &ConnectionArgs) -> Result<(), String> {
    let timeout = connection_args.timeout.min(Duration::from_secs(2));
    let mut responses = Vec::new();
    for server in servers {
        responses.push((server, query(server, &connection_args.security.transport, timeout).await));
    }
    print!("{}", if connection_args.json { format_json(&responses) } else { format_table(&responses) });
    let failures: Vec<String> =
        responses.iter().filter_map(|(server, response)| Some(format!("{server}: {}", response.as_ref().err()?))).collect();
    match failures.len() {
        0 => Ok(()),
        count if count == servers.len() => Err(format!(
            "no server responded\n  {}\nis the ensemble running? Start a local one with `quorate dev --zookeeper`, or set \
             --servers",
            failures.join("\n  ")
        )),
        count => Err(format!("{count} of {} servers did not respond\n  {}", servers.len(), failures.join("\n  "))),
    }
}

/// Queries one server without TLS.
pub async fn srvr(server: &str, timeout: Duration) -> Result<SrvrOutput, String> {
    query(server, &Transport::Plaintext, timeout).await
}

async fn query(server: &str, transport: &Transport, timeout: Duration) -> Result<SrvrOutput, String> {
    let exchange = async {
        let mut stream = transport.connect(server).await?;
        stream.write_all(b"srvr").await?;
        let mut response = String::new();
        stream.read_to_string(&mut response).await?;
        Ok::<String, std::io::Error>(response)
    };
    match tokio::time::timeout(timeout, exchange).await {
        Ok(Ok(response)) => parse(&response).ok_or_else(|| response.lines().next().unwrap_or("empty response").to_owned()),
        Ok(Err(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused => Err("connection refused".to_owned()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(format!("no response within {} ms", timeout.as_millis())),
    }
}

/// Returns `None` for any other output, such as when the server is not serving or rejects the command.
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
        zxid: value("Zxid"),
        connections: value("Connections"),
        outstanding: value("Outstanding"),
        nodes: value("Node count"),
        latency: value("Latency min/avg/max"),
    };
    (!srvr.mode.is_empty()).then_some(srvr)
}

type SrvrOutputsByServer<'a> = [(&'a String, Result<SrvrOutput, String>)];

fn format_table(responses: &SrvrOutputsByServer<'_>) -> String {
    let mut table =
        Table::new(&["server", "mode", "zxid", "nodes", "connections", "outstanding", "latency min/avg/max ms", "version"]);
    for (server, response) in responses {
        match response {
            Ok(srvr) => table.row([
                (*server).clone(),
                srvr.mode.clone(),
                srvr.zxid.clone(),
                srvr.nodes.clone(),
                srvr.connections.clone(),
                srvr.outstanding.clone(),
                srvr.latency.clone(),
                srvr.version.clone(),
            ]),
            Err(_) => table.row([(*server).clone(), "down".to_owned()]),
        }
    }
    table.text()
}

fn format_json(responses: &SrvrOutputsByServer<'_>) -> String {
    let number = |text: &str| text.parse::<u64>().map_or(Value::Null, Value::from);
    let to_json = |(server, response): &(&String, Result<SrvrOutput, String>)| match response {
        Ok(srvr) => {
            let latency: Vec<Value> =
                srvr.latency.split('/').map(|part| part.parse::<f64>().map_or(Value::Null, Value::from)).collect();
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
        Err(reason) => json!({ "server": server, "error": reason }),
    };
    format!("{}\n", Value::from(responses.iter().map(to_json).collect::<Vec<Value>>()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_java_srvr_output() {
        let response = "Zookeeper version: 3.9.3-c26634f34490bb0ea7a09cc51e05ede3b4e320ee, built on 2024-10-17 23:21 UTC\n\
                      Latency min/avg/max: 0/0.5/12\nReceived: 7\nSent: 6\nConnections: 2\nOutstanding: 0\nZxid: 0x100000004\n\
                      Mode: follower\nNode count: 6\n";
        let srvr = parse(response).expect("valid srvr output");
        assert_eq!((srvr.mode.as_str(), srvr.version.as_str(), srvr.zxid.as_str()), ("follower", "3.9.3", "0x100000004"));
        let (server, down) = ("a:1".to_owned(), "b:1".to_owned());
        let responses = [(&server, Ok(srvr)), (&down, Err("connection refused".to_owned()))];
        let table = format_table(&responses);
        assert!(table.contains("a:1     follower  0x100000004  6      2            0            0/0.5/12"), "{table}");
        assert!(table.contains("b:1     down"), "{table}");
        let object: Value = serde_json::from_str(&format_json(&responses)).expect("valid JSON");
        assert_eq!((&object[0]["latency_ms"][1], &object[1]["error"]), (&json!(0.5), &json!("connection refused")));
        assert_eq!(parse("This ZooKeeper instance is not currently serving requests\n"), None);
    }
}
