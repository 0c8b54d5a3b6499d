//! Publishes the files of `dist`: the image and the chart to an OCI registry, and the files to a
//! GitHub release.
//!
//! skopeo and Helm must be logged in to the registry, and `gh` to GitHub. A run that failed can be
//! repeated. A published release is never changed.

use crate::dist::{dist_dir, verify_checksums};
use crate::peers::conda;
use crate::release::{Architecture, Release};
use crate::shell::{read, root, run, run_quiet};
use anyhow::{Context, Result, anyhow, bail};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const USAGE: &str = "usage: cargo xtask publish TAG (--check | --registry HOST/PATH)";
const CHART: &str = "packaging/helm/quorate";

pub(crate) fn publish(arguments: &[String]) -> Result<()> {
    let (tag, registry) = match arguments {
        [tag, flag] if flag == "--check" => (tag, None),
        [tag, flag, registry] if flag == "--registry" && !registry.is_empty() => {
            (tag, Some(registry.trim_end_matches('/')))
        }
        _ => bail!(USAGE),
    };
    let release = Release::from_head()?;
    check_tag(&release, tag)?;
    check_chart(&release.version, &read_text(&root().join(CHART).join("Chart.yaml"))?)?;
    let notes = notes(&release.version, &read_text(&root().join("CHANGELOG.md"))?)?;
    let Some(registry) = registry else { return Ok(()) };
    check_files(&release)?;
    check_remote_tag(&release, tag)?;

    let dir = root().join("target/publish");
    let _ = fs::remove_dir_all(&dir);
    fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
    let helm = conda::helm()?;
    let chart = package_chart(&helm, &release, registry, &dir)?;
    write_text(&dir.join("notes.md"), &notes)?;
    open_draft(tag, &dir.join("notes.md"))?;
    let image = format!("oci-archive:{}", release.multi_architecture_image());
    let destination = format!("docker://{registry}/quorate:{}", release.version);
    run(Command::new("skopeo")
        .args(["copy", "--all", "--preserve-digests", &image, &destination])
        .current_dir(dist_dir()))?;
    run(Command::new(helm).arg("push").arg(&chart).arg(format!("oci://{registry}/charts")))?;
    complete_release(tag)
}

fn check_tag(release: &Release, tag: &str) -> Result<()> {
    if tag.strip_prefix('v') != Some(&release.version) {
        bail!(
            "the tag {tag:?} does not match the version in Cargo.toml; expected v{}",
            release.version
        );
    }
    let tagged = git(&["rev-parse", &format!("refs/tags/{tag}^{{commit}}")])
        .map_err(|_| anyhow!("the tag {tag} does not exist; create it with `git tag {tag}`"))?;
    if tagged.trim() != release.commit {
        bail!("HEAD is not at {tag}; run `git checkout {tag}`");
    }
    if !git(&["status", "--porcelain"])?.is_empty() {
        bail!(
            "the working tree has changes, which would be published with the chart; commit or \
             remove them"
        );
    }
    Ok(())
}

fn check_remote_tag(release: &Release, tag: &str) -> Result<()> {
    // The second pattern gives the commit of an annotated tag.
    let targets = git(&[
        "ls-remote",
        "origin",
        &format!("refs/tags/{tag}"),
        &format!("refs/tags/{tag}^{{}}"),
    ])?;
    if targets.contains(&release.commit) {
        Ok(())
    } else {
        Err(anyhow!("origin has no tag {tag} on this commit; push it"))
    }
}

fn git(arguments: &[&str]) -> Result<String> {
    read(Command::new("git").args(arguments).current_dir(root()))
}

fn check_chart(version: &str, chart: &str) -> Result<()> {
    let expected = ["version", "appVersion"].map(|key| format!("{key}: {version}"));
    let missing = expected.iter().find(|expected| !chart.lines().any(|line| line == *expected));
    if let Some(line) = missing {
        bail!("{CHART}/Chart.yaml has another version; set `{line}`");
    }
    Ok(())
}

/// Returns the changelog's section for `version`.
fn notes(version: &str, changelog: &str) -> Result<String> {
    let heading = format!("## {version}");
    let section = changelog
        .lines()
        .skip_while(|line| *line != heading)
        .skip(1)
        .take_while(|line| !line.starts_with("## "));
    let text = section.collect::<Vec<_>>().join("\n").trim().to_owned();
    if text.is_empty() {
        Err(anyhow!("CHANGELOG.md has no section `{heading}`; write it"))
    } else {
        Ok(text + "\n")
    }
}

