//! Benchmarks Quorate against etcd and ZooKeeper on one machine, and writes tables and charts to
//! `xtask/results/`.
//!
//! Each workload runs against the original and then against Quorate, never concurrently. This
//! repeats for three rounds, because machine speed varies over time. All results come from
//! `quorate bench`, which can also be run directly. Quorate is built as for a release, unless a
//! binary is given.

mod backup;
mod chart;
mod cores;
mod disk;
mod etcd;
mod floor;
mod machine;
mod page;
mod saved;
mod server;
mod space;
mod zookeeper;

use crate::shell::{format_command, read, root};
use anyhow::{Context, Result, anyhow, bail};
use floor::Floor;
use page::Page;
use saved::SavedRuns;
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// A workload and its arguments to `quorate bench etcd` or `quorate bench zookeeper`.
struct Workload {
    title: &'static str,
    arguments: &'static str,
    metrics: &'static [Metric],
}

const fn workload(
    title: &'static str,
    arguments: &'static str,
    metrics: &'static [Metric],
) -> Workload {
    Workload { title, arguments, metrics }
}

/// A metric to compare, and its location in the benchmark's JSON output.
struct Metric {
    label: &'static str,
    /// A JSON pointer. One ending in `server_memory` refers to a list of servers and yields the
    /// maximum, in MB.
    pointer: &'static str,
    better: Better,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Better {
    Higher,
    Lower,
}

/// The original that Quorate is compared with.
struct Baseline {
    /// Display name, with the version.
    name: String,
    /// The arguments that select the original in `quorate bench`.
    args: Vec<String>,
}

impl Baseline {
    fn args(&self) -> Vec<&str> {
        self.args.iter().map(String::as_str).collect()
    }
}

/// Page footers for a release build and a source build.
const RELEASE_FOOTER: &str = "Quorate was built with profile-guided optimization (`cargo xtask dist`).\nThe profile covers \
     most of these workloads, so others may benefit less. `cargo build --release` does not use a \
     profile.\n";
const SOURCE_BUILD_FOOTER: &str = "Quorate was built without the profile-guided optimization of a release (`cargo xtask \
     dist`).\n";

/// Number of rounds of every workload.
const ROUNDS: usize = 3;
/// Timeout for one run of `quorate bench`.
const RUN_TIMEOUT: Duration = Duration::from_secs(300);
/// Selects Quorate, with the thread count that it has on a four-core host.
const QUORATE_ARGS: [&str; 4] = ["--peer", "quorate", "--threads", "4"];
/// Selects Quorate, with the thread count that it has on this host.
const DEFAULT_THREADS_ARGS: [&str; 2] = ["--peer", "quorate"];

/// The per-round results of one workload.
struct Comparison {
    workload: &'static Workload,
    rounds: Vec<Round>,
    /// The same rounds, with Quorate's default thread count.
    default_threads: Vec<Round>,
}

/// The results of the original and of Quorate, in the order of the workload's metrics.
struct Round {
    theirs: Vec<f64>,
    ours: Vec<f64>,
}

impl Comparison {
    /// Whether all rounds succeeded. Only then are the results published.
    fn is_complete(&self) -> bool {
        self.rounds.len() == ROUNDS
    }

    fn median(&self, metric: impl Fn(&Round) -> f64) -> f64 {
        median(&self.rounds, metric)
    }

    fn theirs(&self, index: usize) -> f64 {
        self.median(|round| round.theirs[index])
    }

