//! `quorate verify` and `quorate salvage`.

mod etcd;
mod zookeeper;

use crate::support::{quorate_binary, stderr_text};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Returns the exit code with the JSON report or the error message, and asserts that `dir` is
/// unchanged.
fn run(command: &str, dir: &Path, flags: &[&str]) -> (i32, Value) {
    let before = files(dir);
    let output = Command::new(quorate_binary())
        .args([command, "-w", "json"])
        .arg(dir)
        .args(flags)
        .output()
        .unwrap();
    assert!(files(dir) == before, "{command} modified its source");
    (
        output.status.code().unwrap(),
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| stderr_text(&output).into()),
    )
}

/// Salvages `dir` into [`output_of`] it, and returns the losses.
#[track_caller]
fn salvage(dir: &Path, flags: &[&str], expected_code: i32) -> Value {
    let output = output_of(dir);
    let _ = fs::remove_dir_all(&output);
    let (code, report) =
        run("salvage", dir, &[&["--output", output.to_str().unwrap()], flags].concat());
    assert_eq!((code, output.exists()), (expected_code, expected_code < 2), "{report}");
    if code == 2 {
        return report;
    }
    assert_eq!(run("verify", &output, &[]).1["damage"], serde_json::json!([]));
    report["salvage"].clone()
}

fn output_of(dir: &Path) -> PathBuf {
    dir.with_extension("salvaged")
}

fn assert_rejected_while_running(dir: &Path) {
    let output = Command::new(quorate_binary()).arg("verify").arg(dir).output().unwrap();
    assert!(
        output.status.code() == Some(2) && stderr_text(&output).contains("is in use"),
        "{output:?}"
    );
}

fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let paths = fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths
        .flat_map(|path| {
            if path.is_dir() {
                files(&path)
            } else {
                [(path.clone(), fs::read(path).unwrap())].into()
            }
        })
        .collect()
}

/// Overwrites every occurrence of `from` in the files below `dir`.
#[track_caller]
fn overwrite(dir: &Path, from: &str, to: &str) {
    let pattern = regex::bytes::Regex::new(from).unwrap();
    let matching: Vec<_> =
        files(dir).into_iter().filter(|(_, bytes)| pattern.is_match(bytes)).collect();
    assert!(!matching.is_empty() && from.len() == to.len());
    for (path, bytes) in matching {
        fs::write(path, pattern.replace_all(&bytes, to.as_bytes())).unwrap();
    }
}

#[test]
fn unusable_directories_are_rejected() {
    let root = tempfile::tempdir().unwrap();
    let dir = root.path().join("empty");
    fs::create_dir(&dir).unwrap();
    assert!(salvage(&dir, &[], 2).to_string().contains("contains no member's data"));
    for (output, expected) in
        [(dir.join("new"), "is inside"), (root.path().to_owned(), "is not empty")]
    {
        let (code, error) = run("salvage", &dir, &["--output", output.to_str().unwrap()]);
        assert!(code == 2 && error.to_string().contains(expected), "{error}");
    }
}
