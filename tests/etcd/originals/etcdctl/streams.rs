//! Long-running commands: `watch`, `lease keep-alive`, `lock` and `elect`.

use crate::etcd::originals::etcdctl::side::{Side, Step};
use crate::support::compare::{CommandOutput, command};
use crate::support::http_get;
use rustix::process::{Pid, Signal, kill_process};
use std::io::{Read, Write};
use std::path::Path;
use std::process::{Child, ChildStdin};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

/// A running command and its output so far.
pub struct Stream {
    child: Child,
    stdin: Option<ChildStdin>,
    output: Arc<Mutex<Vec<u8>>>,
    readers: Vec<JoinHandle<Vec<u8>>>,
}

impl Stream {
    /// Starts `step`, writes its input and leaves stdin open.
    pub fn start(program: &Path, side: &Side, step: &Step) -> Stream {
        let arguments = side.resolve(step);
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        let mut child =
            command(program, side.endpoint(0), &arguments).spawn().expect("spawn etcdctl");
        let mut stdin = child.stdin.take().expect("piped");
        stdin.write_all(step.input.as_bytes()).expect("write to stdin");
        let output = Arc::new(Mutex::new(Vec::new()));
        let stdout = child.stdout.take().expect("piped");
        let stderr = child.stderr.take().expect("piped");
        let readers =
            vec![spawn_reader(stdout, output.clone()), spawn_reader(stderr, Arc::default())];
        Stream { child, stdin: Some(stdin), output, readers }
    }

