//! Publishes the member's name and client URLs.

use super::restored;
use crate::config::Config;
use crate::peer::TransportState;
use crate::peer::version::{NEGOTIATION_TIMEOUT, member_versions};
use crate::shared::handle::{Operation, ReplicaHandle};
use etcd_storage::PendingRestore;
use etcd_wire::url::Url;
use etcd_wire::version::{MIN_CLUSTER, Version};
use futures_util::future::join_all;
use keyspace::{Command, Member};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use storage::Disk;
use tracing::{info, warn};

/// Delay between attempts to publish.
const RETRY_DELAY: Duration = Duration::from_millis(100);

/// Publishes this member's attributes, retrying indefinitely. On return, the cluster has a leader
/// and this member is replicating its log. Runs on every start, because the flags may have changed.
pub(crate) async fn publish(
    handle: ReplicaHandle,
    shared: Arc<TransportState>,
    config: Arc<Config>,
    root: Disk,
    restore: Option<PendingRestore>,
) {
    let client_urls: Vec<String> =
        config.advertise_client_urls.iter().map(Url::to_string).collect();
    let mut first_read_at = None;
    loop {
        // Wait for a linearizable read, because the local cluster version may be stale or missing.
        let Some(members) = handle.linearizable_members().await else {
            info!("waiting for a leader before serving clients");
            tokio::time::sleep(RETRY_DELAY).await;
            continue;
        };

        let since = *first_read_at.get_or_insert_with(Instant::now);
        if let Some(restore) = restore
            && !restored::skip_revisions(&handle, &shared, restore, &members.members, since).await
        {
            tokio::time::sleep(RETRY_DELAY).await;
            continue;
        }

        // Peers older than 3.5 need v2 requests. Query their versions only if the cluster version
        // does not rule them out.
        let cluster = handle.cluster_version().await.as_deref().and_then(Version::parse);
        let supports_v3_entries = cluster.is_some_and(Version::has_v3_cluster_entries);
        let peers = if supports_v3_entries {
            Vec::new()
        } else {
            peer_versions(&shared, &members.members).await
        };
        shared.has_legacy_peer.store(has_legacy_peer(cluster, &peers), Ordering::Relaxed);

        let id = shared.identity.me.0;
        let name = config.name.clone();
        match handle
            .request(Operation::Write(Command::MemberAttributes {
                id,
                name,
                client_urls: client_urls.clone(),
            }))
            .await
        {
            Ok(Ok(_)) => {
                info!(name = config.name, "published local member to cluster through raft");
                let _ = handle.outcome(Operation::Announced).await;

                // Earlier releases cannot replay the skip, so a rollback must find it in the data
                // file.
                if restore.is_none() || handle.outcome(Operation::Flush).await.is_ok() {
                    restored::allow_rollback(root).await;
                }
                return;
            }
            Ok(Err(error)) => warn!(%error, "failed to publish member attributes"),
            Err(reason) => warn!(?reason, "failed to publish member attributes; retrying"),
        }

        tokio::time::sleep(RETRY_DELAY).await;
    }
}

/// The version of each other member; `None` for one that does not respond.
async fn peer_versions(shared: &TransportState, members: &[Member]) -> Vec<Option<Version>> {
    let peers = members.iter().filter(|member| member.id != shared.identity.me.0);
    join_all(peers.map(|member| async {
        Version::parse(&member_versions(&shared.client, member, NEGOTIATION_TIMEOUT).await?.server)
    }))
    .await
}

/// Whether a peer needs v2 requests. One that does not respond may be as old as the cluster
/// version, unless that is the initial placeholder.
pub(super) fn has_legacy_peer(cluster: Option<Version>, peers: &[Option<Version>]) -> bool {
    let negotiated = if cluster == Version::parse(MIN_CLUSTER) { None } else { cluster };
    peers
        .iter()
        .filter_map(|peer| peer.or(negotiated))
        .any(|version| !version.has_v3_cluster_entries())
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
            assert_eq!(
                has_legacy_peer(Version::parse(cluster), &peers.map(Version::parse)),
                expected,
                "{cluster} {peers:?}"
            );
        }
    }
}
