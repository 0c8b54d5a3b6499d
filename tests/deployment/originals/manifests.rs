//! Validates the examples in docs/deploy with third-party tools.

use crate::support::{peer, said};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// Lists either the Compose files or the Kubernetes manifests.
fn files(for_compose: bool) -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/deploy");
    let files = fs::read_dir(folder).expect("list docs/deploy").flatten().map(|entry| entry.path());
    let files: Vec<PathBuf> = files.filter(|path| path.extension().is_some_and(|kind| kind == "yaml")).collect();
    let is_compose = |path: &&PathBuf| path.to_string_lossy().ends_with("-compose.yaml");
    let files: Vec<PathBuf> = files.iter().filter(|path| is_compose(path) == for_compose).cloned().collect();
    assert!(files.len() > 1, "{files:?}");
    files
}

/// Runs a Python module installed in `library`.
fn run(library: &Path, module: &str, arguments: &[&str]) -> Output {
    let mut python = Command::new("python3");
    python.args(["-B", "-m", module]).args(arguments).env("PYTHONPATH", library).output().expect("run python3")
}

/// Copies `file` into `dir` with `key` misspelled, and returns the copy's path.
fn misspelt(file: &Path, word: &str, folder: &Path) -> String {
    let text = fs::read_to_string(file).expect("read example");
    assert!(text.contains(word), "{}", file.display());
    let wrong = folder.join("wrong.yaml");
    fs::write(&wrong, text.replace(word, "misspelt:")).expect("write modified copy");
    wrong.display().to_string()
}

#[test]
fn docker_compose_reads_the_compose_files() {
    let Some(compose) = peer("docker-compose") else { return };
    let root = tempfile::tempdir().expect("create temp dir");
    for file in files(true) {
        let read = |path: &str| run(&compose, "compose", &["--file", path, "config", "--quiet"]);
        let output = read(file.to_str().expect("UTF-8 path"));
        assert!(output.status.success(), "{}: {}", file.display(), said(&output));
        let output = read(&misspelt(&file, "restart:", root.path()));
        assert!(!output.status.success() && said(&output).contains("misspelt"), "{}", said(&output));
    }
}

#[test]
fn manifests_are_what_kubernetes_expects() {
    let Some(validate) = peer("kubernetes-validate") else { return };
    let root = tempfile::tempdir().expect("create temp dir");
    for file in files(false) {
        let read = |path: &str| run(&validate, "kubernetes_validate", &["--strict", path]);
        let output = read(file.to_str().expect("UTF-8 path"));
        assert!(output.status.success(), "{}: {}", file.display(), said(&output));
        let output = read(&misspelt(&file, "failureThreshold:", root.path()));
        assert!(!output.status.success(), "{}", said(&output));
    }
}
