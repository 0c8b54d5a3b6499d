//! Release qualification.

use crate::fuzz::fuzz;
use crate::incidents::incidents;
use crate::search::Effort;
use crate::shell::{cargo, read, root, run};
use crate::stages::{Stages, TestResults};
use crate::test::{all, cargo_test};
use crate::{chart, corruption, faults, mutants, peers, release_tests, sites};
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

/// Failover benchmarks for etcd, then ZooKeeper: the original, Quorate with a killed leader, and Quorate with a hung leader.
const FAILOVERS: [&[&str]; 6] = [
    &["--peer", "etcd"],
    &[],
    &["--hang"],
    &["--peer", "zookeeper", "--kills", "10"],
    &["--peer", "quorate-zookeeper"],
    &["--peer", "quorate-zookeeper", "--hang", "--kills", "4"],
];

/// Selects both products, with a network namespace per member.
const ON_HOSTS: [&str; 2] = ["--hosts", "--peer=quorate,quorate-zookeeper"];

/// Conditions that must cause no election in ten minutes. CPU saturation runs alone, because it affects the whole machine.
const IMPAIRMENTS: [&str; 2] = ["--scenario=loss,delay,snapshot", "--scenario=cpu"];

/// The tests with a network namespace per member that do not depend on an installer's IPv4 addresses.
const ON_IPV6: [&str; 4] = ["etcd::hosts::", "deployment::dead_host::", "zookeeper::reconfig::", "tools::full_disks::"];

const APPLICATIONS: [Application; 3] = [
    Application { name: "kubernetes", fetch: peers::conda::fetch_kubernetes, tests: "originals::kubernetes::" },
    Application { name: "clickhouse", fetch: peers::clickhouse::fetch, tests: "originals::applications::clickhouse_" },
    Application { name: "flink", fetch: peers::flink::fetch, tests: "originals::applications::flink_" },
];

/// A third-party application that runs on Quorate.
struct Application {
    /// The name of the stage, and the argument that selects it.
    name: &'static str,
    fetch: peers::Fetcher,
    /// Filter for the ignored process tests.
    tests: &'static str,
}

type Stage = fn() -> Result<TestResults, String>;

/// The stages that take no options.
const SINGLE_STAGES: [(&str, Stage); 5] = [
    ("backup", backup),
    ("diagnosis", diagnosis),
    ("elections", elections),
    ("mutants", mutants::prove),
    ("sites", sites::prove),
];

/// Runs all release checks, or only the check or the applications that `arguments` names.
pub(crate) fn prove(arguments: &[String]) -> Result<(), String> {
    if arguments.first().is_some_and(|argument| argument == "faults") {
        let mut stages = Stages::default();
        stages.run("faults", || faults::compare(&arguments[1..]));
        return stages.report();
    }
    if arguments.first().is_some_and(|argument| argument == "chart") {
        let mut stages = Stages::default();
        stages.run("Helm chart", || chart::prove(&arguments[1..]));
        return stages.report();
    }
    if arguments.first().is_some_and(|argument| argument == "corruption") {
        let mut stages = Stages::default();
        stages.run("corruption trials", || corruption::trials(&arguments[1..]));
        return stages.report();
    }
    if arguments.first().is_some_and(|argument| argument == "release") {
        return release_tests::run(release_tests::binary_option(&arguments[1..])?).report();
    }
    if let Some((name, stage)) = SINGLE_STAGES.iter().find(|(name, _)| arguments == [*name]) {
        let mut stages = Stages::default();
        stages.run(name, stage);
        return stages.report();
    }
    let resumes = arguments == ["--resume"];
    let arguments = if resumes { &[] } else { arguments };
    let names = APPLICATIONS.map(|application| application.name);
    if let Some(unknown) = arguments.iter().find(|argument| !names.contains(&argument.as_str())) {
        return Err(format!(
            "unknown application {unknown:?}: expected any of {}, or one of backup, chart, corruption, diagnosis, elections, faults, mutants, release and sites, or --resume, or no argument",
            names.join(", ")
        ));
    }
    let mut stages = if arguments.is_empty() { release_checks(resumable_stages(resumes)?) } else { Stages::default() };
    for application in &APPLICATIONS {
        if arguments.is_empty() || arguments.iter().any(|argument| argument == application.name) {
            stages.run(application.name, || test_application(application));
        }
    }
    stages.report()
}

