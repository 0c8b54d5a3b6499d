//! The members that are measured: started for it, or running already.

use crate::args::etcd::{EtcdServerKind, ServerArgs as Options};
use crate::cluster::{EtcdServerProgram, LocalEtcdCluster};
use crate::load::etcd::Connection;
use crate::usage::processes;
use etcd_client::Endpoint;

/// The members under test.
pub(super) struct Servers {
    /// Where clients reach them.
    pub(super) members: Vec<Endpoint>,
    /// The processes of those that run on this machine.
    pub(super) processes: Vec<(String, u32)>,
    /// Those that were started here.
    pub(super) cluster: Option<LocalEtcdCluster>,
}

impl Servers {
    /// Those that the options name; else `count` are started with these flags, if the options do not say how many.
    pub(super) async fn find(options: &Options, count: u16, flags: &[&str]) -> Result<Servers, String> {
        let (members, cluster): (Vec<Endpoint>, _) = if options.endpoints.is_empty() {
            let program = match options.peer {
                EtcdServerKind::Quorate => EtcdServerProgram::quorate(options.binary.as_deref()),
                EtcdServerKind::Go => EtcdServerProgram::go(options.binary.as_deref())?,
            };
            let flags: Vec<String> = flags.iter().map(|flag| (*flag).to_owned()).collect();
            let count = options.members.unwrap_or(count);
            let cluster = LocalEtcdCluster::start(program, count, options.dir.as_deref(), options.tls, &flags).await?;
            (cluster.reached(), Some(cluster))
        } else {
            let url = |endpoint: &String| format!("http://{}", endpoint.trim_start_matches("http://").trim_end_matches('/'));
            (options.endpoints.iter().map(|endpoint| Endpoint::plain(&url(endpoint))).collect(), None)
        };
        let urls: Vec<String> = members.iter().map(|member| member.url.clone()).collect();
        Ok(Servers { processes: processes(&urls), members, cluster })
    }

    /// Ends those that were started here.
    pub(super) async fn end(self) {
        if let Some(cluster) = self.cluster {
            cluster.end().await;
        }
    }
}

/// Whose they are, for people and programs.
pub(super) fn whose(options: &Options) -> &'static str {
    match options.peer {
        _ if !options.endpoints.is_empty() => "unknown",
        EtcdServerKind::Quorate => "quorate",
        EtcdServerKind::Go => "go",
    }
}

/// So many connections, spread over the members.
pub(super) async fn connect_all(members: &[Endpoint], count: usize) -> Result<Vec<Connection>, String> {
    let mut connections = Vec::new();
    for member in members.iter().cycle().take(count) {
        connections.push(Connection::open(&member.url, member.tls.as_ref()).await?);
    }
    Ok(connections)
}
