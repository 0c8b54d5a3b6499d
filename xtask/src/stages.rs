//! Runs stages and reports their durations and results.

use anyhow::{Result, anyhow};
use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

/// Test results parsed from libtest output.
#[derive(PartialEq, Eq, Debug, Default)]
pub(crate) struct TestResults {
    pub(crate) passed: u64,
    /// Names of the failed tests.
    pub(crate) failed: Vec<String>,
    /// The tests that could not run, and their reasons.
    pub(crate) skipped: BTreeMap<String, String>,
    /// The first lines of each panic that a failed test printed.
    pub(crate) panics: Vec<String>,
    /// Lines still to capture for the current panic.
    lines_left: usize,
}

/// Number of lines of each panic to repeat in the final summary, where they survive log truncation.
const PANIC_LINES: usize = 12;

impl TestResults {
    /// Counts tests as skipped instead of passed. Each line has a name and a reason, separated by a
    /// tab.
    pub(crate) fn with_skips(mut self, lines: &str) -> TestResults {
        let skips = lines.lines().rev().filter_map(|line| line.split_once('\t'));
        self.skipped = skips.map(|(name, reason)| (name.to_owned(), reason.to_owned())).collect();
        self.skipped.retain(|name, _| !self.failed.contains(name));
        self.passed = self.passed.saturating_sub(self.skipped.len() as u64);
        self
    }

    /// Parses one line of a test binary's output.
    pub(crate) fn parse_line(&mut self, line: &str) {
        if let Some(counts) = line.strip_prefix("test result: ") {
            let passed =
                |part: &str| part.strip_suffix(" passed")?.rsplit(' ').next()?.parse::<u64>().ok();
            self.passed += counts.split("; ").find_map(passed).unwrap_or(0);
        } else if let Some(name) =
            line.strip_prefix("test ").and_then(|rest| rest.strip_suffix(" ... FAILED"))
        {
            self.failed.push(name.to_owned());
        } else if line.starts_with("thread '") && line.contains(" panicked at ") {
            self.lines_left = PANIC_LINES;
        }
        self.lines_left =
            if line.is_empty() || line == "stack backtrace:" { 0 } else { self.lines_left };
        if self.lines_left > 0 {
            self.lines_left -= 1;
            self.panics.push(line.chars().take(300).collect());
        }
    }
}

/// A stage without tests.
impl From<()> for TestResults {
    fn from((): ()) -> TestResults {
        TestResults::default()
    }
}

/// The results of the stages run so far.
#[derive(Default)]
pub(crate) struct Stages {
    results: Vec<Stage>,
    /// If set, a stage that passes leaves a file here, and a stage that has one is skipped.
    passed_dir: Option<PathBuf>,
}

struct Stage {
    name: &'static str,
    /// `None` if the stage passed in an earlier run.
    duration: Option<Duration>,
    result: Result<TestResults>,
}

impl Stages {
    pub(crate) fn resumable(passed_dir: PathBuf) -> Stages {
        Stages { results: Vec::new(), passed_dir: Some(passed_dir) }
    }

    /// A group that could not start.
    pub(crate) fn failed(name: &'static str, error: anyhow::Error) -> Stages {
        Stages {
            results: vec![Stage { name, duration: Some(Duration::ZERO), result: Err(error) }],
            passed_dir: None,
        }
    }

    /// Runs a stage and records its result. A failure does not prevent later stages.
    pub(crate) fn run<T: Into<TestResults>>(
        &mut self,
        name: &'static str,
        stage: impl FnOnce() -> Result<T>,
    ) {
        self.run_group(name, || {
            let started = Instant::now();
            let result = stage().map(Into::into);
            Stages {
                results: vec![Stage { name, duration: Some(started.elapsed()), result }],
                passed_dir: None,
            }
        });
    }

    /// Runs stages that depend on each other, and are therefore skipped or repeated together.
    pub(crate) fn run_group(&mut self, name: &'static str, group: impl FnOnce() -> Stages) {
        let marker = self.passed_dir.as_ref().map(|dir| dir.join(name));
        if marker.as_ref().is_some_and(|marker| marker.exists()) {
            return self.results.push(Stage {
                name,
                duration: None,
                result: Ok(TestResults::default()),
            });
        }
        let group = group();
        if let Some(marker) = marker
            && group.has_passed()
            && let Err(error) = marker
                .parent()
                .map_or(Ok(()), fs::create_dir_all)
                .and_then(|()| fs::write(&marker, ""))
        {
            eprintln!(
                "xtask: cannot write {}: {error}; the stage will run again",
                marker.display()
            );
        }
        self.append(group);
    }

