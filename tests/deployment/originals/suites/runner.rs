//! Runs another project's tests, and compares their results with the expected ones.

use crate::support::tail;
use std::fs::{self, File};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

/// Timeout for one suite.
const TIMEOUT: &str = "30m";

pub struct Suite {
    /// Extracts the result of each test from the standard output. Skipped tests have none.
    pub parse: fn(&str) -> Vec<TestResult>,
    /// The number of tests that must pass.
    pub passes: usize,
    /// The name of each test that must fail, and the reason.
    pub expected_failures: &'static [(&'static str, &'static str)],
}

pub struct TestResult {
    name: String,
    has_passed: bool,
}

impl Suite {
    /// Runs the program with the arguments and variables of `command`, in `dir`.
    pub fn run(&self, command: &Command, dir: &Path) {
        // Some suites start and kill servers. In a PID namespace, they kill no other process and
        // leave none behind.
        let mut isolated = Command::new("timeout");
        isolated.args([
            "--foreground",
            "--signal=KILL",
            TIMEOUT,
            "unshare",
            "--pid",
            "--kill-child",
            "--mount-proc",
            "--",
        ]);
        isolated.arg(command.get_program()).args(command.get_args()).current_dir(dir);
        isolated.envs(command.get_envs().filter_map(|(name, value)| Some((name, value?))));

        let mut logs = tempfile::tempdir().expect("create temp dir");
        let [stdout, stderr] = ["stdout", "stderr"].map(|name| logs.path().join(name));
        let create = |path| File::create(path).expect("create log file");
        let start = Instant::now();
        let status = isolated
            .stdin(Stdio::null())
            .stdout(create(&stdout))
            .stderr(create(&stderr))
            .status()
            .expect("run timeout");

        let results =
            (self.parse)(&String::from_utf8_lossy(&fs::read(&stdout).expect("read log file")));
        let failures = results.iter().filter(|result| !result.has_passed).count();
        println!(
            "passed: {}, failed: {failures}, time: {:.0?}",
            results.len() - failures,
            start.elapsed()
        );

        let mut problems = self.problems(&results);
        if failures == 0 && !status.success() {
            problems.push(format!("the suite ended with {status}"));
        }
        logs.disable_cleanup(!problems.is_empty());
        assert!(
            problems.is_empty(),
            "{}\n{}\n\n{}\nThe complete output is in {}",
            tail(&stderr, 2_000),
            tail(&stdout, 6_000),
            problems.join("\n"),
            logs.path().display()
        );
    }

    fn problems(&self, results: &[TestResult]) -> Vec<String> {
        let failed: Vec<&str> = results
            .iter()
            .filter(|result| !result.has_passed)
            .map(|result| result.name.as_str())
            .collect();
        let is_expected =
            |name: &str| self.expected_failures.iter().any(|&(expected, _)| expected == name);
        let mut problems: Vec<String> = failed
            .iter()
            .filter(|name| !is_expected(name))
            .map(|name| format!("{name} failed"))
            .collect();

        let stale = self.expected_failures.iter().filter(|(name, _)| !failed.contains(name));
        problems.extend(stale.map(|(name, reason)| {
            format!("{name} passed or did not run, but is expected to fail: {reason}")
        }));

        let passes = results.len() - failed.len();
        if passes < self.passes {
            problems.push(format!("only {passes} of {} tests passed", self.passes));
        }
        problems
    }
}

/// `FILE::CLASS::NAME PASSED [ 10%]`. An error in the teardown is a second result.
pub fn pytest(output: &str) -> Vec<TestResult> {
    let parse = |line: &str| {
        let mut words = line.split(' ');
        let (_, name) = words.next()?.split_once(".py::")?;
        TestResult::parse(name, words.next()?, "PASSED", &["FAILED", "ERROR"])
    };
    output.lines().filter_map(parse).collect()
}

/// `--- PASS: NAME (0.10s)`, indented for a subtest.
pub fn go_test(output: &str) -> Vec<TestResult> {
    let parse = |line: &str| {
        let (verdict, rest) = line.trim_start().strip_prefix("--- ")?.split_once(": ")?;
        TestResult::parse(rest.split(' ').next()?, verdict, "PASS", &["FAIL"])
    };
    output.lines().filter_map(parse).collect()
}

/// `ok 1 NAME` or `not ok 1 NAME`.
pub fn tap(output: &str) -> Vec<TestResult> {
    let parse = |line: &str| {
        let (_, name) = line.trim_start_matches("not ").strip_prefix("ok ")?.split_once(' ')?;
        Some(TestResult { name: name.to_owned(), has_passed: line.starts_with("ok ") })
    };
    output.lines().filter(|line| !line.contains("# SKIP")).filter_map(parse).collect()
}

/// CppUnit's XML report, which lists the failed tests first.
pub fn cppunit(output: &str) -> Vec<TestResult> {
    let (failed, passed) = output.split_once("<SuccessfulTests").unwrap_or((output, ""));
    let parse = |line: &str, has_passed| {
        let name = line.trim().strip_prefix("<Name>")?.strip_suffix("</Name>")?;
        Some(TestResult { name: name.to_owned(), has_passed })
    };
    failed
        .lines()
        .filter_map(|line| parse(line, false))
        .chain(passed.lines().filter_map(|line| parse(line, true)))
        .collect()
}

impl TestResult {
    fn parse(name: &str, verdict: &str, passed: &str, failed: &[&str]) -> Option<TestResult> {
        (verdict == passed || failed.contains(&verdict))
            .then(|| TestResult { name: name.to_owned(), has_passed: verdict == passed })
    }
}

#[test]
fn unexpected_results_and_missing_tests_are_problems() {
    let suite = Suite { parse: tap, passes: 1, expected_failures: &[("b", "reason")] };
    let problems = |output| suite.problems(&tap(output));
    assert!(problems("ok 1 a\nnot ok 2 b").is_empty());
    assert_eq!(problems("ok 1 a\nnot ok 2 b\nnot ok 3 c"), ["c failed"]);
    assert_eq!(
        problems("ok 1 a\nok 2 b"),
        ["b passed or did not run, but is expected to fail: reason"]
    );
    assert_eq!(problems("ok 1 a # SKIP\nnot ok 2 b"), ["only 0 of 1 tests passed"]);
}

#[test]
fn parsers_find_passes_and_failures() {
    let summary = |results: Vec<TestResult>| {
        results
            .iter()
            .map(|result| format!("{} {}", result.name, result.has_passed))
            .collect::<Vec<_>>()
            .join(", ")
    };
    let output = "t.py::A::a PASSED [ 30%]\nt.py::A::a ERROR [ 30%]\nt.py::A::b SKIPPED (no)\nFAILED \
         t.py::A::c - text";
    assert_eq!(summary(pytest(output)), "A::a true, A::a false");
    let output = "--- FAIL: TestA (0.10s)\n    --- PASS: TestA/b (0.00s)\n--- SKIP: TestC (0.00s)";
    assert_eq!(summary(go_test(output)), "TestA false, TestA/b true");
    let output = "<FailedTests>\n  <Name>A::a</Name>\n</FailedTests>\n<SuccessfulTests>\n  \
         <Name>A::b</Name>";
    assert_eq!(summary(cppunit(output)), "A::a false, A::b true");
}
