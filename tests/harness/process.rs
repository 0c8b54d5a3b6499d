//! A background process whose output can be read while it runs.

use crate::support;
use rustix::process::Signal;
use std::io::Write;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{fs, thread};
use tempfile::NamedTempFile;

/// Timeout for a command. The programs give up on a client much sooner.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(300);

/// Killed when dropped.
pub struct Process {
    child: Child,
    stdout: NamedTempFile,
    stderr: NamedTempFile,
}

impl Process {
    pub fn spawn(command: &mut Command) -> Process {
        let [stdout, stderr] = [(); 2].map(|()| NamedTempFile::new().expect("create output file"));
        let reopen = |file: &NamedTempFile| file.reopen().expect("open output file");
        let child =
            command.stdin(Stdio::piped()).stdout(reopen(&stdout)).stderr(reopen(&stderr)).spawn();
        Process {
            child: child.unwrap_or_else(|error| panic!("failed to spawn {command:?}: {error}")),
            stdout,
            stderr,
        }
    }

    /// Writes a line to standard input, unless the process has exited.
    pub fn send(&mut self, line: &str) {
        let _ = writeln!(self.child.stdin.as_mut().expect("stdin is piped"), "{line}");
    }

    pub fn interrupt(&mut self) {
        if !self.has_exited() {
            support::signal(self.child.id(), Signal::INT);
        }
    }

    pub fn has_exited(&mut self) -> bool {
        self.child.try_wait().expect("poll child process").is_some()
    }

    pub fn stdout_bytes(&self) -> u64 {
        self.stdout.as_file().metadata().expect("read file size").len()
    }

    pub fn stdout(&self) -> String {
        read(&self.stdout)
    }

    pub fn stderr(&self) -> String {
        read(&self.stderr)
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// A program that reads commands, and prints `ok` after the output of each.
pub struct Program {
    process: Process,
    /// The length of the output of earlier commands.
    consumed_bytes: usize,
}

impl Program {
    pub fn spawn(command: &mut Command) -> Program {
        Program { process: Process::spawn(command), consumed_bytes: 0 }
    }

    /// Runs a command in all programs at once, and returns their output.
    pub fn command_all(programs: &mut [Program], line: &str) -> String {
        programs.iter_mut().for_each(|program| program.process.send(line));
        programs.iter_mut().map(Program::response).collect()
    }

    fn response(&mut self) -> String {
        let start = Instant::now();
        loop {
            if self.process.stdout_bytes() > self.consumed_bytes as u64 {
                let output = self.process.stdout();
                if let Some(response) = output[self.consumed_bytes..].strip_suffix("ok\n") {
                    self.consumed_bytes = output.len();
                    return response.to_owned();
                }
            }
            assert!(
                !self.process.has_exited() && start.elapsed() < COMMAND_TIMEOUT,
                "clients failed: {}",
                self.process.stderr()
            );
            thread::sleep(Duration::from_millis(100));
        }
    }
}

/// Replaces a file atomically, because another process may read it at any time.
pub fn publish(path: &std::path::Path, text: &str) {
    let temporary = path.with_extension("new");
    fs::write(&temporary, text).and_then(|()| fs::rename(&temporary, path)).expect("write file");
}

fn read(file: &NamedTempFile) -> String {
    String::from_utf8_lossy(&fs::read(file.path()).expect("read output file")).into_owned()
}
