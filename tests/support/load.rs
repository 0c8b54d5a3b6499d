//! Background etcdctl workloads for tests: writes, watches and lease keep-alives.

use super::compare::{command, etcdctl};
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::Child;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// Writes numbered keys sequentially through any available endpoint, alternating puts and transactions.
pub struct Writer {
    pub endpoints: Arc<Mutex<String>>,
    stop: Arc<AtomicBool>,
    thread: JoinHandle<Written>,
}

pub struct Written {
    /// Whether the write of each key was acknowledged.
    pub acknowledged: BTreeMap<String, bool>,
    pub longest: Duration,
}

impl Writer {
    pub fn start(program: PathBuf, endpoints: String) -> Writer {
        let endpoints = Arc::new(Mutex::new(endpoints));
        let stop = Arc::new(AtomicBool::new(false));
        let (at, stopped) = (endpoints.clone(), stop.clone());
        let thread = std::thread::spawn(move || {
            let mut written = Written { acknowledged: BTreeMap::new(), longest: Duration::ZERO };
            for number in 1.. {
                if stopped.load(Ordering::Relaxed) {
                    break;
                }
                let endpoints = at.lock().unwrap().clone();
                let key = format!("load/{number:06}");
                let begun = Instant::now();
                let done = if number % 2 == 0 {
                    etcdctl(&program, &endpoints, &["txn"], &format!("ver(\"{key}\") = \"0\"\n\nput {key} x\n\n\n"))
                } else {
                    etcdctl(&program, &endpoints, &["put", &key, "x"], "")
                };
                written.longest = written.longest.max(begun.elapsed());
                written.acknowledged.insert(key, done.code == Some(0));
                std::thread::sleep(Duration::from_millis(150)); // rate limit, not synchronization
            }
            written
        });
        Writer { endpoints, stop, thread }
    }

    /// Stops the writer. Allows two failures per stopped member: one write sent to it directly and one forwarded to it.
    pub fn end(self, stopped: usize) -> Written {
        self.stop.store(true, Ordering::Relaxed);
        let written = self.thread.join().unwrap();
        let acknowledged = written.acknowledged.values().filter(|&&acknowledged| acknowledged).count();
        println!("{acknowledged} of {} writes acknowledged, max latency {:?}", written.acknowledged.len(), written.longest);
        assert!(
            acknowledged > 0 && acknowledged + 2 * stopped >= written.acknowledged.len(),
            "too many failed writes"
        );
        written
    }
}

impl Written {
    /// Returns the acknowledged keys that are missing from `found`.
    pub fn lost(&self, found: &str) -> Vec<&String> {
        let acknowledged = self.acknowledged.iter().filter(|(_, acknowledged)| **acknowledged);
        acknowledged.map(|(key, _)| key).filter(|key| !found.contains(key.as_str())).collect()
    }
}

/// A long-running etcdctl process and its captured output.
pub struct Ongoing {
    child: Child,
    printed: Arc<Mutex<Vec<String>>>,
}

impl Ongoing {
    pub fn start(program: &Path, endpoints: &str, arguments: &[&str]) -> Ongoing {
        let mut child = command(program, endpoints, arguments).spawn().expect("spawn etcdctl");
        let printed: Arc<Mutex<Vec<String>>> = Arc::default();
        let (lines, to) = (BufReader::new(child.stdout.take().expect("stdout is piped")).lines(), printed.clone());
        std::thread::spawn(move || lines.map_while(Result::ok).for_each(|line| to.lock().unwrap().push(line)));
        Ongoing { child, printed }
    }

    /// Returns the lines printed so far.
    pub fn printed(&self) -> Vec<String> {
        self.printed.lock().unwrap().clone()
    }
}

impl Drop for Ongoing {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
