//! Quorums during a membership change by rolling restart.
//!
//! While operators roll out new `server.N` lines, some servers use the old server list and some the
//! new one. Their quorums need not intersect, so Java can establish two leaders at once (the
//! motivation for dynamic reconfiguration, ZOOKEEPER-107). This module ensures intersection by
//! applying joint consensus (Raft §6) to all lists that a server knows:
//!
//! ```text
//!   current list     the list that this server was started with
//!   previous lists   persisted while data committed under them may exist nowhere else;
//!                    a server without history adopts the lists of its peers
//!   peer lists       each peer's current and previous lists, from its notifications
//!   pinned lists     reported by a connected follower, and fixed until it disconnects
//!
//!   to elect, lead or commit:  a quorum of every list that any member of the quorum uses
//!   to join a leader:          a quorum of any one of these lists already follows it
//! ```
//!
//! A voter in a previous list still votes and may lead, even if the current list makes it an
//! observer, because it may have data that the new voters lack. A Java leader uses only its own
//! list.
//!
//! No command starts or ends the change. A previous list is dropped once a quorum of the new list
//! has everything that was committed under it. Lists are pinned because a process on a copied data
//! directory may send others under the follower's id. `split` covers lists that keep no quorum of
//! the previous voters.

mod split;

pub use split::KeptVoters;

use alloc::vec::Vec;
use consensus::{Configuration, NodeId, Position, SmallMap, SmallSet};
use split::SplitEvidence;

/// The server lists that determine this server's quorums.
#[derive(Clone, Debug)]
pub(crate) struct ServerLists {
    me: NodeId,
    current: Configuration,
    previous: Vec<Configuration>,
    /// The lists that each peer uses, starting with its current list.
    peers: SmallMap<NodeId, Vec<Configuration>>,
    /// Each peer's latest report. Unlike `peers`, it keeps the lists that only this server knows to
    /// be obsolete.
    reports: SmallMap<NodeId, Vec<Configuration>>,
    /// Followers whose lists are pinned, each with the latest deferred report received under its
    /// id.
    pinned: SmallMap<NodeId, Vec<Configuration>>,
    /// Whether all known lists are equivalent to the current list.
    is_uniform: bool,
    evidence: SplitEvidence,
    /// The peers whose latest notification came from another ensemble.
    pub(crate) ignored: SmallSet<NodeId>,
}

fn same_quorums(first: &Configuration, second: &Configuration) -> bool {
    let group = |list: &Configuration, id: &NodeId| {
        list.hierarchy.as_ref().map(|hierarchy| hierarchy.groups.get(id).copied())
    };
    let same_group_and_weight = |id: &NodeId| {
        group(first, id) == group(second, id) && first.weight(*id) == second.weight(*id)
    };
    first.voters == second.voters && first.voters.iter().all(same_group_and_weight)
}

impl ServerLists {
    pub(crate) fn new(
        me: NodeId,
        current: Configuration,
        previous: Vec<Configuration>,
    ) -> ServerLists {
        let applies = |list: &Configuration| {
            !same_quorums(list, &current) && KeptVoters::of(list, &current) != KeptVoters::None
        };
        let previous = previous.into_iter().filter(applies).collect();
        let peers = SmallMap::new();
        let reports = SmallMap::new();
        let pinned = SmallMap::new();
        let evidence = SplitEvidence::default();
        let ignored = SmallSet::new();
        let mut lists = ServerLists {
            me,
            current,
            previous,
            peers,
            reports,
            pinned,
            is_uniform: false,
            evidence,
            ignored,
        };
        lists.update_uniform();
        lists
    }

    /// Replaces the local lists with those from dynamic reconfiguration.
    pub(crate) fn replace(&mut self, current: Configuration, pending: Vec<Configuration>) {
        self.previous =
            pending.into_iter().filter(|pending| !same_quorums(pending, &current)).collect();
        self.current = current;
        self.update_uniform();
    }

