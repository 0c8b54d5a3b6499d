//! What a release is built from, for which processors, and what its files are called.

use crate::shell::{metadata, read, root};
use anyhow::{Context, Result};
use std::path::PathBuf;
use std::process::Command;

/// A processor architecture of the Linux releases.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Architecture {
    Amd64,
    Arm64,
}

impl Architecture {
    pub(crate) const ALL: [Architecture; 2] = [Architecture::Amd64, Architecture::Arm64];

    pub(crate) fn host() -> Result<Architecture> {
        let host = Architecture::ALL.into_iter().find(|architecture| architecture.is_host());
        host.with_context(|| {
            format!("releases are built on x86_64 or aarch64, not on {}", std::env::consts::ARCH)
        })
    }

    pub(crate) fn is_host(self) -> bool {
        self.processor() == std::env::consts::ARCH
    }

    /// The architecture that must be cross-compiled and emulated on this one.
    pub(crate) fn other(self) -> Architecture {
        match self {
            Architecture::Amd64 => Architecture::Arm64,
            Architecture::Arm64 => Architecture::Amd64,
        }
    }

    /// The name that Debian, Go and OCI use.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Architecture::Amd64 => "amd64",
            Architecture::Arm64 => "arm64",
        }
    }

    /// The name that Rust, GCC and QEMU use.
    pub(crate) fn processor(self) -> &'static str {
        match self {
            Architecture::Amd64 => "x86_64",
            Architecture::Arm64 => "aarch64",
        }
    }

    pub(crate) fn target(self) -> String {
        format!("{}-unknown-linux-gnu", self.processor())
    }
}

/// The source and metadata of a release for one architecture.
#[derive(Clone)]
pub(crate) struct Release {
    /// The source tree.
    pub(crate) tree: PathBuf,
    pub(crate) version: String,
    pub(crate) commit: String,
    pub(crate) architecture: Architecture,
    /// Commit time in Unix seconds, used as the mtime of every file.
    pub(crate) time: String,
}

impl Release {
    /// Describes the working tree, for the host's architecture.
    pub(crate) fn from_head() -> Result<Release> {
        let metadata = metadata()?;
        let packages = metadata["packages"].as_array().into_iter().flatten();
        let version = packages
            .filter(|package| package["name"] == "quorate")
            .find_map(|package| package["version"].as_str());
        let last =
            read(Command::new("git").args(["log", "-1", "--format=%H %ct"]).current_dir(root()))?;
        let (commit, time) =
            last.trim().split_once(' ').context("cannot parse the last commit from git log")?;
        Ok(Release {
            tree: root(),
            version: version.context("package quorate not found in cargo metadata")?.to_owned(),
            architecture: Architecture::host()?,
            commit: commit.to_owned(),
            time: time.to_owned(),
        })
    }

    pub(crate) fn for_architecture(&self, architecture: Architecture) -> Release {
        Release { architecture, ..self.clone() }
    }

    /// The commit time in UTC, formatted by an option of `date`.
    pub(crate) fn date(&self, format: &str) -> Result<String> {
        Ok(read(Command::new("date").args(["--utc", format, &format!("--date=@{}", self.time)]))?
            .trim()
            .to_owned())
    }

    /// The top directory of the archive.
    pub(crate) fn directory(&self) -> String {
        format!("quorate-v{}-linux-{}", self.version, self.architecture.name())
    }

    pub(crate) fn archive(&self) -> String {
        format!("{}.tar.gz", self.directory())
    }

    pub(crate) fn profile(&self) -> String {
        format!("{}.profdata", self.directory())
    }

    pub(crate) fn package(&self) -> String {
        format!("quorate_{}_{}.deb", self.version, self.architecture.name())
    }

    pub(crate) fn image(&self) -> String {
        format!("quorate-{}-{}.tar", self.version, self.architecture.name())
    }

    pub(crate) fn multi_architecture_image(&self) -> String {
        format!("quorate-{}.tar", self.version)
    }
}
