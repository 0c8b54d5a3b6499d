//! Output of `cargo xtask sim`.

use crate::options::SimOptions;
use crate::run::{Outcome, run};
use crate::search::{Summary, search};
use std::io::{self, IsTerminal, Write};
use std::ops::RangeInclusive;
use std::process::ExitCode;
use std::time::{Duration, Instant};

/// Runs one seed and prints a summary, preceded by the trace if `options.trace` is set. Fails if an
/// invariant was violated.
pub fn run_one(options: &SimOptions) -> ExitCode {
    report(&run(options))
}

/// Prints the outcome of a run. Fails if an invariant was violated.
pub fn report(outcome: &Outcome) -> ExitCode {
    let mut out = io::stdout().lock();
    // Ignore a broken pipe (`| head`).
    let _ = out.write_all(outcome.trace.as_bytes());
    let _ = match &outcome.violation {
        None => writeln!(
            out,
            "seed {}: no violations; {} steps, {} leader changes, {} operations checked, trace \
             hash {:016x}, faults: {}; {}",
            outcome.seed,
            outcome.steps,
            outcome.leader_changes,
            outcome.operations,
            outcome.hash,
            outcome.faults,
            outcome.coverage
        ),
        Some(violation) => writeln!(out, "{violation} (trace hash {:016x})", outcome.hash),
    };
    if outcome.violation.is_none() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Runs a range of seeds and prints the violations and a summary. Fails if an invariant was
/// violated, or if no seed checked an operation. No seed starts after `time_limit`; after twice
/// that time, all running seeds except the first are aborted. With `requires_coverage`, also fails
/// if no fault hit one of the rare states.
pub fn run_many(
    seeds: RangeInclusive<u64>,
    time_limit: Option<Duration>,
    requires_coverage: bool,
    options: &SimOptions,
) -> ExitCode {
    let started = Instant::now();
    let threads = std::thread::available_parallelism().map_or(1, |cores| cores.get());
    let total_suffix =
        if time_limit.is_some() { String::new() } else { format!(" of {}", seeds.clone().count()) };
    let mut finished = 0;
    let mut failed = 0;
    let show_progress = io::stderr().is_terminal();
    let deadline = time_limit.map(|time_limit| started + 2 * time_limit);
    let summary = search(seeds, &SimOptions { deadline, ..options.clone() }, threads, |outcome| {
        finished += 1;
        if let Some(violation) = &outcome.violation {
            failed += 1;
            println!("{violation}");
        }
        if show_progress {
            eprint!("\r{finished}{total_suffix} seeds, {failed} with violations ");
        }
        time_limit.is_none_or(|time_limit| started.elapsed() < time_limit)
    });
    if show_progress {
        eprintln!();
    }
    println!("{summary}");
    verdict(&summary, requires_coverage)
}

/// Returns the exit code of a search, and explains any failure other than a violation.
fn verdict(summary: &Summary, requires_coverage: bool) -> ExitCode {
    if summary.operations == 0 && summary.violations.is_empty() {
        eprintln!(
            "sim: no seed checked an operation for linearizability. Run more seeds, or raise \
             --seconds"
        );
        return ExitCode::FAILURE;
    }

    let missing: Vec<&str> =
        summary.coverage.missing().into_iter().map(|state| state.name()).collect();
    if requires_coverage && !missing.is_empty() {
        eprintln!(
            "sim: no fault hit these rare states: {}. Run more seeds, with at least three members",
            missing.join(", ")
        );
        return ExitCode::FAILURE;
    }
    if summary.violations.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn search_fails_unless_a_seed_checks_an_operation() {
        let summary = Summary { seeds: 1, seeds_without_operations: vec![1], ..Summary::default() };
        assert_eq!(verdict(&summary, false), ExitCode::FAILURE);
        assert_eq!(
            verdict(&Summary { seeds: 2, operations: 1, ..summary }, false),
            ExitCode::SUCCESS
        );
    }
}
