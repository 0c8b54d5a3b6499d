//! `cargo xtask image` builds one container image that replaces both the etcd and ZooKeeper images, in `target/image`:
//!
//! ```text
//!   quorate-0.1.0-amd64.tar     an OCI archive, also accepted by `docker load`
//!     layer 1                   from Debian: libc, plus a shell and nc for probes               root
//!     layer 2                   the binary, its links and the data directories                  root
//!     configuration             the environment, ports and entrypoint of the official images    oci
//! ```
//!
//! No container engine is needed, since an image is just JSON and tar files. The output is reproducible given the same binary and
//! Debian packages.

mod compose;
mod oci;
mod root;
mod smoke_test;

use crate::shell::{metadata, read, root as tree, run, run_quiet};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The image's version and build metadata.
struct Release {
    version: String,
    /// The CPU architecture, as Go and OCI name it.
    architecture: &'static str,
    /// Commit time in Unix seconds, used as the mtime of every file. `date` is the same time, formatted.
    seconds: String,
    date: String,
}

/// Builds the image from the release binary or a given one. `--check` runs the image in several configurations, including the
/// compose files in `docs/deploy` and any given ones.
pub(crate) fn image(arguments: &[String]) -> Result<(), String> {
    let release = Release::from_commit("HEAD")?;
    match arguments {
        [] => build(&release, &release.binary()?).map(|_| ()),
        [flag, extra_files @ ..] if flag == "--check" => {
            let bundled = ["etcd", "zookeeper"].map(|name| tree().join(format!("docs/deploy/{name}-compose.yaml")));
            let files: Vec<PathBuf> = bundled.into_iter().chain(extra_files.iter().map(PathBuf::from)).collect();
            smoke_test::check(&archive(&release), &files)
        }
        [binary] if !binary.starts_with('-') => build(&release, Path::new(binary)).map(|_| ()),
        _ => Err("usage: cargo xtask image [BINARY | --check [COMPOSE_FILE]...]".to_owned()),
    }
}

/// Builds the image for a release and copies it to `dir`.
pub(crate) fn build_for_release(commit: &str, binary: &Path, dir: &Path) -> Result<(), String> {
    let image = build(&Release::from_commit(commit)?, binary)?;
    run_quiet(Command::new("cp").arg(image).arg(dir))
}

fn build(release: &Release, binary: &Path) -> Result<PathBuf, String> {
    let packages = root::stage_debian(&empty_dir("debian")?)?;
    root::stage_quorate(binary, &empty_dir("quorate")?)?;
    let layers = [root::layer(release, "debian", &[])?, root::layer(release, "quorate", &root::ZOOKEEPER_DIRS)?];
    let archive = archive(release);
    oci::write(release, &layers, &packages, &archive)?;
    let megabytes = fs::metadata(&archive).map_err(|error| error.to_string())?.len().div_ceil(1_000_000);
    println!("{} ({megabytes} MB)", archive.display());
    Ok(archive)
}

impl Release {
    fn from_commit(commit: &str) -> Result<Release, String> {
        let metadata = metadata()?;
        let packages = metadata["packages"].as_array().into_iter().flatten();
        let version = packages.filter(|package| package["name"] == "quorate").find_map(|package| package["version"].as_str());
        let architecture = match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => return Err(format!("unsupported image architecture {other}")),
        };
        let time = |placeholder: &str| {
            let mut log = Command::new("git");
            log.args(["log", "-1", "--date=format-local:%Y-%m-%dT%H:%M:%SZ", &format!("--format={placeholder}"), commit]);
            read(log.env("TZ", "UTC").current_dir(tree())).map(|time| time.trim().to_owned())
        };
        Ok(Release {
            version: version.ok_or("package quorate not found in cargo metadata")?.to_owned(),
            architecture,
            seconds: time("%ct")?,
            date: time("%cd")?,
        })
    }

    /// Extracts the binary from the release archive.
    fn binary(&self) -> Result<PathBuf, String> {
        let name = format!("quorate-v{}-linux-{}", self.version, self.architecture);
        let archive = tree().join("target/dist").join(format!("{name}.tar.gz"));
        if !archive.is_file() {
            let path = archive.display();
            return Err(format!(
                "{path} is missing: run `cargo xtask dist` first, or specify a binary with `cargo xtask image PATH`"
            ));
        }
        let dir = empty_dir("released")?;
        run(Command::new("tar")
            .arg("--extract")
            .arg("--file")
            .arg(archive)
            .arg("--directory")
            .arg(&dir)
            .arg(format!("{name}/quorate")))?;
        Ok(dir.join(name).join("quorate"))
    }
}

fn archive(release: &Release) -> PathBuf {
    tree().join("target/image").join(format!("quorate-{}-{}.tar", release.version, release.architecture))
}

/// Creates an empty directory for intermediate files.
fn empty_dir(name: &str) -> Result<PathBuf, String> {
    let dir = tree().join("target/image/parts").join(name);
    let _ = fs::remove_dir_all(&dir);
    create_dir(&dir)?;
    Ok(dir)
}

fn create_dir(path: &Path) -> Result<(), String> {
    fs::create_dir_all(path).map_err(|error| format!("cannot create {}: {error}", path.display()))
}

fn write(path: &Path, bytes: impl AsRef<[u8]>) -> Result<(), String> {
    fs::write(path, bytes).map_err(|error| format!("cannot write {}: {error}", path.display()))
}
