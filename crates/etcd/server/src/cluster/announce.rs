//! Background tasks of a running member: it announces its name and client URLs, and the leader maintains the cluster version.

use crate::config::Config;
use crate::peer::TransportState;
use crate::peer::version::server_version;
use crate::shared::handle::{Operation, ReplicaHandle};
use crate::shared::status::StatusBoard;
use consensus::Role;
use etcd_wire::url::Url;
use etcd_wire::version::{MIN_CLUSTER, SERVER, Version};
use futures_util::future::join_all;
use keyspace::{Command, Member};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;
use tracing::{info, warn};

/// How often the leader looks at the members' versions, as in etcd.
const VERSION_INTERVAL: Duration = Duration::from_secs(4);
/// A refused announcement is made again after this.
const AGAIN: Duration = Duration::from_millis(100);

/// Announces this member to the cluster, however long that takes; when it returns, the cluster has a leader and this member follows
/// its log. Each start announces anew: the flags may have changed.
pub(crate) async fn publish(handle: ReplicaHandle, shared: Arc<TransportState>, config: Arc<Config>) {
    let client_urls: Vec<String> = config.advertise_client_urls.iter().map(Url::to_string).collect();
    loop {
        // The cluster version that is stored here may be outdated, or missing.
        let Some(members) = handle.agreed_members().await else {
            info!("waiting for a leader before serving clients");
            tokio::time::sleep(AGAIN).await;
            continue;
        };
        let cluster = handle.cluster_version().await.as_deref().and_then(Version::parse);
        let is_known = cluster.is_some_and(Version::has_v3_cluster_entries);
        let peers = if is_known { Vec::new() } else { peer_versions(&shared, &members.members).await };
        shared.has_legacy_peer.store(has_legacy_peer(cluster, &peers), Ordering::Relaxed);
        let (id, name) = (shared.identity.me.0, config.name.clone());
        match handle.ask(Operation::Write(Command::MemberAttributes { id, name, client_urls: client_urls.clone() })).await {
            Ok(Ok(_)) => {
                info!(name = config.name, "published local member to cluster through raft");
                let _ = handle.outcome(Operation::Announced).await;
                return;
            }
            Ok(Err(error)) => warn!(%error, "could not announce this member"),
            Err(why) => warn!(?why, "could not announce this member yet"),
        }
        tokio::time::sleep(AGAIN).await;
    }
}

/// While this member leads: agrees with the others on the version of the cluster, which is the lowest of theirs.
pub(crate) async fn keep_cluster_version(handle: ReplicaHandle, board: StatusBoard, shared: Arc<TransportState>) {
    let mut leadership: watch::Receiver<_> = board.leadership();
    loop {
        tokio::select! {
            changed = leadership.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(VERSION_INTERVAL) => {}
        }
        if board.status().role == Role::Leader {
            agree(&handle, &shared).await;
        }
    }
}

async fn agree(handle: &ReplicaHandle, shared: &TransportState) {
    let (Some(members), Some(status)) = (handle.members().await, handle.machine_status().await) else { return };
    let peers = peer_versions(shared, &members.members).await;
    // `None`, for a peer that does not respond, is the minimum.
    let lowest = peers.iter().copied().fold(Version::parse(SERVER), Option::min);
    let now = status.cluster_version.as_deref().and_then(Version::parse);
    let wanted = match (now, lowest) {
        // Nobody has decided yet: the lowest if all said theirs, else what every version can work in.
        (None, Some(lowest)) => lowest.cluster(),
        (None, None) => Version::parse(MIN_CLUSTER).expect("our own constant"),
        // Later only upwards, and within one major version (etcd: IsValidVersionChange).
        (Some(now), Some(lowest)) if lowest.major == now.major && lowest.minor > now.minor => lowest.cluster(),
        _ => return,
    };
    shared.has_legacy_peer.store(has_legacy_peer(now, &peers), Ordering::Relaxed);
    info!(version = %wanted, "setting the cluster's version");
    if let Err(why) = handle.ask(Operation::Write(Command::ClusterVersion(wanted.to_string()))).await {
        warn!(?why, "could not set the cluster's version");
    }
}

/// The version of each other member; `None` for one that does not respond.
async fn peer_versions(shared: &TransportState, members: &[Member]) -> Vec<Option<Version>> {
    let peers = members.iter().filter(|member| member.id != shared.identity.me.0);
    join_all(peers.map(|member| server_version(&shared.client, member))).await
}

/// Whether a peer needs v2 requests. One that does not respond may be as old as the cluster version, unless that is the initial placeholder.
fn has_legacy_peer(cluster: Option<Version>, peers: &[Option<Version>]) -> bool {
    let negotiated = cluster.filter(|_| cluster != Version::parse(MIN_CLUSTER));
    peers.iter().filter_map(|peer| peer.or(negotiated)).any(|version| !version.has_v3_cluster_entries())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn v2_requests_are_written_only_if_a_peer_may_run_etcd_3_4() {
        for (cluster, peers, expected) in [
            ("", ["3.5.16", ""], false),
            ("3.0.0", ["3.7.1", ""], false),
            ("3.6.0", ["", ""], false),
            ("3.4.0", ["3.5.16", "3.5.16"], false),
            ("3.4.0", ["3.5.16", ""], true),
            ("", ["3.5.16", "3.4.23"], true),
        ] {
            assert_eq!(has_legacy_peer(Version::parse(cluster), &peers.map(Version::parse)), expected, "{cluster} {peers:?}");
        }
    }
}
