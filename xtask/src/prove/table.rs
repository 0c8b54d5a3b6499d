//! The stages. Each fetches what it needs, and has a short form for the gate.

use super::options::{Length, Options};
use crate::dist::BINARY_ENV;
use crate::peers::{self, Fetcher, conda};
use crate::shell::{root, run};
use crate::stages::{Stages, TestResults};
use crate::test::{self, LONG_EFFORT, PROCESSES, SHORT_EFFORT, UNDER_LOAD};
use crate::test_run::cargo_test;
use crate::{
    chart, explore, fuzz, incidents, mutants, node_project, other_builds, sim, standalone,
};
use anyhow::Result;
use std::process::Command;

type Outcome = Result<TestResults>;

pub(super) struct Stage {
    pub(super) name: &'static str,
    /// Whether the stage takes a soak's duration. The others are repeated.
    pub(super) is_timed: bool,
    action: Action,
}

enum Action {
    Single(fn(&Options) -> Outcome),
    /// Several steps that are skipped or repeated together.
    Group(fn(&Options) -> Stages),
}

pub(super) static STAGES: [Stage; 31] = [
    group("checks", |options| test::checks(options.length == Length::Full)),
    stage("release", |options| {
        processes(options, &["--skip", UNDER_LOAD], options.select(SHORT_EFFORT, LONG_EFFORT))
    }),
    stage("chaos", |options| {
        processes(
            options,
            &["--include-ignored", "--test-threads=1", UNDER_LOAD],
            options.select(SHORT_EFFORT, LONG_EFFORT),
        )
    }),
    timed("search", |options| {
        sim::search(&sim::build_optimized()?, options.seed, options.duration(240, 3_600))
            .map(Into::into)
    }),
    timed("explore", |options| {
        explore::random_search(options.seed, options.duration(180, 3_600)).map(Into::into)
    }),
    group("seeds", seeds),
    stage("mutants", |options| mutants::prove(options.select(Some(options.seed), None))),
    timed("fuzz", fuzzers),
    stage("sectors", sectors),
    stage("corruption", corruption),
    timed("disks", |options| {
        test::install_tools(test::DISK_TOOLS)?;
        rounds(options, "_on_real_file_systems::", 0, 900)
    }),
    timed("combined", |options| {
        test::install_tools(test::DISK_TOOLS)?;
        conda::fetch_seaweedfs()?;
        rounds(options, "random_pairs_of_faults::", 180, 3_600)
    }),
    timed("faults", |options| rounds(options, "no_worse_than_on_the_original::", 180, 3_600)),
    timed("node", node),
    stage("elections", elections),
    stage("failover", failovers),
    timed("stability", no_needless_elections),
    stage("sites", sites),
    stage("incidents", |options| incidents::incidents(None, Some(&options.binary()?))),
    stage("random-incidents", |options| {
        incidents::incidents(Some(&options.seed.to_string()), Some(&options.binary()?))
    }),
    // On an overloaded machine, members report real problems.
    stage("diagnosis", |options| {
        test::install_tools(test::FAULT_TOOLS)?;
        let filter = [
            "--include-ignored",
            "--test-threads=2",
            "scenarios::diagnosis::",
            "deployment::alerts_on_members::",
        ];
        processes(options, &filter, &[("QUORATE_TEST_IDLE_MACHINE", "true")])
    }),
    stage("backup", |options| {
        test::install_tools(test::FAULT_TOOLS)?;
        test::install_tools(test::DISK_TOOLS)?;
        conda::fetch_seaweedfs()?;
        let previous =
            other_builds::build_commit(other_builds::LATEST_RELEASE)?.display().to_string();
        let filter = [
            "--include-ignored",
            "--test-threads=4",
            "scenarios::backup::",
            "deployment::upgrade::backup::",
        ];
        processes(options, &filter, &[("QUORATE_OTHER_BINARY", &previous)])
    }),
    stage("ipv6", |options| processes(options, &ON_IPV6, &[("QUORATE_TEST_IPV6", "true")])),
    group("upgrades", |options| {
        other_builds::upgrades(options.select(1, usize::MAX), || options.binary())
    }),
    stage("architectures", |options| {
        other_builds::architectures(&options.binary()?, options.other_binary.clone())
    }),
    stage("clients", |options| {
        ignored(options, peers::client::build, &["rust_clients::", "an_older_etcdctl"])
    }),
    stage("suites", |options| {
        ignored(
            options,
            peers::suites::fetch,
            &["--nocapture", "--test-threads=2", "originals::suites::"],
        )
    }),
    stage("chart", helm_chart),
    stage("kubernetes", kubernetes),
    stage("clickhouse", |options| {
        ignored(options, peers::clickhouse::fetch, &["applications::clickhouse_"])
    }),
    stage("flink", |options| ignored(options, peers::flink::fetch, &["applications::flink_"])),
];

