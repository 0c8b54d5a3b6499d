//! libFuzzer, on everything in `fuzz/`.
//!
//! cargo-fuzz is built into `target/tools` and leaves its builds in `target/fuzz`, so that nothing is installed. With a nightly
//! compiler it also looks for memory errors. That adds little: the parsers that it calls are safe Rust.

use crate::shell::{exists, quietly, root, run};
use std::path::PathBuf;
use std::process::Command;

/// How long, unless `QUORATE_FUZZ_SECONDS` says otherwise.
const SECONDS: u32 = 180;

/// Looks for bytes that reach code which none has reached before.
pub(crate) fn fuzz() -> Result<(), String> {
    let seconds = match std::env::var("QUORATE_FUZZ_SECONDS") {
        Ok(text) => text.parse().map_err(|_| format!("QUORATE_FUZZ_SECONDS must be a whole number, and is {text:?}"))?,
        Err(_) => SECONDS,
    };
    if !["c++", "g++", "clang++"].iter().any(|compiler| exists(compiler)) {
        return Err("libFuzzer is written in C++: a compiler is needed (package g++ or clang)".to_owned());
    }
    let tools = install()?;
    let mut path = std::ffi::OsString::from(tools.join("bin"));
    if let Some(others) = std::env::var_os("PATH") {
        path.push(":");
        path.push(others);
    }
    let mut fuzzing = Command::new("cargo");
    // The cargo that runs this program has said which toolchain is meant, and that may be another one.
    fuzzing.env_remove("CARGO").env("PATH", path).current_dir(root());
    fuzzing.args(["fuzz", "run", "--fuzz-dir", "fuzz", "--target-dir", "target/fuzz", "--features", "libfuzzer"]);
    if quietly(Command::new("cargo").args(["+nightly", "--version"])).is_ok() {
        fuzzing.env("RUSTUP_TOOLCHAIN", "nightly");
    } else {
        fuzzing.args(["--sanitizer", "none"]);
    }
    let limit = format!("-max_total_time={seconds}");
    run(fuzzing.args(["any", "--", &limit, "-max_len=4096", "-timeout=20", "-rss_limit_mb=3000", "-verbosity=0"]))
}

/// Builds cargo-fuzz, unless it is there.
fn install() -> Result<PathBuf, String> {
    let tools = root().join("target/tools");
    if !tools.join("bin/cargo-fuzz").is_file() {
        let mut install = Command::new("cargo");
        install.args(["install", "--quiet", "--locked", "cargo-fuzz", "--version", "^0.13", "--root"]).arg(&tools);
        run(install.arg("--target-dir").arg(root().join("target/tools/build")))?;
    }
    Ok(tools)
}
