//! Validates the examples in docs/deploy with third-party tools.

use crate::support::{peer, stderr_text};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// Lists either the Compose files or the Kubernetes manifests.
fn files(for_compose: bool) -> Vec<PathBuf> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/deploy");
    let files = fs::read_dir(dir).expect("list docs/deploy").flatten().map(|entry| entry.path());
    let files: Vec<PathBuf> = files
        .filter(|path| path.extension().is_some_and(|extension| extension == "yaml"))
        .collect();
    let is_compose = |path: &&PathBuf| path.to_string_lossy().ends_with("-compose.yaml");
    let files: Vec<PathBuf> =
        files.iter().filter(|path| is_compose(path) == for_compose).cloned().collect();
    assert!(!files.is_empty(), "docs/deploy has no such example");
    files
}

/// Runs a Python module installed in `library`.
pub(super) fn run(library: &Path, module: &str, arguments: &[&str]) -> Output {
    let mut python = Command::new("python3");
    python
        .args(["-B", "-m", module])
        .args(arguments)
        .env("PYTHONPATH", library)
        .output()
        .expect("run python3")
}

/// Copies `file` into `dir` with `key` misspelled, and returns the copy's path.
fn copy_with_typo(file: &Path, key: &str, dir: &Path) -> String {
    let text = fs::read_to_string(file).expect("read example");
    assert!(text.contains(key), "{}", file.display());
    let copy = dir.join("wrong.yaml");
    fs::write(&copy, text.replace(key, "misspelt:")).expect("write modified copy");
    copy.display().to_string()
}

#[test]
fn docker_compose_reads_the_compose_files() {
    let Some(compose) = peer("docker-compose") else { return };
    let root = tempfile::tempdir().expect("create temp dir");
    for file in files(true) {
        let read = |path: &str| run(&compose, "compose", &["--file", path, "config", "--quiet"]);
        let output = read(file.to_str().expect("UTF-8 path"));
        assert!(output.status.success(), "{}: {}", file.display(), stderr_text(&output));
        let output = read(&copy_with_typo(&file, "restart:", root.path()));
        assert!(
            !output.status.success() && stderr_text(&output).contains("misspelt"),
            "{}",
            stderr_text(&output)
        );
    }
}

#[test]
fn manifests_match_kubernetes_schema() {
    let Some(validate) = peer("kubernetes-validate") else { return };
    let root = tempfile::tempdir().expect("create temp dir");
    for file in files(false) {
        let read = |path: &str| run(&validate, "kubernetes_validate", &["--strict", path]);
        let output = read(file.to_str().expect("UTF-8 path"));
        assert!(output.status.success(), "{}: {}", file.display(), stderr_text(&output));
        let output = read(&copy_with_typo(&file, "failureThreshold:", root.path()));
        assert!(!output.status.success(), "{}", stderr_text(&output));
    }
}