/// The tests with a network namespace per member that do not depend on an installer's IPv4
/// addresses.
const ON_IPV6: [&str; 4] =
    ["etcd::hosts::", "scenarios::dead_host::", "zookeeper::reconfig::", "scenarios::full_disks::"];

/// Failover benchmarks on loopback: the originals, and Quorate with a killed and with a hung
/// leader.
const FAILOVERS: [&str; 6] = [
    "--peer=etcd",
    "--peer=quorate",
    "--peer=quorate --hang",
    "--peer=zookeeper --kills=10",
    "--peer=quorate-zookeeper",
    "--peer=quorate-zookeeper --hang --kills=4",
];

/// Selects both products, with a network namespace per member.
const ON_HOSTS: &str = "--hosts --peer=quorate,quorate-zookeeper";

const GATE_CHART_SCENARIOS: [&str; 6] = [
    "etcd/upgrade",
    "zookeeper-secure/upgrade",
    "etcd-secure/lose-one",
    "zookeeper/lose-one",
    "etcd-bitnami/adopt-old",
    "zookeeper-bitnami/adopt-one",
];

const fn stage(name: &'static str, action: fn(&Options) -> Outcome) -> Stage {
    Stage { name, is_timed: false, action: Action::Single(action) }
}

const fn timed(name: &'static str, action: fn(&Options) -> Outcome) -> Stage {
    Stage { name, is_timed: true, action: Action::Single(action) }
}

const fn group(name: &'static str, action: fn(&Options) -> Stages) -> Stage {
    Stage { name, is_timed: false, action: Action::Group(action) }
}

impl Stage {
    pub(super) fn run(&self, options: &Options) -> Stages {
        let mut stages = Stages::default();
        match self.action {
            Action::Single(action) => stages.run(self.name, || action(options)),
            Action::Group(action) => stages.append(action(options)),
        }
        stages
    }
}

/// Runs process tests on the binary under test. Servers that need test hooks still run the test
/// build.
fn processes(options: &Options, filter: &[&str], variables: &[(&str, &str)]) -> Outcome {
    peers::fetch()?;
    let binary = options.binary()?.display().to_string();
    let seed = options.seed.to_string();
    let seeds = ["QUORATE_FAULTS_SEED", "QUORATE_TRIAL_SEED", "QUORATE_CHAOS_SEED"]
        .map(|name| (name, seed.as_str()));
    cargo_test(&PROCESSES, filter, &[variables, &seeds, &[(BINARY_ENV, &binary)]].concat())
}

fn ignored(options: &Options, fetch: Fetcher, filter: &[&str]) -> Outcome {
    peers::fetch().and_then(|()| fetch())?;
    processes(options, &[&["--include-ignored"], filter].concat(), &[])
}

/// Runs scenarios that repeat faults for a time, on the selected products at once.
fn rounds(options: &Options, tests: &str, gate_seconds: u64, full_seconds: u64) -> Outcome {
    test::install_tools(test::FAULT_TOOLS)?;
    let products = options.value("--products", "etcd,zookeeper").split(',');
    let tests: Vec<String> = products.map(|product| format!("{tests}{product}")).collect();
    let mut filter = vec!["--ignored", "--nocapture", "--test-threads=2"];
    filter.extend(tests.iter().map(String::as_str));

    let seconds = options.duration(gate_seconds, full_seconds).as_secs().to_string();
    let variables = [
        ("QUORATE_FAULTS_SECONDS", options.value("--seconds", &seconds)),
        ("QUORATE_FAULTS_ONLY", options.value("--only", "")),
    ];
    processes(options, &filter, &variables)
}

/// Runs the service of `raft-node`'s manual under faults, and lints its benchmark.
fn node(options: &Options) -> Outcome {
    test::install_tools(test::FAULT_TOOLS)?;
    test::install_tools(test::DISK_TOOLS)?;
    standalone::build(&["node-bench"])?;
    node_project::build_from_git()?;
    let binary = node_project::build_from_packages()?.display().to_string();

    let seconds = options.duration(60, 900).as_secs().to_string();
    let variables =
        [("QUORATE_NODE_BINARY", binary.as_str()), ("QUORATE_NODE_SECONDS", seconds.as_str())];
    processes(options, &["--include-ignored", "--nocapture", "scenarios::node::"], &variables)
}

