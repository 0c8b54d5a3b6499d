//! Embeds the compiler version and the target libc in the binary.

use std::env;
use std::process::Command;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let version =
        env::var_os("RUSTC").and_then(|rustc| Command::new(rustc).arg("--version").output().ok());
    let version =
        version.and_then(|output| String::from_utf8(output.stdout).ok()).unwrap_or_default();
    println!("cargo::rustc-env=QUORATE_COMPILER={}", version.trim());
    println!(
        "cargo::rustc-env=QUORATE_LIBC={}",
        env::var("CARGO_CFG_TARGET_ENV").unwrap_or_default()
    );
}
