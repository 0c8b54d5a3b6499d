//! Issues client writes and measures their latency.

use super::cluster_view::wall_ms;
use super::flavor::ClusterKind;
use super::supervisor::SupervisorInput;
use serde::Serialize;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::UnboundedSender;

/// Delay between continuous writes.
const WRITE_INTERVAL: Duration = Duration::from_millis(200);
/// The etcd key and the znode to write.
const KEY: &str = "greeting";
const NODE: &str = "/greeting";

/// The cluster to write to.
#[derive(Clone)]
pub(super) struct TargetCluster {
    pub(super) flavor: ClusterKind,
    pub(super) endpoints: Vec<String>,
    pub(super) tls: etcd_client::TlsArgs,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(super) struct FinishedWrite {
    /// Start of the write, as Unix time in milliseconds.
    pub(super) at: u64,
    /// Latency in milliseconds.
    took: u64,
    /// The error message, if the write failed.
    failed: Option<String>,
}

/// A handle to continuous background writes. They stop when it is dropped.
pub(super) struct BackgroundWriterHandle(Arc<AtomicBool>);

impl Drop for BackgroundWriterHandle {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Performs one write on a background thread.
pub(super) fn write_once(
    target: TargetCluster,
    text: String,
    sender: UnboundedSender<SupervisorInput>,
) {
    thread::spawn(move || {
        // The receiver is dropped during shutdown.
        let _ = sender.send(SupervisorInput::WriteFinished(write(&target, &text, &sender), true));
    });
}

/// Writes continuously until the returned handle is dropped.
pub(super) fn write_continuously(
    target: TargetCluster,
    sender: UnboundedSender<SupervisorInput>,
) -> BackgroundWriterHandle {
    let stop = Arc::new(AtomicBool::new(false));
    let should_stop = stop.clone();
    thread::spawn(move || {
        for number in 1_u64.. {
            if should_stop.load(Ordering::Relaxed)
                || sender
                    .send(SupervisorInput::WriteFinished(
                        write(&target, &format!("hello {number}"), &sender),
                        false,
                    ))
                    .is_err()
            {
                return;
            }
            thread::sleep(WRITE_INTERVAL);
        }
    });
    BackgroundWriterHandle(stop)
}

fn write(
    target: &TargetCluster,
    text: &str,
    sender: &UnboundedSender<SupervisorInput>,
) -> FinishedWrite {
    let at = wall_ms();
    let start = Instant::now();
    let _ = sender.send(SupervisorInput::WriteStarted(at));
    let result = match target.flavor {
        ClusterKind::Etcd => {
            etcd_client::write_key(target.endpoints.clone(), target.tls.clone(), KEY, text)
        }
        ClusterKind::Zookeeper => {
            zookeeper_client::write_node(target.endpoints.clone(), NODE, text)
        }
    };
    let took = u64::try_from(start.elapsed().as_millis()).unwrap_or(u64::MAX);
    FinishedWrite { at, took, failed: result.err().map(|error| format!("{error:#}")) }
}

impl FinishedWrite {
    /// Formats the write for the event log.
    pub(super) fn describe(&self) -> String {
        match &self.failed {
            None => format!("client wrote {KEY} in {} ms", self.took),
            Some(reason) => format!(
                "client write of {KEY} failed after {} ms: {}",
                self.took,
                reason.replace('\n', "; ")
            ),
        }
    }
}
