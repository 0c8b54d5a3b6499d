//! Runs the simulator's commands in tests/README.md.
//!
//! Cargo builds a package's binary for the tests only if the package has an integration test. CI's
//! search uses that binary.

use std::process::Command;

const PAGE: &str = include_str!("../../../../tests/README.md");

#[test]
fn documented_commands_work() {
    let dir = tempfile::tempdir().expect("create temp dir");
    let lines: Vec<&str> =
        PAGE.lines().filter_map(|line| line.strip_prefix("    cargo xtask sim ")).collect();
    assert!(lines.len() >= 5, "has the page's format changed? {lines:#?}");

    for line in lines {
        let line = line.replace("--for 60", "--for 1");
        let arguments = line.split_whitespace().take_while(|word| *word != "#");
        let output = Command::new(env!("CARGO_BIN_EXE_simulate"))
            .args(arguments)
            .current_dir(dir.path())
            .output();
        let output = output.expect("run the simulator");
        let stdout = String::from_utf8_lossy(&output.stdout);
        // A run without a mechanism is meant to show which invariant needs it.
        let shows_violation = line.contains("--off") && stdout.contains(" violated at step ");
        assert!(
            output.status.success() || shows_violation,
            "{line}: {stdout}{}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
    assert!(dir.path().join("end.html").is_file(), "--film wrote no recording");
}
