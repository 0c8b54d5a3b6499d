//! `quorate backup`: the commands for the archive of a continuous backup. Only those in `requests`
//! and `prune` write to it.

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

mod args;
mod etcd;
mod list;
mod output;
mod prune;
mod recover;
mod requests;
mod restore;
mod verify;
mod zookeeper;

pub use args::{AdoptArgs, ArchiveArgs, BackupCommand, RestoreArgs, SnapshotArgs};
pub use prune::PruneArgs;
pub use recover::RecoverArgs;
pub use restore::restore_file;
pub use verify::VerifyArgs;

use anyhow::Result;
use recover::RecoverError;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// The exit code of `verify` if it could not check the archive.
const EXIT_UNCHECKED: u8 = 2;
/// The exit code of `recover` if it has executed its plan, but the cluster still differs from the
/// archive.
const EXIT_NOT_BACK: u8 = 3;

/// A restored state that can become a snapshot file.
trait Export {
    /// Writes and syncs a file in `dir`.
    fn export(self, dir: &Path) -> Result<PathBuf>;
}

pub fn run(command: &BackupCommand) -> ExitCode {
    let result = match command {
        BackupCommand::List(args) => list::run(args).map(|()| true),
        BackupCommand::Verify(args) => verify::run(args),
        BackupCommand::Restore(args) => restore::run(args).map(|()| true),
        BackupCommand::Recover(args) => match recover::run(args) {
            Err(error @ RecoverError::NotBack(_)) => return fail(&error.into(), EXIT_NOT_BACK),
            result => result.map(|()| true).map_err(Into::into),
        },
        BackupCommand::Snapshot(args) => requests::snapshot(args).map(|()| true),
        BackupCommand::Adopt(args) => requests::adopt(args).map(|()| true),
        BackupCommand::Prune(args) => prune::run(args).map(|()| true),
    };
    let error_code = if matches!(command, BackupCommand::Verify(_)) { EXIT_UNCHECKED } else { 1 };
    result.map_or_else(|error| fail(&error, error_code), |is_success| u8::from(!is_success).into())
}

fn fail(error: &anyhow::Error, code: u8) -> ExitCode {
    eprintln!(
        "quorate backup: {}",
        storage::escape_controls(&format!("{error:#}").replace('\n', " "), &[])
    );
    code.into()
}
