//! `cargo xtask dist` builds the release artifacts in `target/dist`:
//!
//! ```text
//!   quorate-v0.1.0-linux-amd64.tar.gz      the binary, its symlinks and documentation    archive
//!   quorate_0.1.0_amd64.deb                the Debian package                            package
//!   quorate-0.1.0-amd64.tar                the container image                           crate::image
//!   quorate-v0.1.0-linux-amd64.profdata    the PGO profile used for the build            training
//!   quorate-v0.1.0-linux-amd64.ld          the function order, part of the profile       layout
//!   SHA256SUMS
//! ```
//!
//! Builds should be reproducible given the same commit, profile, Rust version, tools and Debian packages. Profile counts vary
//! between runs, so the profile is published too: `--profdata FILE` rebuilds a release from its commit and its profile.

mod archive;
mod docs;
mod glibc;
mod install_test;
mod layout;
mod package;
mod product;
mod tools;
mod training;

use crate::image;
use crate::shell::{metadata, read, root, run, run_quiet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The source and metadata of a release.
struct Release {
    /// The source tree.
    tree: PathBuf,
    version: String,
    commit: String,
    /// The CPU architecture, as Debian and Go name it.
    architecture: &'static str,
    /// Commit time in Unix seconds, used as the mtime of every file.
    time: String,
}

/// Builds a release. `--check` tests replacing etcd and ZooKeeper with it on fresh Debian systems; `--quick` runs only
/// [`check_package`].
pub(crate) fn dist(arguments: &[String]) -> Result<(), String> {
    match arguments {
        [] => build_release(None),
        [flag, file] if flag == "--profdata" => build_release(Some(Path::new(file))),
        [flag] if flag == "--check" => install_test::release(&Release::from_head()?),
        [flag] if flag == "--quick" => check_package(),
        _ => Err("usage: cargo xtask dist [--profdata FILE | --check | --quick]".to_owned()),
    }
}

/// Packages the existing test binary and tests replacing etcd and ZooKeeper with it. Compiles nothing.
pub(crate) fn check_package() -> Result<(), String> {
    install_test::check_test_package(&Release::from_head()?)
}

/// Builds the release binary from HEAD and returns its path.
pub(crate) fn binary() -> Result<PathBuf, String> {
    let release = Release { tree: export_head()?, ..Release::from_head()? };
    product::build(&release, &training::profile(&release)?)
}

fn build_release(profile: Option<&Path>) -> Result<(), String> {
    let release = Release { tree: export_head()?, ..Release::from_head()? };
    let profile = profile.map_or_else(|| training::profile(&release), |file| training::import(&release, file))?;
    let product = product::build(&release, &profile)?;
    glibc::check(&product)?;
    let dist = dist_dir();
    let _ = fs::remove_dir_all(&dist);
    create_dir(&dist)?;
    let content = archive::stage(&release, &product)?;
    docs::write_licenses_and_sbom(&release, &content)?;
    archive::pack(&release, &content)?;
    package::pack(&release, &content, "xz")?;
    image::build_for_release(&release.commit, &product, &dist)?;
    copy(&profile, &dist)?;
    copy(&layout::script_path(&profile), &dist)?;
    let sums = "sha256sum -- *.tar.gz *.deb *.tar *.profdata *.ld >SHA256SUMS && cat SHA256SUMS";
    run(Command::new("sh").args(["-c", sums]).current_dir(&dist))
}

impl Release {
    fn from_head() -> Result<Release, String> {
        let metadata = metadata()?;
        let packages = metadata["packages"].as_array().into_iter().flatten();
        let version = packages.filter(|package| package["name"] == "quorate").find_map(|package| package["version"].as_str());
        let architecture = match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => return Err(format!("unsupported release architecture {other}")),
        };
        let last = read(Command::new("git").args(["log", "-1", "--format=%H %ct"]).current_dir(root()))?;
        let (commit, time) = last.trim().split_once(' ').ok_or("cannot parse the last commit from git log")?;
        Ok(Release {
            tree: root(),
            version: version.ok_or("package quorate not found in cargo metadata")?.to_owned(),
            architecture,
            commit: commit.to_owned(),
            time: time.to_owned(),
        })
    }

    fn archive(&self) -> String {
        format!("quorate-v{}-linux-{}", self.version, self.architecture)
    }

    fn profile(&self) -> String {
        format!("{}.profdata", self.archive())
    }

    fn package(&self) -> String {
        format!("quorate_{}_{}.deb", self.version, self.architecture)
    }
}

/// Exports HEAD to a clean directory. The files get fresh mtimes, or cargo would reuse artifacts built from another commit.
fn export_head() -> Result<PathBuf, String> {
    let tree = empty_dir("source")?;
    let unpack = "git archive HEAD | tar --extract --touch --directory \"$1\"";
    run(Command::new("sh").args(["-c", unpack, "sh"]).arg(&tree).current_dir(root()))?;
    Ok(tree)
}

fn dist_dir() -> PathBuf {
    root().join("target/dist")
}

/// Returns the directory for intermediate files.
fn work_dir() -> PathBuf {
    root().join("target/dist-parts")
}

/// Creates an empty directory under [`work_dir`].
fn empty_dir(name: &str) -> Result<PathBuf, String> {
    let dir = work_dir().join(name);
    let _ = fs::remove_dir_all(&dir);
    create_dir(&dir)?;
    Ok(dir)
}

fn create_dir(path: &Path) -> Result<(), String> {
    fs::create_dir_all(path).map_err(|error| format!("cannot create {}: {error}", path.display()))
}

/// Copies recursively, preserving attributes.
fn copy(from: &Path, to: &Path) -> Result<(), String> {
    run_quiet(Command::new("cp").arg("-a").arg(from).arg(to))
}
