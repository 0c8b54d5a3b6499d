//! Clients that each have one write in flight.

use super::{Workload, balancer};
use crate::harness::client::Ack;
use crate::harness::executor::Executor;
use crate::harness::history::{History, Operation};
use crate::harness::ledger::{Ledger, PREFIX};
use crate::harness::report::Outcome;
use crate::harness::{Client, Cluster, Surge};
use crate::support::wait;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

/// Pause before a reconnection.
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// Time without an acknowledgement after which a cluster counts as unavailable.
const PROGRESS_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
pub struct Load {
    pub route: Route,
    pub keys: Keys,
    pub value_bytes: usize,
    /// Pause after each write.
    pub interval: Duration,
    pub timeout: Duration,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Route {
    /// The client knows only its member.
    Pinned,
    /// The client moves to the next member after each failure.
    Roaming,
    /// The client knows only a TCP balancer.
    Balanced,
}

#[derive(Clone, Copy)]
pub enum Keys {
    New,
    /// Each client overwrites a key of its own.
    One,
    /// Creations, overwrites and deletions, with values of any size up to the load's.
    Mixed,
    /// All clients overwrite this key. The ledger does not record it.
    Shared(&'static str),
}

impl Load {
    pub const LIGHT: Load = Load {
        route: Route::Pinned,
        keys: Keys::Mixed,
        value_bytes: 1_200,
        interval: Duration::from_millis(100),
        timeout: Duration::from_secs(3),
    };

    /// Gives up on a write before an election or a slow disk can complete it.
    pub const IMPATIENT: Load =
        Load { route: Route::Roaming, timeout: Duration::from_millis(200), ..Load::LIGHT };

    pub const BALANCED: Load = Load { route: Route::Balanced, ..Load::LIGHT };

    /// A workload with one such client for each member.
    pub fn workload(self) -> Box<dyn Workload> {
        Box::new(WritersWorkload { load: self, writers: None, history: History::default() })
    }
}

/// One client, in the caller's thread.
pub struct Writer {
    pub client: Client,
    load: Load,
    ledger: Arc<Ledger>,
    id: usize,
    step: usize,
    _balancer: Option<Executor>,
}

impl Writer {
    pub fn new(cluster: &Cluster, member: usize, load: Load) -> Writer {
        static NEXT_ID: AtomicUsize = AtomicUsize::new(0);
        let mut addresses = cluster.addresses.clone();
        addresses.rotate_left(member);
        if load.route == Route::Pinned {
            addresses.truncate(1);
        }
        let executor = (load.route == Route::Balanced).then(|| Executor::start("balancer"));
        if let Some(executor) = &executor {
            addresses = vec![balancer::start(executor, addresses)];
        }

        let client = Client::new(cluster, addresses, load.timeout);
        let id = NEXT_ID.fetch_add(1, Ordering::Relaxed);
        Writer { client, load, ledger: cluster.ledger.clone(), id, step: 0, _balancer: executor }
    }

    /// Writes until `count` writes are acknowledged.
    pub fn write(&mut self, count: u64) {
        (0..count).for_each(|_| wait("a write", || self.try_write().is_some()));
    }