/// The simulator's slow tests, and new seeds for the simulations of identities, pods and backups.
fn seeds(options: &Options) -> Stages {
    let first = options.seed.to_string();
    let count = options.select("300", "5000");
    let variables = [
        ("QUORATE_IDENTITY_FIRST_SEED", first.as_str()),
        ("QUORATE_IDENTITY_SEEDS", count),
        ("QUORATE_POD_FIRST_SEED", first.as_str()),
        ("QUORATE_POD_SEEDS", count),
        ("QUORATE_BACKUP_FIRST_SEED", first.as_str()),
        ("QUORATE_BACKUP_SEEDS", count),
    ];

    let mut stages = Stages::default();
    stages.run("slow simulations", || {
        cargo_test(&["--workspace", "--test", "sim"], &["--ignored"], &[])
    });
    stages.run("identities and pods", || {
        cargo_test(
            &["--workspace", "--test", "identity", "--test", "reconciler"],
            &["simulation::"],
            &variables,
        )
    });
    stages.run("backups", || {
        cargo_test(&["--workspace", "--test", "archivist"], &["simulation::"], &variables)
    });
    stages
}

fn corruption(options: &Options) -> Outcome {
    let variables = [
        ("QUORATE_TRIALS", options.value("--trials", options.select("16", "200"))),
        ("QUORATE_TRIAL_JOBS", options.value("--jobs", "4")),
        ("QUORATE_TRIAL_SERVERS", options.value("--servers", "etcd,zookeeper")),
        ("QUORATE_TRIAL_FILES", options.value("--files", "all")),
    ];
    processes(options, &["--ignored", "--nocapture", "corruption::many_trials"], &variables)
}

fn sectors(options: &Options) -> Outcome {
    let filter = ["--ignored", "--nocapture", options.select("corruption::", "")];
    let seed = options.seed.to_string();
    let sample = options.select(Some(("QUORATE_SECTORS_SEED", seed.as_str())), None);
    cargo_test(&["--workspace", "--test", "storage"], &filter, sample.as_slice())
}

fn fuzzers(options: &Options) -> Outcome {
    if options.length == Length::Full {
        fuzz::command()?;
        return cargo_test(
            &["--workspace", "--test", "noise"],
            &[],
            &[("QUORATE_NOISE_SECONDS", "60")],
        );
    }
    // The targets run on all cores.
    let cores = std::thread::available_parallelism().map_or(1, |cores| cores.get() as u32);
    fuzz::fuzz_for(options.duration(135, 0) * cores).map(Into::into)
}

/// The timeouts are real, so the tests run one at a time.
fn elections(options: &Options) -> Outcome {
    let filter = [
        "--ignored",
        "--test-threads=1",
        "zookeeper::originals::elections::",
        "scenarios::elections::",
    ];
    processes(options, &filter, &[("QUORATE_LEADER_FAILURES", options.select("8", "100"))])
}

/// At full length, the tests run one at a time, so that the latencies that they print are
/// comparable.
fn sites(options: &Options) -> Outcome {
    let [threads, tests] = options.select(
        ["--test-threads=2", "sites::three_members_"],
        ["--test-threads=1", "scenarios::sites::"],
    );
    processes(options, &["--ignored", "--nocapture", threads, tests], &[])
}

fn helm_chart(options: &Options) -> Outcome {
    let mut arguments: Vec<&str> = options.chart.iter().map(String::as_str).collect();
    if !arguments.iter().any(|argument| argument.starts_with(char::is_alphabetic))
        && options.length == Length::Gate
    {
        arguments.extend(GATE_CHART_SCENARIOS);
    }
    chart::prove(&arguments, || options.binary()).map(Into::into)
}

fn kubernetes(options: &Options) -> Outcome {
    let tests = options.select("kubernetes_runs_on_stacked_etcd", "originals::kubernetes::");
    ignored(options, conda::fetch_kubernetes, &["--test-threads=1", tests])
}

fn failovers(options: &Options) -> Outcome {
    if options.length == Length::Gate {
        return bench_failover(options, &format!("{ON_HOSTS} --duration=10 --peer-tls=on"));
    }
    peers::fetch()?;
    FAILOVERS.iter().try_for_each(|arguments| bench_failover(options, arguments).map(drop))?;
    bench_failover(options, ON_HOSTS)
}

/// CPU saturation runs alone, because it affects the whole machine.
fn no_needless_elections(options: &Options) -> Outcome {
    let arguments = format!(
        "{ON_HOSTS} --peer-tls=off --duration={}",
        options.duration(60, 1_200).as_secs().div_ceil(2)
    );
    bench_failover(options, &format!("{arguments} --scenario=loss,delay,snapshot"))?;
    bench_failover(options, &format!("{arguments} --scenario=cpu"))
}

fn bench_failover(options: &Options, arguments: &str) -> Outcome {
    run(Command::new(options.binary()?)
        .args(["bench", "failover"])
        .args(arguments.split(' '))
        .current_dir(root()))
    .map(Into::into)
}
