//! A local etcd cluster with a temporary directory. Its processes exit with this one.

use super::member::{Member, peer};
use crate::delay::DelayProxies;
use crate::layout::{ClusterLayout, MemberLayout};
use anyhow::{Context, Result, bail};
use cli::processes::{current_executable, etcd_flags};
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
    _proxies: DelayProxies,
}

impl LocalEtcdCluster {
    /// Starts the members with `extra_flags` and waits until they agree on a leader.
    pub(super) async fn start(
        program: EtcdServerProgram,
        layout: ClusterLayout,
        extra_flags: &[String],
    ) -> Result<LocalEtcdCluster> {
        let ClusterLayout { dir: work_dir, members, client_tls, peer_tls, proxies, cloud_disk } =
            layout;
        let certificates = CertificateDir::of(&work_dir);
        let mut tls_flags = certificates.member_flags();
        tls_flags.retain(|flag| if flag.starts_with("--peer-") { peer_tls } else { client_tls });
        let url = |tls: bool, host: &str, port: u16| {
            format!("{}://{host}:{port}", if tls { "https" } else { "http" })
        };
        let peer_url = |member: &MemberLayout| url(peer_tls, &member.peer_host, member.peer_port);
        let initial: Vec<String> = members
            .iter()
            .zip(1..)
            .map(|(member, number)| format!("m{number}={}", peer_url(member)))
            .collect();
        let members = members.iter().zip(1..).map(|(member, number)| {
            let name = format!("m{number}");
            let peer = peer_url(member);
            let client = url(client_tls, &member.client_ip.to_string(), member.client_port);
            let listen_host =
                if member.namespace.is_some() { "0.0.0.0" } else { &member.peer_host };
            let listen = url(peer_tls, listen_host, member.peer_listen_port);
            let mut flags = etcd_flags(&work_dir, &name, [&client, &client], [&listen, &peer]);
            flags.push(format!("--initial-cluster={}", initial.join(",")));
            flags.push(format!("--initial-cluster-token={}", work_dir.display()));
            let subcommand = program.subcommand.iter().map(|arg| (*arg).to_owned());
            let arguments = subcommand
                .chain(flags)
                .chain(tls_flags.iter().cloned())
                .chain(extra_flags.iter().cloned())
                .collect();
            Member::new(name, client, program.path.clone(), arguments, &work_dir)
                .in_namespace(member.namespace.as_deref())
                .on_cloud_disk(cloud_disk.then_some(&work_dir))
        });
        let members: Vec<Member> = members.collect();
        let urls: Vec<String> = members.iter().map(|member| member.client.clone()).collect();
        let tls_args = if client_tls { certificates.files().into() } else { TlsArgs::default() };
        let endpoints = Endpoint::parse_all(&urls, &tls_args)?;
        let mut cluster =
            LocalEtcdCluster { members, endpoints, work_dir: work_dir.clone(), _proxies: proxies };
        for index in 0..urls.len() {
            cluster.spawn(index)?;
        }
        cluster.wait_healthy().await?;
        Ok(cluster)
    }

    /// The members' client endpoints.
    pub(super) fn endpoints(&self) -> Vec<Endpoint> {
        self.endpoints.clone()
    }

    pub(super) fn data_dir(&self, index: usize) -> PathBuf {
        self.work_dir.join(&self.members[index].name)
    }

    /// Starts a member's process.
    pub(super) fn spawn(&mut self, index: usize) -> Result<()> {
        self.members[index].spawn()
    }

    /// Deletes the data of a member that has exited, so that its next start joins the cluster as a
    /// new member.
    pub(super) fn prepare_to_join(&mut self, index: usize) -> Result<()> {
        self.members[index].add_argument("--initial-cluster-state=existing");
        let dir = self.data_dir(index);
        fs::remove_dir_all(&dir).with_context(|| format!("cannot delete {}", dir.display()))
    }

    /// Sends a signal to a member's process.
    pub(super) fn signal(&self, index: usize, signal: Signal) {
        self.members[index].signal(signal);
    }

    /// Waits for a killed member to exit.
    pub(super) async fn reap(&mut self, index: usize) {
        self.members[index].reap().await;
    }

    pub(super) fn client_urls(&self) -> Vec<String> {
        self.members.iter().map(|member| member.client.clone()).collect()
    }

    /// Waits until all members report the same leader and have caught up. Returns the leader's
    /// index.
    pub(super) async fn wait_healthy(&self) -> Result<usize> {
        let deadline = Instant::now() + HEALTH_TIMEOUT;
        // Under load the commit index keeps advancing, so the first one observed is the target.
        let mut committed = None;
        loop {
            let statuses = futures_util::future::join_all(self.endpoints.iter().map(status)).await;
            committed =
                committed.or(statuses.iter().flatten().map(|status| status.raft_index).max());
            if let Some(leader) =
                committed.and_then(|committed| agreed_leader(&statuses, committed))
            {
                return Ok(leader);
            }
            if Instant::now() > deadline {
                bail!(
                    "the members did not agree on a leader within {} s; see their logs in {}",
                    HEALTH_TIMEOUT.as_secs(),
                    self.work_dir.display()
                );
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

/// The leader's index, if all members agree on it and have applied index `committed`.
fn agreed_leader(statuses: &[Option<StatusResponse>], committed: u64) -> Option<usize> {
    let statuses: Vec<&StatusResponse> =
        statuses.iter().map(Option::as_ref).collect::<Option<_>>()?;
    let first = statuses.first()?;
    let same = |status: &&StatusResponse| {
        status.leader == first.leader && status.raft_applied_index >= committed
    };
    if first.leader == 0 || !statuses.iter().all(same) {
        return None;
    }
    statuses.iter().position(|status| {
        status.header.as_ref().is_some_and(|header| header.member_id == first.leader)
    })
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
        EtcdServerProgram {
            path: binary.map_or_else(current_executable, Path::to_owned),
            subcommand: &["etcd"],
        }
    }

    /// Uses `binary`, or the fetched Go etcd by default.
    pub(super) fn go(binary: Option<&Path>) -> Result<EtcdServerProgram> {
        let path =
            binary.map(Path::to_owned).or_else(|| peer(GO_ETCD).filter(|path| path.is_file()));
        let path = path.context(
            "Go etcd not found; fetch it with `cargo xtask peers`, or pass its path with --binary",
        )?;
        Ok(EtcdServerProgram { path, subcommand: &[] })
    }
}
