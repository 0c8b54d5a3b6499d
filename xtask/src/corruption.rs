//! Runs the corruption trials of `tests/deployment/corruption.rs`.

use crate::peers;
use crate::stages::TestResults;
use crate::test::cargo_test;
use std::num::NonZeroU16;

const SERVERS: [&str; 4] = ["etcd", "zookeeper", "go-etcd", "java-zookeeper"];

pub(crate) fn trials(arguments: &[String]) -> Result<TestResults, String> {
    let mut words = arguments.iter().flat_map(|argument| argument.splitn(2, '='));
    let mut variables = Vec::new();
    while let Some(option) = words.next() {
        variables.push(variable(option, words.next().unwrap_or_default())?);
    }
    let variables: Vec<(&str, &str)> = variables.iter().map(|(name, value)| (*name, value.as_str())).collect();
    if variables.iter().flat_map(|(_, value)| value.split(',')).any(|server| SERVERS[2..].contains(&server)) {
        peers::fetch()?;
    }
    cargo_test(&["--workspace", "--test", "processes"], &["--ignored", "--nocapture", "corruption::many_trials"], &variables)
}

/// Translates an option to the test's environment variable.
fn variable(option: &str, value: &str) -> Result<(&'static str, String), String> {
    let invalid = |reason: String| format!("invalid {option} {value:?}: {reason}");
    let number = |name| match value.parse::<NonZeroU16>() {
        Ok(_) => Ok((name, value.to_owned())),
        Err(_) => Err(invalid("expected a number from 1 to 65535".to_owned())),
    };
    match option {
        "--trials" => number("QUORATE_TRIALS"),
        "--seed" => number("QUORATE_TRIAL_SEED"),
        "--jobs" => number("QUORATE_TRIAL_JOBS"),
        "--servers" if value.split(',').all(|server| SERVERS.contains(&server)) => {
            Ok(("QUORATE_TRIAL_SERVERS", value.to_owned()))
        }
        "--servers" => Err(invalid(format!("expected any of {}", SERVERS.join(",")))),
        "--files" if ["all", "data"].contains(&value) => Ok(("QUORATE_TRIAL_FILES", value.to_owned())),
        "--files" => Err(invalid("expected all or data".to_owned())),
        "--binary" => {
            let path = std::fs::canonicalize(value).map_err(|error| invalid(error.to_string()))?;
            Ok((crate::dist::BINARY_ENV, path.display().to_string()))
        }
        _ => Err(format!("unknown option {option:?}: expected --trials, --seed, --jobs, --servers, --files or --binary")),
    }
}
