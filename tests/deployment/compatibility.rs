//! Verifies docs/reference/: the pages match the generator's output, and the listed RPCs, metrics
//! and admin commands match running servers.

use crate::support::zookeeper::{Ensemble, Kind as Server};
use crate::support::{Cluster, Kind, http_get, quorate_binary, wait};
use etcd_wire::pb::etcdserverpb::StatusRequest;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Code, Request};
use tonic_prost::ProstCodec;

/// Time to wait for an RPC to return `Unimplemented`.
const RPC_TIMEOUT: Duration = Duration::from_secs(2);

fn reference() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference")
}

/// Returns the cells of each table row that starts with a name in backticks.
fn rows(page: &str) -> Vec<Vec<String>> {
    let text = fs::read_to_string(reference().join(page)).expect("read page");
    let cells = |line: &str| {
        line.trim_matches('|').split('|').map(|cell| cell.trim().replace('`', "")).collect()
    };
    text.lines().filter(|line| line.starts_with("| `")).map(cells).collect()
}

/// Maps each documented method to its support level.
fn methods() -> BTreeMap<String, String> {
    let methods: BTreeMap<_, _> = rows("etcd-rpcs.md")
        .into_iter()
        .filter(|row| row[0].contains('.') && !row[0].starts_with('/'))
        .map(|row| (row[0].clone(), row[1].clone()))
        .collect();
    assert!(methods.len() > 40, "too few methods parsed from the page: {methods:?}");
    methods
}

/// The protobuf package of a service.
fn package(service: &str) -> &'static str {
    match service {
        "Lock" => "v3lockpb",
        "Election" => "v3electionpb",
        "Health" => "grpc.health.v1",
        _ => "etcdserverpb",
    }
}

/// Calls a method with an empty message, which decodes as any request type.
async fn call(channel: Channel, name: &str) -> Result<(), tonic::Status> {
    let (service, method) = name.split_once('.').expect("name has the form Service.Method");
    let path = format!("/{}.{service}/{method}", package(service)).parse().expect("valid path");
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.expect("channel is ready");
    // `StatusRequest` has no fields, so it is a valid encoding of any request and decodes any
    // response.
    let codec: ProstCodec<StatusRequest, StatusRequest> = ProstCodec::default();
    let response = client.server_streaming(Request::new(StatusRequest::default()), path, codec);
    // Some methods block until an event occurs. A method that does not reject the request counts as
    // supported.
    tokio::time::timeout(RPC_TIMEOUT, response)
        .await
        .map_or(Ok(()), |response| response.map(|_| ()))
}

#[test]
fn every_documented_rpc_is_implemented() {
    let cluster = Cluster::start(&[Kind::Quorate]);
    let runtime =
        tokio::runtime::Builder::new_current_thread().enable_all().build().expect("build runtime");
    runtime.block_on(async {
        let endpoint = Channel::from_shared(cluster.members[0].client.clone()).expect("valid URL");
        let channel = endpoint.connect().await.expect("connect to member");
        for (name, _) in methods() {
            let response = call(channel.clone(), &name).await;
            let unimplemented =
                response.as_ref().is_err_and(|status| status.code() == Code::Unimplemented);
            assert!(!unimplemented, "{name} returned {response:?}");
        }
    });
}

#[test]
fn reference_pages_are_up_to_date() {
    let dir = tempfile::tempdir().expect("create temp dir");
    let status = Command::new(quorate_binary())
        .arg("reference")
        .arg(dir.path())
        .status()
        .expect("run quorate reference");
    assert!(status.success());
    let pages = |dir: &Path| -> BTreeMap<String, String> {
        let files = fs::read_dir(dir).expect("read directory").flatten();
        files
            .map(|file| {
                (
                    file.file_name().to_string_lossy().into(),
                    fs::read_to_string(file.path()).expect("read page"),
                )
            })
            .collect()
    };
    let expected = pages(dir.path());
    let found = pages(&reference());
    assert!(
        expected.keys().eq(found.keys()),
        "docs/reference/ should contain exactly {:?}",
        expected.keys()
    );
    for (name, text) in &expected {
        assert!(
            found[name] == *text,
            "docs/reference/{name} is out of date; run `cargo xtask fix`"
        );
    }
}

#[test]
fn etcd_metrics_match_reference() {
    let cluster = Cluster::start_with(
        &[Kind::Quorate; 3],
        &["--metrics=extensive", "--quota-backend-bytes=1000000000"],
        &[],
    );
    let member = &cluster.members[0].client;
    http_get(member, "/readyz").expect("GET /readyz");
    let get_output =
        Command::new(quorate_binary()).args(["get", "key", "--endpoints", member]).output();
    get_output.expect("run quorate get");
    let documented = rows("etcd-metrics.md");
    let mut exported = BTreeMap::new();
    // Some metrics appear only after the first peer response or client request.
    wait("all unconditional metrics to appear", || {
        let text = http_get(member, "/metrics").unwrap_or_default();
        let types = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
        exported = types.map(|(name, kind)| (name.to_owned(), kind.to_owned())).collect();
        documented.iter().all(|row| {
            ["alarm", "loss", "failure", "snapshot", "TLS", "audit log"]
                .iter()
                .any(|condition| row[3].ends_with(condition))
                || exported.contains_key(&row[0])
        })
    });
    for (name, kind) in exported {
        assert!(
            documented.iter().any(|row| row[0] == name && row[1] == kind),
            "{kind} {name} is missing from crates/tools/reference"
        );
    }
}

