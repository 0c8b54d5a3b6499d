//! The transport's peer table. It changes at run time in two ways:
//!
//! - A log entry adds, updates or removes a member ([`Transport::set_membership`]).
//! - A lagging member is contacted by peers that it does not know yet, or knows at outdated URLs.
//!   Each request carries the sender's URLs (`X-PeerURLs`, as in etcd) and the log index as of
//!   which they are valid ([`Transport::resolve_peer`]).
//!
//! The URLs with the higher index take precedence, so those from an old copy of a data directory
//! are ignored.

use super::identity::{PeerUrlsAtIndex, advertised_urls};
use super::member_list::StoredMemberList;
use super::{Peer, Transport, start_peer};
use consensus::{NodeId, SmallMap, SmallSet};
use etcd_wire::url::Url;
use hyper::header::HeaderMap;
use runtime::task::spawn;
use std::sync::atomic::Ordering;
use std::sync::{Arc, RwLockReadGuard, RwLockWriteGuard};
use std::time::Duration;
use tokio::time::sleep;
use tracing::info;

/// Maximum number of peers that are not in the known membership.
const UNLISTED_MAX: usize = 32;

/// The current peers, and the ids of removed members.
#[derive(Debug, Default)]
pub(super) struct PeerTable {
    peers: SmallMap<NodeId, Arc<Peer>>,
    removed: SmallSet<NodeId>,
}

impl PeerTable {
    pub(super) fn new(peers: SmallMap<NodeId, Arc<Peer>>) -> PeerTable {
        PeerTable { peers, removed: SmallSet::new() }
    }
}

impl Transport {
    pub(crate) fn peer(&self, id: NodeId) -> Option<Arc<Peer>> {
        self.table().peers.get(&id).cloned()
    }

    pub(crate) fn peers(&self) -> Vec<Arc<Peer>> {
        self.table().peers.values().cloned().collect()
    }

    /// Returns the link uptime of each connected peer.
    pub(crate) fn connected(&self) -> SmallMap<NodeId, Duration> {
        self.table()
            .peers
            .iter()
            .filter_map(|(&id, peer)| Some((id, peer.link.uptime()?)))
            .collect()
    }

    /// Applies the membership as of log index `as_of`.
    pub(crate) fn set_membership(
        &self,
        cluster: &StoredMemberList,
        removed: impl IntoIterator<Item = NodeId>,
        as_of: u64,
    ) {
        let me = self.shared.identity.me;
        self.shared.known_members.set_names(cluster.names());
        self.shared.identity.set_peer_urls(&cluster.urls_of(me), as_of);
        let mut table = self.table_mut();
        table.removed.extend(removed);
        let PeerTable { peers, removed } = &mut *table;
        let departed: Vec<Arc<Peer>> = removed.iter().filter_map(|id| peers.remove(id)).collect();
        for departed in departed {
            info!(removed_remote_peer_id = %departed.id, "removed remote peer");
            departed.is_removed.store(true, Ordering::Relaxed);
            let grace_period = self.shared.removal_grace_period();
            spawn(async move {
                sleep(grace_period).await;
                departed.stop();
            });
        }
        for (id, urls) in cluster.others(me).filter(|(id, _)| !removed.contains(id)) {
            self.upsert(peers, id, PeerUrlsAtIndex { urls, as_of });
        }
    }

    /// Returns the peer that sent a request, first adding it or updating its URLs if its headers
    /// are newer than the local membership.
    pub(super) fn resolve_peer(&self, id: NodeId, headers: &HeaderMap) -> Option<Arc<Peer>> {
        let peer = self.peer(id);
        if id == self.shared.identity.me {
            return peer;
        }
        let Some(advertised) = advertised_urls(headers) else { return peer };
        let newer = match &peer {
            Some(peer) => {
                advertised.urls != peer.urls.all()
                    && advertised.as_of > self.shared.identity.urls_as_of().max(peer.urls.as_of())
            }
            None => true,
        };
        if !newer {
            return peer;
        }
        let mut table = self.table_mut();
        let PeerTable { peers, removed } = &mut *table;
        if removed.contains(&id)
            || (peer.is_none()
                && peers.len() >= self.shared.known_members.member_count() + UNLISTED_MAX)
        {
            return None;
        }
        let urls = advertised.urls.iter().map(Url::as_str).collect::<Vec<_>>().join(",");
        info!(peer = %id, urls, "using the URLs advertised by peer");
        self.upsert(peers, id, advertised);
        peers.get(&id).cloned()
    }

    pub(crate) fn is_removed(&self, id: NodeId) -> bool {
        self.table().removed.contains(&id)
    }

    fn upsert(&self, peers: &mut SmallMap<NodeId, Arc<Peer>>, id: NodeId, urls: PeerUrlsAtIndex) {
        match peers.get(&id) {
            // Keep existing connections: the process stays at its old URLs until it is restarted.
            Some(peer) => peer.urls.update(urls),
            None => drop(peers.insert(id, start_peer(&self.shared, id, urls, &self.events))),
        }
    }

    fn table(&self) -> RwLockReadGuard<'_, PeerTable> {
        self.peer_table.read().expect("lock poisoned")
    }

    fn table_mut(&self) -> RwLockWriteGuard<'_, PeerTable> {
        self.peer_table.write().expect("lock poisoned")
    }
}
