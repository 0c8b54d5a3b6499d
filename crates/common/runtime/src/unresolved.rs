//! Finds the peers whose names do not resolve, for the verdict.

use consensus::NodeId;
use futures_util::future::join_all;
use health::UnresolvedPeer;
use resolver::Resolver;

/// Takes the host of each peer address, and returns those whose lookups fail or hang. `id` formats
/// a peer's id.
pub async fn unresolved_peers(
    hosts: Vec<(NodeId, String)>,
    id: fn(NodeId) -> String,
) -> Vec<UnresolvedPeer> {
    let checks = hosts.into_iter().map(|(peer, host)| async move {
        Resolver::system().is_failing(&host).await.then(|| UnresolvedPeer { peer: id(peer), host })
    });
    join_all(checks).await.into_iter().flatten().collect()
}
