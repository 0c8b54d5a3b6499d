//! `endpoint`: queries each member separately. A member that is down does not hide the status of the others.

use super::arguments::ParsedCommand;
use super::cluster::{EtcdctlClient, RetrySafety};
use super::fault::Fault;
use super::print::{OutputFormat, Printer, fields, object, out, table, text};
use super::{go, maintenance};
use etcd_wire::pb::etcdserverpb::alarm_request::AlarmAction;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_wire::pb::etcdserverpb::{AlarmMember, HashKvRequest, HashKvResponse, RangeRequest, StatusRequest, StatusResponse};
use std::process::ExitCode;
use std::time::Instant;

/// The health of one endpoint: whether it answers and has a quorum.
struct Health {
    endpoint: String,
    took: String,
    /// Empty if it is healthy.
    error: String,
}

pub(super) async fn health(given: &ParsedCommand, printer: &Printer) -> Result<ExitCode, Fault> {
    let list = healths(EtcdctlClient::each(given).await?).await;
    let (well, ill): (Vec<&Health>, Vec<&Health>) = list.iter().partition(|health| health.error.is_empty());
    let told = match printer.form {
        OutputFormat::Simple => {
            for health in &ill {
                complain(&format!("{} is unhealthy: failed to commit proposal: {}", health.endpoint, health.error));
            }
            let line = |health: &&Health| {
                format!("{} is healthy: successfully committed proposal: took = {}\n", health.endpoint, health.took)
            };
            well.iter().map(line).collect()
        }
        OutputFormat::Table => {
            let row = |health: &Health| {
                vec![health.endpoint.clone(), health.error.is_empty().to_string(), health.took.clone(), health.error.clone()]
            };
            table(&["endpoint", "health", "took", "error"], &list.iter().map(row).collect::<Vec<_>>())
        }
        OutputFormat::Json => format!("[{}]\n", list.iter().map(Health::json).collect::<Vec<_>>().join(",")),
        OutputFormat::Fields => list.iter().map(Health::fields).collect(),
        OutputFormat::Protobuf => return Err(printer.unsupported()),
    };
    out(told.as_bytes())?;
    if ill.is_empty() { Ok(ExitCode::SUCCESS) } else { Err(Fault::new("unhealthy cluster")) }
}

/// Asks all at the same time: probes have little of it.
async fn healths(clusters: Vec<(String, EtcdctlClient)>) -> Vec<Health> {
    let ask = |(endpoint, cluster): (String, EtcdctlClient)| {
        tokio::task::spawn_local(async move { health_of(endpoint, &cluster).await })
    };
    let all = async {
        let asked: Vec<_> = clusters.into_iter().map(ask).collect();
        let mut list = Vec::new();
        for health in asked {
            list.push(health.await.expect("nobody ends it"));
        }
        list
    };
    tokio::task::LocalSet::new().run_until(all).await
}

impl Health {
    fn json(&self) -> String {
        let error = if self.error.is_empty() { String::new() } else { format!(",\"error\":{}", text(&self.error)) };
        let (endpoint, took) = (text(&self.endpoint), text(&self.took));
        format!("{{\"endpoint\":{endpoint},\"health\":{},\"took\":{took}{error}}}", self.error.is_empty())
    }

    fn fields(&self) -> String {
        let plain = |name: &str, value: &str| fields::plain(name, value);
        let health = fields::plain("Health", self.error.is_empty());
        [
            fields::text("Endpoint", &self.endpoint),
            health,
            plain("Took", &self.took),
            plain("Error", &self.error),
            "\n".to_owned(),
        ]
        .concat()
    }
}

async fn health_of(endpoint: String, cluster: &EtcdctlClient) -> Health {
    let begun = Instant::now();
    let request = RangeRequest { key: "health".into(), ..Default::default() };
    let read = cluster.ask(RetrySafety::Read, async |channel| KvClient::new(channel).range(request.clone()).await).await;
    let took = go::span(begun.elapsed());
    let error = match read {
        // Who is refused was judged by a quorum, too.
        Err(fault) if !fault.to_string().contains("permission denied") => fault.to_string(),
        _ => match maintenance::alarms(cluster, AlarmAction::Get, AlarmMember::default()).await {
            Ok(answer) if answer.alarms.is_empty() => String::new(),
            Ok(answer) => {
                let names: String = answer.alarms.iter().map(|alarm| format!("{} ", alarm.alarm().as_str_name())).collect();
                format!("Active Alarm(s): {names}")
            }
            Err(_) => "Unable to fetch the alarm list".to_owned(),
        },
    };
    Health { endpoint, took, error }
}

