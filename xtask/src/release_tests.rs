//! Runs the process tests on the release binary. Servers that need test hooks still run the test binary.

use crate::search::Effort;
use crate::stages::Stages;
use crate::test::{TEST_THREADS_ENV, UNDER_LOAD, cargo_test};
use crate::{dist, peers};
use std::path::PathBuf;

/// Parses options that may consist only of `--binary FILE`.
pub(crate) fn binary_option(arguments: &[String]) -> Result<Option<PathBuf>, String> {
    match arguments {
        [] => Ok(None),
        [flag, file] if flag == "--binary" => {
            std::fs::canonicalize(file).map(Some).map_err(|error| format!("invalid --binary {file:?}: {error}"))
        }
        _ => Err(format!("unexpected options {arguments:?}: expected --binary FILE, or none")),
    }
}

/// Tests the binary that `options` selects, or else the one that `dist` builds from HEAD.
pub(crate) fn run(options: &[String]) -> Stages {
    let (mut stages, mut binary) = (Stages::default(), None);
    stages.run("prepare release tests", || {
        let selected = binary_option(options)?;
        peers::fetch()?;
        binary = Some(selected.map_or_else(dist::binary, Ok)?);
        Ok(())
    });
    let Some(binary) = binary.map(|binary| binary.display().to_string()) else { return stages };
    let processes = ["--workspace", "--test", "processes"];
    let variables = [&Effort::CI.variables[..], &[(dist::BINARY_ENV, &binary)]].concat();
    stages.run("release binary", || cargo_test(&processes, &["--skip", UNDER_LOAD], &variables));
    let serial_env = [&variables[..], &[(TEST_THREADS_ENV, "1")]].concat();
    stages.run("release binary under load", || cargo_test(&processes, &[UNDER_LOAD], &serial_env));
    stages
}
