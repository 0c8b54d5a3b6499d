//! Files shipped with the binary: man pages, shell completions, third-party licenses and the SBOM.

use super::{Release, make_folder, tools};
use crate::shell::{cargo, quietly, read, run};
use std::fs;
use std::path::Path;
use std::process::Command;

/// Each shell and the completion file name that it expects.
const COMPLETIONS: [(&str, &str); 3] = [("bash", "quorate"), ("zsh", "_quorate"), ("fish", "quorate.fish")];

/// Runs the binary to generate man pages and shell completions.
pub(super) fn of_binary(content: &Path) -> Result<(), String> {
    let quorate = content.join("quorate");
    make_folder(&content.join("man"))?;
    quietly(Command::new(&quorate).arg("manual").arg(content.join("man")))?;
    for (shell, name) in COMPLETIONS {
        let folder = content.join("completions").join(shell);
        make_folder(&folder)?;
        let script = read(Command::new(&quorate).args(["completion", shell]))?;
        let path = folder.join(name);
        fs::write(&path, script).map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    }
    Ok(())
}

/// Writes the license texts and the CycloneDX SBOM of the linked libraries.
pub(super) fn of_libraries(release: &Release, content: &Path) -> Result<(), String> {
    // cargo-about inspects the crates of all platforms, but the build fetched only the host's.
    run(cargo("fetch").arg("--locked").current_dir(&release.tree))?;
    let mut about = Command::new(tools::ABOUT.path()?);
    // Offline, only the crates' own files are read, so the output is reproducible.
    about.args(["generate", "--fail", "--frozen", "--manifest-path", "crates/quorate/Cargo.toml"]);
    about
        .args(["--target", &super::product::target(), "--config", "packaging/licenses.toml", "--output-file"])
        .arg(content.join("THIRD-PARTY.txt"));
    run(about.arg("packaging/licenses.hbs").current_dir(&release.tree))?;

    let mut list = Command::new(tools::CYCLONEDX.path()?);
    list.args(["cyclonedx", "--manifest-path", "crates/quorate/Cargo.toml", "--format", "json", "--no-build-deps"]);
    list.args(["--spec-version", "1.5", "--target", &super::product::target(), "--override-filename", "list"]);
    run(list.env("SOURCE_DATE_EPOCH", &release.time).current_dir(&release.tree))?;
    // cargo-cyclonedx writes next to each manifest and embeds the source path.
    let made = release.tree.join("crates/quorate/list.json");
    let text = fs::read_to_string(&made).map_err(|error| format!("cannot read {}: {error}", made.display()))?;
    let place = release.tree.display().to_string();
    let path = content.join("quorate.cdx.json");
    fs::write(&path, text.replace(&place, "/quorate")).map_err(|error| format!("cannot write {}: {error}", path.display()))
}
