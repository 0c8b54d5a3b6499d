//! A thread dump on SIGQUIT (`kill -3`), which operators use to diagnose a hung server. The process
//! prints the state of its threads and the server's own report, and keeps running.
//!
//! A dedicated thread handles the signal, because the server thread may be the one that hangs.

use procfs_core::FromRead;
use procfs_core::process::Stat;
use rustix::param::clock_ticks_per_second;
use std::fmt::Write as _;
use std::fs::{read_dir, read_to_string};
use std::io::{self, Write};
use std::path::Path;
use std::sync::{Mutex, Once};
use std::time::Duration;
use tokio::runtime::Builder;
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tracing::warn;

/// Timeout after which the server thread is reported as unresponsive.
const REPORT_TIMEOUT: Duration = Duration::from_secs(2);

/// The requests for a report of the server's current activity. Each is the channel for its
/// response.
pub type ReportRequests = mpsc::UnboundedReceiver<ReportRequest>;

type ReportRequest = oneshot::Sender<String>;

/// The stream to which the original server writes its dump.
#[derive(Clone, Copy, Debug)]
pub enum Stream {
    Stdout,
    Stderr,
}

/// The latest caller of [`listen`].
static LISTENER: Mutex<Option<(Stream, mpsc::UnboundedSender<ReportRequest>)>> = Mutex::new(None);

/// Installs the SIGQUIT handler. A later call takes over the requests, as when a pod starts its
/// server.
pub fn listen(stream: Stream) -> ReportRequests {
    static HANDLER: Once = Once::new();

    let (request_tx, request_rx) = mpsc::unbounded_channel();
    *LISTENER.lock().expect("no holder panics") = Some((stream, request_tx));
    HANDLER.call_once(|| {
        if let Err(error) = spawn_handler() {
            warn!(%error, "failed to install the SIGQUIT handler: SIGQUIT will terminate the process");
        }
    });
    request_rx
}

fn spawn_handler() -> io::Result<()> {
    let runtime = Builder::new_current_thread().enable_all().build()?;
    let quit = {
        let _guard = runtime.enter();
        signal(SignalKind::quit())?
    };
    std::thread::Builder::new()
        .name("dump".to_owned())
        .spawn(move || runtime.block_on(dump_on_signal(quit)))?;
    Ok(())
}

async fn dump_on_signal(mut quit: Signal) {
    while quit.recv().await.is_some() {
        let (stream, request_tx) =
            LISTENER.lock().expect("no holder panics").clone().expect("set before the handler");
        let text = crate::text::printable(dump(&request_tx).await.as_bytes());

        // Ignore a closed stream.
        let _ = match stream {
            Stream::Stdout => io::stdout().write_all(text.as_bytes()),
            Stream::Stderr => io::stderr().write_all(text.as_bytes()),
        };
    }
}

async fn dump(request_tx: &mpsc::UnboundedSender<ReportRequest>) -> String {
    let mut text = format!(
        "SIGQUIT: thread dump of process {} (still running)\n{}",
        std::process::id(),
        threads()
    );
    let (report_tx, report_rx) = oneshot::channel();
    let _ = request_tx.send(report_tx);
    match timeout(REPORT_TIMEOUT, report_rx).await {
        Ok(Ok(report)) => text += &report,
        Ok(Err(_)) => {}
        Err(_) => {
            text += "The server thread did not respond within 2 s: it is starting, stopping, or busy \
                 with a long operation.\n"
        }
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

/// Appends a line with the thread's name, state, wait channel and CPU time (proc(5): `stat`,
/// `wchan`).
fn describe(thread: &Path, text: &mut String) -> Option<()> {
    let stat = Stat::from_file(thread.join("stat")).ok()?;
    let name = stat.comm;
    let ticks = stat.utime + stat.stime;
    let state = match stat.state {
        'R' => "running".to_owned(),
        'S' => "sleeping".to_owned(),
        'D' => "waiting for disk I/O".to_owned(),
        other => other.to_string(),
    };
    let wchan = read_to_string(thread.join("wchan")).unwrap_or_default();
    let wchan =
        if matches!(wchan.as_str(), "" | "0") { String::new() } else { format!(" in {wchan}") };
    writeln!(
        text,
        "thread {name}: {state}{wchan}, {:.2} s of CPU time",
        ticks as f64 / clock_ticks_per_second() as f64
    )
    .ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn dump_reports_unresponsive_server() {
        let (request_tx, _never_read) = mpsc::unbounded_channel();
        let runtime = Builder::new_current_thread().enable_time().build().expect("build runtime");
        let text = runtime.block_on(dump(&request_tx));
        assert!(
            text.contains("thread ")
                && text.contains("The server thread did not respond within 2 s"),
            "{text}"
        );
    }
}
