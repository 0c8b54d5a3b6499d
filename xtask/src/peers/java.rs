//! Provides a JDK: the host's if recent enough, otherwise unpacked from Debian.

use super::apt::Apt;
use super::{commit_staging, peer_dir, staging_dir};
use crate::shell::{exists, run_quiet};
use anyhow::{Context, Result, anyhow};
use std::fs;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;

/// The Java version that the ZooKeeper 3.9.3 packages target.
const VERSION: u32 = 17;

/// Makes `target/peers/java` a Java home.
pub(super) fn fetch() -> Result<()> {
    let home = peer_dir("java");
    if home.join("bin/javac").is_file() {
        println!("peers: JDK is ready at {}", home.display());
        return Ok(());
    }
    let _ = fs::remove_file(&home);
    if let Some(installed) = installed() {
        symlink(&installed, &home).with_context(|| format!("cannot link {}", home.display()))?;
    } else {
        println!("peers: fetching JDK {VERSION} from Debian bookworm");
        unpack().map_err(|error| {
            anyhow!(
                "{error:#}\npeers: alternatively, install JDK {VERSION} or newer (Debian: \
                 default-jdk-headless)"
            )
        })?;
    }
    println!("peers: JDK is ready at {}", home.display());
    Ok(())
}

/// Returns the home of the Java on `PATH`, if it is a recent enough JDK.
fn installed() -> Option<PathBuf> {
    if !(exists("java") && exists("javac")) {
        return None;
    }
    let output =
        Command::new("java").args(["-XshowSettings:properties", "-version"]).output().ok()?;
    let output = String::from_utf8_lossy(&output.stderr).into_owned();
    let property = |name: &str| {
        output.lines().find_map(|line| {
            line.trim().strip_prefix(name)?.trim().strip_prefix("= ").map(str::to_owned)
        })
    };
    let version: u32 = property("java.specification.version")?.parse().ok()?;
    let home = PathBuf::from(property("java.home")?);
    (version >= VERSION && home.join("bin/javac").is_file()).then_some(home)
}

fn unpack() -> Result<()> {
    let jdk = format!("java-{VERSION}");
    let staging = staging_dir(&jdk)?;
    let packages =
        [format!("openjdk-{VERSION}-jre-headless"), format!("openjdk-{VERSION}-jdk-headless")];
    Apt::open("bookworm")?.unpack(&VERSION.to_string(), &[&packages[0], &packages[1]], &staging)?;
    let homes = staging.join("usr/lib/jvm");
    let name = fs::read_dir(&homes)
        .with_context(|| format!("cannot read {}", homes.display()))?
        .flatten()
        .map(|entry| entry.file_name())
        .find(|name| homes.join(name).join("bin/java").is_file())
        .with_context(|| format!("peers: no java binary found in {}", homes.display()))?;
    commit_staging(&jdk)?;
    let home = peer_dir(&jdk).join("usr/lib/jvm").join(name);
    rebase_symlinks(&home, &peer_dir(&jdk))?;
    symlink(&home, peer_dir("java"))
        .with_context(|| format!("cannot link {}", peer_dir("java").display()))?;
    run_quiet(Command::new(peer_dir("java").join("bin/java")).arg("-version"))
}

/// Redirects absolute symlinks into `root`, because Debian links a JDK's configuration to /etc.
fn rebase_symlinks(dir: &Path, root: &Path) -> Result<()> {
    let entries = fs::read_dir(dir).with_context(|| format!("cannot read {}", dir.display()))?;
    for path in entries.flatten().map(|entry| entry.path()) {
        match fs::read_link(&path) {
            Ok(target) if target.is_absolute() => {
                let rebased = root.join(target.strip_prefix("/").expect("an absolute path"));
                fs::remove_file(&path)
                    .and_then(|()| symlink(rebased, &path))
                    .with_context(|| format!("cannot link {}", path.display()))?;
            }
            Err(_) if path.is_dir() => rebase_symlinks(&path, root)?,
            _ => {}
        }
    }
    Ok(())
}
