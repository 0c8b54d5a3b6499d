//! `cargo xtask image` builds one container image that replaces both the etcd and ZooKeeper images,
//! in `target/image`:
//!
//! ```text
//!   quorate-VERSION-ARCH.tar    an OCI archive, also accepted by `docker load`
//!     layer 1                   from Debian: libc, plus a shell and nc for probes               root
//!     layer 2                   the binary, its links and the data directories                  root
//!     configuration             the environment, ports and entrypoint of the official images    oci
//! ```
//!
//! No container engine is needed, since an image is just JSON and tar files. The output is
//! reproducible given the same binary and Debian packages.

mod compose;
mod oci;
mod root;
mod smoke_test;

use crate::dist::{self, dist_dir};
use crate::peers;
use crate::release::{Architecture, Release};
use crate::shell::{is_root, root as tree};
use anyhow::{Context, Result, anyhow, bail};
use std::fs;
use std::path::{Path, PathBuf};

/// Builds the image from the release binary or a given one. `--check` runs the image, and builds it
/// if it is missing.
pub(crate) fn image(arguments: &[String]) -> Result<()> {
    let release = Release::from_head()?;
    match arguments {
        [] => build(&release, &released_binary(&release)?).map(|_| ()),
        [flag, extra_files @ ..] if flag == "--check" => {
            if !is_root() {
                bail!("running containers without an engine requires root");
            }
            if !archive(&release).is_file() {
                build(&release, &released_binary(&release)?)?;
            }
            check(&archive(&release), extra_files)
        }
        [binary] if !binary.starts_with('-') => build(&release, Path::new(binary)).map(|_| ()),
        _ => Err(anyhow!("usage: cargo xtask image [BINARY | --check [COMPOSE_FILE]...]")),
    }
}

/// Runs the image in several configurations, including the compose files in `docs/deploy` and any
/// given ones. Requires root.
pub(crate) fn check(archive: &Path, extra_files: &[String]) -> Result<()> {
    // docker-compose parses the files.
    peers::python::fetch()?;

    let bundled =
        ["etcd", "zookeeper"].map(|name| tree().join(format!("docs/deploy/{name}-compose.yaml")));
    let files: Vec<PathBuf> =
        bundled.into_iter().chain(extra_files.iter().map(PathBuf::from)).collect();
    smoke_test::check(archive, &files)
}

/// Builds the image of `binary`, and returns the path of its archive.
pub(crate) fn build(release: &Release, binary: &Path) -> Result<PathBuf> {
    let packages = root::stage_debian(release.architecture, &empty_dir("debian")?)?;
    root::stage_quorate(binary, &empty_dir("quorate")?)?;
    let layers = [
        root::layer(release, "debian", &[])?,
        root::layer(release, "quorate", &root::ZOOKEEPER_DIRS)?,
    ];
    let archive = archive(release);
    oci::write(release, &layers, &packages, &archive)?;
    let megabytes = fs::metadata(&archive)?.len().div_ceil(1_000_000);
    println!("{} ({megabytes} MB)", archive.display());
    Ok(archive)
}

/// Combines the images of all architectures in `dir`.
pub(crate) fn combine(release: &Release, dir: &Path) -> Result<()> {
    let images = Architecture::ALL
        .map(|architecture| dir.join(release.for_architecture(architecture).image()));
    oci::combine(release, &images, &dir.join(release.multi_architecture_image()))
}

/// Extracts the binary from the release archive. Without an archive, builds the release binary of
/// HEAD.
fn released_binary(release: &Release) -> Result<PathBuf> {
    let archive = dist_dir().join(release.archive());
    if !archive.is_file() {
        return dist::binary_for(release.architecture);
    }
    let dir = empty_dir("released")?;
    oci::extract(&archive, &dir)?;
    Ok(dir.join(release.directory()).join("quorate"))
}

fn archive(release: &Release) -> PathBuf {
    tree().join("target/image").join(release.image())
}

/// Creates an empty directory for intermediate files.
fn empty_dir(name: &str) -> Result<PathBuf> {
    let dir = tree().join("target/image/parts").join(name);
    let _ = fs::remove_dir_all(&dir);
    create_dir(&dir)?;
    Ok(dir)
}

fn create_dir(path: &Path) -> Result<()> {
    fs::create_dir_all(path).with_context(|| format!("cannot create {}", path.display()))
}

fn write(path: &Path, bytes: impl AsRef<[u8]>) -> Result<()> {
    fs::write(path, bytes).with_context(|| format!("cannot write {}", path.display()))
}
