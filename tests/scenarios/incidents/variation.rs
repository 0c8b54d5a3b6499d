//! Randomizes incidents: the affected member, the duration, and whether clients write concurrently.
//!
//! The choices derive from `QUORATE_INCIDENTS_SEED` and the test name. Without a seed, tests run as written.

use crate::support::quorate_binary;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

/// Returns a deterministic number below `bound`, or 0 without a seed.
pub fn choose(label: &str, bound: u64) -> u64 {
    let Ok(seed) = std::env::var("QUORATE_INCIDENTS_SEED") else { return 0 };
    let mut hasher = DefaultHasher::new();
    (seed, super::incident_name(), label).hash(&mut hasher);
    hasher.finish() % bound
}

/// A background write loop. Stops on drop.
pub struct BackgroundWrites {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl BackgroundWrites {
    /// In half of the variations, runs `quorate` with `args` repeatedly.
    pub fn start(args: &[&str]) -> Option<BackgroundWrites> {
        if choose("writes", 2) == 0 {
            return None;
        }
        let args: Vec<String> = args.iter().map(|arg| arg.to_string()).collect();
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = stop.clone();
        let thread = std::thread::spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                let mut command = Command::new(quorate_binary());
                // Writes fail while there is no leader.
                let _ = command.args(&args).stdout(Stdio::null()).stderr(Stdio::null()).status();
                std::thread::sleep(Duration::from_millis(50)); // rate limit
            }
        });
        Some(BackgroundWrites { stop, thread: Some(thread) })
    }
}

impl Drop for BackgroundWrites {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
