//! A client that keeps writing to every pod, and records the acknowledged writes.

use crate::support::{network, quorate_binary};
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

/// Pause between background writes.
const WRITE_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Writer {
    port: u16,
    attempts: AtomicU32,
    acknowledged: Mutex<BTreeSet<String>>,
}

impl Writer {
    /// Writes to the hosts in turn, until the writer is dropped.
    pub(super) fn start(hosts: &'static [&'static str], port: u16) -> Arc<Writer> {
        let writer =
            Arc::new(Writer { port, attempts: AtomicU32::new(0), acknowledged: Mutex::default() });
        let weak = Arc::downgrade(&writer);
        thread::spawn(move || {
            for host in hosts.iter().cycle() {
                let Some(writer) = weak.upgrade() else { return };
                writer.write(host, "1");
                thread::sleep(WRITE_INTERVAL);
            }
        });
        writer
    }

    /// The acknowledged writes that the host lacks, or `None` if it is not serving.
    pub(super) fn missing(&self, host: &str) -> Option<Vec<String>> {
        let mut missing = self.acknowledged.lock().expect("lock").clone();
        // A server that acknowledges a write has applied all earlier ones.
        self.write(host, "10")?;
        for name in self.zk(host, &["ls", "/writes"])?.lines() {
            missing.remove(name);
        }
        Some(missing.into_iter().collect())
    }

    fn write(&self, host: &str, timeout_seconds: &str) -> Option<()> {
        let name = self.attempts.fetch_add(1, Ordering::Relaxed).to_string();
        self.zk(host, &["create", &format!("/writes/{name}"), "--timeout", timeout_seconds])?;
        self.acknowledged.lock().expect("lock").insert(name);
        Some(())
    }

    fn zk(&self, host: &str, arguments: &[&str]) -> Option<String> {
        let mut command = network::command(host, quorate_binary());
        let output = command
            .args(["zk", "--servers", &format!("127.0.0.1:{}", self.port)])
            .args(arguments)
            .output()
            .ok()?;
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    }
}
