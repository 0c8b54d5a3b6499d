//! `cargo xtask image`: one container image in the place of both originals', in `target/image`:
//!
//! ```text
//!   quorate-0.1.0-amd64.tar     an OCI archive, which `docker load` takes, too
//!     layer 1                   Debian's: a C library, a shell and nc, for probes                 root
//!     layer 2                   the binary, its names, and folders for data                      root
//!     configuration             the variables, ports and first process of the originals' images  oci
//! ```
//!
//! No engine is needed: an image is some JSON and tar. The same binary and the same packages of Debian give the same bytes.

mod compose;
mod oci;
mod root;
mod trial;

use crate::shell::{metadata, quietly, read, root as tree, run};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Whose image this is, and when it was made.
struct Release {
    version: String,
    /// Go's and OCI's name of the processor.
    architecture: &'static str,
    /// When the commit was made, in seconds since 1970, and as a date: every file is as old.
    seconds: String,
    date: String,
}

/// Makes the image of a binary, which is the released one unless another is named. `--check` starts it in many ways, also as compose files say:
/// ours, and those that are named.
pub(crate) fn image(arguments: &[String]) -> Result<(), String> {
    let release = Release::of_commit("HEAD")?;
    match arguments {
        [] => make(&release, &release.binary()?).map(|_| ()),
        [word, others @ ..] if word == "--check" => {
            let ours = ["etcd", "zookeeper"].map(|name| tree().join(format!("docs/deploy/{name}-compose.yaml")));
            let files: Vec<PathBuf> = ours.into_iter().chain(others.iter().map(PathBuf::from)).collect();
            trial::check(&archive(&release), &files)
        }
        [binary] if !binary.starts_with('-') => make(&release, Path::new(binary)).map(|_| ()),
        _ => Err("image takes nothing, a binary, or --check with compose files".to_owned()),
    }
}

/// Puts the image of a commit's binary into a folder.
pub(crate) fn of_release(commit: &str, binary: &Path, folder: &Path) -> Result<(), String> {
    let image = make(&Release::of_commit(commit)?, binary)?;
    quietly(Command::new("cp").arg(image).arg(folder))
}

fn make(release: &Release, binary: &Path) -> Result<PathBuf, String> {
    let packages = root::of_debian(&empty_folder("debian")?)?;
    root::of_quorate(binary, &empty_folder("quorate")?)?;
    let layers = [root::layer(release, "debian", &[])?, root::layer(release, "quorate", &root::ZOOKEEPERS)?];
    let archive = archive(release);
    oci::write(release, &layers, &packages, &archive)?;
    let megabytes = fs::metadata(&archive).map_err(|error| error.to_string())?.len().div_ceil(1_000_000);
    println!("{} ({megabytes} MB)", archive.display());
    Ok(archive)
}

impl Release {
    fn of_commit(commit: &str) -> Result<Release, String> {
        let metadata = metadata()?;
        let packages = metadata["packages"].as_array().into_iter().flatten();
        let version = packages.filter(|package| package["name"] == "quorate").find_map(|package| package["version"].as_str());
        let architecture = match std::env::consts::ARCH {
            "x86_64" => "amd64",
            "aarch64" => "arm64",
            other => return Err(format!("nobody has tried an image for {other}")),
        };
        let time = |form: &str| {
            let mut log = Command::new("git");
            log.args(["log", "-1", "--date=format-local:%Y-%m-%dT%H:%M:%SZ", &format!("--format={form}"), commit]);
            read(log.env("TZ", "UTC").current_dir(tree())).map(|time| time.trim().to_owned())
        };
        Ok(Release {
            version: version.ok_or("cargo metadata does not know quorate")?.to_owned(),
            architecture,
            seconds: time("%ct")?,
            date: time("%cd")?,
        })
    }

    /// The binary that people install by other ways, too.
    fn binary(&self) -> Result<PathBuf, String> {
        let name = format!("quorate-v{}-linux-{}", self.version, self.architecture);
        let archive = tree().join("target/dist").join(format!("{name}.tar.gz"));
        if !archive.is_file() {
            let path = archive.display();
            return Err(format!("{path} is missing: `cargo xtask dist` makes it; or name a binary: `cargo xtask image PATH`"));
        }
        let folder = empty_folder("released")?;
        run(Command::new("tar")
            .arg("--extract")
            .arg("--file")
            .arg(archive)
            .arg("--directory")
            .arg(&folder)
            .arg(format!("{name}/quorate")))?;
        Ok(folder.join(name).join("quorate"))
    }
}

fn archive(release: &Release) -> PathBuf {
    tree().join("target/image").join(format!("quorate-{}-{}.tar", release.version, release.architecture))
}

/// An empty folder for a part of the image.
fn empty_folder(name: &str) -> Result<PathBuf, String> {
    let folder = tree().join("target/image/parts").join(name);
    let _ = fs::remove_dir_all(&folder);
    make_folder(&folder)?;
    Ok(folder)
}

fn make_folder(path: &Path) -> Result<(), String> {
    fs::create_dir_all(path).map_err(|error| format!("cannot create {}: {error}", path.display()))
}

fn write(path: &Path, bytes: impl AsRef<[u8]>) -> Result<(), String> {
    fs::write(path, bytes).map_err(|error| format!("cannot write {}: {error}", path.display()))
}