/// A result counts only for the commit that it was found on.
fn resumable_stages(resumes: bool) -> Result<Stages, String> {
    let git = |arguments: [&str; 2]| read(Command::new("git").args(arguments).current_dir(root()));
    if !git(["status", "--porcelain"])?.is_empty() {
        let error = "--resume needs a working tree without changes; commit them, or omit the option";
        return if resumes { Err(error.to_owned()) } else { Ok(Stages::default()) };
    }
    let dir = root().join("target/prove").join(git(["rev-parse", "HEAD"])?.trim());
    if !resumes && dir.exists() {
        std::fs::remove_dir_all(&dir).map_err(|error| format!("cannot remove {}: {error}", dir.display()))?;
    }
    Ok(Stages::resumable(dir))
}

/// Runs the pre-merge checks at release effort, then the mutants, the release binary, the Rust client tests, incidents,
/// per-sector corruption of large logs, libFuzzer, and the benchmarks that the README quotes.
fn release_checks(mut stages: Stages) -> Stages {
    stages.run_group("pre-merge checks", || all(&Effort::RELEASE));
    stages.run("mutants", mutants::prove);
    stages.run_group("release binary", || release_tests::run(None));
    stages.run("build Rust clients", peers::client::build);
    let clients = ["--workspace", "--test", "processes"];
    stages.run("additional clients", || cargo_test(&clients, &["--ignored", "rust_clients::", "an_older_etcdctl"], &[]));
    stages.run("clients through elections", elections);
    stages.run("backup to S3", backup);
    stages.run("Helm chart", || chart::prove(&[]));
    stages.run("IPv6-only hosts", || cargo_test(&clients, &ON_IPV6, &[("QUORATE_TEST_IPV6", "true")]));
    stages.run("incidents", || incidents(None));
    let seed = SystemTime::now().duration_since(UNIX_EPOCH).map_or(1, |since| since.as_secs()).to_string();
    stages.run("randomized incidents", || incidents(Some(&seed)));
    stages.run("diagnosis", diagnosis);
    let storage = ["--workspace", "--test", "storage"];
    stages.run("per-sector corruption", || cargo_test(&storage, &["--ignored", "--nocapture"], &[]));
    stages.run("corruption trials", || corruption::trials(&[]));
    stages.run("faults", || faults::compare(&[]));
    stages.run("libFuzzer", fuzz);
    stages.run("failover benchmarks", || FAILOVERS.iter().try_for_each(|args| bench_failover(args)));
    let on_hosts = |args: &[&str]| bench_failover(&[&ON_HOSTS, args].concat());
    stages.run("host failures", || on_hosts(&[]));
    stages.run("two sites", sites::prove);
    stages.run("no needless elections", || {
        IMPAIRMENTS.iter().try_for_each(|scenarios| on_hosts(&[scenarios, "--duration=600", "--peer-tls=off"]))
    });
    stages
}

fn backup() -> Result<TestResults, String> {
    peers::fetch().and_then(|()| peers::conda::fetch_seaweedfs())?;
    cargo_test(&["--workspace", "--test", "processes"], &["--include-ignored", "deployment::backup::"], &[("CI", "true")])
}

/// Fails leaders under real clients. The timeouts are real, so the tests run one at a time.
fn elections() -> Result<TestResults, String> {
    peers::fetch()?;
    let filter = ["--ignored", "--test-threads=1", "zookeeper::originals::elections::", "deployment::elections::"];
    cargo_test(&["--workspace", "--test", "processes"], &filter, &[("CI", "true")])
}

/// Stages incidents that the status commands and the status page must name. Only two run at once: on an overloaded machine,
/// members report real problems.
fn diagnosis() -> Result<TestResults, String> {
    let filter = ["--ignored", "--test-threads=2", "--show-output", "deployment::diagnosis::"];
    cargo_test(&["--workspace", "--test", "processes"], &filter, &[("CI", "true")])
}

fn test_application(application: &Application) -> Result<TestResults, String> {
    (application.fetch)()?;
    let filter = ["--ignored", "--test-threads=1", application.tests];
    // Without `CI`, the tests would be skipped where network namespaces are unavailable.
    cargo_test(&["--workspace", "--test", "processes"], &filter, &[("CI", "true")])
}

fn bench_failover(args: &[&str]) -> Result<(), String> {
    run(cargo("run").args(["--release", "--package", "quorate", "--quiet", "--", "bench", "failover"]).args(args))
}
