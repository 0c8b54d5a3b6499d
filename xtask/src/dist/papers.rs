//! What lies beside the binary: manual pages, completions, and whose work is built in.

use super::{Release, make_folder, tools};
use crate::shell::{cargo, quietly, read, run};
use std::fs;
use std::path::Path;
use std::process::Command;

/// Each shell's file, by the name under which it looks for one.
const COMPLETIONS: [(&str, &str); 3] = [("bash", "quorate"), ("zsh", "_quorate"), ("fish", "quorate.fish")];

/// What the binary says of itself.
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

/// The libraries that are built in: their licenses as text, and a list for programs.
pub(super) fn of_libraries(release: &Release, content: &Path) -> Result<(), String> {
    // It looks at the crates of all platforms, and the build has fetched only those of this one.
    run(cargo("fetch").arg("--locked").current_dir(&release.tree))?;
    let mut about = Command::new(tools::ABOUT.path()?);
    // Without a network only the crates' own files are read, so the same commit gives the same text.
    about.args(["generate", "--fail", "--frozen", "--manifest-path", "crates/quorate/Cargo.toml"]);
    about
        .args(["--target", &super::product::target(), "--config", "packaging/licenses.toml", "--output-file"])
        .arg(content.join("THIRD-PARTY.txt"));
    run(about.arg("packaging/licenses.hbs").current_dir(&release.tree))?;

    let mut list = Command::new(tools::CYCLONEDX.path()?);
    list.args(["cyclonedx", "--manifest-path", "crates/quorate/Cargo.toml", "--format", "json", "--no-build-deps"]);
    list.args(["--spec-version", "1.5", "--target", &super::product::target(), "--override-filename", "list"]);
    run(list.env("SOURCE_DATE_EPOCH", &release.time).current_dir(&release.tree))?;
    // It writes beside each manifest, and where that is.
    let made = release.tree.join("crates/quorate/list.json");
    let text = fs::read_to_string(&made).map_err(|error| format!("cannot read {}: {error}", made.display()))?;
    let place = release.tree.display().to_string();
    let path = content.join("quorate.cdx.json");
    fs::write(&path, text.replace(&place, "/quorate")).map_err(|error| format!("cannot write {}: {error}", path.display()))
}
