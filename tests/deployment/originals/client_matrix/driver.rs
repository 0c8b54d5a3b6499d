//! A process that makes the calls of one client library. The drivers are in `tests/drivers` and
//! `tests/standalone`.
//!
//! A driver's last arguments are a server's `HOST:PORT` and, for TLS, a directory with `ca.crt`,
//! `client.crt` and `client.key` (for Java, `ca.pem` and `client.pem`). With TLS it also
//! authenticates as `alice`, with the password `secret`. A ZooKeeper session has a timeout of 30 s.
//!
//! The driver prints `ready`, and then starts each request without waiting for the previous one:
//!
//! ```text
//!   Request          Response
//!   put KEY VALUE    put KEY
//!   get KEY          get KEY VALUE
//!   watch KEY        watch KEY, and after the next write: event KEY
//!   any              error TEXT
//! ```
//!
//! Every key exists in ZooKeeper. A watched key is written exactly once, so one-time and continuous
//! watches behave alike.

use crate::support::tail;
use std::fmt;
use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::thread;
use std::time::Instant;
use tempfile::NamedTempFile;

/// Number of keys that a driver may use.
const KEY_COUNT: usize = 32;

/// Maximum length of a line in a report.
const SHOWN_CHARS_MAX: usize = 100;

pub struct Driver {
    /// The end of the current step's time.
    pub deadline: Instant,
    /// Keys that an earlier step has started to watch.
    pub watched_keys: Vec<String>,
    unused_keys: Vec<String>,
    requests: Sender<String>,
    responses: Receiver<String>,
    process: Child,
    log: NamedTempFile,
}

#[derive(Debug)]
pub enum Failure {
    Timeout { missing: Vec<String> },
    ClientError(String),
    Exit,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Timeout { missing } => {
                write!(
                    f,
                    "still waiting for `{:.SHOWN_CHARS_MAX$}` and {} more responses",
                    missing[0],
                    missing.len() - 1
                )
            }
            Failure::ClientError(text) => write!(f, "the client reported {text}"),
            Failure::Exit => write!(f, "the driver exited"),
        }
    }
}

/// Returns the keys of the driver with this name.
pub fn keys(name: &str) -> Vec<String> {
    (0..KEY_COUNT).map(|number| format!("/{name}-{number}")).collect()
}

impl Driver {
    pub fn spawn(name: &str, command: &mut Command) -> Driver {
        let log = NamedTempFile::new().expect("create log file");
        command
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(log.reopen().expect("open log file"));
        let mut process = command.spawn().expect("spawn driver");

        // Threads serve both pipes, so that a stalled driver cannot block the test.
        let mut input = process.stdin.take().expect("stdin is piped");
        let (requests, pending) = mpsc::channel::<String>();
        thread::spawn(move || {
            pending.iter().try_for_each(|lines| input.write_all(lines.as_bytes()))
        });
        let output = BufReader::new(process.stdout.take().expect("stdout is piped"));
        let (sender, responses) = mpsc::channel();
        thread::spawn(move || {
            output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
        });

        Driver {
            deadline: Instant::now(),
            watched_keys: Vec::new(),
            unused_keys: keys(name),
            requests,
            responses,
            process,
            log,
        }
    }

    pub fn unused_key(&mut self) -> String {
        self.unused_keys.pop().expect("KEY_COUNT covers the workload")
    }

    /// Sends all `requests` at once, and waits for the `expected` lines in any order.
    pub fn exchange(&mut self, requests: &[String], expected: &[String]) -> Result<(), Failure> {
        self.requests
            .send(requests.iter().flat_map(|request| [request, "\n"]).collect())
            .map_err(|_| Failure::Exit)?;
        let mut missing = expected.to_vec();
        while !missing.is_empty() {
            let remaining = self
                .deadline
                .checked_duration_since(Instant::now())
                .ok_or(RecvTimeoutError::Timeout);
            let line = match remaining.and_then(|remaining| self.responses.recv_timeout(remaining))
            {
                Ok(line) => line,
                Err(RecvTimeoutError::Timeout) => return Err(Failure::Timeout { missing }),
                Err(RecvTimeoutError::Disconnected) => return Err(Failure::Exit),
            };
            if let Some(text) = line.strip_prefix("error ") {
                return Err(Failure::ClientError(text.to_owned()));
            }
            let Some(position) = missing.iter().position(|expected| *expected == line) else {
                panic!(
                    "got `{line:.SHOWN_CHARS_MAX$}` while waiting for `{:.SHOWN_CHARS_MAX$}`",
                    missing[0]
                );
            };
            missing.remove(position);
        }
        Ok(())
    }

    pub fn log_tail(&self) -> String {
        tail(self.log.path(), 1_500)
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
