//! A self-checking workload of writes, ephemeral nodes, locks and watches, run in a separate
//! process.

use super::{Ensemble, python};
use std::io::{BufRead, BufReader, Read, Write};
use std::process::{Child, ChildStdout, Stdio};

pub struct Workload {
    child: Child,
    lines: BufReader<ChildStdout>,
}

impl Workload {
    pub fn start(ensemble: &Ensemble) -> Workload {
        Workload::start_on(&ensemble.hosts())
    }

    pub fn start_on(hosts: &str) -> Workload {
        let mut command = python("load.py", &[hosts]);
        let mut child =
            command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("spawn python3");
        let lines = BufReader::new(child.stdout.take().expect("stdout is piped"));
        let mut workload = Workload { child, lines };
        assert_eq!(workload.line(), "running");
        workload
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        self.lines.read_line(&mut line).expect("read workload output");
        line.trim_end().to_owned()
    }

    /// Waits until a write issued after this call is acknowledged.
    pub fn wait_progress(&mut self) {
        writeln!(self.child.stdin.as_mut().expect("stdin is piped"), "progress")
            .expect("write to workload");
        assert_eq!(self.line(), "progressed");
    }

    /// Stops the workload and asserts that its consistency checks passed.
    pub fn finish(mut self) {
        drop(self.child.stdin.take());
        let mut output = String::new();
        self.lines.read_to_string(&mut output).expect("read workload output");
        let status = self.child.wait().expect("wait for workload");
        assert!(status.success(), "{output}");
        println!("{}", output.trim_end());
    }
}

impl Drop for Workload {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
