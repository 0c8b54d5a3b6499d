//! Runs Go's etcdctl against one member, or against all if the member is `None`.

use crate::harness::process::Process;
use crate::support::{peer, wait};
use std::path::PathBuf;
use std::process::Command;

const USER: &str = "root:secret";

#[derive(Clone)]
pub struct Etcdctl {
    program: PathBuf,
    endpoints: Vec<String>,
    authority: String,
    is_authenticated: bool,
}

impl Etcdctl {
    pub fn new(endpoints: Vec<String>, authority: String) -> Etcdctl {
        let program = peer("etcdctl-3.5.16/etcdctl").expect("etcdctl is available");
        Etcdctl { program, endpoints, authority, is_authenticated: false }
    }

    pub fn enable_authentication(&mut self) {
        for arguments in [&["user", "add", USER][..], &["user", "grant-role", "root", "root"], &["auth", "enable"]] {
            let mut process = self.spawn(Some(0), arguments);
            wait(&format!("etcdctl {arguments:?}"), || process.has_exited());
            assert!(process.stdout_bytes() > 0, "etcdctl {arguments:?}: {}", process.stderr());
        }
        self.is_authenticated = true;
    }

    /// Starts a long-running command. It gets more time for its first requests, which precede the fault.
    pub fn spawn(&self, member: Option<usize>, arguments: &[&str]) -> Process {
        Process::spawn(self.command(member).args(["--dial-timeout=60s", "--command-timeout=60s"]).args(arguments))
    }

    /// Repeats a command until it succeeds, and returns its output.
    pub fn run(&self, member: Option<usize>, arguments: &[&str]) -> String {
        let mut output = None;
        wait(&format!("etcdctl {:?} on member {member:?}", &arguments[..2]), || {
            output = self.try_run(member, arguments);
            output.is_some()
        });
        output.expect("command succeeded")
    }

    /// Runs a command once, with the default timeouts.
    pub fn try_run(&self, member: Option<usize>, arguments: &[&str]) -> Option<String> {
        let output = self.command(member).args(arguments).output().expect("run etcdctl");
        output.status.success().then(|| String::from_utf8_lossy(&output.stdout).into_owned())
    }

    fn command(&self, member: Option<usize>) -> Command {
        let endpoints = member.map_or_else(|| self.endpoints.join(","), |member| self.endpoints[member].clone());
        let mut command = Command::new(&self.program);
        command.args(["--endpoints", &endpoints, "--cacert", &self.authority]).env("GOMAXPROCS", "1");
        command.args(self.is_authenticated.then(|| format!("--user={USER}")));
        command
    }
}

/// The revision in the output of a command with `-w=json`.
pub fn revision(output: &str) -> u64 {
    let response: serde_json::Value = serde_json::from_str(output).expect("valid JSON");
    response["header"]["revision"].as_u64().expect("response has a revision")
}
