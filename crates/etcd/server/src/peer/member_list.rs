//! The member list, from which the transport learns its peers.

use consensus::{Configuration, NodeId, SmallMap};
use etcd_wire::url::Url;
use keyspace::Member;

/// The cluster's members as stored on disk.
#[derive(Clone)]
pub(crate) struct StoredMemberList {
    members: SmallMap<u64, Member>,
}

impl StoredMemberList {
    pub(crate) fn of(members: impl IntoIterator<Item = Member>) -> StoredMemberList {
        StoredMemberList {
            members: members.into_iter().map(|member| (member.id, member)).collect(),
        }
    }

    pub(crate) fn members(&self) -> Vec<Member> {
        self.members.values().cloned().collect()
    }

    /// Returns the peer URLs of all members except `me`. Invalid URLs are skipped, so such a member
    /// appears to be down.
    pub(crate) fn others(&self, me: NodeId) -> impl Iterator<Item = (NodeId, Vec<Url>)> + '_ {
        self.members.values().filter(move |member| member.id != me.0).map(|member| {
            let urls = member.peer_urls.iter().filter_map(|url| Url::parse(url).ok());
            (NodeId(member.id), urls.collect())
        })
    }

    /// Returns the peer URLs that the cluster has registered for `me`.
    pub(crate) fn urls_of(&self, me: NodeId) -> Vec<Url> {
        let urls =
            self.members.get(&me.0).map(|member| member.peer_urls.as_slice()).unwrap_or_default();
        urls.iter().filter_map(|url| Url::parse(url).ok()).collect()
    }

    /// Returns each member's display name.
    pub(crate) fn names(&self) -> SmallMap<NodeId, String> {
        let name = |member: &Member| {
            let id = NodeId(member.id);
            let urls = member.peer_urls.join(",");
            if member.name.is_empty() {
                format!("member {id} at {urls}")
            } else {
                format!("{} ({id} at {urls})", member.name)
            }
        };
        self.members.values().map(|member| (NodeId(member.id), name(member))).collect()
    }

    pub(crate) fn configuration(&self) -> Configuration {
        let ids = |learners: bool| {
            self.members
                .values()
                .filter(move |member| member.is_learner == learners)
                .map(|member| NodeId(member.id))
                .collect()
        };
        Configuration { voters: ids(false), learners: ids(true), hierarchy: None }
    }
}
