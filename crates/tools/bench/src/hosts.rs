//! `quorate bench failover --hosts`: host and network failures, with the kernel's TCP between the
//! members.
//!
//! A *run* is one scenario on one new cluster. A worker process executes it in private network and
//! mount namespaces, which disappear with the process. Workers run in batches. All clusters of a
//! batch start before any measurement does, because starting servers would slow down the others.
//!
//! ```text
//!   this process ── spawn ──▶ worker: builds the network and starts the cluster
//!                ◀─ a line ──
//!                ── EOF ────▶ worker: executes the scenario
//!                ◀─ JSON ────
//! ```

mod history;
mod isolation;
mod network;
mod proxy;
pub mod relay;
mod report;
mod run;
mod scenarios;
mod snapshots;

use crate::args::FailoverArgs;
use crate::layout::create_work_dir;
use crate::target;
use anyhow::{Context, Result, anyhow};
use report::Report;
use run::{Measurements, Run, RunResult};
use scenarios::Testbed;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tokio::io::AsyncReadExt;
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};

pub(super) async fn measure(options: &FailoverArgs) -> Result<String> {
    let runs = Run::plan(options)?;
    if let Some(dir) = &options.hosts.worker {
        let run = runs
            .iter()
            .find(|run| dir.ends_with(run.name()))
            .context("--worker is for internal use")?;
        let result: RunResult =
            work(options, *run, dir).await.map_err(|error| format!("{error:#}"));
        return Ok(serde_json::to_string(&result)?);
    }
    isolation::check_support()?;
    runs.iter().try_for_each(|run| target::program(run.server, options).map(drop))?;
    let listen = |kind| signal(kind).context("cannot handle signals");
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut terminate = listen(SignalKind::terminate())?;
    let dir = create_work_dir(options.dir.as_deref())?;
    let report = tokio::select! {
        report = run_batches(options, &runs, &dir) => report,
        _ = interrupt.recv() => Err(anyhow!("interrupted")),
        _ = terminate.recv() => Err(anyhow!("terminated")),
    };
    let failures = report.as_ref().map(Report::failures).unwrap_or_default();
    if options.hosts.keep || !failures.is_empty() {
        eprintln!("the members' logs and data are in {}", dir.display());
    } else {
        remove_dir(&dir).await;
    }
    let output = if options.output.is_json() { report?.json() } else { report?.markdown() };
    if failures.is_empty() {
        return Ok(output);
    }
    print!("{output}");
    Err(anyhow!("{} of {} runs failed:\n  {}", failures.len(), runs.len(), failures.join("\n  ")))
}

async fn run_batches(options: &FailoverArgs, runs: &[Run], dir: &Path) -> Result<Report> {
    let mut results = Vec::new();
    // An implementation does not compete with another one for the CPUs.
    let implementations = runs.chunk_by(|one, other| one.server.shares_binary_with(other.server));
    for batch in implementations.flat_map(|runs| runs.chunks(options.hosts.jobs.into())) {
        let mut workers = batch
            .iter()
            .map(|run| spawn_worker(&dir.join(run.name())))
            .collect::<Result<Vec<_>, _>>()?;
        for stdout in workers.iter_mut().filter_map(|worker| worker.stdout.as_mut()) {
            // A worker that has exited is reported below.
            let _ = stdout.read_u8().await;
        }
        workers.iter_mut().for_each(|worker| worker.stdin = None);
        for (run, worker) in batch.iter().zip(workers) {
            let result = worker_result(worker).await;
            eprintln!(
                "{} of {}: {}: {}",
                results.len() + 1,
                runs.len(),
                run.name(),
                report::summary(*run, &result)
            );
            results.push((*run, result));
        }
        // Deleting files delays fsync, so wait until the batch has finished.
        for (run, result) in &results[results.len() - batch.len()..] {
            if !options.hosts.keep && run.check(result).is_ok() {
                remove_dir(&dir.join(run.name())).await;
            }
        }
    }
    Ok(Report(results))
}

fn spawn_worker(dir: &Path) -> Result<Child> {
    let mut command = Command::from(isolation::command());
    command.arg(cli::processes::current_executable()).kill_on_drop(true);
    command
        .args(std::env::args_os().skip(1))
        .arg("--worker")
        .arg(dir)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped());
    command.spawn().context("cannot start a worker process")
}

async fn worker_result(worker: Child) -> RunResult {
    let output = worker
        .wait_with_output()
        .await
        .map_err(|error| format!("cannot wait for the worker process: {error}"))?;
    serde_json::from_slice(&output.stdout)
        .map_err(|_| format!("the worker process reported no result ({})", output.status))?
}

async fn work(options: &FailoverArgs, run: Run, dir: &Path) -> Result<Measurements> {
    let testbed = Testbed::start(options, run, dir).await;
    println!("");
    let testbed = testbed?;
    let _ = tokio::task::spawn_blocking(|| std::io::stdin().read_line(&mut String::new())).await;
    testbed.measure(Duration::from_secs(options.hosts.duration), options.kills).await
}

/// Retries, because members can still create files for a moment after their worker has exited.
async fn remove_dir(dir: &Path) {
    for _ in 0..50 {
        let _ = std::fs::remove_dir_all(dir);
        tokio::time::sleep(Duration::from_millis(50)).await;
        if !dir.exists() {
            return;
        }
    }
    eprintln!("cannot remove {}", dir.display());
}
