//! A local etcd cluster on free loopback ports, with a temporary directory. Its processes exit with this one.

use super::member::{Member, peer};
use cli::processes::{current_executable, free_ports};
use dev::certificates::CertificateDir;
use etcd_client::{Endpoint, TlsArgs};
use etcd_wire::pb::etcdserverpb::StatusResponse;
use rustix::process::Signal;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Path of the Go etcd binary that `cargo xtask peers` installs.
const GO_ETCD: &str = "etcd-3.5.16/etcd";
/// Timeout for the cluster to agree on a leader.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(60);

/// The running members of a benchmark cluster.
pub(super) struct LocalEtcdCluster {
    members: Vec<Member>,
    endpoints: Vec<Endpoint>,
    work_dir: PathBuf,
}

impl LocalEtcdCluster {
    /// Starts `count` members with `extra_flags` and waits until they agree on a leader. With `tls`, all connections use mutual
    /// TLS.
    pub(super) async fn start(
        program: EtcdServerProgram,
        count: u16,
        dir: Option<&Path>,
        tls: bool,
        extra_flags: &[String],
    ) -> Result<LocalEtcdCluster, String> {
        let root = dir.map_or_else(std::env::temp_dir, Path::to_owned);
        let work_dir = root.join(format!("quorate-bench-{}", std::process::id()));
        fs::create_dir_all(&work_dir).map_err(|error| format!("cannot create {}: {error}", work_dir.display()))?;
        let count = usize::from(count);
        let ports = free_ports(2 * count).map_err(|error| format!("cannot find enough free ports: {error}"))?;
        let certificates = tls.then(|| CertificateDir::of(&work_dir));
        certificates.as_ref().map_or(Ok(()), CertificateDir::prepare)?;
        let tls_flags = certificates.as_ref().map(CertificateDir::member_flags).unwrap_or_default();
        let url = |port: u16| format!("{}://127.0.0.1:{port}", if tls { "https" } else { "http" });
        let initial: Vec<String> = (0..count).map(|i| format!("m{}={}", i + 1, url(ports[2 * i + 1]))).collect();
        let members = (0..count).map(|i| {
            let (name, client, peer) = (format!("m{}", i + 1), url(ports[2 * i]), url(ports[2 * i + 1]));
            let flags = [
                format!("--name={name}"),
                format!("--data-dir={}", work_dir.join(&name).display()),
                format!("--listen-client-urls={client}"),
                format!("--advertise-client-urls={client}"),
                format!("--listen-peer-urls={peer}"),
                format!("--initial-advertise-peer-urls={peer}"),
                format!("--initial-cluster={}", initial.join(",")),
                format!("--initial-cluster-token={}", work_dir.display()),
            ];
            let subcommand = program.subcommand.iter().map(|arg| (*arg).to_owned());
            let arguments = subcommand.chain(flags).chain(tls_flags.iter().cloned()).chain(extra_flags.iter().cloned()).collect();
            Member::new(name, client, program.path.clone(), arguments, &work_dir)
        });
        let members: Vec<Member> = members.collect();
        let urls: Vec<String> = members.iter().map(|member| member.client.clone()).collect();
        let endpoints =
            Endpoint::parse_all(&urls, &certificates.map_or_else(TlsArgs::default, |certificates| certificates.files().into()))?;
        let mut cluster = LocalEtcdCluster { members, endpoints, work_dir: work_dir.clone() };
        for index in 0..count {
            cluster.spawn(index)?;
        }
        cluster.wait_healthy().await?;
        Ok(cluster)
    }

    /// The members' client endpoints.
    pub(super) fn endpoints(&self) -> Vec<Endpoint> {
        self.endpoints.clone()
    }

    /// Starts a member's process.
    pub(super) fn spawn(&mut self, index: usize) -> Result<(), String> {
        self.members[index].spawn()
    }

    /// Sends a signal to a member's process.
    pub(super) fn signal(&self, index: usize, signal: Signal) {
        self.members[index].signal(signal);
    }

    /// Waits for a killed member to exit.
    pub(super) async fn reap(&mut self, index: usize) {
        self.members[index].reap().await;
    }

    /// The client URLs of all members except `dead`.
    pub(super) fn survivors(&self, dead: usize) -> Vec<String> {
        let others = self.members.iter().enumerate().filter(|(index, _)| *index != dead);
        others.map(|(_, member)| member.client.clone()).collect()
    }

    /// Waits until all members report the same leader and have caught up. Returns the leader's index.
    pub(super) async fn wait_healthy(&self) -> Result<usize, String> {
        let deadline = Instant::now() + HEALTH_TIMEOUT;
        loop {
            let mut statuses = Vec::new();
            for member in &self.endpoints {
                statuses.push(status(member).await);
            }
            if let Some(leader) = agreed_leader(&statuses) {
                return Ok(leader);
            }
            if Instant::now() > deadline {
                return Err(format!(
                    "the members did not agree on a leader within {} s; see their logs in {}",
                    HEALTH_TIMEOUT.as_secs(),
                    self.work_dir.display()
                ));
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Kills the members and deletes their data.
    pub(super) async fn shutdown(mut self) {
        for member in &mut self.members {
            member.signal(Signal::KILL);
            member.reap().await;
        }
        let _ = fs::remove_dir_all(&self.work_dir);
    }
}

async fn status(member: &Endpoint) -> Option<StatusResponse> {
    let timeout = Duration::from_millis(500);
    member.status(timeout).await.ok()
}

/// The leader's index, if all members agree on it and have caught up.
fn agreed_leader(statuses: &[Option<StatusResponse>]) -> Option<usize> {
    let statuses: Vec<&StatusResponse> = statuses.iter().map(Option::as_ref).collect::<Option<_>>()?;
    let first = statuses.first()?;
    let same = |status: &&StatusResponse| status.leader == first.leader && status.raft_applied_index >= first.raft_index;
    if first.leader == 0 || !statuses.iter().all(same) {
        return None;
    }
    statuses.iter().position(|status| status.header.as_ref().is_some_and(|header| header.member_id == first.leader))
}

/// The program to start, and the arguments that come before its flags.
#[derive(Clone, Debug)]
pub(super) struct EtcdServerProgram {
    path: PathBuf,
    subcommand: &'static [&'static str],
}

impl EtcdServerProgram {
    /// Uses `binary`, or the current executable by default.
    pub(super) fn quorate(binary: Option<&Path>) -> EtcdServerProgram {
        EtcdServerProgram { path: binary.map_or_else(current_executable, Path::to_owned), subcommand: &["etcd"] }
    }

    /// Uses `binary`, or the fetched Go etcd by default.
    pub(super) fn go(binary: Option<&Path>) -> Result<EtcdServerProgram, String> {
        let path = binary.map(Path::to_owned).or_else(|| peer(GO_ETCD).filter(|path| path.is_file()));
        let path = path.ok_or("Go etcd not found; fetch it with `cargo xtask peers`, or pass its path with --binary")?;
        Ok(EtcdServerProgram { path, subcommand: &[] })
    }
}