    /// Previous lists that still apply.
    pub(crate) fn previous(&self) -> &[Configuration] {
        &self.previous
    }

    /// Records the lists that a peer uses. A server without history (`is_fresh`) also adopts them.
    pub(crate) fn record(&mut self, server: NodeId, lists: &[Configuration], is_fresh: bool) {
        let lists: Vec<Configuration> =
            lists.iter().filter(|list| !list.voters.is_empty()).cloned().collect();
        if lists.is_empty() {
            return;
        }

        if let Some(deferred) = self.pinned.get_mut(&server) {
            *deferred = lists;
            return;
        }
        self.reports.insert(server, lists.clone());
        if self.peers.get(&server) == Some(&lists) {
            return;
        }

        self.evidence.apart.remove(&server);
        if is_fresh {
            self.adopt(server);
        } else {
            self.adopt_missed_minority(server);
        }

        self.peers.insert(server, lists);
        self.prune_dropped_by_peers();
        self.update_uniform();
    }

    /// Makes this server a voter again if `voter` still needs its vote under a previous list.
    /// Returns whether it did.
    ///
    /// Servers drop a list at different times. If the leader fails in between, those that kept it
    /// can elect nobody without the voters that have dropped it and become observers. One more
    /// local list is safe, because it only restricts the quorums.
    pub(crate) fn resume_voting_for(&mut self, voter: NodeId) -> bool {
        let Some([current, previous @ ..]) = self.reports.get(&voter).map(Vec::as_slice) else {
            return false;
        };
        if self.is_voter(self.me)
            || !self.current.voters.contains(&voter)
            || !same_quorums(current, &self.current)
        {
            return false;
        }
        let Some(needed) = previous.iter().find(|list| list.voters.contains(&self.me)) else {
            return false;
        };

        self.previous.push(needed.clone());
        self.peers = self.reports.clone();
        self.update_uniform();
        true
    }

    /// Pins the lists that a connected follower has just reported. A server reads its list only at
    /// startup, so they are valid for the whole connection. A conflicting report is delayed, comes
    /// from a clone, or comes from a restarted process whose old connection is about to close.
    pub(crate) fn pin(&mut self, follower: NodeId, is_fresh: bool) {
        self.unpin(follower, is_fresh);
        self.pinned.insert(follower, Vec::new());
    }

    /// Applies the deferred reports of disconnected followers, which may have restarted with a
    /// different list.
    pub(crate) fn unpin_disconnected(
        &mut self,
        is_connected: impl Fn(NodeId) -> bool,
        is_fresh: bool,
    ) {
        let disconnected: Vec<NodeId> =
            self.pinned.keys().copied().filter(|&id| !is_connected(id)).collect();
        for disconnected in disconnected {
            self.unpin(disconnected, is_fresh);
        }
    }

    fn unpin(&mut self, follower: NodeId, is_fresh: bool) {
        if let Some(reported) = self.pinned.remove(&follower) {
            self.record(follower, &reported, is_fresh);
        }
    }

    /// Drops a previous list if a quorum of its voters has already found it safe to drop. Also
    /// adopts the lists of that quorum, because data committed under the dropped list may exist
    /// only on a quorum of an intermediate list.
    fn prune_dropped_by_peers(&mut self) {
        for index in (0..self.previous.len()).rev() {
            let list = &self.previous[index];
            let dropped_by = |id: &NodeId| {
                self.uses_current(*id)
                    && !self.peers.get(id).is_none_or(|lists| {
                        lists.iter().any(|reported| same_quorums(reported, list))
                    })
            };
            let dropped_by: Vec<NodeId> = list.voters.iter().copied().filter(dropped_by).collect();

            if list.is_quorum(|id| dropped_by.contains(&id)) {
                self.previous.remove(index);
                let peer_lists: Vec<Configuration> =
                    dropped_by.iter().flat_map(|id| self.foreign(*id)).cloned().collect();
                for list in peer_lists {
                    if !self.local().any(|local| same_quorums(local, &list)) {
                        self.previous.push(list);
                    }
                }
            }
        }
    }

