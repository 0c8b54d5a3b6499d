//! `quorate snapshot status`: what is in a snapshot file, in etcdutl's figures and forms.

use crate::cli::{OutputForm, SnapshotStatusArgs};
use crate::client::Table;
use etcd_server::{SnapshotStatus, snapshot_status};
use std::process::ExitCode;

/// Prints what is in a snapshot file.
pub(crate) fn status(options: &SnapshotStatusArgs) -> ExitCode {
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

/// As etcdutl writes it (go-humanize): two digits at least, steps of a thousand.
pub(crate) fn size(bytes: u64) -> String {
    let units = ["B", "kB", "MB", "GB", "TB", "PB", "EB"];
    let mut value = bytes as f64;
    let mut unit = 0;
    while value >= 1000.0 && unit + 1 < units.len() {
        value /= 1000.0;
        unit += 1;
    }
    let value = if unit == 0 { value } else { (value * 10.0 + 0.5).floor() / 10.0 };
    let digits = usize::from(unit > 0 && value < 10.0);
    format!("{value:.digits$} {}", units[unit])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_etcdutls() {
        let sizes = [7, 999, 1000, 24_576, 131_072, 9_949_999, 2_147_483_648].map(size);
        assert_eq!(sizes, ["7 B", "999 B", "1.0 kB", "25 kB", "131 kB", "9.9 MB", "2.1 GB"]);
    }
}
