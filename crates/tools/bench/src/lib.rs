//! `quorate bench`: runs identical benchmarks against real Quorate, etcd and ZooKeeper clusters.

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

pub mod args;
mod cloud_disk;
mod cluster;
mod creates;
mod delay;
mod etcd;
mod failover;
mod failover_report;
mod hosts;
mod latency;
mod layout;
mod load;
mod load_result;
mod puts;
mod target;
mod usage;
mod writes;
mod zookeeper;

pub use hosts::relay;

use anyhow::Result;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use std::io::IsTerminal;
use std::process::ExitCode;

/// Makes leaders fail and reports how long writes are unavailable.
pub fn failover(options: &args::FailoverArgs) -> ExitCode {
    if options.hosts.hosts {
        return report(hosts::measure(options));
    }
    report(async {
        let results = failover::measure(options).await?;
        Ok(if options.output.is_json() { results.json() } else { results.text() })
    })
}

/// Runs a ZooKeeper workload and reports the results.
pub fn zookeeper(options: &args::ZooKeeperBenchArgs) -> ExitCode {
    report(zookeeper::measure(options))
}

/// Runs an etcd workload and reports the results.
pub fn etcd(workload: &args::etcd::WorkloadCommand) -> ExitCode {
    report(etcd::measure(workload))
}

/// Reports the latency of each operation with a delay between the members.
pub fn latency(options: &args::latency::LatencyArgs) -> ExitCode {
    report(latency::measure(options))
}

/// Reports the p99 of a quiet client, alone and beside a misbehaving one.
pub fn fairness(options: &args::latency::FairnessArgs) -> ExitCode {
    report(latency::fairness::measure(options))
}

/// Runs a benchmark and prints its report or error.
fn report(measurement: impl Future<Output = Result<String>>) -> ExitCode {
    // Use one thread, because member processes are killed when the thread that spawned them exits.
    let runtime = match tokio::runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            eprintln!("quorate bench: cannot start the async runtime: {error}");
            return ExitCode::FAILURE;
        }
    };
    match runtime.block_on(measurement) {
        Ok(output) => {
            print!("{output}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("quorate bench: {error:#}");
            ExitCode::FAILURE
        }
    }
}

/// Returns a callback that advances `bar`.
fn progress_callback(bar: &ProgressBar) -> load::ProgressCallback {
    let bar = bar.clone();
    std::rc::Rc::new(move |steps| bar.inc(steps))
}

/// A progress bar with `total` steps. It is hidden unless stderr is a terminal.
fn progress(total: u64) -> ProgressBar {
    if !std::io::stderr().is_terminal() {
        return ProgressBar::with_draw_target(Some(total), ProgressDrawTarget::hidden());
    }
    let style = ProgressStyle::with_template("{bar:40} {pos}/{len}, {per_sec}, ETA {eta}")
        .expect("template is valid");
    ProgressBar::new(total).with_style(style)
}
