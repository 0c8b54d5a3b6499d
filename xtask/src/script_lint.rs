//! Lints JavaScript and Python files with ESLint and Ruff, and Go files with gofmt and `go vet`.
//! Type-checks Python source with mypy.
//!
//! The page tests type-check the JavaScript source with `tsc`.

use crate::peers::{go, node, peer_dir, python::Library};
use crate::shell::{read, root, run};
use anyhow::{Result, bail};
use std::process::Command;

const EXEMPT: &str = include_str!("../../.ci/lint/exempt.txt");
const ESLINT: &str = "node-eslint";
const RUFF: Library = Library { name: "ruff", marker: "bin/ruff", packages: &["ruff==0.17.8"] };
const MYPY: Library = Library {
    name: "mypy",
    marker: "mypy/__main__.py",
    packages: &[
        "mypy==2.5.0",
        "ast_serialize==0.13.1",
        "librt==0.17.0",
        "mypy_extensions==1.2.0",
        "pathspec==1.1.1",
        "typing_extensions==4.16.0",
    ],
};

/// Checks every file that is not exempt. A tool is fetched only if it has files to check.
pub(crate) fn check() -> Result<()> {
    let files = read(
        Command::new("git")
            .args(["ls-files", "-z", "--cached", "--others", "--exclude-standard"])
            .current_dir(root()),
    )?;
    let files: Vec<&str> = files.split('\0').filter(|file| root().join(file).is_file()).collect();
    let python = select(&files, &[".py"], EXEMPT);
    let source: Vec<&str> = python
        .iter()
        .copied()
        .filter(|file| !file.split('/').any(|part| part == "tests"))
        .collect();
    let go = select(&files, &[".go"], EXEMPT);
    eslint(&select(&files, &[".js", ".cjs", ".mjs"], EXEMPT))
        .and(ruff(&python))
        .and(mypy(&source))
        .and(lint_go(&go))
}

fn select<'a>(files: &[&'a str], extensions: &[&str], exempt: &str) -> Vec<&'a str> {
    let has_extension = |file: &&str| extensions.iter().any(|extension| file.ends_with(extension));
    files
        .iter()
        .copied()
        .filter(has_extension)
        .filter(|file| !exempt.lines().any(|line| line == *file))
        .collect()
}

fn eslint(files: &[&str]) -> Result<()> {
    node::fetch_one(ESLINT, ".ci/lint", "eslint")?;
    let modules = peer_dir(ESLINT).join("node_modules");
    let mut eslint = Command::new(modules.join(".bin/eslint"));
    run(eslint
        .args(["--config", ".ci/lint/eslint.config.cjs"])
        .args(files)
        .env("NODE_PATH", modules)
        .current_dir(root()))
}

fn ruff(files: &[&str]) -> Result<()> {
    if files.is_empty() {
        return Ok(());
    }
    RUFF.fetch()?;
    let mut ruff = Command::new(peer_dir(RUFF.name).join(RUFF.marker));
    run(ruff
        .args(["check", "--no-cache", "--config", ".ci/lint/ruff.toml"])
        .args(files)
        .current_dir(root()))
}

fn mypy(files: &[&str]) -> Result<()> {
    if files.is_empty() {
        return Ok(());
    }
    MYPY.fetch()?;
    let mut mypy = Command::new(peer_dir(MYPY.name).join("bin/mypy"));
    mypy.env("PYTHONPATH", peer_dir(MYPY.name));
    run(mypy.args(["--strict", "--cache-dir", "target/mypy"]).args(files).current_dir(root()))
}

/// Each file is a program of its own.
fn lint_go(files: &[&str]) -> Result<()> {
    for file in files {
        go::fetch()?;
        let difference = read(go::gofmt().args(["-d", file]).current_dir(root()))?;
        if !difference.is_empty() {
            bail!("{file} is not formatted as gofmt does:\n{difference}");
        }
        run(go::command().args(["vet", file]).current_dir(root()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_exact_paths_are_exempt() {
        let files = ["tests/old.py", "tests/new.py", "old.py", "page.js"];
        assert_eq!(
            select(&files, &[".py"], "# comment\ntests/old.py\n"),
            ["tests/new.py", "old.py"]
        );
    }
}
