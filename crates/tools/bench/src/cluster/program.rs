//! Locates the server under test.

use crate::args::FailoverServerKind;
use anyhow::{Context, Result, anyhow};
use cli::processes::current_executable;
use launcher::zookeeper::{SERVER_CLASS, classpath};
use std::path::{Path, PathBuf};

/// The originals that `cargo xtask peers` installs.
const GO_ETCD: &str = "etcd-3.5.16/etcd";
const JAVA_ZOOKEEPER: &str = "zookeeper-3.9.3";

/// An installed server, and the settings of all its members.
#[derive(Clone)]
pub(crate) struct ServerProgram {
    pub(crate) is_etcd: bool,
    pub(super) path: PathBuf,
    /// The arguments before a member's flags or configuration file.
    pub(super) arguments: Vec<String>,
    /// etcd flags, or lines of zoo.cfg. These start with the timeouts of `zoo_sample.cfg`.
    pub(crate) settings: Vec<String>,
}

impl ServerProgram {
    /// `binary` replaces the current executable or the fetched Go etcd. Fails if the server is an
    /// original that has not been fetched.
    pub(crate) fn find(kind: FailoverServerKind, binary: Option<&Path>) -> Result<ServerProgram> {
        let binary = binary.map(Path::to_owned);
        let (path, arguments) = match kind {
            FailoverServerKind::Quorate => {
                (binary.unwrap_or_else(current_executable), vec!["etcd".to_owned()])
            }
            FailoverServerKind::QuorateZookeeper => {
                (binary.unwrap_or_else(current_executable), vec!["zookeeper".to_owned()])
            }
            FailoverServerKind::Etcd => {
                let path = binary.or_else(|| peer(GO_ETCD).filter(|path| path.is_file())).context(
                    "Go etcd not found; fetch it with `cargo xtask peers`, or pass its path with \
                     --binary",
                )?;
                (path, Vec::new())
            }
            FailoverServerKind::Zookeeper => java().ok_or_else(|| {
                anyhow!(
                    "Java ZooKeeper not found ({JAVA_ZOOKEEPER}); fetch it with `cargo xtask peers`"
                )
            })?,
        };

        let is_etcd = matches!(kind, FailoverServerKind::Quorate | FailoverServerKind::Etcd);
        let settings =
            if is_etcd { vec![] } else { vec!["tickTime=2000".into(), "syncLimit=5".into()] };
        Ok(ServerProgram { is_etcd, path, arguments, settings })
    }
}

fn java() -> Option<(PathBuf, Vec<String>)> {
    let classpath = classpath(&peer(JAVA_ZOOKEEPER)?).ok()?;
    let log_level = "-Dorg.slf4j.simpleLogger.defaultLogLevel=warn";
    // Same heap size as in Debian's scripts.
    let arguments = ["-Xmx1000m", log_level, "-cp", &classpath, SERVER_CLASS];
    Some((peer("java/bin/java")?, arguments.map(str::to_owned).into()))
}

/// Locates a download of `cargo xtask peers`, in this binary's target directory or in `./target`.
fn peer(name: &str) -> Option<PathBuf> {
    let current_exe = current_executable();
    let targets = current_exe.ancestors().map(Path::to_owned).chain([PathBuf::from("target")]);
    targets.map(|target| target.join("peers").join(name)).find(|path| path.exists())
}
