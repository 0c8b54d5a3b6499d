//! docs/reference/ is kept to its word: the pages are what the binary writes, every method is called, and metrics and admin commands are
//! those that servers show.

use crate::support::zookeeper::{Ensemble, Kind as Server};
use crate::support::{Cluster, Kind, http_get, wait};
use etcd_wire::pb::etcdserverpb::StatusRequest;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Code, Request};
use tonic_prost::ProstCodec;

/// How long a method has to refuse.
const PATIENCE: Duration = Duration::from_secs(2);

fn reference() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference")
}

/// The rows of a page's tables whose first cell is a name, each as its cells.
fn rows(page: &str) -> Vec<Vec<String>> {
    let text = fs::read_to_string(reference().join(page)).expect("a page");
    let cells = |line: &str| line.trim_matches('|').split('|').map(|cell| cell.trim().replace('`', "")).collect();
    text.lines().filter(|line| line.starts_with("| `")).map(cells).collect()
}

/// The method's name and its state, as the page has them.
fn methods() -> BTreeMap<String, String> {
    let methods: BTreeMap<_, _> = rows("etcd-rpcs.md")
        .into_iter()
        .filter(|row| row[0].contains('.') && !row[0].starts_with('/'))
        .map(|row| (row[0].clone(), row[1].clone()))
        .collect();
    assert!(methods.len() > 40, "the page lists etcd's methods: {methods:?}");
    methods
}

/// The package in which etcd has this service.
fn package(service: &str) -> &'static str {
    match service {
        "Lock" => "v3lockpb",
        "Election" => "v3electionpb",
        "Health" => "grpc.health.v1",
        _ => "etcdserverpb",
    }
}

/// What the member answers to an empty message: for every method of etcd's that is a message, too.
async fn call(channel: Channel, name: &str) -> Result<(), tonic::Status> {
    let (service, method) = name.split_once('.').expect("service and method");
    let path = format!("/{}.{service}/{method}", package(service)).parse().expect("a path");
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.expect("a member that listens");
    // A message without a field is one of every type; and read as one, an answer is passed over, whatever is in it.
    let codec: ProstCodec<StatusRequest, StatusRequest> = ProstCodec::default();
    let answer = client.server_streaming(Request::new(StatusRequest::default()), path, codec);
    // Some answer only when something happens: whoever has nothing to say against the request is built.
    tokio::time::timeout(PATIENCE, answer).await.map_or(Ok(()), |answer| answer.map(|_| ()))
}

#[test]
fn what_is_not_built_says_so_and_everything_else_does_not() {
    let cluster = Cluster::start(&[Kind::Quorate]);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
    runtime.block_on(async {
        let endpoint = Channel::from_shared(cluster.members[0].client.clone()).expect("a URL");
        let channel = endpoint.connect().await.expect("a member that listens");
        for (name, state) in methods() {
            let answer = call(channel.clone(), &name).await;
            let unimplemented = answer.as_ref().is_err_and(|status| status.code() == Code::Unimplemented);
            assert_eq!(unimplemented, state.starts_with("not built"), "{name} is {state:?}, and answers {answer:?}");
            if let (true, Err(status)) = (unimplemented, answer) {
                assert!(status.message().contains("COMPATIBILITY.md"), "{name}: {}", status.message());
            }
        }
    });
}

#[test]
fn the_reference_is_what_the_binary_writes() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let written =
        Command::new(env!("CARGO_BIN_EXE_quorate")).arg("reference").arg(folder.path()).status().expect("the binary runs");
    assert!(written.success());
    let pages = |folder: &Path| -> BTreeMap<String, String> {
        let files = fs::read_dir(folder).expect("a folder").flatten();
        files.map(|file| (file.file_name().to_string_lossy().into(), fs::read_to_string(file.path()).expect("a page"))).collect()
    };
    let (expected, found) = (pages(folder.path()), pages(&reference()));
    assert!(expected.keys().eq(found.keys()), "docs/reference/ has other pages than {:?}", expected.keys());
    for (name, text) in &expected {
        assert!(found[name] == *text, "docs/reference/{name} is out of date; `cargo xtask fix` writes it");
    }
    for (command, page) in [("flag-table", "etcd-flags.md"), ("key-table", "zookeeper-keys.md")] {
        let output = Command::new(env!("CARGO_BIN_EXE_quorate")).arg(command).output().expect("the binary runs");
        let table = String::from_utf8(output.stdout).expect("text");
        assert!(table.contains("| built |") && found[page].ends_with(&table), "{page} ends with what {command} prints");
    }
}

#[test]
fn a_member_shows_the_metrics_of_the_reference() {
    let cluster = Cluster::start_with(&[Kind::Quorate; 3], &["--metrics=extensive", "--quota-backend-bytes=1000000000"], &[]);
    let member = &cluster.members[0].client;
    http_get(member, "/readyz").expect("an answer");
    let asked = Command::new(env!("CARGO_BIN_EXE_quorate")).args(["get", "key", "--endpoints", member]).output();
    asked.expect("the binary runs");
    let known = rows("etcd-metrics.md");
    let mut shown = BTreeMap::new();
    // Some are there from the first answer of a peer, or the first request, on.
    wait("the metrics that need no mishap", || {
        let text = http_get(member, "/metrics").unwrap_or_default();
        let types = text.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
        shown = types.map(|(name, kind)| (name.to_owned(), kind.to_owned())).collect();
        known.iter().all(|row| {
            ["loss", "failure", "snapshot", "TLS"].iter().any(|mishap| row[3].ends_with(mishap)) || shown.contains_key(&row[0])
        })
    });
    for (name, kind) in shown {
        assert!(known.iter().any(|row| row[0] == name && row[1] == kind), "crates/quorate/src/reference lacks {name}, a {kind}");
    }
}