    /// Drops obsolete lists while serving under `leader`.
    ///
    /// If the leader uses the current list, all data committed under previous lists is on a quorum
    /// of the current one. If a quorum of a previous list also uses the current list, each of its
    /// quorums contains a server that requires a current quorum for further commits. That previous
    /// list is then obsolete for all servers.
    pub(crate) fn prune(&mut self, leader: NodeId) {
        if self.is_uniform || !self.uses_current(leader) {
            return;
        }

        let updated: Vec<NodeId> = self
            .peers
            .keys()
            .copied()
            .chain([self.me])
            .filter(|&id| self.uses_current(id))
            .collect();
        let still_applies = |list: &Configuration| !list.is_quorum(|id| updated.contains(&id));
        self.previous.retain(still_applies);
        for (_, lists) in self.peers.iter_mut().filter(|(id, _)| updated.contains(id)) {
            // The first list is the peer's current one, and must stay.
            let current = lists.remove(0);
            lists.retain(still_applies);
            lists.insert(0, current);
        }

        self.update_uniform();
    }

    pub(crate) fn is_uniform(&self) -> bool {
        self.is_uniform
    }

    fn update_uniform(&mut self) {
        let mut peers = self.peers.values().flatten();
        self.is_uniform =
            self.previous.is_empty() && peers.all(|list| same_quorums(list, &self.current));
    }

    /// Whether a server is known to use the current list.
    fn uses_current(&self, id: NodeId) -> bool {
        let starts_with_current = |lists: &Vec<Configuration>| {
            lists.first().is_some_and(|list| same_quorums(list, &self.current))
        };
        id == self.me || self.peers.get(&id).is_some_and(starts_with_current)
    }

    fn local(&self) -> impl Iterator<Item = &Configuration> {
        core::iter::once(&self.current).chain(&self.previous)
    }

    /// The lists that a peer uses and this server does not.
    fn foreign(&self, id: NodeId) -> impl Iterator<Item = &Configuration> {
        let lists = self.peers.get(&id).into_iter().flatten();
        lists.filter(|list| !self.local().any(|local| same_quorums(local, list)))
    }

    /// Whether a server is a voter in any local list.
    pub(crate) fn is_voter(&self, id: NodeId) -> bool {
        self.local().any(|list| list.voters.contains(&id))
    }

    /// Whether every voter in the lists of `peer` is also a voter in a local list.
    pub(crate) fn knows_voters_of(&self, peer: NodeId) -> bool {
        self.is_uniform
            || self.foreign(peer).flat_map(|list| &list.voters).all(|&id| self.is_voter(id))
    }

    /// A server's maximum weight across the local lists.
    pub(crate) fn weight(&self, id: NodeId) -> u64 {
        self.local().map(|list| list.weight(id)).max().unwrap_or(0)
    }

    /// Whether a server is eligible as leader. A voter that has not yet dropped a list may need a
    /// leader from it, and all votes must converge, so every list in use by a voter applies.
    pub(crate) fn may_lead(&self, id: NodeId) -> bool {
        self.may_lead_for(id, |_| true)
    }

    /// Like `may_lead`, but ignores the lists of voters that do not satisfy `predicate`.
    pub(crate) fn may_lead_for(&self, id: NodeId, predicate: impl Fn(NodeId) -> bool) -> bool {
        let voters =
            self.peers.iter().filter(|&(&other, _)| self.is_voter(other) && predicate(other));
        self.local().chain(voters.flat_map(|(_, lists)| lists)).any(|list| list.weight(id) > 0)
    }

