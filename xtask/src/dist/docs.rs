//! Files shipped with the binary: man pages, shell completions, third-party licenses and the SBOM.

use super::{Release, create_dir, tools};
use crate::peers::qemu;
use crate::shell::{cargo, read, run, run_quiet};
use anyhow::{Context, Result};
use std::fs;
use std::path::Path;
use std::process::Command;

/// Each shell and the completion file name that it expects.
const COMPLETIONS: [(&str, &str); 3] =
    [("bash", "quorate"), ("zsh", "_quorate"), ("fish", "quorate.fish")];

/// Runs the binary to generate man pages and shell completions.
pub(super) fn write_man_and_completions(release: &Release, content: &Path) -> Result<()> {
    let quorate = || qemu::command(release.architecture, &content.join("quorate"));
    create_dir(&content.join("man"))?;
    run_quiet(quorate()?.arg("manual").arg(content.join("man")))?;
    for (shell, name) in COMPLETIONS {
        let dir = content.join("completions").join(shell);
        create_dir(&dir)?;
        let script = read(quorate()?.args(["completion", shell]))?;
        let path = dir.join(name);
        fs::write(&path, script).with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}

/// Writes the license texts and the CycloneDX SBOM of the linked libraries.
pub(super) fn write_licenses_and_sbom(release: &Release, content: &Path) -> Result<()> {
    // cargo-about inspects the crates of all platforms, but the build fetched only the host's.
    run(cargo("fetch").arg("--locked").current_dir(&release.tree))?;
    let mut about = Command::new(tools::ABOUT.path()?);
    // Offline, only the crates' own files are read, so the output is reproducible.
    about.args(["generate", "--fail", "--frozen", "--manifest-path", "crates/quorate/Cargo.toml"]);
    about
        .args([
            "--target",
            &release.architecture.target(),
            "--config",
            "packaging/licenses.toml",
            "--output-file",
        ])
        .arg(content.join("THIRD-PARTY.txt"));
    run(about.arg("packaging/licenses.hbs").current_dir(&release.tree))?;

    let mut cyclonedx = Command::new(tools::CYCLONEDX.path()?);
    cyclonedx.args([
        "cyclonedx",
        "--manifest-path",
        "crates/quorate/Cargo.toml",
        "--format",
        "json",
        "--no-build-deps",
    ]);
    cyclonedx.args([
        "--spec-version",
        "1.5",
        "--target",
        &release.architecture.target(),
        "--override-filename",
        "list",
    ]);
    run(cyclonedx.env("SOURCE_DATE_EPOCH", &release.time).current_dir(&release.tree))?;
    // cargo-cyclonedx writes next to each manifest and embeds the source path.
    let generated = release.tree.join("crates/quorate/list.json");
    let text = fs::read_to_string(&generated)
        .with_context(|| format!("cannot read {}", generated.display()))?;
    let source_path = release.tree.display().to_string();
    let path = content.join("quorate.cdx.json");
    fs::write(&path, text.replace(&source_path, "/quorate"))
        .with_context(|| format!("cannot write {}", path.display()))
}
