//! Chromium, for testing Quorate's web pages.

use super::peer_dir;
use crate::shell::{exists, is_ci, is_root, run};
use std::path::PathBuf;
use std::process::Command;

/// Environment variable that selects a Chromium-based browser.
const BROWSER_ENV: &str = "CHROMIUM";
/// Executable names on different systems.
const NAMES: [&str; 4] = ["chromium", "chromium-browser", "google-chrome", "google-chrome-stable"];

/// Symlinks the browser to `target/peers/chromium`. It has too many dependencies to unpack, so CI installs it. Elsewhere, a
/// missing browser prints a notice and the browser tests are skipped.
pub(super) fn fetch() -> Result<(), String> {
    if find_browser().is_none() && is_ci() && is_root() && exists("apt-get") {
        run(Command::new("apt-get").args(["-qq", "update"]))?;
        run(Command::new("apt-get").args(["-qq", "--yes", "--no-install-recommends", "install", "chromium"]))?;
    }
    let Some(program) = find_browser() else {
        let missing =
            format!("peers: the browser tests need Chromium, which was not found in PATH or {BROWSER_ENV} (Debian: chromium)");
        if is_ci() {
            return Err(missing);
        }
        println!("{missing}");
        return Ok(());
    };
    let link = peer_dir("chromium");
    super::create_dir(&peer_dir(""))?;
    let _ = std::fs::remove_file(&link);
    std::os::unix::fs::symlink(&program, &link).map_err(|error| format!("cannot link {}: {error}", link.display()))?;
    println!("peers: Chromium is ready at {}", program.display());
    Ok(())
}

fn find_browser() -> Option<PathBuf> {
    let configured = std::env::var_os(BROWSER_ENV).map(PathBuf::from).filter(|program| program.is_file());
    let path = std::env::var_os("PATH")?;
    configured.or_else(|| {
        std::env::split_paths(&path).flat_map(|dir| NAMES.map(|name| dir.join(name))).find(|program| program.is_file())
    })
}
