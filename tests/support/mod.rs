//! Clusters of real Quorate and Go etcd processes on loopback.
//!
//! Members use free ports and temporary directories, and are killed when their cluster is dropped.

pub mod certificates;
pub mod compare;
pub mod kubernetes;
pub mod load;
pub mod network;
mod originals;
pub mod pages;
pub mod permissions;
mod port_layout;
mod ports;
pub mod prometheus;
pub mod random;
pub mod realm;
mod skip;
pub mod socket;
pub mod watching;
pub mod zookeeper;

use launcher::MemberProcess;
use launcher::etcd::bootstrap_flags;
use rustix::process::{Pid, Signal, kill_process};
use std::fs;
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::{Duration, Instant};

pub use launcher::etcd::Addresses;
pub use originals::{peer, peers_dir};
pub use port_layout::free_base_port;
pub use ports::free_ports;
pub use skip::skip;

/// The default number of threads of servers under test. Every machine with three or more cores runs
/// this mode.
pub const THREADS: usize = 4;

/// The implementation that a member runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    Quorate,
    /// Go etcd 3.5.16, or the binary that `QUORATE_GO_ETCD` names.
    Go,
    /// Go etcd 3.4.23.
    OldGo,
}

/// The binary under test.
pub fn quorate_binary() -> PathBuf {
    std::env::var_os("QUORATE_TEST_BINARY")
        .map_or_else(|| env!("CARGO_BIN_EXE_quorate").into(), PathBuf::from)
}

/// The binary for a server with this environment. Only the test build has test hooks; others would
/// silently ignore them.
pub fn server_binary(environment: &[(String, String)]) -> PathBuf {
    let needs_hooks = environment.iter().any(|(name, _)| name == "QUORATE_TEST_DISK");
    if needs_hooks { env!("CARGO_BIN_EXE_quorate").into() } else { quorate_binary() }
}