    /// Whether the current list of `peer` omits the voter `id`, and otherwise equals each local
    /// list. The majorities of these lists intersect, so a quorum of the peer's list has all
    /// committed data.
    pub(crate) fn omits_only(&self, peer: NodeId, id: NodeId) -> bool {
        let Some(theirs) = self.peers.get(&peer).and_then(|lists| lists.first()) else {
            return false;
        };
        let has_same_others = |list: &Configuration| {
            list.voters.iter().filter(|&&voter| voter != id).eq(theirs.voters.iter())
        };
        theirs.hierarchy.is_none()
            && self.local().all(|list| list.hierarchy.is_none() && has_same_others(list))
    }

    /// The voters of all local lists.
    pub(crate) fn voters(&self) -> impl Iterator<Item = NodeId> {
        let previous = self.previous.iter().enumerate().flat_map(move |(index, list)| {
            let known = move |id: &NodeId| {
                self.current.voters.contains(id)
                    || self.previous[..index].iter().any(|list| list.voters.contains(id))
            };
            list.voters.iter().filter(move |id| !known(id))
        });
        self.current.voters.iter().chain(previous).copied()
    }

    /// Whether some peer does not list this server as a voter. Such a peer replies, but sends no
    /// unsolicited notifications.
    pub(crate) fn is_unknown_to_any_peer(&self) -> bool {
        self.peers.values().any(|lists| !lists.iter().any(|list| list.voters.contains(&self.me)))
    }

    /// Whether the servers that satisfy `predicate` form a quorum.
    pub(crate) fn is_quorum(&self, predicate: impl Fn(NodeId) -> bool) -> bool {
        if !self.is_local_quorum(&predicate) || self.is_superseded() {
            return false;
        }

        // Either they form a quorum of all their lists, or the subset that uses only local lists
        // forms a quorum alone.
        let mut foreign =
            self.peers.keys().filter(|&&id| predicate(id)).flat_map(|&id| self.foreign(id));
        self.is_uniform
            || foreign.all(|list| list.is_quorum(&predicate))
            || self
                .local()
                .all(|list| list.is_quorum(|id| predicate(id) && self.foreign(id).next().is_none()))
    }

    /// Like `is_quorum`, but ignores the lists of peers.
    pub(crate) fn is_local_quorum(&self, predicate: impl Fn(NodeId) -> bool) -> bool {
        self.local().all(|list| list.is_quorum(&predicate))
    }

    /// Whether the servers that satisfy `predicate` form a quorum of all lists of one of them, and
    /// so need no other server.
    pub(crate) fn is_quorum_for_peer(&self, predicate: impl Fn(NodeId) -> bool) -> bool {
        self.peers.iter().any(|(&id, lists)| {
            predicate(id) && lists.iter().all(|list| list.is_quorum(&predicate))
        })
    }

    /// Whether the servers that satisfy `predicate` suffice for this server to join their leader.
    /// Joining can only enlarge a quorum.
    pub(crate) fn may_join(&self, leader: NodeId, predicate: impl Fn(NodeId) -> bool) -> bool {
        let leader_lists = self.peers.get(&leader).into_iter().flatten();
        self.local().chain(leader_lists).any(|list| list.is_quorum(&predicate))
    }

