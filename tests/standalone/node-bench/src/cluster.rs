//! Starts and controls three [member](crate::member) processes.

use crate::member::Variant;
use anyhow::{Context, Result, bail};
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::thread;
use std::time::{Duration, Instant};
use tempfile::TempDir;

const MEMBERS: usize = 3;
/// Timeout for an election, and for a member's response.
const TIMEOUT: Duration = Duration::from_secs(30);

pub struct Cluster {
    members: Vec<Child>,
    /// The output of all members.
    responses: Receiver<String>,
    dir: TempDir,
}

impl Cluster {
    pub fn start(variant: Variant) -> Result<Cluster> {
        // Below the ephemeral range, so that no outgoing connection takes a port before its member
        // listens.
        let addresses = (27_000..28_000)
            .filter_map(|port| TcpListener::bind(("127.0.0.1", port)).ok()?.local_addr().ok());
        let peers: Vec<String> =
            (1..=MEMBERS).zip(addresses).map(|(id, address)| format!("{id}={address}")).collect();
        let (sender, responses) = channel();
        let mut cluster = Cluster { members: Vec::new(), responses, dir: tempfile::tempdir()? };

        for id in (1..=MEMBERS).map(|id| id.to_string()) {
            let mut command = Command::new(std::env::current_exe()?);
            command
                .args(["member", &variant.to_string(), &id])
                .arg(cluster.dir.path().join(&id))
                .arg(peers.join(","));
            let mut member = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;

            let output = BufReader::new(member.stdout.take().expect("stdout is piped"));
            let sender = sender.clone();
            thread::spawn(move || {
                output.lines().map_while(Result::ok).try_for_each(|line| sender.send(line))
            });
            cluster.members.push(member);
        }

        let leader = cluster.leader()?;
        cluster.request(leader, "write")?;
        Ok(cluster)
    }

    /// Returns the writes per second, and the p50 and p99 latency in microseconds.
    pub fn load(&mut self, clients: usize, duration: Duration) -> Result<[f64; 3]> {
        let leader = self.leader()?;
        let response = self.request(leader, &format!("load {clients} {}", duration.as_millis()))?;
        let numbers: Vec<f64> = response.split(' ').map(str::parse).collect::<Result<_, _>>()?;
        Ok(numbers[..].try_into()?)
    }

    /// Signals the leader, and returns the time until either survivor acknowledges a new write.
    pub fn fail_over(mut self, signal: Signal) -> Result<Duration> {
        let leader = self.leader()?;
        let pid = Pid::from_child(&self.members[leader]);
        let start = Instant::now();
        kill_process(pid, signal)?;
        // The old leader must not commit the write.
        waitid(
            WaitId::Pid(pid),
            WaitIdOptions::EXITED | WaitIdOptions::STOPPED | WaitIdOptions::NOWAIT,
        )?;

        (0..MEMBERS)
            .filter(|&member| member != leader)
            .try_for_each(|member| self.send(member, "write"))?;
        self.responses
            .recv_timeout(TIMEOUT)
            .context("no write succeeded after the leader failed")?;
        Ok(start.elapsed())
    }

    fn leader(&mut self) -> Result<usize> {
        let start = Instant::now();
        while start.elapsed() < TIMEOUT {
            for member in 0..MEMBERS {
                if self.request(member, "leads")? == "true" {
                    return Ok(member);
                }
            }
            thread::sleep(Duration::from_millis(20));
        }
        bail!("no leader was elected within {TIMEOUT:?}")
    }

    fn request(&mut self, member: usize, request: &str) -> Result<String> {
        self.send(member, request)?;
        self.responses
            .recv_timeout(TIMEOUT)
            .with_context(|| format!("member {} did not respond to {request:?}", member + 1))
    }

    fn send(&mut self, member: usize, request: &str) -> Result<()> {
        let input = self.members[member].stdin.as_mut().expect("stdin is piped");
        writeln!(input, "{request}").with_context(|| format!("member {} has exited", member + 1))
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for member in &mut self.members {
            let _ = member.kill();
            let _ = member.wait();
        }
    }
}
