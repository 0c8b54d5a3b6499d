//! Runs the process tests on the release binary. Servers that need test hooks still run the test binary.

use crate::search::Effort;
use crate::stages::Stages;
use crate::test::{TEST_THREADS_ENV, UNDER_LOAD, cargo_test};
use crate::{dist, peers};
use std::path::PathBuf;

/// Parses the arguments of `prove release`.
pub(crate) fn binary_option(arguments: &[String]) -> Result<Option<PathBuf>, String> {
    match arguments {
        [] => Ok(None),
        [flag, file] if flag == "--binary" => {
            std::fs::canonicalize(file).map(Some).map_err(|error| format!("invalid --binary {file:?}: {error}"))
        }
        _ => Err("usage: cargo xtask prove release [--binary FILE]".to_owned()),
    }
}

/// Tests `binary`, or else the binary that `dist` builds from HEAD.
pub(crate) fn run(mut binary: Option<PathBuf>) -> Stages {
    let mut stages = Stages::default();
    stages.run("prepare release tests", || {
        peers::fetch()?;
        if binary.is_none() {
            binary = Some(dist::binary()?);
        }
        Ok(())
    });
    let Some(binary) = binary.map(|binary| binary.display().to_string()) else { return stages };
    let processes = ["--workspace", "--test", "processes"];
    let variables = [&Effort::CI.variables[..], &[("QUORATE_TEST_BINARY", &binary)]].concat();
    stages.run("release binary", || cargo_test(&processes, &["--skip", UNDER_LOAD], &variables));
    let serial_env = [&variables[..], &[(TEST_THREADS_ENV, "1")]].concat();
    stages.run("release binary under load", || cargo_test(&processes, &[UNDER_LOAD], &serial_env));
    stages
}
