//! The cluster under test, either started locally or already running.

use crate::args::etcd::{EtcdServerKind, ServerArgs as Options};
use crate::args::{
    FailoverServerKind, THREADS_NEED_QUORATE, TLS_NEEDS_ENDPOINTS, USER_NEEDS_ENDPOINTS,
};
use crate::cluster::{LocalCluster, ServerProgram};
use crate::layout::ClusterLayout;
use crate::load::etcd::{Connection, Target};
use crate::usage::processes;
use anyhow::{Result, bail};
use etcd_client::Endpoint;

/// The members under test.
pub(super) struct Servers {
    /// The client endpoints. In a cluster that the benchmark started, the leader is first.
    pub(super) members: Vec<Target>,
    /// The names and pids of the members that run on this machine.
    pub(super) processes: Vec<(String, u32)>,
    /// Set if the benchmark started the cluster.
    pub(super) cluster: Option<LocalCluster>,
}

impl Servers {
    /// Uses `--endpoints` if given. Otherwise starts a local cluster with `flags` and, by default,
    /// `count` members.
    ///
    /// `ETCDCTL_ENDPOINTS` is not read, so that a forgotten variable cannot put a production
    /// cluster under load.
    pub(super) async fn attach_or_start(
        options: &Options,
        count: u16,
        flags: &[&str],
    ) -> Result<Servers> {
        let (members, cluster): (Vec<Target>, _) = if options.endpoints.is_empty() {
            if options.client_tls.differs_from_environment() {
                bail!(TLS_NEEDS_ENDPOINTS);
            }
            if options.user.is_given() {
                bail!(USER_NEEDS_ENDPOINTS);
            }
            let kind = match options.peer {
                EtcdServerKind::Quorate => FailoverServerKind::Quorate,
                EtcdServerKind::Go if options.threads.is_some() => bail!(THREADS_NEED_QUORATE),
                EtcdServerKind::Go => FailoverServerKind::Etcd,
            };
            let mut program = ServerProgram::find(kind, options.binary.as_deref())?;
            let threads = options.threads.map(|threads| format!("--threads={threads}"));
            program.settings.extend(flags.iter().map(|flag| (*flag).to_owned()).chain(threads));
            let count = options.members.unwrap_or(count);
            let layout = ClusterLayout::delayed(
                count,
                options.dir.as_deref(),
                options.tls,
                options.round_trip,
            )
            .await?;
            let layout = ClusterLayout { cloud_disk: options.cloud_disk, ..layout };
            let cluster = LocalCluster::start(program, layout).await?;
            // The results of a single client must not depend on which member won the election.
            let mut endpoints = cluster.etcd_endpoints();
            endpoints.rotate_left(cluster.wait_healthy().await?);
            (endpoints.iter().map(Target::anonymous).collect(), Some(cluster))
        } else {
            let endpoints = Endpoint::parse_all(&options.endpoints, &options.client_tls)?;
            let token = options.user.etcd_token(&options.endpoints, &options.client_tls).await?;
            (
                endpoints
                    .into_iter()
                    .map(|endpoint| Target { endpoint, token: token.clone() })
                    .collect(),
                None,
            )
        };
        let urls: Vec<String> = members.iter().map(|member| member.endpoint.url.clone()).collect();
        Ok(Servers { processes: processes(&urls), members, cluster })
    }

    /// Stops the cluster if the benchmark started it.
    pub(super) async fn shutdown(self) {
        if let Some(cluster) = self.cluster {
            cluster.shutdown().await;
        }
    }
}

/// The name of the server implementation, for reports.
pub(super) fn implementation_name(options: &Options) -> &'static str {
    match options.peer {
        _ if !options.endpoints.is_empty() => "unknown",
        EtcdServerKind::Quorate => "quorate",
        EtcdServerKind::Go => "go",
    }
}

/// Opens `count` connections, spread across the members.
pub(super) async fn connect_all(members: &[Target], count: usize) -> Result<Vec<Connection>> {
    let mut connections = Vec::new();
    for member in members.iter().cycle().take(count) {
        connections.push(Connection::open(member).await?);
    }
    Ok(connections)
}
