//! The same incidents, otherwise: another member is hit, it lasts longer, and clients write meanwhile.
//!
//! `QUORATE_INCIDENTS_SEED` and the name of the test decide how. Without a seed all is as the tests say.

use std::hash::{DefaultHasher, Hash, Hasher};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

/// A number below `sides`, 0 without a seed.
pub fn drawn(what: &str, sides: u64) -> u64 {
    let Ok(seed) = std::env::var("QUORATE_INCIDENTS_SEED") else { return 0 };
    let mut hasher = DefaultHasher::new();
    (seed, super::incident(), what).hash(&mut hasher);
    hasher.finish() % sides
}

/// Clients that write one thing after the other for as long as this lives.
pub struct Writes {
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Writes {
    /// Runs this command of ours again and again, in every other variation.
    pub fn start(words: &[&str]) -> Option<Writes> {
        if drawn("writes", 2) == 0 {
            return None;
        }
        let words: Vec<String> = words.iter().map(|word| word.to_string()).collect();
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = stop.clone();
        let thread = std::thread::spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                let mut command = Command::new(env!("CARGO_BIN_EXE_quorate"));
                // Some of them fail while nobody leads.
                let _ = command.args(&words).stdout(Stdio::null()).stderr(Stdio::null()).status();
                std::thread::sleep(Duration::from_millis(50)); // the writer's pace, not a wait for anything
            }
        });
        Some(Writes { stop, thread: Some(thread) })
    }
}

impl Drop for Writes {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}