    /// The greatest position that a quorum has reached.
    pub(crate) fn quorum_value(&self, value: impl Fn(NodeId) -> Position) -> Position {
        if self.is_uniform {
            return self.current.quorum_value(value).unwrap_or(Position::ZERO);
        }

        let lists = self.local().chain(self.peers.values().flatten());
        let mut values: Vec<Position> =
            lists.flat_map(|list| &list.voters).map(|&id| value(id)).collect();
        values.sort_unstable();
        values.dedup();
        values
            .into_iter()
            .rev()
            .find(|&reached| self.is_quorum(|id| value(id) >= reached))
            .unwrap_or(Position::ZERO)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config(ids: &[u64]) -> Configuration {
        Configuration::of(ids.iter().map(|&id| NodeId(id)))
    }

    fn lists(me: u64, current: &[u64], previous: &[&[u64]]) -> ServerLists {
        ServerLists::new(
            NodeId(me),
            config(current),
            previous.iter().map(|ids| config(ids)).collect(),
        )
    }

    /// Records a peer's lists on a server that has history.
    fn record(lists: &mut ServerLists, server: u64, reported: &[&[u64]]) {
        lists.record(
            NodeId(server),
            &reported.iter().map(|ids| config(ids)).collect::<Vec<_>>(),
            false,
        );
    }

    fn quorum(lists: &ServerLists, ids: &[u64]) -> bool {
        lists.is_quorum(|id| ids.contains(&id.0))
    }

    #[test]
    fn expanded_list_still_requires_old_majority() {
        let mut one = lists(1, &[1, 2, 3, 4, 5], &[&[1, 2, 3]]);
        record(&mut one, 2, &[&[1, 2, 3]]);
        record(&mut one, 3, &[&[1, 2, 3]]);
        assert!(!quorum(&one, &[1, 4, 5]), "2 and 3 could elect another leader");
        assert!(quorum(&one, &[1, 2, 4]));
        assert!(!quorum(&one, &[1, 2]));
        // The server still joins the leader of the old list.
        assert!(one.may_join(NodeId(3), |id| [2, 3].contains(&id.0)));
    }

    #[test]
    fn previous_list_applies_until_its_quorum_has_switched() {
        let mut one = lists(1, &[1, 2, 3, 4, 5], &[&[1, 2, 3]]);
        assert_eq!(one.previous().len(), 1);
        record(&mut one, 4, &[&[1, 2, 3, 4, 5]]);
        assert_eq!(one.previous().len(), 1, "4 is not in the old list");
        one.prune(NodeId(4));
        record(&mut one, 2, &[&[1, 2, 3, 4, 5], &[1, 2, 3]]);
        one.prune(NodeId(3));
        assert_eq!(
            one.previous().len(),
            1,
            "leader 3 uses the old list, so its commits may lack a quorum of the new list"
        );
        one.prune(NodeId(4));
        assert!(one.previous().is_empty());
        assert!(quorum(&one, &[1, 4, 5]));
    }

    #[test]
    fn list_dropped_by_peers_is_pruned() {
        let mut one = lists(1, &[1, 3], &[&[1, 2, 3]]);
        record(&mut one, 2, &[&[1, 3], &[1, 2, 3]]);
        record(&mut one, 3, &[&[1, 3]]);
        assert_eq!(one.previous().len(), 1);
        record(&mut one, 2, &[&[1, 3]]);
        assert!(one.previous().is_empty());
    }

    #[test]
    fn lagging_server_adopts_intermediate_lists() {
        // Servers 2 and 3 moved to {2, 5} and then to {1, 2, 4}. Data committed in between may
        // exist nowhere else.
        let mut one = lists(1, &[1, 2, 4], &[&[2, 3]]);
        record(&mut one, 2, &[&[1, 2, 4], &[2, 5]]);
        assert!(!quorum(&one, &[1, 2, 4]), "2 alone is not enough to drop the list");
        record(&mut one, 3, &[&[1, 2, 4], &[2, 5]]);
        assert!(!quorum(&one, &[1, 2, 4]) && quorum(&one, &[1, 2, 5]));
        assert_eq!(one.previous(), [config(&[2, 5])]);
    }

    #[test]
    fn previous_list_of_a_voter_makes_candidate_eligible() {
        let mut three = lists(3, &[2, 3], &[]);
        assert!(!three.may_lead(NodeId(4)));
        record(&mut three, 4, &[&[2, 3], &[1, 2, 3, 4]]);
        assert!(!three.may_lead(NodeId(4)), "a non-voter cannot make itself eligible");
        record(&mut three, 2, &[&[2, 3], &[1, 2, 3, 4]]);
        assert!(three.may_lead(NodeId(4)) && !three.is_voter(NodeId(4)));
    }

    #[test]
    fn leader_requires_quorum_of_follower_lists() {
        let mut three = lists(3, &[1, 2, 3], &[]);
        record(&mut three, 1, &[&[1, 2, 3, 4, 5]]);
        assert!(!quorum(&three, &[1, 3]), "2, 4 and 5 could elect another leader");
        assert!(quorum(&three, &[2, 3]));
        assert!(quorum(&three, &[1, 3, 4]));
        let reached =
            |acked: [u64; 6]| three.quorum_value(|id| Position::new(1, acked[id.0 as usize]));
        assert_eq!(reached([0, 9, 0, 9, 0, 0]), Position::new(1, 0));
        assert_eq!(reached([0, 9, 0, 9, 0, 7]), Position::new(1, 7));
        assert_eq!(reached([0, 9, 8, 9, 0, 7]), Position::new(1, 8));
        // Server 1 restarts with the common list.
        record(&mut three, 1, &[&[1, 2, 3]]);
        assert_eq!(reached_of(&three, [0, 9, 0, 9, 0, 0]), Position::new(1, 9));
    }

    fn reached_of(lists: &ServerLists, acked: [u64; 6]) -> Position {
        lists.quorum_value(|id| Position::new(1, acked[id.0 as usize]))
    }

    #[test]
    fn follower_lists_are_pinned_while_connected() {
        let mut one = lists(1, &[1, 3, 5], &[]);
        // A report from before the restart of 5, or from a clone: 2, 3 and 5 could elect another
        // leader.
        record(&mut one, 5, &[&[1, 2, 3, 5]]);
        assert!(!quorum(&one, &[1, 5]));
        record(&mut one, 5, &[&[1, 3, 5]]);
        one.pin(NodeId(5), false);
        record(&mut one, 5, &[&[1, 2, 3, 5]]);
        one.unpin_disconnected(|id| id == NodeId(5), false);
        assert!(quorum(&one, &[1, 5]), "lists stay pinned while the follower is connected");
        // The follower repeats its report.
        record(&mut one, 5, &[&[1, 3, 5]]);
        one.pin(NodeId(5), false);
        assert!(quorum(&one, &[1, 5]));
        // The follower has restarted and not yet reconnected.
        record(&mut one, 5, &[&[2, 3, 5]]);
        one.unpin_disconnected(|_| false, false);
        assert!(!quorum(&one, &[1, 5]), "2 and 3 could elect another leader");
    }

    #[test]
    fn equivalent_lists_are_deduplicated() {
        let mut one = lists(1, &[1, 2, 3], &[&[1, 2, 3]]);
        assert!(one.previous().is_empty() && one.is_uniform);
        one.record(
            NodeId(2),
            &[Configuration { learners: [NodeId(9)].into(), ..config(&[1, 2, 3]) }],
            false,
        );
        assert!(one.is_uniform);
        assert_eq!(one.voters().count(), 3);
        assert_eq!(lists(1, &[1, 2, 4], &[&[1, 2, 3], &[1, 3, 5]]).voters().count(), 5);
    }

    #[test]
    fn new_server_requires_quorum_of_old_list() {
        // Server 4 replaces 3 and knows only the new list. Server 1 has switched too, but 2 and 3
        // can still commit without them.
        let mut four = lists(4, &[1, 2, 4], &[]);
        record(&mut four, 1, &[&[1, 2, 4], &[1, 2, 3]]);
        assert!(!quorum(&four, &[1, 4]) && quorum(&four, &[1, 2, 4]));
        // A server without history adopts the old list, so it can follow 3.
        let mut fresh = lists(4, &[1, 2, 4], &[]);
        fresh.record(NodeId(1), &[config(&[1, 2, 4]), config(&[1, 2, 3])], true);
        assert!(
            fresh.is_voter(NodeId(3)) && fresh.may_join(NodeId(3), |id| [1, 3].contains(&id.0))
        );
        // Lists from an unknown server are not adopted.
        fresh.record(NodeId(9), &[config(&[8, 9])], true);
        assert_eq!(fresh.previous().len(), 1);
    }
}