/// Fails unless `target/dist` holds both architectures, built from HEAD.
fn check_files(release: &Release) -> Result<()> {
    verify_checksums()?;
    for architecture in Architecture::ALL {
        let release = release.for_architecture(architecture);
        let script = r#"tar --extract --to-stdout --file "$1" "$2/quorate" | grep --quiet --text --fixed-strings "$3""#;
        let mut find = Command::new("sh");
        find.args(["-c", script, "sh", &release.archive(), &release.directory(), &release.commit]);
        run_quiet(find.env("LC_ALL", "C").current_dir(dist_dir())).map_err(|_| {
            anyhow!(
                "{} is missing, or was built from another commit; run `cargo xtask dist`",
                release.archive()
            )
        })?;
    }
    Ok(())
}

/// Packages a copy of the chart that pulls the image from `registry`.
fn package_chart(helm: &Path, release: &Release, registry: &str, dir: &Path) -> Result<PathBuf> {
    run_quiet(Command::new("cp").args(["-a", "--dereference"]).arg(root().join(CHART)).arg(dir))?;
    let values = dir.join("quorate/values.yaml");
    write_text(&values, &with_registry(&read_text(&values)?, registry)?)?;
    run(Command::new(helm).args(["package", "quorate"]).current_dir(dir))?;
    Ok(dir.join(format!("quorate-{}.tgz", release.version)))
}

fn with_registry(values: &str, registry: &str) -> Result<String> {
    let setting =
        |registry: &str| format!("\nimage:\n  registry: {}\n", serde_json::Value::from(registry));
    let (before, after) = values
        .split_once(&setting(""))
        .context("values.yaml has no empty image.registry to set")?;
    Ok([before, &setting(registry), after].concat())
}

fn gh(action: &str, tag: &str) -> Command {
    let mut command = Command::new("gh");
    command.args(["release", action, tag]).current_dir(root());
    command
}

/// The release stays a draft until everything is uploaded.
fn open_draft(tag: &str, notes: &Path) -> Result<()> {
    match read(gh("view", tag).args(["--json", "isDraft", "--jq", ".isDraft"])) {
        Ok(is_draft) if is_draft.trim() == "true" => Ok(()),
        Ok(_) => Err(anyhow!(
            "{tag} is already published, and another build has other checksums; release a new \
             version"
        )),
        Err(error) if error.to_string().contains("release not found") => run(gh("create", tag)
            .args(["--draft", "--verify-tag", "--title", tag, "--notes-file"])
            .arg(notes)),
        Err(error) => Err(error),
    }
}

fn complete_release(tag: &str) -> Result<()> {
    let sums = dist_dir().join("SHA256SUMS");
    let listed = read_text(&sums)?;
    let files = listed
        .lines()
        .filter_map(|line| line.split_whitespace().nth(1))
        .map(|name| dist_dir().join(name));
    run(gh("upload", tag).arg("--clobber").args(files).arg(&sums))?;
    run(gh("edit", tag).arg("--draft=false"))
}

fn read_text(path: &Path) -> Result<String> {
    fs::read_to_string(path).with_context(|| format!("cannot read {}", path.display()))
}

fn write_text(path: &Path, text: &str) -> Result<()> {
    fs::write(path, text).with_context(|| format!("cannot write {}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_repository_agrees_on_its_version() {
        let version = env!("CARGO_PKG_VERSION");
        let chart = read_text(&root().join(CHART).join("Chart.yaml")).unwrap();
        check_chart(version, &chart).unwrap();
        assert!(
            check_chart("9.9.9", &chart).unwrap_err().to_string().contains("set `version: 9.9.9`")
        );
        notes(version, &read_text(&root().join("CHANGELOG.md")).unwrap()).unwrap();
    }

    #[test]
    fn notes_are_one_section() {
        let changelog = "# Changelog\n\n## 0.2.10\n\nnewer\n\n## 0.2.1\n\n### New\n\nthis\n\n## 0.1.0\n\n\
             older\n";
        assert_eq!(notes("0.2.1", changelog).unwrap(), "### New\n\nthis\n");
        assert!(notes("0.2", changelog).is_err());
    }

    #[test]
    fn the_published_chart_names_its_registry() {
        let values = read_text(&root().join(CHART).join("values.yaml")).unwrap();
        assert!(
            with_registry(&values, "registry.example/team")
                .unwrap()
                .contains("  registry: \"registry.example/team\"\n")
        );
    }
}