#[test]
fn zookeeper_metrics_and_commands_match_reference() {
    let ensemble = Ensemble::start(&[Server::Quorate; 3]);
    let leader = &ensemble.servers[ensemble.leader()];
    let documented = rows("zookeeper-metrics.md");
    let text = leader.four_letter_word("mntr").expect("mntr response");
    let exported: BTreeSet<&str> =
        text.lines().filter_map(|line| line.strip_prefix("zk_")?.split('\t').next()).collect();
    let leader_rows = documented.iter().filter(|row| {
        !["observer only", "with TLS", "with quotas", "by top-level node", "only in /metrics"]
            .iter()
            .any(|condition| row[2].starts_with(condition))
    });
    let expected = leader_rows
        .map(|row| if row[1] == "summary" { format!("avg_{}", row[0]) } else { row[0].clone() });
    let missing: Vec<String> = expected.filter(|name| !exported.contains(name.as_str())).collect();
    assert!(missing.is_empty(), "leader does not export {missing:?}");
    let is_documented = |name: &str| {
        let part = name.split_once('_').map_or("", |(_, rest)| rest);
        documented.iter().any(|row| row[0] == name || (row[1] == "summary" && row[0] == part))
    };
    let undocumented: Vec<&str> =
        exported.into_iter().filter(|name| !is_documented(name)).collect();
    assert_eq!(
        undocumented,
        ["peer_state", "server_state", "version"],
        "metrics are missing from crates/tools/reference"
    );

    let config = fs::read_to_string(leader.dir.with_extension("cfg")).expect("read zoo.cfg");
    let port = config
        .lines()
        .find_map(|line| line.strip_prefix("admin.serverPort="))
        .expect("admin.serverPort is set");
    let admin = format!("http://127.0.0.1:{port}");
    let list = http_get(&admin, "/commands").expect("GET /commands");
    let commands: Vec<Vec<String>> =
        rows("zookeeper-commands.md").into_iter().filter(|row| row.len() == 3).collect();
    let linked: Vec<&str> = list
        .lines()
        .filter_map(|line| line.strip_prefix("<a href=\"/commands/")?.split('"').next())
        .collect();
    assert!(linked.iter().eq(commands.iter().map(|row| &row[0])), "the server lists {linked:?}");
    // Commands that require authentication are tested separately.
    for row in commands.iter().filter(|row| !row[2].contains("requires authentication")) {
        for name in row[1].split(", ").filter(|name| !name.is_empty()) {
            let response =
                http_get(&admin, &format!("/commands/{name}")).expect("admin command response");
            assert!(
                response.contains(&format!("\"command\" : \"{}\"", row[0])),
                "{name}: {response}"
            );
        }
    }
}

#[test]
fn alerts_use_documented_metrics() {
    let docs = reference().join("..");
    let text = |name: String| fs::read_to_string(docs.join(name)).expect("read file");
    let metric_pattern = regex::Regex::new(r"\b(\w+)\{\w*job").expect("valid regex");
    for system in ["etcd", "zookeeper"] {
        let rules = text(format!("prometheus/{system}-alerts.yml"));
        let documented: BTreeSet<String> =
            rows(&format!("{system}-metrics.md")).into_iter().map(|row| row[0].clone()).collect();
        for name in metric_pattern
            .captures_iter(&rules)
            .map(|found| found[1].to_owned())
            .filter(|name| name != "up")
        {
            let family =
                ["_bucket", "_sum", "_count"].iter().find_map(|part| name.strip_suffix(part));
            assert!(
                documented.contains(&name)
                    || family.is_some_and(|family| documented.contains(family)),
                "undocumented metric {name}"
            );
        }
        assert!(metric_pattern.find_iter(&rules).count() > 8, "has the format changed?");
    }
}

#[test]
fn every_alert_links_to_an_existing_procedure() {
    let read = |path: &str| fs::read_to_string(reference().join("../..").join(path)).expect(path);
    for product in ["etcd", "zookeeper"] {
        let rules = read(&format!("docs/prometheus/{product}-alerts.yml"));
        assert!(rules.matches("- alert: ").count() > 8, "has the format changed?");
        for rule in rules.split("- alert: ").skip(1) {
            let alert = rule.lines().next().expect("alert name");
            let url = rule.lines().find_map(|line| line.trim().strip_prefix("runbook_url: "));
            let url = url.unwrap_or_else(|| panic!("{alert} has no runbook_url"));
            // The crate `health` checks that every kind has its section.
            let url = &url.replace("{{ $labels.kind }}", "slow_disk");
            let (path, anchor) = url.split_once('#').expect("runbook_url has an anchor");
            let page = read(path).to_lowercase();
            let mut headings =
                page.lines().filter_map(|line| line.strip_prefix('#')?.split_once(' '));
            assert!(
                headings.any(|(_, title)| title.replace(' ', "-") == anchor),
                "{alert}: {url} does not exist"
            );
        }
    }
}
