//! The last log line and the exit code of a member that failed.
//!
//! Bitnami's start script deletes the data directory and adds the member again if it finds a line
//! of level `fatal`. That level is therefore reserved for a directory without usable data. Go etcd
//! also uses it for a port in use or a full disk.

use crate::{FatalError, StartError, StartOrFatalError};
use cli::{exit_code, logging};
use etcd_storage::{OpenError, WalRepairError};
use std::process::ExitCode;
use tracing::{error, warn};

/// Logs the failure, and returns the exit code.
pub(super) fn report(failure: &StartOrFatalError) -> ExitCode {
    let (message, code) = match failure {
        // Exit successfully, as etcd does, so that a supervisor does not restart a removed member.
        StartOrFatalError::Stop(error @ FatalError::Removed) => {
            warn!("stopped: {error}; data-dir used by this member must be removed");
            return ExitCode::SUCCESS;
        }
        StartOrFatalError::Start(error) if error.is_permanent() => {
            ("cannot start", exit_code::fatal(1))
        }
        StartOrFatalError::Start(_) => ("cannot start", ExitCode::FAILURE),
        StartOrFatalError::Stop(_) => ("stopped", ExitCode::FAILURE),
    };
    if lacks_usable_data(failure) {
        error!(target: logging::FATAL, "{message}: {failure}");
    } else {
        error!("{message}: {failure}");
    }
    code
}

fn lacks_usable_data(failure: &StartOrFatalError) -> bool {
    use StartOrFatalError::Start;
    match failure {
        Start(StartError::Joining(_) | StartError::AlreadyBootstrapped { .. }) => true,
        Start(StartError::Open(error)) => {
            matches!(error, OpenError::WalRepair(WalRepairError::VoteLost { .. }))
        }
        _ => false,
    }
}
