//! One run of `cargo test`, and its results.

use crate::compiler::Environment;
use crate::lint;
use crate::shell::{cargo, format_command, root, run};
use crate::stages::TestResults;
use anyhow::{Context, Result, anyhow};
use std::fs::{self, File, Permissions};
use std::hash::{BuildHasher, RandomState};
use std::io::{BufRead, BufReader};
use std::num::NonZero;
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

/// Makes a test fail instead of skipping.
pub(crate) const REQUIRED: (&str, &str) = ("QUORATE_TEST_REQUIRED", "true");

const THREADS_ENV: &str = "RUST_TEST_THREADS";

#[derive(Clone, Default)]
pub(crate) struct TestRun<'a> {
    pub(crate) compiler: Environment,
    pub(crate) variables: Vec<(&'a str, &'a str)>,
    /// Whether root runs the test binaries as nobody, and without the originals.
    pub(crate) drops_privileges: bool,
}

/// Runs tests of the linted build. None may be skipped.
pub(crate) fn cargo_test(
    selection: &[&str],
    filter: &[&str],
    variables: &[(&str, &str)],
) -> Result<TestResults> {
    TestRun {
        compiler: lint::clippy_env()?,
        variables: [variables, &[REQUIRED]].concat(),
        drops_privileges: false,
    }
    .run(selection, filter)
}

impl TestRun<'_> {
    /// Runs tests, streams their output and counts the results. `selection` is passed to cargo and
    /// `filter` to the test binaries. Returns an error only if the tests could not run.
    pub(crate) fn run(&self, selection: &[&str], filter: &[&str]) -> Result<TestResults> {
        if selection.contains(&"--tests") || selection.contains(&"processes") {
            // The process tests run this example. Given a selection, `cargo test` builds an example
            // only as a test.
            run(cargo("build")
                .args(selection)
                .args(["--profile=test", "--example=key_value"])
                .envs(self.compiler.clone()))?;
        }

        let mut command = cargo("test");
        if self.drops_privileges {
            let runner = serde_json::json!([root().join(".ci/unprivileged")]);
            command.arg(format!("--config=target.'cfg(unix)'.runner={runner}"));
        }
        command.arg("--no-fail-fast").args(selection).arg("--").args(filter);
        if std::env::var_os(THREADS_ENV).is_none() {
            // Oversubscribe, because many tests wait for servers.
            let cores = std::thread::available_parallelism().map_or(1, NonZero::get);
            command.env(THREADS_ENV, (cores + 2).to_string());
        }
        command.envs(self.compiler.clone()).envs(self.variables.iter().copied());

        // libtest has no result for a test that finds out that it cannot run. Such a test passes,
        // and adds a line to this file.
        let dir = if self.drops_privileges { "/tmp".into() } else { std::env::temp_dir() };
        let skips = dir.join(format!("quorate-skips-{:x}", RandomState::new().hash_one(())));
        let context = || format!("cannot use {}", skips.display());
        let mode = Permissions::from_mode(if self.drops_privileges { 0o622 } else { 0o600 });
        File::create_new(&skips)
            .and_then(|file| file.set_permissions(mode))
            .with_context(context)?;

        let results = stream(command.env("QUORATE_TEST_SKIPS", &skips));
        let skipped = fs::read_to_string(&skips).with_context(context)?;
        fs::remove_file(&skips).with_context(context)?;
        results.map(|results| results.with_skips(&skipped))
    }
}

fn stream(command: &mut Command) -> Result<TestResults> {
    let command_line = format_command(command);
    eprintln!("xtask: {command_line}");
    let context = || format!("cannot run `{command_line}`");
    let mut child = command.stdout(Stdio::piped()).spawn().with_context(context)?;
    let output = BufReader::new(child.stdout.take().expect("stdout is piped"));
    let (line_tx, lines) = mpsc::channel();
    std::thread::spawn(move || {
        output.split(b'\n').map_while(Result::ok).try_for_each(|line| line_tx.send(line))
    });
    let mut results = TestResults::default();
    let mut failures = String::new();
    let status = loop {
        match lines.recv_timeout(Duration::from_secs(1)) {
            Ok(line) => {
                let line = String::from_utf8_lossy(&line) + "\n";
                results.parse_line(line.trim_end());
                // Buffer the output of failed tests, so that concurrent stages do not interleave
                // with it.
                if line == "failures:\n" || !failures.is_empty() {
                    failures += &line;
                } else {
                    print!("{line}");
                }
                if line.starts_with("test result: ") {
                    print!("{}", std::mem::take(&mut failures));
                }
            }
            // A process leaked by a failed test may hold the pipe open forever.
            Err(mpsc::RecvTimeoutError::Timeout) => {
                if let Some(status) = child.try_wait().with_context(context)? {
                    break status;
                }
            }
            Err(mpsc::RecvTimeoutError::Disconnected) => {
                break child.wait().with_context(context)?;
            }
        }
    };
    print!("{failures}");
    match (status.success(), results.passed, results.failed.len()) {
        (true, 0, 0) => Err(anyhow!("`{command_line}` ran no tests")),
        (false, _, 0) => Err(anyhow!("`{command_line}` failed ({status})")),
        _ => Ok(results),
    }
}
