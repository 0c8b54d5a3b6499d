//! Builds the release binary: with LTO and PGO, linked against an old glibc, and free of build host
//! paths.

use super::{Release, glibc, layout, tools};
use crate::shell::{cargo, run, run_quiet};
use anyhow::{Context, Result, anyhow};
use std::env;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Value profiling (indirect call targets) does not work with the file-backed counters that
/// `training` uses. Both builds must disable it.
const NO_VALUE_PROFILE: &str = "-Cllvm-args=-disable-vp";

/// Builds the binary, with a `profile` of the same source if there is one, and returns its path.
pub(super) fn build(release: &Release, profile: Option<&Path>) -> Result<PathBuf> {
    let target = release.architecture.target();
    let toolchain = tools::cross_toolchain(release.architecture)?;
    let mut path: Vec<PathBuf> = toolchain.iter().cloned().chain([tools::zig()?]).collect();
    path.extend(env::var_os("PATH").iter().flat_map(env::split_paths));
    let mut build = cargo("zigbuild");
    if let Some(bin) = toolchain {
        build = Command::new(bin.join("cargo"));
        build.arg("zigbuild").env("CARGO", bin.join("cargo")).env("RUSTC", bin.join("rustc"));
    }
    build.args(["--target", &format!("{target}.{}", glibc::GLIBC_MIN)]);
    // Restore cargo's default. cargo-zigbuild disables it, which would make symbol names differ
    // from the instrumented build's.
    build.args(["--config", "target-applies-to-host=true"]);
    build.env("PATH", env::join_paths(path)?);
    // Zig turns this off, but OpenSSL needs it for the AVX-512 functions that it selects at run
    // time.
    build.env("CFLAGS_x86_64_unknown_linux_gnu", "-mevex512");
    let Some(profile) = profile else { return compile(build, release, &[], "cross") };
    let profile_use = format!("-Cprofile-use={}", profile.display());
    // PGO places code in `.text.hot.*` and `.text.unlikely.*`. Sorting sections by name groups the
    // hot code.
    let sorted = "-Clink-arg=-Wl,--sort-section=name";
    let script = format!("-Clink-arg=-Wl,-T,{}", layout::script_path(profile).display());
    let product =
        compile(build, release, &[&profile_use, NO_VALUE_PROFILE, sorted, &script], "build")?;
    check_profile_matches(profile, &product.with_file_name("deps"))?;
    Ok(product)
}

/// Checks that the profile matches the build, because rustc silently ignores mismatched symbols. A
/// crate's id is part of all its symbols and depends on the Rust version, the settings and its
/// dependencies' ids, so checking one high-level crate is enough.
fn check_profile_matches(profile: &Path, libraries: &Path) -> Result<()> {
    let script = r#"id=$(grep -ao 'etcd_server\.[0-9a-f]*-cgu' "$1" | head -1); test -n "$id" && grep -qaF "$id" "$2"/libetcd_server-*.rlib"#;
    run_quiet(
        Command::new("sh")
            .args(["-c", script, "sh"])
            .arg(profile)
            .arg(libraries)
            .env("LC_ALL", "C"),
    )
    .map_err(|_| {
        anyhow!(
            "{} does not match this build; expected a profile made with the same Rust version and \
             settings",
            profile.display()
        )
    })
}

/// Builds the instrumented binary. Zig cannot link it, which is fine because it runs only on the
/// build host.
pub(super) fn instrumented(release: &Release) -> Result<PathBuf> {
    let mut build = cargo("build");
    build.args(["--target", &release.architecture.target()]);
    // Relocation lets the counters live in a mapped file.
    compile(
        build,
        release,
        &["-Cprofile-generate", "-Cllvm-args=-runtime-counter-relocation", NO_VALUE_PROFILE],
        "instrumented",
    )
}

/// Compiles with the release settings. Both builds must use the same ones, because they affect the
/// symbol names that key the profile.
fn compile(mut build: Command, release: &Release, flags: &[&str], dir: &str) -> Result<PathBuf> {
    let home = env::var_os("CARGO_HOME")
        .map(PathBuf::from)
        .or_else(|| Some(PathBuf::from(env::var_os("HOME")?).join(".cargo")));
    let home = home.context("neither CARGO_HOME nor HOME is set")?;
    let host_paths = [(release.tree.clone(), "/quorate"), (home, "/cargo")];
    let remapped =
        host_paths.iter().map(|(from, to)| format!("--remap-path-prefix={}={to}", from.display()));
    let flags: Vec<String> = remapped.chain(flags.iter().map(ToString::to_string)).collect();
    build.current_dir(&release.tree).args(["--release", "--locked", "--package", "quorate"]);
    // Remove the Clippy wrapper that test builds set.
    build.env_remove("RUSTC_WORKSPACE_WRAPPER");
    // A release always contains its own OpenSSL. This variable overrides the one without a prefix.
    build.env(
        format!(
            "{}_OPENSSL_NO_VENDOR",
            release.architecture.target().to_uppercase().replace('-', "_")
        ),
        "0",
    );
    build.env("CARGO_PROFILE_RELEASE_CODEGEN_UNITS", "1").env("CARGO_PROFILE_RELEASE_LTO", "fat");
    // The allocator embeds its build time.
    build.env("SOURCE_DATE_EPOCH", &release.time);
    // `quorate --version --verbose` prints the commit.
    build.env("CARGO_PROFILE_RELEASE_STRIP", "symbols").env("QUORATE_COMMIT", &release.commit);
    let dir = super::work_dir().join(dir);
    run(build.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\u{1f}")).env("CARGO_TARGET_DIR", &dir))?;
    Ok(dir.join(release.architecture.target()).join("release/quorate"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn mismatched_profile_is_rejected() {
        let dir = env::temp_dir().join(format!("quorate-profile-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        fs::write(dir.join("libetcd_server-1.rlib"), b"\xff\0etcd_server.7814-cgu.0.rcgu.o")
            .unwrap();
        let is_match = |profile: &[u8]| {
            fs::write(dir.join("profile"), profile).unwrap();
            check_profile_matches(&dir.join("profile"), &dir).is_ok()
        };
        let results = [
            is_match(b"\xff\0etcd_server.7814-cgu.0;_ZN"),
            is_match(b"\xff\0etcd_server.99ab-cgu.0;_ZN"),
            is_match(b"\xff\0"),
        ];
        fs::remove_dir_all(&dir).unwrap();
        assert_eq!(results, [true, false, false]);
    }
}
