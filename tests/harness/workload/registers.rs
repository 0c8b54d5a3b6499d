//! The clients of the key-value example. Each member has three:
//!
//! - one competes for the shared keys with compare-and-swap;
//! - one only reads them, and so stays active at a leader that cannot commit;
//! - one puts and reads a key of its own. After a failure it takes a new key, so that no write
//!   hides the outcome.

use crate::harness::Nodes;
use crate::harness::client::LineClient;
use crate::harness::history::register::{self, Call, Response, Value};
use crate::harness::proxy::MEMBERS;
use crate::harness::report::Report;
use crate::support::wait;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// Pause between a client's iterations, which leaves CPU time for other tests.
const PAUSE: Duration = Duration::from_millis(10);

/// The clients stop when this is dropped.
pub struct Registers {
    record: Arc<Record>,
    threads: Vec<JoinHandle<()>>,
}

struct Record {
    epoch: Instant,
    calls: Mutex<BTreeMap<String, Vec<Call>>>,
    /// The number of writes that each member has acknowledged.
    acknowledged: [AtomicUsize; MEMBERS],
    is_stopping: AtomicBool,
}

struct Session {
    member: usize,
    client: LineClient,
    record: Arc<Record>,
}

impl Registers {
    /// Starts the clients on new keys.
    pub fn start(nodes: &Nodes) -> Registers {
        let record = Record {
            epoch: Instant::now(),
            calls: Mutex::default(),
            acknowledged: Default::default(),
            is_stopping: false.into(),
        };
        let mut registers = Registers { record: Arc::new(record), threads: Vec::new() };
        let shared_keys = [(); 2].map(|()| registers.put_until(nodes, 0, Response::Written));

        for member in Nodes::ALL {
            for swaps in [true, false] {
                let session = registers.session(nodes, member);
                let keys = shared_keys.clone();
                registers
                    .threads
                    .push(thread::spawn(move || session.use_shared_keys(&keys, swaps)));
            }
            let session = registers.session(nodes, member);
            registers.threads.push(thread::spawn(move || session.use_own_keys()));
        }
        registers
    }

    /// Waits until each of `members` has acknowledged `writes` more writes.
    pub fn expect_progress(&self, members: &[usize], writes: usize) {
        let count = |member: usize| self.record.acknowledged[member].load(Ordering::SeqCst);
        let before = Nodes::ALL.map(count);
        wait(&format!("{writes} writes at each of {members:?}"), || {
            members.iter().all(|&member| count(member) >= before[member] + writes)
        });
    }

    /// Writes at a member until it responds with "not applied".
    pub fn expect_rejection(&self, nodes: &Nodes, member: usize) {
        self.put_until(nodes, member, Response::NotApplied);
    }

    /// Stops the clients, reads every key at every member, and checks the history.
    pub fn finish(mut self, nodes: &Nodes) -> Report {
        self.record.is_stopping.store(true, Ordering::SeqCst);
        self.threads.drain(..).for_each(|thread| thread.join().expect("join a client"));

        let keys: Vec<String> =
            self.record.calls.lock().expect("lock the calls").keys().cloned().collect();
        for member in Nodes::ALL {
            let mut session = self.session(nodes, member);
            keys.iter().for_each(|key| wait("a final read", || session.read(key).is_some()));
        }

        let mut report = Report::default();
        for (key, calls) in self.record.calls.lock().expect("lock the calls").iter() {
            register::check(key, calls, &mut report);
        }
        report
    }

    /// Puts new keys until one gets the expected response, and returns that key.
    fn put_until(&self, nodes: &Nodes, member: usize, expected: Response) -> String {
        let mut session = self.session(nodes, member);
        let mut key = String::new();
        wait(&format!("a write that is {expected:?}"), || {
            key = new_key();
            session.client.connect() && session.write(&key, None, 1) == expected
        });
        key
    }

    fn session(&self, nodes: &Nodes, member: usize) -> Session {
        Session { member, client: nodes.client(member), record: self.record.clone() }
    }
}

impl Drop for Registers {
    fn drop(&mut self) {
        self.record.is_stopping.store(true, Ordering::SeqCst);
    }
}

impl Session {
    fn use_shared_keys(mut self, keys: &[String], swaps: bool) {
        while self.proceed() {
            let key = &keys[unique_id() as usize % keys.len()];
            if let Some(old) = self.read(key).filter(|_| swaps) {
                self.write(key, Some(old), old.version + 1);
            }
        }
    }

    fn use_own_keys(mut self) {
        let mut key = new_key();
        let mut version = 1;
        while self.proceed() {
            if self.write(&key, None, version) == Response::Written && self.read(&key).is_some() {
                version += 1;
            } else {
                key = new_key();
                version = 1;
            }
        }
    }

    /// Pauses, and waits for a connection. Returns false if the client must stop.
    fn proceed(&mut self) -> bool {
        while !self.record.is_stopping.load(Ordering::SeqCst) {
            thread::sleep(PAUSE);
            if self.client.connect() {
                return true;
            }
        }
        false
    }

    fn read(&mut self, key: &str) -> Option<Value> {
        let start = self.now();
        let line = self
            .client
            .request(&format!("get {key}"))
            .filter(|line| !line.starts_with("not applied:"))?;
        let value = parse_value(&line)
            .unwrap_or_else(|| panic!("unexpected response to a read of {key}: {line}"));
        self.record_call(key, start, value, Response::Read);
        Some(value)
    }

    /// Swaps `old` for a new value, or puts one.
    fn write(&mut self, key: &str, old: Option<Value>, version: u64) -> Response {
        let write_id = unique_id();
        let request = match old {
            Some(old) => format!("cas {key} {}.{} {version}.{write_id}", old.version, old.write_id),
            None => format!("put {key} {version}.{write_id}"),
        };

        let start = self.now();
        let response = match self.client.request(&request).as_deref() {
            Some("ok") => Response::Written,
            Some("mismatch") => Response::Mismatch,
            Some(line) if line.starts_with("not applied:") => Response::NotApplied,
            Some(line) if !line.starts_with("outcome unknown:") => {
                panic!("unexpected response to {request}: {line}")
            }
            _ => Response::Unknown,
        };
        self.record_call(key, start, Value { version, write_id }, response);
        response
    }

    fn record_call(&self, key: &str, start: u64, value: Value, response: Response) {
        let call = Call { client: self.member, start, end: self.now(), value, response };
        self.record
            .calls
            .lock()
            .expect("lock the calls")
            .entry(key.to_owned())
            .or_default()
            .push(call);
        if response == Response::Written {
            self.record.acknowledged[self.member].fetch_add(1, Ordering::SeqCst);
        }
    }

    fn now(&self) -> u64 {
        self.record.epoch.elapsed().as_micros() as u64
    }
}

fn parse_value(line: &str) -> Option<Value> {
    if line == "none" {
        return Some(Value::default());
    }
    let (version, write_id) = line.strip_prefix("value ")?.split_once('.')?;
    Some(Value { version: version.parse().ok()?, write_id: write_id.parse().ok()? })
}

fn new_key() -> String {
    format!("k{}", unique_id())
}

fn unique_id() -> u64 {
    static NEXT: AtomicU64 = AtomicU64::new(1);
    NEXT.fetch_add(1, Ordering::Relaxed)
}
