//! Runs Go's etcdctl against one member, or against all if the member is `None`.

use crate::harness::Cluster;
use crate::harness::client::ROOT_PASSWORD;
use crate::harness::process::Process;
use crate::support::{peer, wait};
use std::path::PathBuf;
use std::process::Command;

#[derive(Clone)]
pub struct Etcdctl {
    program: PathBuf,
    endpoints: Vec<String>,
    credentials: Vec<String>,
}

impl Etcdctl {
    pub fn new(cluster: &Cluster) -> Etcdctl {
        let program = peer("etcdctl-3.5.16/etcdctl").expect("etcdctl is available");
        let Some(certificates) = &cluster.certificates else {
            return Etcdctl {
                program,
                endpoints: cluster.addresses.clone(),
                credentials: Vec::new(),
            };
        };
        let endpoints = cluster
            .all()
            .into_iter()
            .map(|member| format!("https://{}:2379", cluster.members.host(member)))
            .collect();
        let credentials = vec![
            format!("--cacert={}", certificates.authority()),
            format!("--user=root:{ROOT_PASSWORD}"),
        ];
        Etcdctl { program, endpoints, credentials }
    }

    /// Starts a long-running command. It gets more time for its first requests, which precede the
    /// fault.
    pub fn spawn(&self, member: Option<usize>, arguments: &[&str]) -> Process {
        Process::spawn(
            self.command(member)
                .args(["--dial-timeout=60s", "--command-timeout=60s"])
                .args(arguments),
        )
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
        let endpoints = member
            .map_or_else(|| self.endpoints.join(","), |member| self.endpoints[member].clone());
        let mut command = Command::new(&self.program);
        command.args(["--endpoints", &endpoints]).args(&self.credentials).env("GOMAXPROCS", "1");
        command
    }
}

/// The revision in the output of a command with `-w=json`.
pub fn revision(output: &str) -> u64 {
    let response: serde_json::Value = serde_json::from_str(output).expect("valid JSON");
    response["header"]["revision"].as_u64().expect("response has a revision")
}
