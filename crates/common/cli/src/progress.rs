//! The progress of a long command, as one line on standard error. Nothing is shown unless that is a
//! terminal.

use crate::units::size;
use indicatif::{ProgressBar, ProgressFinish, ProgressState, ProgressStyle};
use procfs_core::FromRead;
use procfs_core::process::Io;
use std::fmt::Write;
use std::time::Duration;

const REFRESH_INTERVAL: Duration = Duration::from_millis(200);

/// Removes the line when it is dropped.
pub struct Progress {
    _bar: ProgressBar,
}

impl Progress {
    /// Shows `activity`, the elapsed time, and the bytes that the process has read from files and
    /// written since this call.
    pub fn start(activity: &'static str) -> Progress {
        let bar =
            ProgressBar::new_spinner().with_message(activity).with_finish(ProgressFinish::AndClear);
        if !bar.is_hidden() {
            let before = io_bytes().unwrap_or_default();
            let transferred = move |_: &ProgressState, out: &mut dyn Write| {
                if let Some([read, written]) = io_bytes() {
                    let _ = write!(
                        out,
                        ", {} read, {} written",
                        size(read - before[0]),
                        size(written - before[1])
                    );
                }
            };
            let style = ProgressStyle::with_template("{spinner} {msg}: {elapsed}{io}")
                .expect("the template is valid");
            bar.set_style(style.with_key("io", transferred));
            bar.enable_steady_tick(REFRESH_INTERVAL);
        }
        Progress { _bar: bar }
    }
}

/// Shows progress while `work` runs.
pub fn with_progress<T>(activity: &'static str, work: impl FnOnce() -> T) -> T {
    let _progress = Progress::start(activity);
    work()
}

/// Returns `None` outside Linux.
fn io_bytes() -> Option<[u64; 2]> {
    let io = Io::from_file("/proc/self/io").ok()?;
    Some([io.rchar, io.wchar])
}
