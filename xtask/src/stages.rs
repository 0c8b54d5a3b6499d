//! Runs stages and reports their durations and results.

use std::time::{Duration, Instant};

/// Test results parsed from libtest output.
#[derive(PartialEq, Eq, Debug, Default)]
pub(crate) struct TestResults {
    pub(crate) passed: u64,
    /// Names of the failed tests.
    pub(crate) failed: Vec<String>,
    /// The first lines of each panic that a failed test printed.
    pub(crate) panics: Vec<String>,
    /// Lines still to capture for the current panic.
    lines_left: usize,
}

/// Number of lines of each panic to repeat in the final summary, where they survive log truncation.
const PANIC_LINES: usize = 12;

impl TestResults {
    /// Parses one line of a test binary's output.
    pub(crate) fn parse_line(&mut self, line: &str) {
        if let Some(counts) = line.strip_prefix("test result: ") {
            let passed = |part: &str| part.strip_suffix(" passed")?.rsplit(' ').next()?.parse::<u64>().ok();
            self.passed += counts.split("; ").find_map(passed).unwrap_or(0);
        } else if let Some(name) = line.strip_prefix("test ").and_then(|rest| rest.strip_suffix(" ... FAILED")) {
            self.failed.push(name.to_owned());
        } else if line.starts_with("thread '") && line.contains(" panicked at ") {
            self.lines_left = PANIC_LINES;
        }
        self.lines_left = if line.is_empty() || line == "stack backtrace:" { 0 } else { self.lines_left };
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
pub(crate) struct Stages(Vec<Stage>);

struct Stage {
    name: &'static str,
    duration: Duration,
    result: Result<TestResults, String>,
}

impl Stages {
    /// Runs a stage and records its result. A failure does not prevent later stages.
    pub(crate) fn run<T: Into<TestResults>>(&mut self, name: &'static str, stage: impl FnOnce() -> Result<T, String>) {
        let started = Instant::now();
        let result = stage().map(Into::into);
        self.0.push(Stage { name, duration: started.elapsed(), result });
    }

    /// Adds the results of stages that ran concurrently.
    pub(crate) fn append(&mut self, mut other: Stages) {
        self.0.append(&mut other.0);
    }

    /// Prints each stage's result and failures, then the test totals.
    pub(crate) fn report(self) -> Result<(), String> {
        let (mut passed, mut failed, mut stages) = (0, 0, Vec::new());
        println!();
        for Stage { name, duration, result } in self.0 {
            let (results, error) = result.map_or_else(|error| (TestResults::default(), Some(error)), |results| (results, None));
            let succeeded = error.is_none() && results.failed.is_empty();
            let seconds = duration.as_secs();
            println!("{name:<28} {:>3} min {:>2} s  {}", seconds / 60, seconds % 60, if succeeded { "ok" } else { "FAILED" });
            results.failed.iter().chain(&results.panics).chain(&error).for_each(|line| println!("    {line}"));
            if !succeeded {
                stages.push(name);
            }
            passed += results.passed;
            failed += results.failed.len();
        }
        println!("\n{passed} passed, {failed} failed");
        if stages.is_empty() { Ok(()) } else { Err(format!("failed: {}", stages.join(", "))) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn libtest_output_is_parsed() {
        let mut results = TestResults::default();
        for line in [
            "test votes::a_vote ... ok",
            "test votes::another ... FAILED",
            "thread 'votes::another' (7) panicked at votes.rs:3:9:",
            "no vote",
            "",
            "test result: FAILED. 46 passed; 1 failed; 1 ignored; 0 measured; 53 filtered out; finished in 398.37s",
            "test result: ok. 3 passed; 0 failed; 0 ignored; 0 measured; 0 filtered out; finished in 0.00s",
        ] {
            results.parse_line(line);
        }
        assert_eq!((results.passed, results.failed), (49, vec!["votes::another".to_owned()]));
        assert_eq!(results.panics, ["thread 'votes::another' (7) panicked at votes.rs:3:9:", "no vote"]);
    }
}
