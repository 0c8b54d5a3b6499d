//! Runs libFuzzer on each target in `fuzz/`.
//!
//! cargo-fuzz is built into `target/tools` and builds into `target/fuzz`, so nothing is installed
//! globally. With a nightly compiler it also detects memory errors, which adds little because the
//! parsers are safe Rust.
//!
//! ```text
//!   target/fuzz/examples/NAME/    the target's examples, rewritten by every run
//!   target/fuzz/corpus/NAME/      the inputs that reached new code, kept between runs
//!   target/fuzz/output/NAME/      the last run's log, and the inputs that failed
//! ```

use crate::shell::{exists, read, root, run, run_quiet};
use anyhow::{Context, Result, anyhow, bail};
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::mpsc;
use std::time::Duration;
use std::{fs, thread};

/// Duration per target, unless `QUORATE_FUZZ_SECONDS` sets the total.
const DEFAULT_DURATION: Duration = Duration::from_secs(60);

/// Maximum input size of a target whose examples are small.
const DEFAULT_INPUT_BYTES_MAX: u64 = 4096;

/// The variables that `fuzz/fuzz_targets/any.rs` reads.
const TARGET_ENV: &str = "QUORATE_FUZZ_TARGET";
const EXPORT_ENV: &str = "QUORATE_FUZZ_EXPORT";

/// Runs `cargo xtask fuzz`.
pub(crate) fn command() -> Result<()> {
    let Ok(text) = std::env::var("QUORATE_FUZZ_SECONDS") else { return fuzz(DEFAULT_DURATION) };
    let seconds = text
        .parse()
        .map_err(|_| anyhow!("invalid QUORATE_FUZZ_SECONDS {text:?}: expected an integer"))?;
    fuzz_for(Duration::from_secs(seconds))
}

/// Fuzzes each target for `per_target`.
pub(crate) fn fuzz(per_target: Duration) -> Result<()> {
    Fuzzer::prepare()?.run_all(per_target)
}

/// Divides `total` evenly among the targets. They run in parallel, so more cores finish sooner.
pub(crate) fn fuzz_for(total: Duration) -> Result<()> {
    let fuzzer = Fuzzer::prepare()?;
    fuzzer.run_all(total / fuzzer.targets.len() as u32)
}

/// The libFuzzer binary and the names of its targets.
struct Fuzzer {
    program: PathBuf,
    targets: Vec<String>,
}

impl Fuzzer {
    /// Builds the binary and exports its examples.
    fn prepare() -> Result<Fuzzer> {
        let program = build()?;
        let examples = work_dir().join("examples");
        let _ = fs::remove_dir_all(&examples);
        run_quiet(Command::new(&program).env(EXPORT_ENV, &examples))?;

        let mut targets: Vec<String> = list(&examples)?
            .iter()
            .map(|entry| entry.file_name().to_string_lossy().into_owned())
            .collect();
        targets.sort();
        Ok(Fuzzer { program, targets })
    }

    /// Runs one target per core, continuing after failures.
    fn run_all(&self, per_target: Duration) -> Result<()> {
        // libFuzzer takes whole seconds, and 0 means no limit.
        let seconds = per_target.as_secs().max(1);
        let jobs = thread::available_parallelism().map_or(1, NonZero::get).min(self.targets.len());
        eprintln!(
            "xtask: fuzzing {} targets for {seconds} s each, {jobs} at a time",
            self.targets.len()
        );

        let next = AtomicUsize::new(0);
        let (failure_tx, failures) = mpsc::channel();
        thread::scope(|scope| {
            for _ in 0..jobs {
                scope.spawn(|| {
                    while let Some(target) = self.targets.get(next.fetch_add(1, Ordering::Relaxed))
                    {
                        if let Err(error) = self.run_target(target, seconds) {
                            let failure = format!("fuzz target {target}: {error:#}");
                            eprintln!("xtask: {failure}");
                            failure_tx.send(failure).expect("the receiver outlives the scope");
                        }
                    }
                });
            }
        });

        let failures: Vec<String> = failures.try_iter().collect();
        if failures.is_empty() { Ok(()) } else { Err(anyhow!(failures.join("\n    "))) }
    }