    fn ours(&self, index: usize) -> f64 {
        self.median(|round| round.ours[index])
    }
}

impl Round {
    /// Returns a ratio that is above 1 if Quorate is better.
    fn ratio(&self, index: usize, better: Better) -> f64 {
        let theirs = self.theirs[index];
        let ours = self.ours[index];
        if better == Better::Higher { ours / theirs } else { theirs / ours }
    }
}

/// Runs the named benchmark, or all of them, and writes the pages in `xtask/results` and the charts.
pub(crate) fn bench(arguments: &[String]) -> Result<()> {
    if arguments.first().is_some_and(|name| name == "backup") {
        return backup::measure(&arguments[1..]);
    }
    if arguments.first().is_some_and(|name| name == "node") {
        return crate::standalone::run_release("node-bench", &arguments[1..]);
    }

    let (selected, binary) = match arguments {
        [selected @ .., flag, file] if flag == "--binary" => (
            selected,
            Some(fs::canonicalize(file).with_context(|| format!("cannot use --binary {file}"))?),
        ),
        selected => (selected, None),
    };
    let pages = match selected {
        [] => vec![&etcd::PAGE, &zookeeper::PAGE],
        [name] if name == "etcd" => vec![&etcd::PAGE],
        [name] if name == "zookeeper" => vec![&zookeeper::PAGE],
        [name] if ["cores", "disk", "space"].contains(&name.as_str()) => Vec::new(),
        _ => {
            let expected = "[etcd | zookeeper | cores | disk | space | backup] [--binary FILE], or node \
                 [ROUNDS]";
            bail!("unknown benchmark {:?}; expected {expected}", selected.join(" "));
        }
    };

    // A missing original must not be reported only after the release build.
    crate::peers::fetch()?;
    let baselines = pages.iter().map(|page| (page.baseline)()).collect::<Result<Vec<_>, _>>()?;
    let program = || binary.map_or_else(crate::dist::binary, Ok);
    if selected == ["space"] {
        return space::measure(&etcd::baseline()?, &program()?);
    }

    let program = program()?;
    if selected == ["disk"] {
        return write(
            root().join("xtask/results/disk.md"),
            &(disk::measure(&program)? + build_footer(&program)?),
        );
    }

    let binary =
        fs::read(&program).with_context(|| format!("cannot read {}", program.display()))?;
    let open = |page| SavedRuns::open(&root().join("target/bench-runs"), page, &binary);
    let mut all_saved = Vec::new();
    let mut errors = Vec::new();
    for (page, baseline) in pages.into_iter().zip(&baselines) {
        let saved = open(page.name)?;
        let (compared, floor) = compare(&program, page, baseline, &saved, &mut errors)?;
        let text = page.text(&baseline.name, &compared, &floor) + build_footer(&program)?;
        let results = root().join("xtask/results");
        write(results.join(format!("{}.md", page.name)), &text)?;
        write(results.join(format!("{}.svg", page.name)), &page.chart(&baseline.name, &compared))?;
        all_saved.push(saved);
    }
    if selected == ["cores"] {
        let saved = open("cores")?;
        errors.extend(cores::measure(&program, &saved).err().map(|error| format!("{error:#}")));
        all_saved.push(saved);
    }
    if !errors.is_empty() {
        bail!(
            "the pages are incomplete; repeat the command to measure the missing runs:\n{}",
            errors.join("\n")
        );
    }
    all_saved.into_iter().try_for_each(SavedRuns::clear)
}

/// Returns the page footer that describes how `program` was built.
fn build_footer(program: &Path) -> Result<&'static str> {
    let version = read(Command::new(program).args(["--version", "--verbose"]))?;
    Ok(if version.contains("not a release") { SOURCE_BUILD_FOOTER } else { RELEASE_FOOTER })
}

/// Runs a page's workloads. A round that fails is left out, and adds to `errors`.
fn compare(
    program: &Path,
    page: &Page,
    baseline: &Baseline,
    saved: &SavedRuns,
    errors: &mut Vec<String>,
) -> Result<(Vec<Comparison>, Floor)> {
    let mut compared: Vec<Comparison> = page
        .workloads
        .iter()
        .map(|workload| Comparison { workload, rounds: Vec::new(), default_threads: Vec::new() })
        .collect();
    let mut floors = Vec::new();
    for round in 1..=ROUNDS {
        floors.push(saved.get_or_measure(("floor", round), || {
            let medians: std::io::Result<_> =
                [floor::fsync_ms(), floor::round_trip_ms()].into_iter().collect();
            medians.context("cannot measure the latency floor")
        })?);
        for Comparison { workload, rounds, default_threads } in &mut compared {
            eprintln!(
                "xtask: round {round} of {ROUNDS}: {}: {}, then Quorate",
                workload.title, baseline.name
            );
            let pointers: Vec<&str> =
                workload.metrics.iter().map(|metric| metric.pointer).collect();
            let run = |server_args: &[&str]| {
                let key = (&baseline.name, workload.arguments, server_args, &pointers, round);
                saved.get_or_measure(key, || {
                    measure(program, page, workload.arguments, workload.metrics, server_args)
                })
            };
            match run(&baseline.args())
                .and_then(|theirs| Ok((theirs, run(&QUORATE_ARGS)?, run(&DEFAULT_THREADS_ARGS)?)))
            {
                Ok((theirs, with_four, with_default)) => {
                    rounds.push(Round { theirs: theirs.clone(), ours: with_four });
                    default_threads.push(Round { theirs, ours: with_default });
                }
                Err(error) => errors.push(format!("{error:#}")),
            }
        }
    }
    Ok((
        compared,
        Floor {
            fsync: median(&floors, |floor| floor[0]),
            round_trip: median(&floors, |floor| floor[1]),
        },
    ))
}