#[test]
fn a_zookeeper_server_shows_the_metrics_and_commands_of_the_reference() {
    let ensemble = Ensemble::start(&[Server::Quorate; 3]);
    let leader = &ensemble.servers[ensemble.leader()];
    let known = rows("zookeeper-metrics.md");
    let text = leader.say("mntr").expect("an answer");
    let shown: BTreeSet<&str> = text.lines().filter_map(|line| line.strip_prefix("zk_")?.split('\t').next()).collect();
    let of_leaders = known.iter().filter(|row| !row[2].starts_with("observer only") && !row[2].starts_with("with TLS"));
    let expected = of_leaders.map(|row| if row[1] == "summary" { format!("avg_{}", row[0]) } else { row[0].clone() });
    let missing: Vec<String> = expected.filter(|name| !shown.contains(name.as_str())).collect();
    assert!(missing.is_empty(), "the leader does not show {missing:?}");
    let is_known = |name: &str| {
        let part = name.split_once('_').map_or("", |(_, rest)| rest);
        known.iter().any(|row| row[0] == name || (row[1] == "summary" && row[0] == part))
    };
    let more: Vec<&str> = shown.into_iter().filter(|name| !is_known(name)).collect();
    assert_eq!(more, ["peer_state", "server_state", "version"], "the others are in crates/quorate/src/reference");

    let config = fs::read_to_string(leader.dir.with_extension("cfg")).expect("its zoo.cfg");
    let port = config.lines().find_map(|line| line.strip_prefix("admin.serverPort=")).expect("a port");
    let admin = format!("http://127.0.0.1:{port}");
    let list = http_get(&admin, "/commands").expect("an answer");
    let commands: Vec<Vec<String>> = rows("zookeeper-commands.md").into_iter().filter(|row| row.len() == 3).collect();
    let linked: Vec<&str> =
        list.lines().filter_map(|line| line.strip_prefix("<a href=\"/commands/")?.split('"').next()).collect();
    assert!(linked.iter().eq(commands.iter().map(|row| &row[0])), "the server lists {linked:?}");
    // Those for which one has to log in have tests of their own.
    for row in commands.iter().filter(|row| !row[2].contains("with a login")) {
        for name in row[1].split(", ").filter(|name| !name.is_empty()) {
            let answer = http_get(&admin, &format!("/commands/{name}")).expect("an answer");
            assert!(answer.contains(&format!("\"command\" : \"{}\"", row[0])), "{name}: {answer}");
        }
    }
}

#[test]
fn every_alert_asks_for_metrics_of_the_reference_and_is_explained_in_the_manual() {
    let docs = reference().join("..");
    let text = |name: String| fs::read_to_string(docs.join(name)).expect("a file");
    let asked = regex::Regex::new(r"\b(\w+)\{\w*job").expect("a good pattern");
    for system in ["etcd", "zookeeper"] {
        let (rules, manual) = (text(format!("prometheus/{system}-alerts.yml")), text(format!("{system}/monitoring.md")));
        let known: BTreeSet<String> = rows(&format!("{system}-metrics.md")).into_iter().map(|row| row[0].clone()).collect();
        for name in asked.captures_iter(&rules).map(|found| found[1].to_owned()).filter(|name| name != "up") {
            let family = ["_bucket", "_sum", "_count"].iter().find_map(|part| name.strip_suffix(part));
            assert!(known.contains(&name) || family.is_some_and(|family| known.contains(family)), "no metric {name}");
        }
        let alerts: BTreeSet<&str> = rules.lines().filter_map(|line| line.trim().strip_prefix("- alert: ")).collect();
        assert!(alerts.len() > 8, "{alerts:?}");
        for alert in alerts {
            assert!(manual.contains(&format!("\n| {alert} |")), "docs/{system}/monitoring.md does not explain {alert}");
        }
    }
}

#[test]
fn every_alert_links_to_an_existing_procedure() {
    let read = |path: &str| fs::read_to_string(reference().join("../..").join(path)).expect(path);
    for product in ["etcd", "zookeeper"] {
        let directory = format!("docs/{product}/");
        let monitoring = read(&format!("{directory}monitoring.md"));
        for rule in read(&format!("docs/prometheus/{product}-alerts.yml")).split("- alert: ").skip(1) {
            let alert = rule.lines().next().expect("an alert name");
            let url = rule.lines().find_map(|line| line.trim().strip_prefix("runbook_url: "));
            let url = url.unwrap_or_else(|| panic!("{alert} has no runbook_url"));
            let (path, anchor) = url.split_once('#').expect("a link to a heading");
            let page = read(path).to_lowercase();
            let mut headings = page.lines().filter_map(|line| line.strip_prefix('#')?.split_once(' '));
            assert!(headings.any(|(_, title)| title.replace(' ', "-") == anchor), "{alert}: {url} does not exist");
            let row = monitoring.lines().find(|line| line.starts_with(&format!("| {alert} |"))).expect(alert);
            let link = format!("]({})", url.trim_start_matches(&directory));
            assert!(row.contains(&link), "{alert}: monitoring.md does not link to {url}");
        }
    }
}
