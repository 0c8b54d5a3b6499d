//! Keeps the release binaries of a commit, so that `dist` and every stage of `prove` use the same
//! ones.

use super::{Release, copy, empty_dir, glibc, layout, product, training, work_dir};
use crate::shell::{read, root};
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns the binary, and builds it unless this commit has one. A given `profile` always causes a
/// build. The host's binary has its profile beside it. The other architecture has none, because
/// training under an emulator would take hours.
pub(super) fn binary(release: &Release, profile: Option<&Path>) -> Result<PathBuf> {
    let name = format!("binary-{}", release.architecture.name());
    let dir = work_dir().join(&name);
    let compiler = read(Command::new("rustc").arg("--version").current_dir(root()))?;
    let build_changes = read(
        Command::new("git").args(["diff", "HEAD", "--", "xtask/src/dist"]).current_dir(root()),
    )?;
    let inputs = format!("{}\n{compiler}{build_changes}", release.commit);
    // Written last.
    let inputs_file = dir.join("inputs");
    if profile.is_none()
        && fs::read_to_string(&inputs_file).is_ok_and(|previous| previous == inputs)
    {
        eprintln!("xtask: reusing {}, which was built from this commit", dir.display());
        return Ok(dir.join("quorate"));
    }
    let profile = match profile {
        Some(file) => Some(training::import(release, file)?),
        None => release.architecture.is_host().then(|| training::profile(release)).transpose()?,
    };
    let product = product::build(release, profile.as_deref())?;
    glibc::check(&product)?;
    empty_dir(&name)?;
    copy(&product, &dir)?;
    if let Some(profile) = profile {
        copy(&profile, &dir)?;
        copy(&layout::script_path(&profile), &dir)?;
    }
    fs::write(&inputs_file, inputs)
        .with_context(|| format!("cannot write {}", inputs_file.display()))?;
    Ok(dir.join("quorate"))
}
