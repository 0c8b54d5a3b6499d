//! Chromium, for testing Quorate's web pages.

use super::peer_dir;
use crate::shell::{exists, is_ci, is_root, run};
use anyhow::{Context, Result, bail};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Environment variable that selects a Chromium-based browser.
const BROWSER_ENV: &str = "CHROMIUM";
/// Executable names on different systems.
const NAMES: [&str; 4] = ["chromium", "chromium-browser", "google-chrome", "google-chrome-stable"];

/// Symlinks the browser to `target/peers/chromium`. It has too many dependencies to unpack, so CI
/// installs it. Elsewhere, a missing browser prints a notice and the browser tests are skipped.
pub(super) fn fetch() -> Result<()> {
    if find_browser().is_none() && is_ci() && is_root() && exists("apt-get") {
        run(Command::new("apt-get").args(["-qq", "update"]))?;
        run(Command::new("apt-get").args([
            "-qq",
            "--yes",
            "--no-install-recommends",
            "install",
            "chromium",
        ]))?;
    }
    let Some(program) = find_browser() else {
        let missing = format!(
            "peers: the browser tests need Chromium, which was not found in PATH or {BROWSER_ENV} \
             (Debian: chromium)"
        );
        if is_ci() {
            bail!(missing);
        }
        println!("{missing}");
        return Ok(());
    };

    super::create_dir(&peer_dir(""))?;
    update_link(&program, &peer_dir("chromium"))?;
    println!("peers: Chromium is ready at {}", program.display());
    Ok(())
}

/// Leaves a correct link in place, because a concurrent run may be using it.
fn update_link(program: &Path, link: &Path) -> Result<()> {
    if fs::read_link(link).is_ok_and(|target| target == program) {
        return Ok(());
    }
    let _ = fs::remove_file(link);
    std::os::unix::fs::symlink(program, link)
        .with_context(|| format!("cannot link {}", link.display()))
}

fn find_browser() -> Option<PathBuf> {
    let configured =
        std::env::var_os(BROWSER_ENV).map(PathBuf::from).filter(|program| program.is_file());
    let path = std::env::var_os("PATH")?;
    configured.or_else(|| {
        std::env::split_paths(&path)
            .flat_map(|dir| NAMES.map(|name| dir.join(name)))
            .find(|program| program.is_file())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::fs::MetadataExt;

    #[test]
    fn only_a_wrong_link_is_replaced() {
        let dir = std::env::temp_dir().join(format!("quorate-browser-{}", std::process::id()));
        let link = dir.join("link");
        fs::create_dir_all(&dir).unwrap();
        update_link(Path::new("old"), &link).unwrap();
        fs::hard_link(&link, dir.join("same")).unwrap();

        update_link(Path::new("old"), &link).unwrap();
        assert_eq!(link.symlink_metadata().unwrap().nlink(), 2);

        update_link(Path::new("new"), &link).unwrap();
        assert_eq!(fs::read_link(&link).unwrap(), Path::new("new"));
        fs::remove_dir_all(dir).unwrap();
    }
}
