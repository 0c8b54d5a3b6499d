//! The exit code for errors that a restart cannot fix.
//!
//! The originals' codes do not identify such errors: etcd exits with 1 for most wrong settings, and also for a port that is briefly in use.
//! Scripts read these codes, so they stay. A service manager that restarts servers, such as systemd, can set another code in a variable.

use std::process::ExitCode;

const VARIABLE: &str = "QUORATE_FATAL_EXIT_CODE";

/// The exit code when the operator must first change the server's settings or folder. `original` is the code of etcd or ZooKeeper.
pub fn for_good(original: u8) -> ExitCode {
    let Some(wanted) = std::env::var_os(VARIABLE) else { return ExitCode::from(original) };
    match wanted.to_str().and_then(|code| code.parse::<u8>().ok()) {
        Some(code) if code > 0 => ExitCode::from(code),
        _ => {
            eprintln!("quorate: {VARIABLE}={} should be a whole number from 1 to 255", wanted.display());
            ExitCode::from(original)
        }
    }
}
