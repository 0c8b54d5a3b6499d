//! What people install: `cargo xtask dist` makes all that a release consists of, in `target/dist`:
//!
//! ```text
//!   quorate-v0.1.0-linux-amd64.tar.gz      one folder: the binary, its links and its papers      archive
//!   quorate_0.1.0_amd64.deb                the same for Debian and its like                      package
//!   quorate-0.1.0-amd64.tar                the container image                                   crate::image
//!   quorate-v0.1.0-linux-amd64.profdata    the profile by which the binary was optimized        training
//!   quorate-v0.1.0-linux-amd64.ld          the order of its functions, part of the profile      layout
//!   SHA256SUMS
//! ```
//!
//! The same commit and the same profile should give the same bytes, whoever makes them and wherever, as long as Rust, the other tools, and
//! Debian's packages in the image are the same. The counts differ from run to run, so the profile is released, too:
//! `--profdata FILE` builds a release again from its commit and its profile.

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

/// What is released.
struct Release {
    /// Its source.
    tree: PathBuf,
    version: String,
    commit: String,
    /// Debian's and Go's name of the processor.
    architecture: &'static str,
    /// When the commit was made, in seconds since 1970: every file is as old.
    time: String,
}

/// Makes a release; with `--check` installs it in fresh Debians, in the place of etcd and ZooKeeper, and with `--quick` only what the tests try.
pub(crate) fn dist(arguments: &[String]) -> Result<(), String> {
    match arguments {
        [] => make(None),
        [word, file] if word == "--profdata" => make(Some(Path::new(file))),
        [word] if word == "--check" => trial::release(&Release::of_commit()?),
        [word] if word == "--quick" => check_package(),
        _ => Err("dist takes nothing, --profdata FILE, --check or --quick".to_owned()),
    }
}

/// Builds a package around the binary that the tests use, and installs it in the place of etcd and ZooKeeper. Nothing is compiled.
pub(crate) fn check_package() -> Result<(), String> {
    trial::package_of_tests(&Release::of_commit()?)
}

/// Builds the binary of a release of the last commit, and says where it is.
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
            other => return Err(format!("nobody has tried a release for {other}")),
        };
        let last = read(Command::new("git").args(["log", "-1", "--format=%H %ct"]).current_dir(root()))?;
        let (commit, time) = last.trim().split_once(' ').ok_or("git does not tell the last commit")?;
        Ok(Release {
            tree: root(),
            version: version.ok_or("cargo metadata does not know quorate")?.to_owned(),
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

/// What the commit has, and nothing that lies beside it. The files are new: cargo goes by their time, and would take what it compiled of another
/// commit for this one's.
fn committed() -> Result<PathBuf, String> {
    let tree = empty_folder("source")?;
    let unpack = "git archive HEAD | tar --extract --touch --directory \"$1\"";
    run(Command::new("sh").args(["-c", unpack, "sh"]).arg(&tree).current_dir(root()))?;
    Ok(tree)
}

/// Where a release is.
fn folder() -> PathBuf {
    root().join("target/dist")
}

/// Where its parts are made.
fn workshop() -> PathBuf {
    root().join("target/dist-parts")
}

/// An empty folder there.
fn empty_folder(name: &str) -> Result<PathBuf, String> {
    let folder = workshop().join(name);
    let _ = fs::remove_dir_all(&folder);
    make_folder(&folder)?;
    Ok(folder)
}

fn make_folder(path: &Path) -> Result<(), String> {
    fs::create_dir_all(path).map_err(|error| format!("cannot create {}: {error}", path.display()))
}

/// Copies files and folders as they are.
fn copy(from: &Path, to: &Path) -> Result<(), String> {
    quietly(Command::new("cp").arg("-a").arg(from).arg(to))
}
