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
mod floor;
mod layout;
mod package;
mod papers;
mod product;
mod tools;
mod training;
mod trial;

use crate::image;
use crate::shell::{metadata, quietly, read, root, run};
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
        [] => make(None),
        [word, file] if word == "--profdata" => make(Some(Path::new(file))),
        [word] if word == "--check" => trial::release(&Release::of_commit()?),
        [word] if word == "--quick" => check_package(),
        _ => Err("usage: cargo xtask dist [--profdata FILE | --check | --quick]".to_owned()),
    }
}

/// Packages the existing test binary and tests replacing etcd and ZooKeeper with it. Compiles nothing.
pub(crate) fn check_package() -> Result<(), String> {
    trial::package_of_tests(&Release::of_commit()?)
}

/// Builds the release binary from HEAD and returns its path.
pub(crate) fn binary() -> Result<PathBuf, String> {
    let release = Release { tree: committed()?, ..Release::of_commit()? };
    product::build(&release, &training::profile(&release)?)
}

fn make(profile: Option<&Path>) -> Result<(), String> {
    let release = Release { tree: committed()?, ..Release::of_commit()? };
    let profile = profile.map_or_else(|| training::profile(&release), |file| training::import(&release, file))?;
    let product = product::build(&release, &profile)?;
    floor::check(&product)?;
    let dist = folder();
    let _ = fs::remove_dir_all(&dist);
    make_folder(&dist)?;
    let content = archive::lay_out(&release, &product)?;
    papers::of_libraries(&release, &content)?;
    archive::pack(&release, &content)?;
    package::pack(&release, &content, "xz")?;
    image::of_release(&release.commit, &product, &dist)?;
    copy(&profile, &dist)?;
    copy(&layout::beside(&profile), &dist)?;
    let sums = "sha256sum -- *.tar.gz *.deb *.tar *.profdata *.ld >SHA256SUMS && cat SHA256SUMS";
    run(Command::new("sh").args(["-c", sums]).current_dir(&dist))
}

impl Release {
    fn of_commit() -> Result<Release, String> {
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
fn committed() -> Result<PathBuf, String> {
    let tree = empty_folder("source")?;
    let unpack = "git archive HEAD | tar --extract --touch --directory \"$1\"";
    run(Command::new("sh").args(["-c", unpack, "sh"]).arg(&tree).current_dir(root()))?;
    Ok(tree)
}

fn folder() -> PathBuf {
    root().join("target/dist")
}

/// Returns the directory for intermediate files.
fn workshop() -> PathBuf {
    root().join("target/dist-parts")
}

/// Creates an empty directory under [`work_dir`].
fn empty_folder(name: &str) -> Result<PathBuf, String> {
    let folder = workshop().join(name);
    let _ = fs::remove_dir_all(&folder);
    make_folder(&folder)?;
    Ok(folder)
}

fn make_folder(path: &Path) -> Result<(), String> {
    fs::create_dir_all(path).map_err(|error| format!("cannot create {}: {error}", path.display()))
}

/// Copies recursively, preserving attributes.
fn copy(from: &Path, to: &Path) -> Result<(), String> {
    quietly(Command::new("cp").arg("-a").arg(from).arg(to))
}
