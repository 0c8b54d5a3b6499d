//! Runs `tests/scenarios/other_builds.rs`: clusters that mix this build with an earlier release or
//! with another architecture.

use crate::dist;
use crate::peers::{self, qemu};
use crate::release::Architecture;
use crate::shell::{cargo, root, run};
use crate::stages::{Stages, TestResults};
use crate::test_run::cargo_test;
use anyhow::{Context, Result, anyhow};
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The released commits, and whether each can run beside this one. The others are upgraded with all
/// members stopped.
const RELEASES: [(&str, bool); 6] = [
    ("25df464", false),
    ("4d11ca59", false),
    ("b7e96573", false),
    ("75898aa7", false),
    ("634dfebf", false),
    ("2a95b6d8", true),
];

/// The commit of the latest release.
pub(crate) const LATEST_RELEASE: &str = RELEASES[RELEASES.len() - 1].0;

/// Upgrades clusters of the latest `count` releases.
pub(crate) fn upgrades(count: usize, binary: impl Fn() -> Result<PathBuf>) -> Stages {
    let mut stages = Stages::default();
    for (commit, is_rolling) in RELEASES.into_iter().rev().take(count) {
        stages.run(commit, || test_with(&binary()?, &build_commit(commit)?, is_rolling, &[]));
    }
    stages
}

/// Mixes this architecture with the other, which QEMU emulates.
pub(crate) fn architectures(own: &Path, other_binary: Option<PathBuf>) -> Result<TestResults> {
    let other = Architecture::host()?.other();
    let binary = other_binary.map_or_else(|| dist::binary_for(other), Ok)?;
    let emulator = qemu::command(other, &binary)?;
    let quote =
        |word: &std::ffi::OsStr| format!("'{}'", word.to_string_lossy().replace('\'', r"'\''"));
    let words: Vec<String> =
        std::iter::once(emulator.get_program()).chain(emulator.get_args()).map(quote).collect();
    let script = work_dir()?.join(other.name());
    fs::write(&script, format!("#!/bin/sh\nexec {} \"$@\"\n", words.join(" ")))
        .and_then(|()| fs::set_permissions(&script, fs::Permissions::from_mode(0o755)))
        .with_context(|| format!("cannot write {}", script.display()))?;
    test_with(own, &script, true, &[("QUORATE_OTHER_IS_SAME_RELEASE", "true")])
}

fn test_with(
    own: &Path,
    other: &Path,
    is_rolling: bool,
    extra_variables: &[(&str, &str)],
) -> Result<TestResults> {
    peers::fetch()?;
    let scenarios = if is_rolling {
        "scenarios::other_builds::"
    } else {
        "scenarios::other_builds::after_a_full_stop::"
    };
    let filter = ["--ignored", "--test-threads=2", scenarios];
    let [own, other] = [own, other].map(Path::to_string_lossy);
    let variables = [(dist::BINARY_ENV, &*own), ("QUORATE_OTHER_BINARY", &*other)];
    cargo_test(&crate::test::PROCESSES, &filter, &[&variables, extra_variables].concat())
}

/// Returns an unoptimized binary of `commit`, and builds it if necessary.
pub(crate) fn build_commit(commit: &str) -> Result<PathBuf> {
    let dir = work_dir()?;
    let binary = dir.join(commit);
    if !binary.is_file() {
        let unpack = r#"rm -rf source && mkdir source && git -C "$1" archive "$2" | tar --extract --touch --directory source"#;
        run(Command::new("sh")
            .args(["-c", unpack, "sh"])
            .arg(root())
            .arg(commit)
            .current_dir(&dir))
        .map_err(|error| anyhow!("{error:#}; a shallow clone needs `git fetch --unshallow`"))?;
        let mut build = cargo("build");
        build.args([
            "--locked",
            "--package",
            "quorate",
            "--config",
            "profile.dev.debug=false",
            "--target-dir",
            "../build",
        ]);
        run(build.env("CARGO_INCREMENTAL", "0").current_dir(dir.join("source")))?;
        fs::rename(dir.join("build/debug/quorate"), &binary)
            .with_context(|| format!("cannot move {commit}"))?;
    }
    Ok(binary)
}

fn work_dir() -> Result<PathBuf> {
    let dir = root().join("target/other-builds");
    fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
    Ok(dir)
}
