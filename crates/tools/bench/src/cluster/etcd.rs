//! The flags and the health check of a local etcd cluster.

use super::{Endpoints, Member};
use crate::layout::{ClusterLayout, MemberLayout};
use anyhow::{Result, bail};
use dev::certificates::CertificateDir;
use etcd_client::{Endpoint, TlsArgs};
use etcd_wire::pb::etcdserverpb::StatusResponse;
use launcher::etcd::{Addresses, bootstrap_flags};
use std::path::Path;
use std::time::{Duration, Instant};

/// Timeout for the cluster to agree on a leader.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) fn configure(
    layout: &ClusterLayout,
    extra_flags: &[String],
) -> Result<(Vec<Member>, Endpoints)> {
    let &ClusterLayout { ref dir, client_tls, peer_tls, .. } = layout;
    let certificates = CertificateDir::of(dir);
    let mut tls_flags = certificates.member_flags();
    tls_flags.retain(|flag| if flag.starts_with("--peer-") { peer_tls } else { client_tls });

    let url = |tls: bool, host: &str, port: u16| {
        format!("{}://{host}:{port}", if tls { "https" } else { "http" })
    };
    let addresses = |member: &MemberLayout| {
        let client = url(client_tls, &member.client_ip.to_string(), member.client_port);
        let listen_host = if member.namespace.is_some() { "0.0.0.0" } else { &member.peer_host };
        Addresses {
            listen_peer: url(peer_tls, listen_host, member.peer_listen_port),
            ..Addresses::plain(client, url(peer_tls, &member.peer_host, member.peer_port))
        }
    };
    let addresses: Vec<Addresses> = layout.members.iter().map(addresses).collect();
    let urls: Vec<String> = addresses.iter().map(|member| member.client.clone()).collect();

    let members = urls.iter().enumerate().map(|(index, url)| {
        let mut flags = bootstrap_flags(dir, &addresses, index);
        flags.push(format!("--initial-cluster-token={}", dir.display()));
        flags.extend(tls_flags.iter().chain(extra_flags).cloned());
        Member::new(dir, &format!("m{}", index + 1), url.clone(), flags)
    });
    let tls_args = if client_tls { certificates.files().into() } else { TlsArgs::default() };
    Ok((members.collect(), Endpoints::Etcd(Endpoint::parse_all(&urls, &tls_args)?)))
}

/// Waits until all members report the same leader and have caught up. Returns the leader's
/// index.
pub(super) async fn wait_healthy(endpoints: &[Endpoint], dir: &Path) -> Result<usize> {
    let deadline = Instant::now() + HEALTH_TIMEOUT;
    // Under load the commit index keeps advancing, so the first one observed is the target.
    let mut committed = None;
    loop {
        let statuses = futures_util::future::join_all(endpoints.iter().map(status)).await;
        committed = committed.or(statuses.iter().flatten().map(|status| status.raft_index).max());
        if let Some(leader) = committed.and_then(|committed| agreed_leader(&statuses, committed)) {
            return Ok(leader);
        }
        if Instant::now() > deadline {
            bail!(
                "the members did not agree on a leader within {} s; see their logs in {}",
                HEALTH_TIMEOUT.as_secs(),
                dir.display()
            );
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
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
