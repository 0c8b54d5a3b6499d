//! Runs many seeds on all available cores.

use crate::fault::{Fault, FaultCounts};
use crate::options::{SimOptions, is_past_deadline};
use crate::run::{Outcome, run};
use checker::{Coverage, Violation};
use consensus::SmallMap;
use std::fmt;
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

/// Maximum number of seeds without operations that the summary line names.
const LISTED_SEEDS_MAX: usize = 5;

/// The results of many seeds.
#[derive(Clone, Debug, Default)]
pub struct Summary {
    /// Number of seeds run.
    pub seeds: u64,
    /// Protocol steps.
    pub steps: u64,
    /// Total CPU time across all threads.
    pub cpu_time: Duration,
    /// The counts of faults.
    pub faults: FaultCounts,
    /// Number of seeds that had each kind of fault, in the order of [`Fault::ALL`].
    pub seeds_with_fault: Vec<u64>,
    /// The number of faults of each seed, sorted.
    pub faults_per_seed: Vec<u64>,
    /// The counts of rare states.
    pub coverage: Coverage,
    /// Number of leaders elected.
    pub leader_changes: u64,
    /// Number of operations checked for linearizability.
    pub operations: u64,
    /// The seeds that passed without checking any operation, sorted.
    pub seeds_without_operations: Vec<u64>,
    /// Number of times each additional check ran.
    pub checks: SmallMap<&'static str, u64>,
    /// The violations, ordered by seed.
    pub violations: Vec<Violation>,
}

impl Summary {
    fn add(&mut self, outcome: &Outcome, elapsed: Duration) {
        self.seeds += 1;
        self.steps += outcome.steps;
        self.cpu_time += elapsed;
        self.coverage.add(&outcome.coverage);
        self.faults.add(&outcome.faults);
        self.seeds_with_fault.resize(Fault::ALL.len(), 0);
        for (seed_count, &fault) in self.seeds_with_fault.iter_mut().zip(Fault::ALL) {
            *seed_count += u64::from(outcome.faults.of(fault) > 0);
        }
        self.faults_per_seed.push(outcome.faults.total());
        self.leader_changes += outcome.leader_changes;
        self.operations += outcome.operations;
        if outcome.operations == 0 && outcome.violation.is_none() {
            let index = self.seeds_without_operations.partition_point(|&seed| seed < outcome.seed);
            self.seeds_without_operations.insert(index, outcome.seed);
        }
        for (name, count) in &outcome.checks {
            *self.checks.get_or_default(name) += count;
        }
        self.violations.extend(outcome.violation.clone());
    }

    /// Protocol steps per second per core.
    pub fn steps_per_second(&self) -> u64 {
        (self.steps as f64 / self.cpu_time.as_secs_f64().max(1e-9)) as u64
    }

    /// The number of faults in the median seed.
    pub fn median_faults(&self) -> u64 {
        self.faults_per_seed.get(self.faults_per_seed.len() / 2).copied().unwrap_or(0)
    }
}

/// Formats the summary line.
impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Summary { seeds, steps, faults, leader_changes, operations, violations, .. } = self;
        write!(
            f,
            "{seeds} seeds, {steps} steps, {} steps/s per core, {} violations, {leader_changes} \
             leader changes, {operations} operations checked, faults (median per seed {}): \
             {faults}",
            self.steps_per_second(),
            violations.len(),
            self.median_faults(),
        )?;
        if !self.checks.is_empty() {
            let checks: Vec<String> =
                self.checks.iter().map(|(name, count)| format!("{name} {count}")).collect();
            write!(f, "; checks: {}", checks.join(", "))?;
        }
        write!(f, "; {}", self.coverage)?;

        if !self.seeds_without_operations.is_empty() {
            let count = self.seeds_without_operations.len();
            let first: Vec<String> = self
                .seeds_without_operations
                .iter()
                .take(LISTED_SEEDS_MAX)
                .map(u64::to_string)
                .collect();
            write!(
                f,
                "; {count} of {seeds} seeds checked no operation (first: {})",
                first.join(", ")
            )?;
        }
        Ok(())
    }
}

/// Measures this thread's CPU time, which excludes other processes. Falls back to wall-clock time
/// where it is unavailable.
struct CpuStopwatch {
    started: std::time::Instant,
    cpu_time: Option<Duration>,
}

impl CpuStopwatch {
    fn start() -> CpuStopwatch {
        CpuStopwatch { started: std::time::Instant::now(), cpu_time: cpu_time() }
    }

    fn elapsed(&self) -> Duration {
        match (self.cpu_time, cpu_time()) {
            (Some(before), Some(now)) => now.saturating_sub(before),
            _ => self.started.elapsed(),
        }
    }
}

/// This thread's CPU time according to the Linux scheduler.
fn cpu_time() -> Option<Duration> {
    let schedstat = std::fs::read_to_string("/proc/thread-self/schedstat").ok()?;
    Some(Duration::from_nanos(schedstat.split(' ').next()?.parse().ok()?))
}

/// Runs a range of seeds, `threads` at a time. Calls `progress` for each finished seed, in any
/// order. No new seeds are started once it returns `false`.
pub fn search(
    seeds: RangeInclusive<u64>,
    options: &SimOptions,
    threads: usize,
    mut progress: impl FnMut(&Outcome) -> bool,
) -> Summary {
    let next = AtomicU64::new(*seeds.start());
    let mut summary = Summary::default();
    thread::scope(|scope| {
        let (sender, outcomes) = mpsc::channel();
        for _ in 0..threads.max(1) {
            let sender = sender.clone();
            let next = &next;
            let first = *seeds.start();
            let end = *seeds.end();
            scope.spawn(move || {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed > end {
                        return;
                    }
                    let stopwatch = CpuStopwatch::start();
                    // Never abort the first seed, so that the search has at least one result.
                    let deadline = options.deadline.filter(|_| seed != first);
                    let outcome = run(&SimOptions { seed, deadline, ..options.clone() });
                    if is_past_deadline(deadline) && outcome.violation.is_none() {
                        // The run may have been aborted, so discard it.
                        return;
                    }
                    if sender.send((outcome, stopwatch.elapsed())).is_err() {
                        return;
                    }
                }
            });
        }
        drop(sender);
        for (outcome, elapsed) in outcomes {
            summary.add(&outcome, elapsed);
            if !progress(&outcome) {
                next.store(u64::MAX / 2, Ordering::Relaxed);
            }
        }
    });
    summary.violations.sort_by_key(|violation| violation.seed);
    summary.faults_per_seed.sort_unstable();
    summary
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::options::Scenario;

    #[test]
    fn summary_names_the_first_seeds_without_operations() {
        let outcome = run(&SimOptions {
            members: 1,
            scenario: Some(Scenario::Recovery),
            ..SimOptions::new(1)
        });
        let mut summary = Summary::default();
        summary.add(&outcome, Duration::ZERO);
        assert!(!summary.to_string().contains("no operation"), "{summary}");

        for seed in [7, 3, 2, 6, 4, 5] {
            summary.add(&Outcome { seed, operations: 0, ..outcome.clone() }, Duration::ZERO);
        }
        assert!(
            summary
                .to_string()
                .ends_with("; 6 of 7 seeds checked no operation (first: 2, 3, 4, 5, 6)"),
            "{summary}"
        );
    }
}