    pub(crate) fn has_passed(&self) -> bool {
        self.results
            .iter()
            .all(|stage| stage.result.as_ref().is_ok_and(|results| results.failed.is_empty()))
    }

    /// Adds the results of stages that ran concurrently.
    pub(crate) fn append(&mut self, mut other: Stages) {
        self.results.append(&mut other.results);
    }

    /// Prints the skipped tests by reason, and returns their number.
    fn print_skips(&self) -> usize {
        let mut by_reason: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for (name, reason) in
            self.results.iter().flat_map(|stage| &stage.result).flat_map(|results| &results.skipped)
        {
            by_reason.entry(reason).or_default().push(name);
        }
        for (reason, names) in &by_reason {
            println!("\n{} skipped: {reason}\n    {}", names.len(), names.join("\n    "));
        }
        by_reason.values().map(Vec::len).sum()
    }

    /// Prints each stage's result and failures, then the test totals.
    pub(crate) fn report(self) -> Result<()> {
        let mut passed = 0;
        let mut failed = 0;
        let mut stages = Vec::new();
        let skipped = self.print_skips();
        println!();
        for Stage { name, duration, result } in self.results {
            let error = result.as_ref().err().map(|error| format!("{error:#}"));
            let results = result.unwrap_or_default();
            let succeeded = error.is_none() && results.failed.is_empty();
            let time = duration.map_or("earlier run".to_owned(), |time| {
                format!("{} min {:>2} s", time.as_secs() / 60, time.as_secs() % 60)
            });
            println!("{name:<28} {time:>12}  {}", if succeeded { "ok" } else { "FAILED" });
            results
                .failed
                .iter()
                .chain(&results.panics)
                .chain(&error)
                .for_each(|line| println!("    {line}"));
            if !succeeded {
                stages.push(name);
            }
            passed += results.passed;
            failed += results.failed.len();
        }
        println!("\n{passed} passed, {failed} failed, {skipped} skipped");
        if stages.is_empty() { Ok(()) } else { Err(anyhow!("failed: {}", stages.join(", "))) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_stages_that_passed_are_skipped() {
        let dir = std::env::temp_dir().join(format!("quorate-stages-{}", std::process::id()));
        let mut ran = Vec::new();
        for _ in 0..2 {
            let mut stages = Stages::resumable(dir.clone());
            let failed_test =
                TestResults { failed: vec!["a".to_owned()], ..TestResults::default() };
            for (name, result) in [
                ("passes", Ok(TestResults::default())),
                ("error", Err(anyhow!("failed"))),
                ("test", Ok(failed_test)),
            ] {
                stages.run(name, || {
                    ran.push(name);
                    result
                });
            }
        }
        fs::remove_dir_all(dir).unwrap();
        assert_eq!(ran, ["passes", "error", "test", "error", "test"]);
    }

    #[test]
    fn skipped_test_counts_once_and_not_as_passed() {
        let results =
            TestResults { passed: 5, failed: vec!["b".to_owned()], ..TestResults::default() };
        let results = results.with_skips("a\tno root\na\tno Java\nb\tno root\n");
        assert_eq!(results.passed, 4);
        assert_eq!(results.skipped, [("a".to_owned(), "no root".to_owned())].into());
    }

    #[test]
    fn libtest_output_is_parsed() {
        let mut results = TestResults::default();
        for line in [
            "test votes::a_vote ... ok",
            "test votes::another ... FAILED",
            "thread 'votes::another' (7) panicked at votes.rs:3:9:",
            "no vote",
            "",
            "test result: FAILED. 46 passed; 1 failed; 1 ignored; 0 measured; 53 filtered out; \
             finished in 398.37s",
            "test result: ok. 3 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out; finished \
             in 0.00s",
        ] {
            results.parse_line(line);
        }
        assert_eq!((results.passed, results.failed), (49, vec!["votes::another".to_owned()]));
        assert_eq!(
            results.panics,
            ["thread 'votes::another' (7) panicked at votes.rs:3:9:", "no vote"]
        );
    }
}