pub(super) async fn status(given: &ParsedCommand, printer: &Printer) -> Result<ExitCode, Fault> {
    let mut list = Vec::new();
    let mut code = ExitCode::SUCCESS;
    for (endpoint, cluster) in EtcdctlClient::each(given).await? {
        let question = async |channel| MaintenanceClient::new(channel).status(StatusRequest {}).await;
        match cluster.ask(RetrySafety::Read, question).await {
            Ok(status) => list.push((endpoint, status)),
            Err(why) => {
                complain(&format!("Failed to get the status of endpoint {endpoint} ({why})"));
                code = ExitCode::FAILURE;
            }
        }
    }
    let rows = || list.iter().map(status_row).collect::<Vec<_>>();
    out(match printer.form {
        OutputFormat::Simple => rows().iter().map(|row| row.join(", ") + "\n").collect::<String>(),
        OutputFormat::Table => table(&STATUS, &rows()),
        OutputFormat::Json => {
            let one = |(endpoint, status): &(String, StatusResponse)| {
                format!("{{\"Endpoint\":{},\"Status\":{}}}", text(endpoint), object("etcdserverpb.StatusResponse", status))
            };
            format!("[{}]\n", list.iter().map(one).collect::<Vec<_>>().join(","))
        }
        OutputFormat::Fields => list.iter().map(status_fields).collect(),
        OutputFormat::Protobuf => return Err(printer.unsupported()),
    }
    .as_bytes())?;
    Ok(code)
}

const STATUS: [&str; 10] = [
    "endpoint",
    "ID",
    "version",
    "db size",
    "is leader",
    "is learner",
    "raft term",
    "raft index",
    "raft applied index",
    "errors",
];

fn status_row((endpoint, status): &(String, StatusResponse)) -> Vec<String> {
    let id = status.header.map_or(0, |header| header.member_id);
    vec![
        endpoint.clone(),
        format!("{id:x}"),
        status.version.clone(),
        go::size(status.db_size),
        (status.leader == id).to_string(),
        status.is_learner.to_string(),
        status.raft_term.to_string(),
        status.raft_index.to_string(),
        status.raft_applied_index.to_string(),
        status.errors.join(", "),
    ]
}

fn status_fields((endpoint, status): &(String, StatusResponse)) -> String {
    [
        fields::header(status.header.as_ref()),
        fields::text("Version", &status.version),
        fields::plain("DBSize", status.db_size),
        fields::plain("Leader", status.leader),
        fields::plain("IsLearner", status.is_learner),
        fields::plain("RaftIndex", status.raft_index),
        fields::plain("RaftTerm", status.raft_term),
        fields::plain("RaftAppliedIndex", status.raft_applied_index),
        fields::plain("Errors", format!("[{}]", status.errors.join(" "))),
        fields::text("Endpoint", endpoint),
        "\n".to_owned(),
    ]
    .concat()
}

pub(super) async fn hash(given: &ParsedCommand, printer: &Printer) -> Result<ExitCode, Fault> {
    let request = HashKvRequest { revision: given.number("rev") };
    let mut list: Vec<(String, HashKvResponse)> = Vec::new();
    let mut last = None;
    for (endpoint, cluster) in EtcdctlClient::each(given).await? {
        match cluster.ask(RetrySafety::Read, async |channel| MaintenanceClient::new(channel).hash_kv(request).await).await {
            Ok(answer) => list.push((endpoint, answer)),
            Err(why) => {
                complain(&format!("Failed to get the hash of endpoint {endpoint} ({why})"));
                last = Some(why);
            }
        }
    }
    let rows = || list.iter().map(|(endpoint, answer)| vec![endpoint.clone(), answer.hash.to_string()]).collect::<Vec<_>>();
    out(match printer.form {
        OutputFormat::Simple => rows().iter().map(|row| row.join(", ") + "\n").collect::<String>(),
        OutputFormat::Table => table(&["endpoint", "hash"], &rows()),
        OutputFormat::Json => {
            let one = |(endpoint, answer): &(String, HashKvResponse)| {
                format!("{{\"Endpoint\":{},\"HashKV\":{}}}", text(endpoint), object("etcdserverpb.HashKVResponse", answer))
            };
            format!("[{}]\n", list.iter().map(one).collect::<Vec<_>>().join(","))
        }
        OutputFormat::Fields => {
            let one = |(endpoint, answer): &(String, HashKvResponse)| {
                let (endpoint, hash) = (fields::text("Endpoint", endpoint), fields::plain("Hash", answer.hash));
                [fields::header(answer.header.as_ref()), endpoint, hash, "\n".to_owned()].concat()
            };
            list.iter().map(one).collect()
        }
        OutputFormat::Protobuf => return Err(printer.unsupported()),
    }
    .as_bytes())?;
    last.map_or(Ok(ExitCode::SUCCESS), Err)
}

/// Prints an error about one endpoint to stderr, while the others are still reported.
pub(super) fn complain(line: &str) {
    // Nobody is left to hear of it if this fails.
    eprintln!("{line}");
}
