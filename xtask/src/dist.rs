//! `cargo xtask dist` builds the release artifacts in `target/dist`:
//!
//! ```text
//!   quorate-vVERSION-linux-ARCH.tar.gz      the binary, its symlinks and documentation       archive
//!   quorate_VERSION_ARCH.deb                the Debian package                               package
//!   quorate-VERSION-ARCH.tar                the container image                              crate::image
//!   quorate-VERSION.tar                     both images under one name                       crate::image
//!   quorate-vVERSION-linux-ARCH.profdata    the PGO profile of the host's architecture       training
//!   quorate-vVERSION-linux-ARCH.ld          the function order, part of the profile          layout
//!   SHA256SUMS
//! ```
//!
//! Builds should be reproducible given the same commit, profile, Rust version, tools and Debian
//! packages. Profile counts vary between runs, so the profile is published too: `--profdata FILE`
//! rebuilds a release from its commit and its profile.

mod archive;
mod binaries;
mod docs;
mod glibc;
mod install_test;
mod layout;
mod package;
mod product;
mod tools;
mod training;

use crate::release::{Architecture, Release};
use crate::shell::{built, exists, is_root, root, run, run_quiet};
use crate::{image, peers};
use anyhow::{Context, Result, anyhow, bail};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Selects the binary that the process tests and the stages of `prove` run.
pub(crate) const BINARY_ENV: &str = "QUORATE_TEST_BINARY";

const USAGE: &str = "usage: cargo xtask dist [--native] [--profdata FILE], or dist --check, or dist --quick \
     [--binary FILE]";

/// Builds a release. `--check` tests its files for the host's architecture; `--quick` tests only a
/// package.
pub(crate) fn dist(arguments: &[String]) -> Result<()> {
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        [] => build_release(true, None),
        ["--native"] => build_release(false, None),
        ["--profdata", file] => build_release(true, Some(Path::new(file))),
        ["--native", "--profdata", file] | ["--profdata", file, "--native"] => {
            build_release(false, Some(Path::new(file)))
        }
        ["--check"] => check_release(&Release::from_head()?),
        ["--quick"] => build_and_check_package(None),
        ["--quick", "--binary", file] => build_and_check_package(Some(file)),
        _ => Err(anyhow!(USAGE)),
    }
}

/// Packages the existing test binary and tests replacing etcd and ZooKeeper with it. The caller
/// must have fetched the peers and built the tests.
pub(crate) fn check_package() -> Result<()> {
    install_test::check_test_package(&Release::from_head()?, &built("quorate")?)
}

/// Returns the binary that [`BINARY_ENV`] selects, or else the release binary of HEAD.
pub(crate) fn binary() -> Result<PathBuf> {
    match std::env::var_os(BINARY_ENV) {
        Some(path) => {
            fs::canonicalize(&path).with_context(|| format!("invalid {BINARY_ENV} {path:?}"))
        }
        None => binary_for(Architecture::host()?),
    }
}

/// Returns the release binary of HEAD, and builds it if necessary.
pub(crate) fn binary_for(architecture: Architecture) -> Result<PathBuf> {
    if !crate::shell::read(Command::new("git").args(["status", "--porcelain"]).current_dir(root()))?
        .is_empty()
    {
        eprintln!(
            "xtask: the release build of HEAD lacks the uncommitted changes; commit them, or pass \
             --binary FILE"
        );
    }
    binaries::binary(&export_head()?.for_architecture(architecture), None)
}

/// Fails unless the files in `target/dist` are those that `dist` wrote.
pub(crate) fn verify_checksums() -> Result<()> {
    if !dist_dir().join("SHA256SUMS").is_file() {
        bail!("{} holds no release: run `cargo xtask dist` first", dist_dir().display());
    }
    run(Command::new("sha256sum")
        .args(["--check", "--strict", "--quiet", "SHA256SUMS"])
        .current_dir(dist_dir()))
}

/// Tests a package of `file`, or else of the test binary.
fn build_and_check_package(file: Option<&str>) -> Result<()> {
    if !is_root() {
        bail!("the package installation test requires root");
    }
    let binary = match file {
        Some(file) => {
            fs::canonicalize(file).with_context(|| format!("cannot use --binary {file}"))?
        }
        None => crate::test::build().and_then(|()| built("quorate"))?,
    };

    peers::fetch()?;
    install_test::check_test_package(&Release::from_head()?, &binary)
}

