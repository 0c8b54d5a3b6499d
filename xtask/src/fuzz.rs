//! Runs libFuzzer on all targets in `fuzz/`.
//!
//! cargo-fuzz is built into `target/tools` and builds into `target/fuzz`, so nothing is installed globally. With a nightly
//! compiler it also detects memory errors, which adds little because the parsers are safe Rust.

use crate::shell::{exists, root, run, run_quiet};
use std::path::PathBuf;
use std::process::Command;

/// Default duration, overridden by `QUORATE_FUZZ_SECONDS`.
const DEFAULT_SECONDS: u32 = 180;

pub(crate) fn fuzz() -> Result<(), String> {
    let seconds = match std::env::var("QUORATE_FUZZ_SECONDS") {
        Ok(text) => text.parse().map_err(|_| format!("invalid QUORATE_FUZZ_SECONDS {text:?}: expected an integer"))?,
        Err(_) => DEFAULT_SECONDS,
    };
    if !["c++", "g++", "clang++"].iter().any(|compiler| exists(compiler)) {
        return Err("libFuzzer requires a C++ compiler: install g++ or clang".to_owned());
    }
    let tools = install()?;
    let mut path = std::ffi::OsString::from(tools.join("bin"));
    if let Some(inherited) = std::env::var_os("PATH") {
        path.push(":");
        path.push(inherited);
    }
    let mut fuzzing = Command::new("cargo");
    // The inherited `CARGO` selects the parent's toolchain, which may not be the one needed here.
    fuzzing.env_remove("CARGO").env("PATH", path).current_dir(root());
    fuzzing.args(["fuzz", "run", "--fuzz-dir", "fuzz", "--target-dir", "target/fuzz", "--features", "libfuzzer"]);
    if run_quiet(Command::new("cargo").args(["+nightly", "--version"])).is_ok() {
        fuzzing.env("RUSTUP_TOOLCHAIN", "nightly");
    } else {
        fuzzing.args(["--sanitizer", "none"]);
    }
    let limit = format!("-max_total_time={seconds}");
    run(fuzzing.args(["any", "--", &limit, "-max_len=4096", "-timeout=20", "-rss_limit_mb=3000", "-verbosity=0"]))
}

/// Builds cargo-fuzz if it is missing.
fn install() -> Result<PathBuf, String> {
    let tools = root().join("target/tools");
    if !tools.join("bin/cargo-fuzz").is_file() {
        let mut install = Command::new("cargo");
        install.args(["install", "--quiet", "--locked", "cargo-fuzz", "--version", "^0.13", "--root"]).arg(&tools);
        run(install.arg("--target-dir").arg(root().join("target/tools/build")))?;
    }
    Ok(tools)
}
