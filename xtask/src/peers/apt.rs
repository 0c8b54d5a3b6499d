//! Debian packages, downloaded with Debian's tools and unpacked without being installed.

use super::{create_dir, sources};
use crate::release::Architecture;
use crate::shell::{exists, read, root, run_quiet};
use anyhow::{Context, Result, anyhow, bail};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Mutex, PoisonError};

/// The directories whose package lists this process has already updated.
static UPDATED: Mutex<Vec<PathBuf>> = Mutex::new(Vec::new());

/// An apt instance restricted to one suite and isolated from the system's state.
pub(super) struct Apt {
    suite: &'static str,
    /// `None` for the host's.
    architecture: Option<Architecture>,
    dir: PathBuf,
}

impl Apt {
    pub(super) fn open(suite: &'static str) -> Result<Apt> {
        Apt::open_for(suite, None)
    }

    pub(super) fn open_for(suite: &'static str, architecture: Option<Architecture>) -> Result<Apt> {
        let name = architecture.map_or_else(
            || suite.to_owned(),
            |architecture| format!("{suite}-{}", architecture.name()),
        );
        Apt::open_list(&name, "deb", suite, architecture)
    }

    /// Opens the suite's source packages, for [`Apt::unpack_source`].
    pub(super) fn open_sources(suite: &'static str) -> Result<Apt> {
        Apt::open_list(&format!("{suite}-source"), "deb-src", suite, None)
    }

    fn open_list(
        name: &str,
        kind: &str,
        suite: &'static str,
        architecture: Option<Architecture>,
    ) -> Result<Apt> {
        for program in ["apt-get", "dpkg"] {
            if !exists(program) {
                bail!(
                    "peers: {program} not found; it is required to fetch the upstream servers and \
                     clients from Debian"
                );
            }
        }
        let mirror = sources::debian_mirror()?;
        let dir = root().join("target/peers/.apt").join(name);
        for sub in ["state/lists/partial", "cache/archives/partial", "etc"] {
            create_dir(&dir.join(sub))?;
        }
        let line = format!(
            "{kind} [signed-by={}] {} {suite} main\n",
            mirror.keyring.display(),
            mirror.uri
        );
        let list = dir.join("etc/sources.list");
        fs::write(&list, line).with_context(|| format!("cannot write {}", list.display()))?;
        let apt = Apt { suite, architecture, dir };
        let mut updated = UPDATED.lock().unwrap_or_else(PoisonError::into_inner);
        if !updated.contains(&apt.dir) {
            println!("peers: updating the package list for Debian {suite}");
            run_quiet(apt.command("apt-get").args(["-qq", "update"]))?;
            updated.push(apt.dir.clone());
        }
        Ok(apt)
    }

    /// Downloads `packages` and extracts them all into `into`.
    ///
    /// The first package is pinned to `version`, which the tests expect.
    pub(super) fn unpack(&self, version: &str, packages: &[&str], into: &Path) -> Result<()> {
        let version = self.full_version(packages[0], version)?;
        let download = self.dir.join("download");
        let specs: Vec<String> = std::iter::once(format!("{}={version}", packages[0]))
            .chain(packages[1..].iter().map(|package| (*package).to_owned()))
            .collect();
        let _ = fs::remove_dir_all(&download);
        create_dir(&download)?;
        let files = self.download(&specs, &download)?;
        for file in files {
            run_quiet(Command::new("dpkg").arg("-x").arg(file).arg(into))?;
        }
        fs::remove_dir_all(&download)
            .with_context(|| format!("cannot remove {}", download.display()))
    }

    /// Extracts the upstream archive of a source package into `into`, without Debian's patches and
    /// the top-level directory.
    pub(super) fn unpack_source(&self, version: &str, package: &str, into: &Path) -> Result<()> {
        let spec = format!("{package}={}", self.full_version(package, version)?);
        let download = self.dir.join("download");
        let _ = fs::remove_dir_all(&download);
        create_dir(&download)?;
        run_quiet(
            self.command("apt-get")
                .args(["-qq", "source", "--download-only", &spec])
                .current_dir(&download),
        )?;

        let entries = fs::read_dir(&download)
            .with_context(|| format!("cannot read {}", download.display()))?;
        let is_upstream = |name: &str| name.contains(".orig.tar.") && !name.ends_with(".asc");
        let archive =
            entries.flatten().find(|entry| is_upstream(&entry.file_name().to_string_lossy()));
        let archive = archive
            .with_context(|| format!("peers: source package {package} has no upstream archive"))?;
        create_dir(into)?;
        run_quiet(
            Command::new("tar")
                .args(["--strip-components=1", "--no-same-owner", "-xf"])
                .arg(archive.path())
                .arg("-C")
                .arg(into),
        )?;
        fs::remove_dir_all(&download)
            .with_context(|| format!("cannot remove {}", download.display()))
    }

    /// Downloads packages into an empty directory.
    pub(super) fn download(&self, packages: &[String], into: &Path) -> Result<Vec<PathBuf>> {
        run_quiet(
            self.command("apt-get").args(["-qq", "download"]).args(packages).current_dir(into),
        )?;
        let entries =
            fs::read_dir(into).with_context(|| format!("cannot read {}", into.display()))?;
        let files: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
        if files.len() == packages.len() {
            return Ok(files);
        }
        Err(anyhow!(
            "peers: apt-get downloaded {} files for {} packages into {}",
            files.len(),
            packages.len(),
            into.display()
        ))
    }

    fn command(&self, program: &str) -> Command {
        let path = |sub: &str| self.dir.join(sub).display().to_string();
        let options = [
            format!("Dir::State={}", path("state")),
            // Ignore the packages installed on the host.
            format!("Dir::State::status={}", path("state/status")),
            format!("Dir::Cache={}", path("cache")),
            format!("Dir::Etc::sourcelist={}", path("etc/sources.list")),
            "Dir::Etc::sourceparts=-".to_owned(),
            "Dir::Etc::preferences=-".to_owned(),
            format!("Dir::Etc::preferencesparts={}", path("etc")),
            // apt's sandbox user cannot read a checkout in a home directory.
            "APT::Sandbox::User=root".to_owned(),
            "Acquire::Languages=none".to_owned(),
            "Acquire::IndexTargets::deb::DEP-11::DefaultEnabled=false".to_owned(),
            "Acquire::Retries=3".to_owned(),
        ];
        let _ =
            fs::OpenOptions::new().create(true).append(true).open(self.dir.join("state/status"));
        let mut command = Command::new(program);
        let foreign = self.architecture.map(|architecture| {
            ["Architecture", "Architectures"]
                .map(|key| format!("APT::{key}={}", architecture.name()))
        });
        for option in options.into_iter().chain(foreign.into_iter().flatten()) {
            command.arg("-o").arg(option);
        }
        command
    }

    /// Resolves `version` to the suite's full version string.
    fn full_version(&self, package: &str, version: &str) -> Result<String> {
        let table = read(self.command("apt-cache").args(["madison", package]))?;
        let versions: Vec<&str> =
            table.lines().filter_map(|line| line.split('|').nth(1)).map(str::trim).collect();
        let exact = |full_version: &&&str| {
            full_version
                .strip_prefix(version)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with(['-', '+', '~', '.']))
        };
        versions.iter().find(exact).map(|version| (*version).to_owned()).with_context(|| {
            format!(
                "peers: Debian {} provides {package} version {}, but the tests require {version}",
                self.suite,
                if versions.is_empty() { "none".to_owned() } else { versions.join(", ") },
            )
        })
    }
}
