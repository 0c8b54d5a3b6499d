//! A thread dump on SIGQUIT (`kill -3`). Operators send it to a hanging Java server to see what its threads do, and the server keeps running.
//! This server also keeps running, and prints the state of its threads and queues to standard output, as Java does.
//!
//! A thread of its own listens: the one that does everything else may be the one that hangs.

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

/// If the serving thread has not answered within this time, it counts as hanging.
const PATIENCE: Duration = Duration::from_secs(2);

/// Listens for SIGQUIT from now on. What the server is to be asked comes out of the channel.
pub(super) fn listen() -> mpsc::UnboundedReceiver<ActivityReportRequest> {
    let (ask, questions) = mpsc::unbounded_channel();
    if let Err(error) = begin(ask) {
        warn!(%error, "SIGQUIT cannot be caught: it ends this process");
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
        // Without a reader nobody misses it.
        let _ = io::stdout().write_all(cli::text::printable(dump(&ask).await.as_bytes()).as_bytes());
    }
}

async fn dump(ask: &mpsc::UnboundedSender<ActivityReportRequest>) -> String {
    let mut text = format!("SIGQUIT: what process {} is busy with; it goes on\n{}", std::process::id(), threads());
    let (tell, told) = oneshot::channel();
    let _ = ask.send(tell);
    match timeout(PATIENCE, told).await {
        Ok(Ok(report)) => text += &report,
        _ => text += "The thread that serves has not answered for 2 s: it starts, or stops, or one thing keeps it busy.\n",
    }
    text
}

/// A line for each thread, as far as the system tells.
fn threads() -> String {
    let mut text = String::new();
    for thread in read_dir("/proc/self/task").into_iter().flatten().flatten() {
        let _ = describe(&thread.path(), &mut text);
    }
    text
}

/// `thread log: sleeps in fsync, 0.3 s of processor time` (proc(5): `stat`, `wchan`).
fn describe(thread: &Path, text: &mut String) -> Option<()> {
    let stat = read_to_string(thread.join("stat")).ok()?;
    // A name may hold anything.
    let (head, rest) = stat.rsplit_once(") ")?;
    let name = head.split_once('(')?.1;
    let fields: Vec<&str> = rest.split(' ').collect();
    let ticks = fields.get(11)?.parse::<u64>().ok()? + fields.get(12)?.parse::<u64>().ok()?;
    let state = match *fields.first()? {
        "R" => "runs",
        "S" => "waits",
        "D" => "waits for the disk",
        other => other,
    };
    let place = read_to_string(thread.join("wchan")).unwrap_or_default();
    let place = if matches!(place.as_str(), "" | "0") { String::new() } else { format!(" in {place}") };
    writeln!(text, "thread {name}: {state}{place}, {:.2} s of processor time", ticks as f64 / clock_ticks_per_second() as f64)
        .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_server_that_hangs_is_said_to_hang() {
        let (ask, _never_read) = mpsc::unbounded_channel();
        let runtime = Builder::new_current_thread().enable_time().build().expect("a runtime");
        let text = runtime.block_on(dump(&ask));
        assert!(text.contains("thread ") && text.contains("The thread that serves has not answered for 2 s"), "{text}");
    }
}