/// Tests the release in `target/dist`. If there is none, builds one for the host's architecture.
fn check_release(release: &Release) -> Result<()> {
    if !(is_root() && exists("mmdebstrap")) {
        bail!("the package installation test requires root and the Debian package mmdebstrap");
    }
    peers::fetch()?;
    if !dist_dir().is_dir() {
        build_release(false, None)?;
    }

    verify_checksums()?;
    install_test::release(release)?;
    image::check(&dist_dir().join(release.image()), &[])
}

fn build_release(includes_other: bool, profile: Option<&Path>) -> Result<()> {
    let native = export_head()?;
    let other = includes_other.then(|| native.for_architecture(native.architecture.other()));
    if profile.is_none() {
        // An error in one build is reported only after the other has finished.
        tools::llvm_profdata()?;
    }
    // Both builds use it.
    tools::zig()?;
    // Link-time optimization uses one core for many minutes.
    let (native_binary, other_binary) = std::thread::scope(|scope| {
        let cross = scope
            .spawn(|| other.as_ref().map(|release| binaries::binary(release, None)).transpose());
        (
            binaries::binary(&native, profile),
            cross.join().unwrap_or_else(|_| Err(anyhow!("thread panicked"))),
        )
    });
    let native_binary = native_binary?;
    let other_binary = other_binary?;
    let dist = dist_dir();
    let _ = fs::remove_dir_all(&dist);
    create_dir(&dist)?;
    pack(&native, &native_binary)?;
    if let Some((other, binary)) = other.zip(other_binary) {
        pack(&other, &binary)?;
        image::combine(&native, &dist)?;
    }
    let profile = native_binary.with_file_name(native.profile());
    copy(&profile, &dist)?;
    copy(&layout::script_path(&profile), &dist)?;
    let sums = "sha256sum -- *.tar.gz *.deb *.tar *.profdata *.ld >SHA256SUMS && cat SHA256SUMS";
    run(Command::new("sh").args(["-c", sums]).current_dir(&dist))
}

/// Writes the archive, the package and the image of one architecture.
fn pack(release: &Release, binary: &Path) -> Result<()> {
    let content = archive::stage(release, binary)?;
    docs::write_licenses_and_sbom(release, &content)?;
    archive::pack(release, &content)?;
    package::pack(release, &content, "xz", &dist_dir())?;
    copy(&image::build(release, binary)?, &dist_dir())
}

/// Exports HEAD to a clean directory. The files get fresh mtimes, or cargo would reuse artifacts
/// built from another commit.
fn export_head() -> Result<Release> {
    let release = Release { tree: empty_dir("source")?, ..Release::from_head()? };
    let unpack = "git archive \"$1\" | tar --extract --touch --directory \"$2\"";
    run(Command::new("sh")
        .args(["-c", unpack, "sh", &release.commit])
        .arg(&release.tree)
        .current_dir(root()))?;
    let manifest =
        fs::read_to_string(release.tree.join("Cargo.toml")).context("cannot read Cargo.toml")?;
    if !manifest.contains(&format!("\nversion = \"{}\"\n", release.version)) {
        bail!(
            "version {} is not committed, and a release is built from HEAD; commit it",
            release.version
        );
    }
    Ok(release)
}

pub(crate) fn dist_dir() -> PathBuf {
    root().join("target/dist")
}

/// Returns the directory for intermediate files.
fn work_dir() -> PathBuf {
    root().join("target/dist-parts")
}

/// Creates an empty directory under [`work_dir`].
fn empty_dir(name: &str) -> Result<PathBuf> {
    let dir = work_dir().join(name);
    let _ = fs::remove_dir_all(&dir);
    create_dir(&dir)?;
    Ok(dir)
}

fn create_dir(path: &Path) -> Result<()> {
    fs::create_dir_all(path).with_context(|| format!("cannot create {}", path.display()))
}

/// Copies recursively, preserving attributes.
fn copy(from: &Path, to: &Path) -> Result<()> {
    run_quiet(Command::new("cp").arg("-a").arg(from).arg(to))
}
