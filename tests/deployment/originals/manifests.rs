//! What stands in docs/deploy, read by the programs for which it is written.

use crate::support::{peer, said};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

/// The YAML files there that are for compose, or those that are for Kubernetes.
fn files(for_compose: bool) -> Vec<PathBuf> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/deploy");
    let files = fs::read_dir(folder).expect("a folder").flatten().map(|entry| entry.path());
    let files: Vec<PathBuf> = files.filter(|path| path.extension().is_some_and(|kind| kind == "yaml")).collect();
    let is_compose = |path: &&PathBuf| path.to_string_lossy().ends_with("-compose.yaml");
    let files: Vec<PathBuf> = files.iter().filter(|path| is_compose(path) == for_compose).cloned().collect();
    assert!(files.len() > 1, "{files:?}");
    files
}

/// A Python program that comes as a library.
fn run(library: &Path, module: &str, arguments: &[&str]) -> Output {
    let mut python = Command::new("python3");
    python.args(["-B", "-m", module]).args(arguments).env("PYTHONPATH", library).output().expect("python3 runs")
}

/// The same file with a word that nobody knows.
fn misspelt(file: &Path, word: &str, folder: &Path) -> String {
    let text = fs::read_to_string(file).expect("a file");
    assert!(text.contains(word), "{}", file.display());
    let wrong = folder.join("wrong.yaml");
    fs::write(&wrong, text.replace(word, "misspelt:")).expect("the temporary folder can be written");
    wrong.display().to_string()
}

#[test]
fn docker_compose_reads_the_compose_files() {
    let Some(compose) = peer("docker-compose") else { return };
    let root = tempfile::tempdir().expect("a temporary folder");
    for file in files(true) {
        let read = |path: &str| run(&compose, "compose", &["--file", path, "config", "--quiet"]);
        let output = read(file.to_str().expect("plain letters"));
        assert!(output.status.success(), "{}: {}", file.display(), said(&output));
        let output = read(&misspelt(&file, "restart:", root.path()));
        assert!(!output.status.success() && said(&output).contains("misspelt"), "{}", said(&output));
    }
}

#[test]
fn manifests_are_what_kubernetes_expects() {
    let Some(validate) = peer("kubernetes-validate") else { return };
    let root = tempfile::tempdir().expect("a temporary folder");
    for file in files(false) {
        let read = |path: &str| run(&validate, "kubernetes_validate", &["--strict", path]);
        let output = read(file.to_str().expect("plain letters"));
        assert!(output.status.success(), "{}: {}", file.display(), said(&output));
        let output = read(&misspelt(&file, "failureThreshold:", root.path()));
        assert!(!output.status.success(), "{}", said(&output));
    }
}
