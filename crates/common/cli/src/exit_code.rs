//! The exit code for errors that a restart cannot fix.
//!
//! The upstream exit codes do not identify such errors: etcd exits with 1 for most invalid
//! settings, but also for a port that is briefly in use. Scripts depend on these codes, so they
//! remain the default. A service manager such as systemd can override the code through an
//! environment variable.

use std::process::ExitCode;

const ENV_VAR: &str = "QUORATE_FATAL_EXIT_CODE";

/// Returns the exit code for an error that requires fixing the configuration or data directory.
/// `upstream` is etcd's or ZooKeeper's code.
pub fn fatal(upstream: u8) -> ExitCode {
    let Some(value) = std::env::var_os(ENV_VAR) else { return ExitCode::from(upstream) };
    match value.to_str().and_then(|code| code.parse::<u8>().ok()) {
        Some(code) if code > 0 => ExitCode::from(code),
        _ => {
            eprintln!(
                "quorate: invalid {ENV_VAR}={}: expected an integer from 1 to 255",
                value.display()
            );
            ExitCode::from(upstream)
        }
    }
}
