//! A writer that knows all members, and a reader that asks one after the other.

use super::command::{Etcdctl, revision};
use crate::harness::history::{History, Operation};
use crate::support::wait;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread;
use std::time::{Duration, Instant};

/// Pause after each request. Every request costs a process, a TLS handshake and a login.
const INTERVAL: Duration = Duration::from_millis(700);

/// Stops when dropped.
pub struct Traffic {
    epoch: Instant,
    /// Each with the key that it created.
    operations: Vec<(Operation, Option<String>)>,
    completed: Receiver<(Operation, Option<String>)>,
    stops: Vec<Sender<()>>,
}

impl Traffic {
    /// Writes new keys under `prefix`.
    pub fn start(etcdctl: &Etcdctl, prefix: &str) -> Traffic {
        let epoch = Instant::now();
        let (sender, completed) = mpsc::channel();
        let stops = [true, false].map(|is_writer| {
            let etcdctl = etcdctl.clone();
            let prefix = prefix.to_owned();
            let sender = sender.clone();
            let (stop, stopped) = mpsc::channel();
            let is_running =
                move |_: &usize| stopped.recv_timeout(INTERVAL) == Err(RecvTimeoutError::Timeout);
            thread::spawn(move || {
                for number in (0..).take_while(is_running) {
                    let key = is_writer.then(|| format!("{prefix}{number}"));
                    let start = microseconds(epoch);
                    let output = match &key {
                        Some(key) => etcdctl.try_run(None, &["put", key, "value", "-w=json"]),
                        None => etcdctl.try_run(Some(number % 3), &["get", "none", "-w=json"]),
                    };
                    if let Some(output) = output {
                        let client = usize::from(is_writer);
                        let end = microseconds(epoch);
                        let _ = sender.send((
                            Operation {
                                client,
                                is_write: is_writer,
                                start,
                                end,
                                version: revision(&output),
                            },
                            key,
                        ));
                    }
                }
            });
            stop
        });
        Traffic { epoch, operations: Vec::new(), completed, stops: stops.into() }
    }

    pub fn now(&self) -> u64 {
        microseconds(self.epoch)
    }

    /// Waits for a write that starts after this call, and returns its key.
    pub fn wait_for_write(&mut self) -> String {
        let now = self.now();
        let mut key = None;
        wait("a write", || {
            self.operations.extend(self.completed.try_iter());
            key = self
                .operations
                .iter()
                .filter(|(operation, _)| operation.start > now)
                .find_map(|(_, key)| key.clone());
            key.is_some()
        });
        key.expect("a write succeeded")
    }

    pub fn stop(&mut self) -> History {
        self.stops.clear();
        let (operations, keys): (_, Vec<_>) =
            self.operations.drain(..).chain(&self.completed).unzip();
        History { operations, created: keys.into_iter().flatten().collect(), ..History::default() }
    }
}

fn microseconds(epoch: Instant) -> u64 {
    epoch.elapsed().as_micros() as u64
}