    pub fn try_write(&mut self) -> Option<Ack> {
        self.step += 1;
        let step = self.step;
        let varied_bytes = Some(self.load.value_bytes * (step * 37 % 101) / 100);
        let (number, bytes) = match self.load.keys {
            Keys::Shared(key) => {
                return self.client.write(key, Some(vec![7; self.load.value_bytes])).ok();
            }
            Keys::New => (step, Some(self.load.value_bytes)),
            Keys::One => (0, Some(self.load.value_bytes)),
            // The first key returns later, and the second does not.
            Keys::Mixed if step % 20 == 14 => (4, None),
            Keys::Mixed if step % 10 == 9 => (step - 2, None),
            Keys::Mixed if step.is_multiple_of(2) => (step % 10, varied_bytes),
            Keys::Mixed => (step, varied_bytes),
        };

        let key = format!("{PREFIX}{}-{number}", self.id);
        self.ledger.write(&key, bytes, |value| self.client.write(&key, value))
    }
}

/// Clients in the background. They stop when this is dropped.
pub struct Writers {
    is_stopped: Arc<AtomicBool>,
    threads: Vec<JoinHandle<()>>,
    writes: Arc<Mutex<Writes>>,
}

#[derive(Default)]
pub struct Writes {
    /// In the order of their completion.
    pub acknowledged: Vec<Write>,
    /// Failures after the first acknowledgement. Before it, the member may still be starting.
    pub failed: usize,
}

#[derive(Clone, Copy)]
pub struct Write {
    client: usize,
    pub start: Instant,
    pub end: Instant,
    pub ack: Ack,
}

impl Writers {
    /// Starts one client at each of `members`.
    pub fn start(cluster: &Cluster, members: &[usize], load: Load) -> Writers {
        let mut writers =
            Writers { is_stopped: Arc::default(), threads: Vec::new(), writes: Arc::default() };
        for (client, &member) in members.iter().enumerate() {
            let mut writer = Writer::new(cluster, member, load);
            let is_stopped = writers.is_stopped.clone();
            let writes = writers.writes.clone();
            writers.threads.push(thread::spawn(move || {
                while !is_stopped.load(Ordering::Relaxed) {
                    let start = Instant::now();
                    let ack = writer.try_write();
                    let mut writes = writes.lock().unwrap();
                    match ack {
                        Some(ack) => writes.acknowledged.push(Write {
                            client,
                            start,
                            end: Instant::now(),
                            ack,
                        }),
                        None => writes.failed += usize::from(!writes.acknowledged.is_empty()),
                    }
                    drop(writes);
                    thread::sleep(if ack.is_some() {
                        load.interval
                    } else {
                        load.interval.max(RETRY_INTERVAL)
                    });
                }
            }));
        }
        writers
    }

    /// Waits until each client has completed `count` writes that started after this call.
    pub fn wait_for_writes(&self, count: usize) {
        assert!(
            self.makes_progress(count),
            "the clients did not complete {count} writes in {PROGRESS_TIMEOUT:?}"
        );
    }

    fn makes_progress(&self, count: usize) -> bool {
        let start = Instant::now();
        let is_done = |client: usize| {
            let writes = self.writes.lock().unwrap();
            let recent = writes.acknowledged.iter().rev().take_while(|write| write.end > start);
            recent.filter(|write| write.client == client && write.start > start).count() >= count
        };
        while !(0..self.threads.len()).all(is_done) {
            if start.elapsed() > PROGRESS_TIMEOUT {
                return false;
            }
            thread::sleep(RETRY_INTERVAL);
        }
        true
    }

    pub fn finish(mut self) -> Writes {
        self.is_stopped.store(true, Ordering::Relaxed);
        self.threads.drain(..).for_each(|thread| thread.join().expect("writers do not panic"));
        std::mem::take(&mut self.writes.lock().unwrap())
    }
}

impl Drop for Writers {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }
}

struct WritersWorkload {
    load: Load,
    writers: Option<Writers>,
    history: History,
}

impl WritersWorkload {
    fn expect_progress(&mut self, otherwise: Outcome) {
        if !self.writers.as_ref().expect("the writers are running").makes_progress(1) {
            self.history.harm(
                otherwise,
                &format!("{:?} writer with a timeout of {:?}", self.load.route, self.load.timeout),
                None,
            );
        }
    }
}

impl Workload for WritersWorkload {
    fn start(&mut self, cluster: &Cluster, _round: usize, _surge: Surge, _focus: usize) {
        self.writers.insert(Writers::start(cluster, &cluster.all(), self.load)).wait_for_writes(1);
    }

    fn expect_service(&mut self) {
        // A slow leader may serve, and still be too slow for an impatient client.
        if self.load.route != Route::Pinned && self.load.timeout > Load::IMPATIENT.timeout {
            self.expect_progress(Outcome::Outage);
        }
    }

    fn finish(&mut self) -> History {
        self.expect_progress(Outcome::NoRecovery);
        let writes = self.writers.take().expect("the writers are running").finish().acknowledged;

        let epoch = writes.iter().map(|write| write.start).min().expect("the writers have started");
        let microseconds = |time: Instant| (time - epoch).as_micros() as u64;
        let operation = |write: &Write| Operation {
            client: write.client,
            is_write: true,
            start: microseconds(write.start),
            end: microseconds(write.end),
            version: write.ack.version,
        };
        History {
            is_impatient: self.load.timeout <= Load::IMPATIENT.timeout,
            operations: writes.iter().map(operation).collect(),
            ..std::mem::take(&mut self.history)
        }
    }
}