fn measure(
    program: &Path,
    page: &Page,
    arguments: &str,
    metrics: &[Metric],
    server_args: &[&str],
) -> Result<Vec<f64>> {
    let mut command = Command::new(program);
    command
        .args(["bench", page.name])
        .args(arguments.split(' '))
        .args(server_args)
        .arg("--json")
        .args(page.extra_args);
    let output = read_with_timeout(command.current_dir(root()));
    let output = output.with_context(|| format!("`{}` failed", format_command(&command)))?;
    let object: Value = serde_json::from_str(&output)
        .map_err(|error| anyhow!("the benchmark output is not valid JSON ({error}): {output}"))?;
    if let failed @ 1.. = count_failures(&object) {
        eprintln!(
            "xtask: warning: the results of `{}` exclude {failed} failed requests or events",
            format_command(&command)
        );
    }
    metrics
        .iter()
        .map(|metric| {
            metric_value(&object, metric.pointer)
                .with_context(|| format!("the benchmark output lacks the metric {}", metric.label))
        })
        .collect()
}

/// Returns the output of a benchmark, which is small enough to wait in its pipe. Its servers exit
/// when it is killed.
fn read_with_timeout(command: &mut Command) -> std::io::Result<String> {
    let mut child =
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    let started = Instant::now();
    while child.try_wait()?.is_none() {
        if started.elapsed() > RUN_TIMEOUT {
            child.kill().and_then(|()| child.wait())?;
            return Err(std::io::Error::other(format!(
                "timed out after {} s",
                RUN_TIMEOUT.as_secs()
            )));
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    let output = child.wait_with_output()?;
    if !output.status.success() {
        return Err(std::io::Error::other(format!(
            "{}: {}",
            output.status,
            String::from_utf8_lossy(&output.stderr).trim()
        )));
    }
    String::from_utf8(output.stdout).map_err(std::io::Error::other)
}

fn count_failures(report: &Value) -> u64 {
    let count = |(name, value): (&String, &Value)| match name.as_str() {
        "failed" | "missing" => value.as_u64().unwrap_or(0),
        _ => count_failures(value),
    };
    report.as_object().into_iter().flatten().map(count).sum()
}

fn median<T>(rounds: &[T], metric: impl Fn(&T) -> f64) -> f64 {
    let mut values: Vec<f64> = rounds.iter().map(metric).collect();
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

fn metric_value(object: &Value, pointer: &str) -> Option<f64> {
    let value = object.pointer(pointer)?;
    if !pointer.ends_with("server_memory") && !pointer.ends_with("server_memory_watched") {
        return value.as_f64();
    }
    let bytes = value.as_array()?.iter().filter_map(|server| server["bytes"].as_f64());
    bytes.reduce(f64::max).map(|bytes| bytes / 1e6)
}

fn write(path: PathBuf, text: &str) -> Result<()> {
    fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
    println!("xtask: wrote {}", path.display());
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn memory_metric_is_the_max_over_servers() {
        let object = json!({"latency_ms": {"p50": 1.5}, "server_memory": [{"bytes": 2_000_000}, {"bytes": 5_000_000}]});
        assert_eq!(
            (metric_value(&object, "/latency_ms/p50"), metric_value(&object, "/server_memory")),
            (Some(1.5), Some(5.0))
        );
        assert_eq!(metric_value(&object, "/nothing"), None);
    }
}
