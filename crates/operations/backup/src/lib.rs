//! `quorate backup`: the commands for the archive of a continuous backup. Only those in `requests` write to it.

#![forbid(unsafe_code)]

#[macro_use]
extern crate cli;

mod args;
mod etcd;
mod list;
mod opened;
mod output;
mod recover;
mod requests;
mod restore;
mod verify;
mod zookeeper;

pub use args::{
    AdoptArgs, ArchiveArgs, BackupCommand, PruneArgs, RestoreArgs, SnapshotArgs, VerifyArgs, parse_point, parse_time,
};
pub use recover::RecoverArgs;
pub use restore::restore_file;

use archive::Result;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// The exit code of `verify` if it could not check the archive.
const EXIT_UNCHECKED: u8 = 2;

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
        BackupCommand::Recover(args) => recover::run(args).map(|()| true).map_err(|error| error.to_string()),
        BackupCommand::Snapshot(args) => requests::snapshot(args).map(|()| true),
        BackupCommand::Adopt(args) => requests::adopt(args).map(|()| true),
        BackupCommand::Prune(args) => requests::prune(args).map(|()| true),
    };
    result.map_or_else(
        |error| {
            eprintln!("quorate backup: {}", storage::escape_controls(&error.replace('\n', " "), &[]));
            if matches!(command, BackupCommand::Verify(_)) { EXIT_UNCHECKED.into() } else { ExitCode::FAILURE }
        },
        |is_success| u8::from(!is_success).into(),
    )
}