    /// Waits until `text` has been printed `times` times. Returns false if the process exits first,
    /// or after 30 s.
    pub fn wait_for(&mut self, text: &str, times: usize) -> bool {
        let started = Instant::now();
        while started.elapsed() < Duration::from_secs(30) {
            let exited = self.child.try_wait().expect("poll etcdctl").is_some();
            let count = String::from_utf8_lossy(&self.output.lock().expect("not poisoned"))
                .matches(text)
                .count();
            if count >= times {
                return true;
            }
            if exited {
                return false;
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        false
    }

    /// Returns whether stdout is still empty after one second.
    pub fn is_silent(&mut self) -> bool {
        std::thread::sleep(Duration::from_secs(1));
        self.output.lock().expect("not poisoned").is_empty()
    }

    /// Stops the process with SIGTERM, since background processes may ignore SIGINT. The exit code
    /// is compared only if the process had already exited.
    pub fn stop(mut self, side: &Side) -> CommandOutput {
        let exit_status = self.child.try_wait().expect("poll etcdctl");
        if exit_status.is_none() {
            kill_process(Pid::from_child(&self.child), Signal::TERM).expect("send SIGTERM");
        }
        self.finish(exit_status.is_some(), side)
    }

    /// Stops a process whose last line completes `marker`. etcdctl writes each line separately, so
    /// the signal could cut off any line after the marker.
    pub fn stop_at(self, marker: &str, side: &Side) -> CommandOutput {
        let output = self.stop(side);
        let rest = output.stdout.rsplit_once(marker).map_or("", |(_, rest)| rest);
        assert!(
            rest.lines().count() <= 1,
            "output continues after the end marker {marker:?}: {rest:?}"
        );
        output
    }

    /// Waits for the process to exit.
    pub fn join(self, side: &Side) -> CommandOutput {
        self.finish(true, side)
    }

    fn finish(mut self, normal_exit: bool, side: &Side) -> CommandOutput {
        // Close stdin only when expecting a normal exit: `watch -i` reports EOF as an error.
        if normal_exit {
            drop(self.stdin.take());
        }
        let status = self.child.wait().expect("wait for etcdctl");
        let mut output =
            self.readers.drain(..).map(|reader| reader.join().expect("join reader thread"));
        let mut text =
            || String::from_utf8_lossy(&output.next().expect("one reader per pipe")).into_owned();
        let stdout = text();
        let mut stderr = text();
        if !normal_exit {
            // Whether the signal interrupted a request depends on timing.
            stderr = stderr
                .lines()
                .filter(|line| !line.contains("context canceled"))
                .map(|line| format!("{line}\n"))
                .collect();
        }
        side.mask(&CommandOutput { code: status.code().filter(|_| normal_exit), stdout, stderr })
    }
}

fn spawn_reader(
    mut source: impl Read + Send + 'static,
    output: Arc<Mutex<Vec<u8>>>,
) -> JoinHandle<Vec<u8>> {
    std::thread::spawn(move || {
        let mut chunk = [0; 4096];
        while let Ok(size @ 1..) = source.read(&mut chunk) {
            output.lock().expect("not poisoned").extend_from_slice(&chunk[..size]);
        }
        std::mem::take(&mut *output.lock().expect("not poisoned"))
    })
}

/// A watch command, the writes to run while it is active, and the text that marks the end of its
/// output.
pub struct Watch {
    pub step: Step,
    pub writes: Vec<Step>,
    pub until: &'static str,
    /// Expected occurrences of `until`. Zero means that no output is expected.
    pub times: usize,
    /// If set, compare only lines with this prefix, ignoring order.
    pub only: Option<&'static str>,
    /// Number of watchers that must exist before the first write.
    watchers: u64,
}

impl Watch {
    pub fn new(step: Step, writes: Vec<Step>, until: &'static str) -> Watch {
        Watch { step, writes, until, times: 1, only: None, watchers: 1 }
    }

    /// Expects `until` twice.
    pub fn twice(self) -> Watch {
        Watch { times: 2, ..self }
    }

    /// Expects two watchers, which each print `until`.
    pub fn two_watchers(self) -> Watch {
        Watch { watchers: 2, ..self.twice() }
    }

    /// Expects no output for one second.
    pub fn silent(self) -> Watch {
        Watch { times: 0, ..self }
    }

    pub fn only(self, prefix: &'static str) -> Watch {
        Watch { only: Some(prefix), ..self }
    }

    pub fn run(&self, program: &Path, side: &Side) -> CommandOutput {
        let before = watcher_count(side).expect("members export etcd_debugging_mvcc_watcher_total");
        let mut stream = Stream::start(program, side, &self.step);
        if !self.writes.is_empty() {
            wait_for_watchers(side, before + self.watchers, &mut stream);
        }
        for step in &self.writes {
            side.run(program, step);
        }
        let complete = if self.times == 0 {
            stream.is_silent()
        } else {
            stream.wait_for(self.until, self.times)
        };
        let mut output = stream.stop_at(self.until, side);
        if let Some(prefix) = self.only {
            let mut lines: Vec<&str> =
                output.stdout.lines().filter(|line| line.starts_with(prefix)).collect();
            lines.sort_unstable();
            output.stdout = lines.join("\n");
        }
        if !complete {
            output.stderr.push_str("(expected output not seen)");
        }
        output
    }
}

/// Sums the watcher count metric over all members.
fn watcher_count(side: &Side) -> Option<u64> {
    let count = |offset: usize| -> Option<u64> {
        let metrics = http_get(side.endpoint(offset), "/metrics")?;
        let line =
            metrics.lines().find(|line| line.starts_with("etcd_debugging_mvcc_watcher_total "))?;
        line.split(' ').nth(1)?.trim().parse().ok()
    };
    (0..3).map(count).sum()
}

/// Waits until `count` watchers are registered, or until etcdctl exits because it was rejected.
fn wait_for_watchers(side: &Side, count: u64, stream: &mut Stream) {
    let started = Instant::now();
    while watcher_count(side).is_none_or(|now| now < count)
        && stream.child.try_wait().expect("poll etcdctl").is_none()
    {
        assert!(started.elapsed() < Duration::from_secs(30), "watch was not created");
        std::thread::sleep(Duration::from_millis(10));
    }
}
