//! Benchmarks Quorate against etcd and ZooKeeper on one machine, and writes tables and charts to `docs/`.
//!
//! Each workload runs against the original and then against Quorate, never concurrently, for several rounds because machine speed
//! varies over time. All results come from `quorate bench`, which can also be run directly. Quorate is built as for a release,
//! unless a binary is given.

mod chart;
mod cores;
mod etcd;
mod page;
mod zookeeper;

use crate::shell::{read, root};
use page::Page;
use serde_json::Value;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// A workload and its arguments to `quorate bench etcd` or `quorate bench zookeeper`.
struct Workload {
    title: &'static str,
    arguments: &'static str,
    metrics: &'static [Metric],
    /// Number of runs against each implementation.
    rounds: usize,
}

const fn workload(title: &'static str, arguments: &'static str, metrics: &'static [Metric], rounds: usize) -> Workload {
    Workload { title, arguments, metrics, rounds }
}

/// A metric to compare, and its location in the benchmark's JSON output.
struct Metric {
    label: &'static str,
    /// A JSON pointer. One ending in `server_memory` refers to a list of servers and yields the maximum, in MB.
    pointer: &'static str,
    better: Better,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Better {
    Higher,
    Lower,
}

/// Page footers for a release build and a source build.
const RELEASE_FOOTER: &str = "Quorate was built with profile-guided optimization (`cargo xtask dist`).\n\
    The profile covers most of these workloads, so others may benefit less. `cargo build --release` does not use a profile.\n";
const SOURCE_BUILD_FOOTER: &str =
    "Quorate was built without the profile-guided optimization of a release (`cargo xtask dist`).\n";

/// Maximum number of rounds per workload.
const ROUNDS: usize = 5;

/// The per-round results of one workload.
struct Comparison {
    workload: &'static Workload,
    rounds: Vec<Round>,
}

/// The results of the original and of Quorate, in the order of the workload's metrics.
struct Round {
    theirs: Vec<f64>,
    ours: Vec<f64>,
}

impl Comparison {
    fn median(&self, metric: impl Fn(&Round) -> f64) -> f64 {
        let mut values: Vec<f64> = self.rounds.iter().map(metric).collect();
        values.sort_by(f64::total_cmp);
        values[values.len() / 2]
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
        let (theirs, ours) = (self.theirs[index], self.ours[index]);
        if better == Better::Higher { ours / theirs } else { theirs / ours }
    }
}

/// Runs the named benchmark, or all of them, and writes `docs/bench-*.md` and the charts.
pub(crate) fn bench(arguments: &[String]) -> Result<(), String> {
    let (selected, binary) = match arguments {
        [selected @ .., flag, file] if flag == "--binary" => {
            (selected, Some(fs::canonicalize(file).map_err(|error| format!("cannot use --binary {file}: {error}"))?))
        }
        selected => (selected, None),
    };
    let pages = match selected {
        [] => vec![&etcd::PAGE, &zookeeper::PAGE],
        [name] if name == "etcd" => vec![&etcd::PAGE],
        [name] if name == "zookeeper" => vec![&zookeeper::PAGE],
        [name] if name == "cores" => Vec::new(),
        _ => {
            let expected = "[etcd | zookeeper | cores] [--binary FILE]";
            return Err(format!("unknown benchmark {:?}; expected {expected}", selected.join(" ")));
        }
    };
    crate::peers::fetch()?;
    let program = binary.map_or_else(crate::dist::binary, Ok)?;
    for page in pages {
        let compared = compare(&program, page)?;
        let docs = root().join("docs");
        write(docs.join(format!("bench-{}.md", page.name)), &(page.text(&compared) + build_footer(&program)?))?;
        write(docs.join(format!("bench-{}.svg", page.name)), &page.chart(&compared))?;
    }
    if selected.iter().all(|name| name == "cores") { cores::measure(&program) } else { Ok(()) }
}

/// Returns the page footer that describes how `program` was built.
fn build_footer(program: &Path) -> Result<&'static str, String> {
    let version = read(Command::new(program).args(["--version", "--verbose"]))?;
    Ok(if version.contains("not a release") { SOURCE_BUILD_FOOTER } else { RELEASE_FOOTER })
}

fn compare(program: &Path, page: &Page) -> Result<Vec<Comparison>, String> {
    let mut compared: Vec<Comparison> =
        page.workloads.iter().map(|workload| Comparison { workload, rounds: Vec::new() }).collect();
    for round in 1..=ROUNDS {
        for Comparison { workload, rounds } in compared.iter_mut().filter(|compared| round <= compared.workload.rounds) {
            eprintln!("xtask: round {round} of {}: {}: {}, then Quorate", workload.rounds, workload.title, page.original);
            rounds.push(Round {
                theirs: measure(program, page, workload, page.peer)?,
                ours: measure(program, page, workload, "quorate")?,
            });
        }
    }
    Ok(compared)
}

fn measure(program: &Path, page: &Page, workload: &Workload, peer: &str) -> Result<Vec<f64>, String> {
    let mut command = Command::new(program);
    command
        .args(["bench", page.name])
        .args(workload.arguments.split(' '))
        .args(["--peer", peer, "--json"])
        .args(page.extra_args)
        .current_dir(root());
    let output = read(&mut command)?;
    let object: Value =
        serde_json::from_str(&output).map_err(|error| format!("the benchmark output is not valid JSON ({error}): {output}"))?;
    let metrics = workload.metrics.iter();
    metrics
        .map(|metric| {
            metric_value(&object, metric.pointer).ok_or_else(|| format!("the benchmark output lacks the metric {}", metric.label))
        })
        .collect()
}

fn metric_value(object: &Value, pointer: &str) -> Option<f64> {
    let value = object.pointer(pointer)?;
    if !pointer.ends_with("server_memory") && !pointer.ends_with("server_memory_watched") {
        return value.as_f64();
    }
    let bytes = value.as_array()?.iter().filter_map(|server| server["bytes"].as_f64());
    bytes.reduce(f64::max).map(|bytes| bytes / 1e6)
}

fn write(path: PathBuf, text: &str) -> Result<(), String> {
    fs::write(&path, text).map_err(|error| format!("cannot write {}: {error}", path.display()))?;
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
        assert_eq!((metric_value(&object, "/latency_ms/p50"), metric_value(&object, "/server_memory")), (Some(1.5), Some(5.0)));
        assert_eq!(metric_value(&object, "/nothing"), None);
    }
}
