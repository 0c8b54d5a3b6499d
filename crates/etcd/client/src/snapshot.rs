//! `quorate snapshot status`: what is in a snapshot file, in etcdutl's figures and forms.

use crate::args::{OutputForm, SnapshotStatusArgs};
use cli::table::Table;
use cli::units::size;
use etcd_server::{SnapshotStatus, snapshot_status};
use std::process::ExitCode;

/// Prints what is in a snapshot file.
pub fn status(options: &SnapshotStatusArgs) -> ExitCode {
    match snapshot_status(&options.file) {
        Ok(status) => {
            print!("{}", show(&status, options.output));
            ExitCode::SUCCESS
        }
        Err(why) => {
            eprintln!("quorate snapshot status: {why}");
            ExitCode::FAILURE
        }
    }
}

fn show(status: &SnapshotStatus, form: OutputForm) -> String {
    let &SnapshotStatus { hash, revision, rows, bytes } = status;
    let cells = || [format!("{hash:x}"), revision.to_string(), rows.to_string(), size(bytes)];
    match form {
        OutputForm::Simple => format!("{}\n", cells().join(", ")),
        OutputForm::Table => {
            let mut table = Table::new(&["hash", "revision", "total keys", "total size"]);
            table.row(cells());
            table.text()
        }
        OutputForm::Json => format!("{{\"hash\":{hash},\"revision\":{revision},\"totalKey\":{rows},\"totalSize\":{bytes}}}\n"),
    }
}
