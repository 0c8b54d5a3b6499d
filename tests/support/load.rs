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

/// Writes numbered keys sequentially through any available endpoint, alternating puts and
/// transactions.
pub struct Writer {
    pub endpoints: Arc<Mutex<String>>,
    stop: Arc<AtomicBool>,
    thread: JoinHandle<WriteResults>,
}

pub struct WriteResults {
    /// Whether the write of each key was acknowledged.
    pub acknowledged: BTreeMap<String, bool>,
    pub latency_max: Duration,
}

impl Writer {
    pub fn start(program: PathBuf, endpoints: String) -> Writer {
        let endpoints = Arc::new(Mutex::new(endpoints));
        let stop = Arc::new(AtomicBool::new(false));
        let shared_endpoints = endpoints.clone();
        let stopped = stop.clone();
        let thread = std::thread::spawn(move || {
            let mut results =
                WriteResults { acknowledged: BTreeMap::new(), latency_max: Duration::ZERO };
            for number in 1.. {
                if stopped.load(Ordering::Relaxed) {
                    break;
                }
                let endpoints = shared_endpoints.lock().unwrap().clone();
                let key = format!("load/{number:06}");
                let start = Instant::now();
                let result = if number % 2 == 0 {
                    etcdctl(
                        &program,
                        &endpoints,
                        &["txn"],
                        &format!("ver(\"{key}\") = \"0\"\n\nput {key} x\n\n\n"),
                    )
                } else {
                    etcdctl(&program, &endpoints, &["put", &key, "x"], "")
                };
                results.latency_max = results.latency_max.max(start.elapsed());
                results.acknowledged.insert(key, result.code == Some(0));
                std::thread::sleep(Duration::from_millis(150)); // rate limit, not synchronization
            }
            results
        });
        Writer { endpoints, stop, thread }
    }

    /// Stops the writer. Allows two failures per stopped member: one write sent to it directly and
    /// one forwarded to it.
    pub fn finish(self, stopped: usize) -> WriteResults {
        self.stop.store(true, Ordering::Relaxed);
        let results = self.thread.join().unwrap();
        let acknowledged =
            results.acknowledged.values().filter(|&&acknowledged| acknowledged).count();
        println!(
            "{acknowledged} of {} writes acknowledged, max latency {:?}",
            results.acknowledged.len(),
            results.latency_max
        );
        assert!(
            acknowledged > 0 && acknowledged + 2 * stopped >= results.acknowledged.len(),
            "too many failed writes"
        );
        results
    }
}

impl WriteResults {
    /// Returns the acknowledged keys that are missing from `found`.
    pub fn lost(&self, found: &str) -> Vec<&String> {
        let acknowledged = self.acknowledged.iter().filter(|(_, acknowledged)| **acknowledged);
        acknowledged.map(|(key, _)| key).filter(|key| !found.contains(key.as_str())).collect()
    }
}

/// A long-running etcdctl process and its captured output.
pub struct BackgroundEtcdctl {
    child: Child,
    output: Arc<Mutex<Vec<String>>>,
}

impl BackgroundEtcdctl {
    pub fn start(program: &Path, endpoints: &str, arguments: &[&str]) -> BackgroundEtcdctl {
        let mut child = command(program, endpoints, arguments).spawn().expect("spawn etcdctl");
        let output: Arc<Mutex<Vec<String>>> = Arc::default();
        let lines = BufReader::new(child.stdout.take().expect("stdout is piped")).lines();
        let sink = output.clone();
        std::thread::spawn(move || {
            lines.map_while(Result::ok).for_each(|line| sink.lock().unwrap().push(line))
        });
        BackgroundEtcdctl { child, output }
    }

    /// Returns the lines printed so far.
    pub fn output(&self) -> Vec<String> {
        self.output.lock().unwrap().clone()
    }
}

impl Drop for BackgroundEtcdctl {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