    fn run_target(&self, target: &str, seconds: u64) -> Result<()> {
        let examples = work_dir().join("examples").join(target);
        let corpus = work_dir().join("corpus").join(target);
        let output = work_dir().join("output").join(target);
        for dir in [&corpus, &output] {
            fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
        }
        let log_path = output.join("log");
        let log_file = fs::File::create(&log_path)
            .with_context(|| format!("cannot create {}", log_path.display()))?;

        let mut command = Command::new(&self.program);
        command.env(TARGET_ENV, target).args(["-timeout=20", "-rss_limit_mb=3000"]);
        command
            .arg(format!("-max_total_time={seconds}"))
            .arg(format!("-max_len={}", input_bytes_max(&examples)?));
        command.arg(format!("-artifact_prefix={}/", output.display()));
        // libFuzzer reads both directories, and adds new inputs to the first.
        command.arg(&corpus).arg(&examples);
        let status = command
            .stdin(Stdio::null())
            .stderr(log_file)
            .status()
            .with_context(|| format!("cannot run {}", self.program.display()))?;

        let log =
            fs::read(&log_path).with_context(|| format!("cannot read {}", log_path.display()))?;
        let log = String::from_utf8_lossy(&log);
        if status.success() {
            eprintln!("xtask: fuzz target {target}: {}", log.lines().last().unwrap_or_default());
            return Ok(());
        }
        let failure = format!("failed ({status}); see {}", log_path.display());
        match failing_input(&log) {
            Some(input) => bail!(
                "{failure}; replay the input with `{TARGET_ENV}={target} {} {input}`",
                self.program.display()
            ),
            None => bail!(failure),
        }
    }
}

/// Returns a size that lets the largest example grow. libFuzzer truncates larger inputs.
fn input_bytes_max(examples: &Path) -> Result<u64> {
    let mut bytes_max = DEFAULT_INPUT_BYTES_MAX;
    for example in list(examples)? {
        bytes_max = bytes_max.max(
            2 * example
                .metadata()
                .with_context(|| format!("cannot read {}", examples.display()))?
                .len(),
        );
    }
    Ok(bytes_max)
}

/// Returns the path of the input that ended the run. libFuzzer also saves slow inputs, but
/// continues after them.
fn failing_input(log: &str) -> Option<&str> {
    let mut saved =
        log.lines().filter_map(|line| Some(line.split_once("Test unit written to ")?.1));
    saved.find(|path| !path.contains("/slow-unit-"))
}

/// Builds the libFuzzer binary, and returns its path.
fn build() -> Result<PathBuf> {
    if !["c++", "g++", "clang++"].iter().any(|compiler| exists(compiler)) {
        bail!("libFuzzer requires a C++ compiler: install g++ or clang");
    }
    let mut path = std::ffi::OsString::from(install()?.join("bin"));
    if let Some(inherited) = std::env::var_os("PATH") {
        path.push(":");
        path.push(inherited);
    }
    let host = read(Command::new("rustc").args(["--print", "host-tuple"]).current_dir(root()))?;

    let mut build = Command::new("cargo");
    // The inherited `CARGO` selects the parent's toolchain, which may not be the one needed here.
    build.env_remove("CARGO").env("PATH", path).current_dir(root());
    build.args([
        "fuzz",
        "build",
        "--fuzz-dir",
        "fuzz",
        "--features",
        "libfuzzer",
        "--target",
        host.trim(),
    ]);
    if run_quiet(Command::new("cargo").args(["+nightly", "--version"])).is_ok() {
        build.env("RUSTUP_TOOLCHAIN", "nightly");
    } else {
        build.args(["--sanitizer", "none"]);
    }
    run(build.arg("--target-dir").arg(work_dir()).arg("any"))?;
    Ok(work_dir().join(host.trim()).join("release/any"))
}

/// Builds cargo-fuzz if it is missing.
fn install() -> Result<PathBuf> {
    let tools = root().join("target/tools");
    if !tools.join("bin/cargo-fuzz").is_file() {
        let mut install = Command::new("cargo");
        install
            .args(["install", "--quiet", "--locked", "cargo-fuzz", "--version", "^0.13", "--root"])
            .arg(&tools);
        run(install.arg("--target-dir").arg(root().join("target/tools/build")))?;
    }
    Ok(tools)
}

fn work_dir() -> PathBuf {
    root().join("target/fuzz")
}

fn list(dir: &Path) -> Result<Vec<fs::DirEntry>> {
    fs::read_dir(dir)
        .and_then(|entries| entries.collect())
        .with_context(|| format!("cannot list {}", dir.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slow_input_is_not_reported_as_the_failure() {
        let slow = "artifact_prefix='jwt/'; Test unit written to jwt/slow-unit-1f\n";
        let crash = "artifact_prefix='jwt/'; Test unit written to jwt/crash-2e\nBase64: AA==\n";
        assert_eq!(failing_input(slow), None);
        assert_eq!(failing_input(&[slow, crash].concat()), Some("jwt/crash-2e"));
    }
}
