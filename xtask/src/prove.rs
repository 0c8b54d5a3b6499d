//! Release qualification.

use crate::fuzz::fuzz;
use crate::incidents::incidents;
use crate::search::Effort;
use crate::shell::{read, root, run};
use crate::stages::{Stages, TestResults};
use crate::test::{all, cargo_test};
use crate::{chart, corruption, dist, faults, mutants, other_builds, peers, release_tests, sites};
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

const PROCESSES: [&str; 3] = ["--workspace", "--test", "processes"];

enum Stage {
    Single(fn() -> Result<TestResults, String>),
    /// Takes the remaining arguments as its options.
    WithOptions(fn(&[String]) -> Result<TestResults, String>),
    /// Several stages that are skipped or repeated together.
    Group(fn(&[String]) -> Stages),
}

/// The stages in their order, by the argument that selects them.
const STAGES: [(&str, Stage); 23] = [
    ("checks", Stage::Group(pre_merge_checks)),
    ("mutants", Stage::Single(mutants::prove)),
    ("release", Stage::Group(release_tests::run)),
    ("upgrades", Stage::Group(other_builds::upgrades)),
    ("architectures", Stage::WithOptions(other_builds::architectures)),
    ("clients", Stage::Single(additional_clients)),
    ("elections", Stage::Single(elections)),
    ("backup", Stage::Single(backup)),
    ("chart", Stage::WithOptions(|options| chart::prove(options).map(Into::into))),
    ("ipv6", Stage::Single(|| cargo_test(&PROCESSES, &ON_IPV6, &[("QUORATE_TEST_IPV6", "true")]))),
    ("incidents", Stage::Single(|| incidents(None))),
    ("random-incidents", Stage::Single(random_incidents)),
    ("diagnosis", Stage::Single(diagnosis)),
    ("sectors", Stage::Single(|| cargo_test(&["--workspace", "--test", "storage"], &["--ignored", "--nocapture"], &[]))),
    ("corruption", Stage::WithOptions(corruption::trials)),
    ("faults", Stage::WithOptions(faults::compare)),
    ("fuzz", Stage::Single(|| fuzz().map(Into::into))),
    ("failover", Stage::Single(failovers)),
    ("sites", Stage::Single(sites::prove)),
    ("stability", Stage::Single(no_needless_elections)),
    ("kubernetes", Stage::Single(|| application(peers::conda::fetch_kubernetes, "originals::kubernetes::"))),
    ("clickhouse", Stage::Single(|| application(peers::clickhouse::fetch, "originals::applications::clickhouse_"))),
    ("flink", Stage::Single(|| application(peers::flink::fetch, "originals::applications::flink_"))),
];

/// A stage with its name and options.
type Selection<'a> = (&'static str, &'static Stage, &'a [String]);

/// Runs all stages, or those that `arguments` names.
pub(crate) fn prove(arguments: &[String]) -> Result<(), String> {
    let (mut stages, selected) = if arguments.is_empty() || arguments == ["--resume"] {
        (resumable_stages(!arguments.is_empty())?, STAGES.iter().map(|(name, stage)| (*name, stage, &[][..])).collect())
    } else {
        (Stages::default(), select(arguments)?)
    };
    for (name, stage, options) in selected {
        match stage {
            Stage::Single(stage) => stages.run(name, stage),
            Stage::WithOptions(stage) => stages.run(name, || stage(options)),
            Stage::Group(group) => stages.run_group(name, || group(options)),
        }
    }
    stages.report()
}

fn select(mut arguments: &[String]) -> Result<Vec<Selection<'_>>, String> {
    let find = |argument: &String| STAGES.iter().find(|(name, _)| name == argument);
    let mut selected = Vec::new();
    while let [argument, rest @ ..] = arguments {
        let (name, stage) = find(argument).ok_or_else(|| {
            let names: Vec<&str> = STAGES.iter().map(|(name, _)| *name).collect();
            format!("unknown stage {argument:?}: expected any of {}, or --resume alone, or no argument", names.join(", "))
        })?;
        // The chart's scenarios may have the names of stages.
        let takes_rest = !matches!(stage, Stage::Single(_)) && (*name == "chart" || rest.first().and_then(find).is_none());
        let (options, others) = rest.split_at(if takes_rest { rest.len() } else { 0 });
        selected.push((*name, stage, options));
        arguments = others;
    }
    Ok(selected)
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

fn pre_merge_checks(options: &[String]) -> Stages {
    if options.is_empty() { all(&Effort::RELEASE) } else { Stages::failed("checks", format!("unexpected options {options:?}")) }
}

fn additional_clients() -> Result<TestResults, String> {
    peers::fetch().and_then(|()| peers::client::build())?;
    cargo_test(&PROCESSES, &["--ignored", "rust_clients::", "an_older_etcdctl"], &[])
}

fn random_incidents() -> Result<TestResults, String> {
    incidents(Some(&SystemTime::now().duration_since(UNIX_EPOCH).map_or(1, |since| since.as_secs()).to_string()))
}

fn backup() -> Result<TestResults, String> {
    peers::fetch().and_then(|()| peers::conda::fetch_seaweedfs())?;
    cargo_test(&PROCESSES, &["--include-ignored", "deployment::backup::"], &[("CI", "true")])
}

/// Fails leaders under real clients. The timeouts are real, so the tests run one at a time.
fn elections() -> Result<TestResults, String> {
    peers::fetch()?;
    let filter = ["--ignored", "--test-threads=1", "zookeeper::originals::elections::", "deployment::elections::"];
    cargo_test(&PROCESSES, &filter, &[("CI", "true")])
}

/// Stages incidents that the status commands and the status page must name. Only two run at once: on an overloaded machine,
/// members report real problems.
fn diagnosis() -> Result<TestResults, String> {
    let filter = ["--ignored", "--test-threads=2", "--show-output", "deployment::diagnosis::"];
    cargo_test(&PROCESSES, &filter, &[("CI", "true")])
}

/// Runs a third-party application on Quorate.
fn application(fetch: peers::Fetcher, tests: &str) -> Result<TestResults, String> {
    fetch()?;
    let filter = ["--ignored", "--test-threads=1", tests];
    // Without `CI`, the tests would be skipped where network namespaces are unavailable.
    cargo_test(&PROCESSES, &filter, &[("CI", "true")])
}

fn failovers() -> Result<TestResults, String> {
    FAILOVERS.iter().try_for_each(|args| bench_failover(args))?;
    bench_failover(&ON_HOSTS).map(Into::into)
}

fn no_needless_elections() -> Result<TestResults, String> {
    let impair = |scenarios| bench_failover(&[&ON_HOSTS[..], &[scenarios, "--duration=600", "--peer-tls=off"]].concat());
    IMPAIRMENTS.into_iter().try_for_each(impair).map(Into::into)
}

fn bench_failover(args: &[&str]) -> Result<(), String> {
    run(Command::new(dist::binary()?).args(["bench", "failover"]).args(args).current_dir(root()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_belong_to_the_last_stage() {
        let parse = |line: &str| {
            let arguments: Vec<String> = line.split(' ').map(str::to_owned).collect();
            let show = |(name, _, options): &Selection<'_>| format!("{name}({})", options.join(" "));
            select(&arguments).map(|selected| selected.iter().map(show).collect::<Vec<_>>().join(" "))
        };
        assert_eq!(parse("flink release faults --seed 2").unwrap(), "flink() release() faults(--seed 2)");
        assert_eq!(parse("chart backup").unwrap(), "chart(backup)");
        assert!(parse("flink --seed 2").unwrap_err().starts_with("unknown stage \"--seed\""));
    }
}
