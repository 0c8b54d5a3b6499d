//! A thread dump on SIGQUIT (`kill -3`), which operators use to diagnose a hung Java server. Like Java, this server prints the
//! state of its threads and queues to standard output and keeps running.
//!
//! A dedicated thread handles the signal, because the server thread may be the one that hangs.

use crate::server::ActivityReportRequest;
use rustix::param::clock_ticks_per_second;
use std::fmt::Write as _;
use std::fs::{read_dir, read_to_string};
use std::io::{self, Write as _};
use std::path::Path;
use std::time::Duration;
use tokio::runtime::Builder;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tracing::warn;

/// Timeout after which the server thread is reported as unresponsive.
const PATIENCE: Duration = Duration::from_secs(2);

/// Installs the SIGQUIT handler. Returns the channel on which the server receives report requests.
pub(super) fn listen() -> mpsc::UnboundedReceiver<ActivityReportRequest> {
    let (ask, questions) = mpsc::unbounded_channel();
    if let Err(error) = begin(ask) {
        warn!(%error, "failed to install the SIGQUIT handler: SIGQUIT will terminate the process");
    }
    questions
}

fn begin(ask: mpsc::UnboundedSender<ActivityReportRequest>) -> io::Result<()> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let quit = {
        let _within = runtime.enter();
        signal(SignalKind::quit())?
    };
    std::thread::Builder::new().name("dump".to_owned()).spawn(move || runtime.block_on(dump_each(quit, ask)))?;
    Ok(())
}

async fn dump_each(mut quit: Signal, ask: mpsc::UnboundedSender<ActivityReportRequest>) {
    while quit.recv().await.is_some() {
        // Ignore a closed stdout.
        let _ = io::stdout().write_all(cli::text::printable(dump(&ask).await.as_bytes()).as_bytes());
    }
}

async fn dump(ask: &mpsc::UnboundedSender<ActivityReportRequest>) -> String {
    let mut text = format!("SIGQUIT: thread dump of process {} (still running)\n{}", std::process::id(), threads());
    let (tell, told) = oneshot::channel();
    let _ = ask.send(tell);
    match timeout(PATIENCE, told).await {
        Ok(Ok(report)) => text += &report,
        _ => text += "The server thread did not respond within 2 s: it is starting, stopping, or busy with a long operation.\n",
    }
    text
}

/// One line per thread, if /proc is available.
fn threads() -> String {
    let mut text = String::new();
    for thread in read_dir("/proc/self/task").into_iter().flatten().flatten() {
        let _ = describe(&thread.path(), &mut text);
    }
    text
}

/// Appends a line with the thread's name, state, wait channel and CPU time (proc(5): `stat`, `wchan`).
fn describe(thread: &Path, text: &mut String) -> Option<()> {
    let stat = read_to_string(thread.join("stat")).ok()?;
    // The thread name may contain spaces and parentheses.
    let (head, rest) = stat.rsplit_once(") ")?;
    let name = head.split_once('(')?.1;
    let fields: Vec<&str> = rest.split(' ').collect();
    let ticks = fields.get(11)?.parse::<u64>().ok()? + fields.get(12)?.parse::<u64>().ok()?;
    let state = match *fields.first()? {
        "R" => "runs",
        "S" => "waits",
        "D" => "waits for disk I/O",
        other => other,
    };
    let place = read_to_string(thread.join("wchan")).unwrap_or_default();
    let place = if matches!(place.as_str(), "" | "0") { String::new() } else { format!(" in {place}") };
    writeln!(text, "thread {name}: {state}{place}, {:.2} s of CPU time", ticks as f64 / clock_ticks_per_second() as f64)
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_hangs_is_said_to_hang() {
        let (ask, _never_read) = mpsc::unbounded_channel();
        let runtime = Builder::new_current_thread().enable_time().build().expect("build runtime");
        let text = runtime.block_on(dump(&ask));
        assert!(text.contains("thread ") && text.contains("The server thread did not respond within 2 s"), "{text}");
    }
}