/// Builds a command that runs on a member's host and in its cgroup. The process id is that of
/// `program`.
fn server_command(member: &str, cgroup: Option<&Path>, program: &std::ffi::OsStr) -> Command {
    let Some(cgroup) = cgroup else { return network::command(member, program) };
    let mut command = network::command(member, "sh");
    command.args(["-ec", r#"echo $$ >"$0/cgroup.procs"; exec "$@""#]).arg(cgroup).arg(program);
    command
}

/// Whether curl is installed. If not, reports the test as skipped.
pub fn has_curl() -> bool {
    Command::new("curl")
        .arg("--version")
        .output()
        .inspect_err(|_| skip("curl is not installed"))
        .is_ok()
}

/// Version and path of both etcdctl binaries.
pub fn etcdctls() -> Option<[(&'static str, PathBuf); 2]> {
    Some([("3.5.16", peer("etcdctl-3.5.16/etcdctl")?), ("3.4.23", peer("etcdctl-3.4.23/etcdctl")?)])
}

/// Reads an iteration count from the environment. `cargo xtask prove` uses higher counts than
/// `cargo xtask test`.
pub fn count(variable: &str, default: u32) -> u32 {
    std::env::var(variable).map_or(default, |value| {
        value.parse().unwrap_or_else(|_| panic!("{variable} must be an integer, got {value:?}"))
    })
}

pub struct Member {
    pub kind: Kind,
    pub name: String,
    pub client: String,
    pub peer: String,
    /// Another build of Quorate for the next start.
    pub build: Option<PathBuf>,
    pub environment: Vec<(String, String)>,
    /// The cgroup for the next start.
    pub cgroup: Option<PathBuf>,
    flags: Vec<String>,
    pub process: MemberProcess,
}

pub struct Cluster {
    pub members: Vec<Member>,
    _root: tempfile::TempDir,
}

impl Cluster {
    /// Starts one member per entry of `kinds`, with the same flags, and waits until all are
    /// healthy.
    pub fn start(kinds: &[Kind]) -> Cluster {
        Cluster::start_with(kinds, &[], &[])
    }

    /// Like `start`, with extra flags for all members and extra environment variables for Quorate
    /// members.
    pub fn start_with(
        kinds: &[Kind],
        extra_flags: &[&str],
        environment: &[(&str, &str)],
    ) -> Cluster {
        let addresses = Addresses::loopback(&free_ports(kinds.len() * 2));
        let mut cluster = Cluster::assemble(kinds, &addresses, extra_flags, environment);
        for member in &mut cluster.members {
            member.spawn();
        }
        cluster.wait_healthy();
        cluster
    }

    /// Like `start_with`, but uses the given addresses and does not start the members.
    pub fn assemble(
        kinds: &[Kind],
        addresses: &[Addresses],
        extra_flags: &[&str],
        environment: &[(&str, &str)],
    ) -> Cluster {
        let root = tempfile::tempdir().expect("create temp dir");
        let mut members = Vec::new();
        for (i, (&kind, urls)) in kinds.iter().zip(addresses).enumerate() {
            let name = format!("m{}", i + 1);
            let mut flags = bootstrap_flags(root.path(), addresses, i);
            flags.extend([
                "--initial-cluster-state=new".into(),
                "--initial-cluster-token=tests".into(),
            ]);
            flags.extend(extra_flags.iter().map(|flag| flag.to_string()));
            members.push(Member {
                kind,
                process: MemberProcess::new(root.path(), &name),
                client: urls.listen_client.replace("0.0.0.0", network::host(&name)),
                peer: urls.listen_peer.replace("0.0.0.0", network::host(&name)),
                name,
                build: None,
                cgroup: None,
                flags,
                environment: environment
                    .iter()
                    .map(|&(key, value)| (key.into(), value.into()))
                    .collect(),
            });
        }
        Cluster { members, _root: root }
    }

    /// Configures a member that will join the existing cluster, without adding or starting it.
    /// Returns its index.
    pub fn joiner(&mut self, kind: Kind) -> usize {
        let urls = Addresses::loopback(&free_ports(2)).remove(0);
        let name = format!("m{}", self.members.len() + 1);
        let mut flags = urls.flags(self._root.path(), &name);
        flags.push("--initial-cluster-state=existing".into());
        let process = MemberProcess::new(self._root.path(), &name);
        self.members.push(Member {
            kind,
            name,
            client: urls.client,
            peer: urls.peer,
            build: None,
            cgroup: None,
            flags,
            environment: Vec::new(),
            process,
        });
        self.members.len() - 1
    }

    pub fn endpoints(&self) -> Vec<String> {
        self.members.iter().map(|member| member.client.clone()).collect()
    }

    /// Waits until every running member serves a linearizable read.
    pub fn wait_healthy(&self) {
        for member in self.members.iter().filter(|member| member.is_running()) {
            member.wait_healthy();
        }
    }

    /// Waits until the running members agree on a leader, and returns its index.
    pub fn leader(&self) -> usize {
        let mut found = None;
        wait("members to agree on a leader", || {
            let leaders: Vec<Option<u64>> = self
                .members
                .iter()
                .filter(|m| m.is_running())
                .map(|m| m.status().map(|status| status.leader))
                .collect();
            let first = leaders.first().copied().flatten().filter(|&id| id != 0);
            let agreed = first.filter(|_| leaders.iter().all(|&leader| leader == first));
            found = agreed.and_then(|id| {
                self.members.iter().position(|m| {
                    m.is_running() && m.status().is_some_and(|status| status.id == id)
                })
            });
            found.is_some()
        });
        found.expect("leader was found")
    }

    /// Kills all members at once, approximating a power failure.
    pub fn kill_all(&mut self) {
        self.members.iter().for_each(|member| member.process.signal(Signal::KILL));
        self.members.iter_mut().for_each(Member::kill);
    }

    pub fn respawn_all(&mut self) {
        for member in &mut self.members {
            if !member.is_running() {
                member.spawn();
            }
        }
        self.wait_healthy();
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.kill_all();
        if std::thread::panicking() {
            for member in &self.members {
                eprintln!("--- log tail of {}\n{}", member.name, tail(&member.process.log, 4_000));
            }
        }
    }
}

/// Selected fields of a member's `Status` response.
pub struct MemberStatus {
    pub id: u64,
    pub leader: u64,
    pub revision: i64,
    pub applied_index: u64,
}

impl Member {
    pub fn flags(&self) -> &[String] {
        &self.flags
    }

    /// Sets a flag for the next start, or removes it if `value` is `None`.
    pub fn set_flag(&mut self, name: &str, value: Option<&Path>) {
        self.flags.retain(|flag| !flag.starts_with(&format!("{name}=")));
        self.flags.extend(value.map(|value| format!("{name}={}", value.display())));
    }

    pub fn has_exited(&mut self) -> bool {
        self.process.has_exited()
    }

    pub fn data_dir(&self) -> PathBuf {
        let dir = self.flags.iter().find_map(|flag| flag.strip_prefix("--data-dir="));
        dir.expect("--data-dir is set").into()
    }

    pub fn spawn(&mut self) {
        let program = match self.kind {
            Kind::Quorate => self.build.clone().unwrap_or_else(|| server_binary(&self.environment)),
            Kind::Go => std::env::var_os("QUORATE_GO_ETCD")
                .map(PathBuf::from)
                .or_else(|| peer("etcd-3.5.16/etcd"))
                .expect("Go etcd is available"),
            Kind::OldGo => peer("etcd-3.4.23/etcd").expect("Go etcd 3.4.23 is available"),
        };
        let mut command = server_command(&self.name, self.cgroup.as_deref(), program.as_os_str());
        if self.kind == Kind::Quorate {
            command.arg("etcd").envs(self.environment.iter().map(|(key, value)| (key, value)));
            // Not every release has the flag.
            if self.build.is_none() && !self.flags.iter().any(|flag| flag.starts_with("--threads="))
            {
                command.arg(format!("--threads={THREADS}"));
            }
        }
        self.process.spawn(command.args(&self.flags)).expect("start member");
    }

    pub fn is_running(&self) -> bool {
        self.process.pid().is_some()
    }

    pub fn pid(&self) -> u32 {
        self.process.pid().expect("member is running")
    }

    pub fn kill(&mut self) {
        self.process.kill();
    }

    /// Whether the member's log contains any of `needles`.
    pub fn log_contains(&self, needles: &[&str]) -> bool {
        let log = self.log_text();
        needles.iter().any(|text| log.contains(text))
    }

    pub fn log_text(&self) -> String {
        self.process.log_text()
    }

    pub fn wait_healthy(&self) {
        wait(
            &format!("{} to be healthy; log tail:\n{}", self.name, tail(&self.process.log, 2_000)),
            || {
                http_get(&self.client, "/health")
                    .is_some_and(|response| response.contains(r#""health":"true""#))
            },
        );
    }

    pub fn status(&self) -> Option<MemberStatus> {
        let output = Command::new(quorate_binary())
            .args(["status", "--endpoints", &self.client, "--timeout=2s", "-w", "json"])
            .output()
            .expect("run quorate status");
        let parsed: serde_json::Value = serde_json::from_slice(&output.stdout).ok()?;
        let status = &parsed[0]["Status"];
        Some(MemberStatus {
            id: status["header"]["member_id"].as_u64()?,
            leader: status["leader"].as_u64().unwrap_or(0),
            revision: status["header"]["revision"].as_i64().unwrap_or(0),
            applied_index: status["raftAppliedIndex"].as_u64().unwrap_or(0),
        })
    }
}

/// Sends a signal to a running process.
pub fn signal(pid: u32, signal: Signal) {
    let pid = Pid::from_raw(pid.cast_signed()).expect("valid pid");
    kill_process(pid, signal).expect("send signal");
}

/// Replaces `to` with a copy of `from`.
pub fn copy_dir(from: &Path, to: &Path) {
    if to.exists() {
        fs::remove_dir_all(to).expect("remove directory");
    }
    assert!(Command::new("cp").arg("-a").args([from, to]).status().expect("run cp").success());
}

pub fn stderr_text(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Polls `condition` until it holds. Panics after one minute.
pub fn wait(what: &str, condition: impl FnMut() -> bool) {
    wait_with_timeout(what, Duration::from_secs(60), condition);
}

pub fn wait_with_timeout(what: &str, timeout: Duration, mut condition: impl FnMut() -> bool) {
    let start = Instant::now();
    while !condition() {
        assert!(start.elapsed() < timeout, "timed out after {timeout:?} waiting for {what}");
        // Back off over time, because polling adds load to a busy machine.
        std::thread::sleep(
            (start.elapsed() / 20).clamp(Duration::from_millis(20), Duration::from_millis(200)),
        );
    }
}

/// Returns the raw HTTP response, including the status line and headers.
pub fn http_get(url: &str, path: &str) -> Option<String> {
    let address = url.strip_prefix("http://")?;
    let mut stream = TcpStream::connect(address).ok()?;
    stream.set_read_timeout(Some(Duration::from_secs(10))).ok()?;
    write!(stream, "GET {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\r\n").ok()?;
    let mut response = String::new();
    stream.read_to_string(&mut response).ok()?;
    Some(response)
}

pub fn tail(path: &Path, bytes: usize) -> String {
    let text = fs::read(path).unwrap_or_default();
    String::from_utf8_lossy(&text[text.len().saturating_sub(bytes)..]).into_owned()
}

/// Runs the binary under test with `name` as `argv[0]`, and returns its stdout.
pub fn run_as(name: &str, args: &[&str], input: &str) -> String {
    let mut command = Command::new(quorate_binary());
    command
        .arg0(name)
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command.spawn().expect("run quorate");
    child
        .stdin
        .take()
        .expect("stdin is piped")
        .write_all(input.as_bytes())
        .expect("write to stdin");
    let output = child.wait_with_output().expect("wait for quorate");
    assert!(output.status.success(), "{name} {args:?}: {}", stderr_text(&output));
    String::from_utf8(output.stdout).expect("UTF-8 output")
}
