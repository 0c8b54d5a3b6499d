//! Quorums during a membership change by rolling restart.
//!
//! While operators roll out new `server.N` lines, some servers use the old server list and some the new one. Their quorums need
//! not intersect, so Java can establish two leaders at once (the motivation for dynamic reconfiguration, ZOOKEEPER-107). This
//! module ensures intersection by applying joint consensus (Raft §6) to all lists that a server knows:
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
//! A voter in a previous list still votes and may lead, even if the current list makes it an observer, because it may have data
//! that the new voters lack. A Java leader uses only its own list.

use alloc::vec::Vec;
use consensus::{Configuration, NodeId, Position, SmallMap};

/// The server lists that determine this server's quorums.
#[derive(Clone, Debug)]
pub(crate) struct ServerLists {
    me: NodeId,
    present: Configuration,
    earlier: Vec<Configuration>,
    /// The lists that each peer uses, starting with its current list.
    others: SmallMap<NodeId, Vec<Configuration>>,
    /// Followers whose lists are pinned, each with the latest deferred report received under its id.
    held: SmallMap<NodeId, Vec<Configuration>>,
    /// Whether all known lists are equivalent to the current list.
    is_one: bool,
}

fn count_alike(one: &Configuration, other: &Configuration) -> bool {
    let group = |list: &Configuration, id: &NodeId| list.hierarchy.as_ref().map(|hierarchy| hierarchy.groups.get(id).copied());
    let alike = |id: &NodeId| group(one, id) == group(other, id) && one.weight(*id) == other.weight(*id);
    one.voters == other.voters && one.voters.iter().all(alike)
}

impl ServerLists {
    pub(crate) fn new(me: NodeId, present: Configuration, earlier: Vec<Configuration>) -> ServerLists {
        let earlier = earlier.into_iter().filter(|earlier| !count_alike(earlier, &present)).collect();
        let (others, held) = (SmallMap::new(), SmallMap::new());
        let mut lists = ServerLists { me, present, earlier, others, held, is_one: false };
        lists.compare();
        lists
    }

    /// Replaces the local lists with those from dynamic reconfiguration.
    pub(crate) fn replace(&mut self, present: Configuration, pending: Vec<Configuration>) {
        self.earlier = pending.into_iter().filter(|pending| !count_alike(pending, &present)).collect();
        self.present = present;
        self.compare();
    }

    /// Previous lists that still apply.
    pub(crate) fn earlier(&self) -> &[Configuration] {
        &self.earlier
    }

    /// Records the lists that a peer uses. A server without history (`is_fresh`) also adopts them, so that it cannot help to
    /// overwrite data committed under them.
    pub(crate) fn hear(&mut self, server: NodeId, lists: &[Configuration], blank: bool) {
        let lists: Vec<Configuration> = lists.iter().filter(|list| !list.voters.is_empty()).cloned().collect();
        if lists.is_empty() {
            return;
        }
        if let Some(since) = self.held.get_mut(&server) {
            *since = lists;
            return;
        }
        if self.others.get(&server) == Some(&lists) {
            return;
        }
        if blank && self.present.contains(server) {
            for list in &lists {
                if !self.own().any(|own| count_alike(own, list)) {
                    self.earlier.push(list.clone());
                }
            }
        }
        self.others.insert(server, lists);
        self.let_go_as_others_did();
        self.compare();
    }

    /// Pins the lists that a connected follower has just reported. A server reads its list only at startup, so they are valid for
    /// the whole connection. A conflicting report is delayed, comes from a clone, or comes from a restarted process whose old
    /// connection is about to close.
    pub(crate) fn hold(&mut self, follower: NodeId, blank: bool) {
        self.release(follower, blank);
        self.held.insert(follower, Vec::new());
    }

    /// Applies the deferred reports of disconnected followers, which may have restarted with a different list.
    pub(crate) fn release_lost(&mut self, has_link: impl Fn(NodeId) -> bool, blank: bool) {
        let lost: Vec<NodeId> = self.held.keys().copied().filter(|&id| !has_link(id)).collect();
        for lost in lost {
            self.release(lost, blank);
        }
    }

    fn release(&mut self, follower: NodeId, blank: bool) {
        if let Some(said) = self.held.remove(&follower) {
            self.hear(follower, &said, blank);
        }
    }

    /// Drops a previous list if a quorum of its voters has already found it safe to drop. Also adopts the lists of that quorum,
    /// because data committed under the dropped list may exist only on a quorum of an intermediate list.
    fn let_go_as_others_did(&mut self) {
        for index in (0..self.earlier.len()).rev() {
            let list = &self.earlier[index];
            let did = |id: &NodeId| {
                self.agrees(*id) && !self.others.get(id).is_none_or(|lists| lists.iter().any(|said| count_alike(said, list)))
            };
            let did: Vec<NodeId> = list.voters.iter().copied().filter(did).collect();
            if list.is_quorum(|id| did.contains(&id)) {
                self.earlier.remove(index);
                let theirs: Vec<Configuration> = did.iter().flat_map(|id| self.strange(*id)).cloned().collect();
                for list in theirs {
                    if !self.own().any(|own| count_alike(own, &list)) {
                        self.earlier.push(list);
                    }
                }
            }
        }
    }

    /// Drops obsolete lists while serving under `leader`.
    ///
    /// If the leader uses the current list, all data committed under previous lists is on a quorum of the current one. If a
    /// quorum of a previous list also uses the current list, each of its quorums contains a server that requires a current quorum
    /// for further commits. That previous list is then obsolete for all servers.
    pub(crate) fn let_go(&mut self, leader: NodeId) {
        if self.is_one || !self.agrees(leader) {
            return;
        }
        let agree: Vec<NodeId> = self.others.keys().copied().chain([self.me]).filter(|&id| self.agrees(id)).collect();
        let counts = |list: &Configuration| !list.is_quorum(|id| agree.contains(&id));
        self.earlier.retain(counts);
        for (_, lists) in self.others.iter_mut().filter(|(id, _)| agree.contains(id)) {
            let present = lists.remove(0);
            lists.retain(counts);
            lists.insert(0, present);
        }
        self.compare();
    }

    fn compare(&mut self) {
        let mut others = self.others.values().flatten();
        self.is_one = self.earlier.is_empty() && others.all(|list| count_alike(list, &self.present));
    }

    /// Whether a server is known to use the current list.
    fn agrees(&self, id: NodeId) -> bool {
        let said = |lists: &Vec<Configuration>| lists.first().is_some_and(|list| count_alike(list, &self.present));
        id == self.me || self.others.get(&id).is_some_and(said)
    }

    fn own(&self) -> impl Iterator<Item = &Configuration> {
        core::iter::once(&self.present).chain(&self.earlier)
    }

    /// The lists that a peer uses and this server does not.
    fn strange(&self, id: NodeId) -> impl Iterator<Item = &Configuration> {
        let lists = self.others.get(&id).into_iter().flatten();
        lists.filter(|list| !self.own().any(|own| count_alike(own, list)))
    }

    /// Whether a server is a voter in any local list.
    pub(crate) fn is_voter(&self, id: NodeId) -> bool {
        self.own().any(|list| list.voters.contains(&id))
    }

    /// A server's maximum weight across the local lists.
    pub(crate) fn weight(&self, id: NodeId) -> u64 {
        self.own().map(|list| list.weight(id)).max().unwrap_or(0)
    }

    /// Whether a server is eligible as leader. A voter that has not yet dropped a list may need a leader from it, and all votes
    /// must converge, so every list in use by a voter applies.
    pub(crate) fn may_lead(&self, id: NodeId) -> bool {
        let theirs = self.others.iter().filter(|&(&other, _)| self.is_voter(other)).flat_map(|(_, lists)| lists);
        self.own().chain(theirs).any(|list| list.weight(id) > 0)
    }

    /// The voters of all local lists.
    pub(crate) fn voters(&self) -> impl Iterator<Item = NodeId> {
        let earlier = self.earlier.iter().enumerate().flat_map(move |(index, list)| {
            let known = move |id: &NodeId| {
                self.present.voters.contains(id) || self.earlier[..index].iter().any(|list| list.voters.contains(id))
            };
            list.voters.iter().filter(move |id| !known(id))
        });
        self.present.voters.iter().chain(earlier).copied()
    }

    /// Whether some peer does not list this server as a voter. Such a peer replies, but sends no unsolicited notifications.
    pub(crate) fn is_stranger_to_somebody(&self) -> bool {
        self.others.values().any(|lists| !lists.iter().any(|list| list.voters.contains(&self.me)))
    }

    /// Whether the servers that satisfy `predicate` form a quorum.
    pub(crate) fn is_quorum(&self, holds: impl Fn(NodeId) -> bool) -> bool {
        if !self.own().all(|list| list.is_quorum(&holds)) {
            return false;
        }
        // Either they form a quorum of all their lists, or the subset that uses only local lists forms a quorum alone.
        let mut strange = self.others.keys().filter(|&&id| holds(id)).flat_map(|&id| self.strange(id));
        self.is_one
            || strange.all(|list| list.is_quorum(&holds))
            || self.own().all(|list| list.is_quorum(|id| holds(id) && self.strange(id).next().is_none()))
    }

    /// Whether the servers that satisfy `predicate` suffice for this server to join their leader. Joining can only enlarge a
    /// quorum.
    pub(crate) fn may_join(&self, leader: NodeId, holds: impl Fn(NodeId) -> bool) -> bool {
        let leaders = self.others.get(&leader).into_iter().flatten();
        self.own().chain(leaders).any(|list| list.is_quorum(&holds))
    }

    /// The greatest position that a quorum has reached.
    pub(crate) fn reached(&self, value: impl Fn(NodeId) -> Position) -> Position {
        if self.is_one {
            return self.present.reached(value).unwrap_or(Position::ZERO);
        }
        let lists = self.own().chain(self.others.values().flatten());
        let mut values: Vec<Position> = lists.flat_map(|list| &list.voters).map(|&id| value(id)).collect();
        values.sort_unstable();
        values.dedup();
        values.into_iter().rev().find(|&reached| self.is_quorum(|id| value(id) >= reached)).unwrap_or(Position::ZERO)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(ids: &[u64]) -> Configuration {
        Configuration::of(ids.iter().map(|&id| NodeId(id)))
    }

    fn lists(me: u64, present: &[u64], earlier: &[&[u64]]) -> ServerLists {
        ServerLists::new(NodeId(me), of(present), earlier.iter().map(|ids| of(ids)).collect())
    }

    /// Records a peer's lists on a server that has history.
    fn hear(lists: &mut ServerLists, server: u64, said: &[&[u64]]) {
        lists.hear(NodeId(server), &said.iter().map(|ids| of(ids)).collect::<Vec<_>>(), false);
    }

    fn quorum(lists: &ServerLists, ids: &[u64]) -> bool {
        lists.is_quorum(|id| ids.contains(&id.0))
    }

    #[test]
    fn who_was_restarted_with_five_still_asks_for_a_majority_of_the_three() {
        let mut one = lists(1, &[1, 2, 3, 4, 5], &[&[1, 2, 3]]);
        hear(&mut one, 2, &[&[1, 2, 3]]);
        hear(&mut one, 3, &[&[1, 2, 3]]);
        assert!(!quorum(&one, &[1, 4, 5]), "2 and 3 could elect another leader");
        assert!(quorum(&one, &[1, 2, 4]));
        assert!(!quorum(&one, &[1, 2]));
        // The server still joins the leader of the old list.
        assert!(one.may_join(NodeId(3), |id| [2, 3].contains(&id.0)));
    }

    #[test]
    fn an_earlier_list_counts_until_a_quorum_of_it_goes_by_the_present_one() {
        let mut one = lists(1, &[1, 2, 3, 4, 5], &[&[1, 2, 3]]);
        assert_eq!(one.earlier().len(), 1);
        hear(&mut one, 4, &[&[1, 2, 3, 4, 5]]);
        assert_eq!(one.earlier().len(), 1, "4 is not in the old list");
        one.let_go(NodeId(4));
        hear(&mut one, 2, &[&[1, 2, 3, 4, 5], &[1, 2, 3]]);
        one.let_go(NodeId(3));
        assert_eq!(one.earlier().len(), 1, "leader 3 uses the old list, so its commits may lack a quorum of the new list");
        one.let_go(NodeId(4));
        assert!(one.earlier().is_empty());
        assert!(quorum(&one, &[1, 4, 5]));
    }

    #[test]
    fn who_was_away_hears_that_an_earlier_list_was_let_go() {
        let mut one = lists(1, &[1, 3], &[&[1, 2, 3]]);
        hear(&mut one, 2, &[&[1, 3], &[1, 2, 3]]);
        hear(&mut one, 3, &[&[1, 3]]);
        assert_eq!(one.earlier().len(), 1);
        hear(&mut one, 2, &[&[1, 3]]);
        assert!(one.earlier().is_empty());
    }

    #[test]
    fn who_was_away_for_several_lists_goes_by_what_counts_for_the_others() {
        // Servers 2 and 3 moved to {2, 5} and then to {1, 2, 4}. Data committed in between may exist nowhere else.
        let mut one = lists(1, &[1, 2, 4], &[&[2, 3]]);
        hear(&mut one, 2, &[&[1, 2, 4], &[2, 5]]);
        assert!(!quorum(&one, &[1, 2, 4]), "2 alone is not enough to drop the list");
        hear(&mut one, 3, &[&[1, 2, 4], &[2, 5]]);
        assert!(!quorum(&one, &[1, 2, 4]) && quorum(&one, &[1, 2, 5]));
        assert_eq!(one.earlier(), [of(&[2, 5])]);
    }

    #[test]
    fn who_needs_a_leader_of_an_earlier_list_gets_the_others_votes_for_it() {
        let mut three = lists(3, &[2, 3], &[]);
        assert!(!three.may_lead(NodeId(4)));
        hear(&mut three, 4, &[&[2, 3], &[1, 2, 3, 4]]);
        assert!(!three.may_lead(NodeId(4)), "a non-voter cannot make itself eligible");
        hear(&mut three, 2, &[&[2, 3], &[1, 2, 3, 4]]);
        assert!(three.may_lead(NodeId(4)) && !three.is_voter(NodeId(4)));
    }

    #[test]
    fn a_leader_counts_its_followers_by_their_lists_too() {
        let mut three = lists(3, &[1, 2, 3], &[]);
        hear(&mut three, 1, &[&[1, 2, 3, 4, 5]]);
        assert!(!quorum(&three, &[1, 3]), "2, 4 and 5 could elect another leader");
        assert!(quorum(&three, &[2, 3]));
        assert!(quorum(&three, &[1, 3, 4]));
        let reached = |acked: [u64; 6]| three.reached(|id| Position::new(1, acked[id.0 as usize]));
        assert_eq!(reached([0, 9, 0, 9, 0, 0]), Position::new(1, 0));
        assert_eq!(reached([0, 9, 0, 9, 0, 7]), Position::new(1, 7));
        assert_eq!(reached([0, 9, 8, 9, 0, 7]), Position::new(1, 8));
        // Server 1 restarts with the common list.
        hear(&mut three, 1, &[&[1, 2, 3]]);
        assert_eq!(reached_of(&three, [0, 9, 0, 9, 0, 0]), Position::new(1, 9));
    }

    fn reached_of(lists: &ServerLists, acked: [u64; 6]) -> Position {
        lists.reached(|id| Position::new(1, acked[id.0 as usize]))
    }

    #[test]
    fn what_a_follower_says_itself_holds_as_long_as_its_link() {
        let mut one = lists(1, &[1, 3, 5], &[]);
        // A report from before the restart of 5, or from a clone: 2, 3 and 5 could elect another leader.
        hear(&mut one, 5, &[&[1, 2, 3, 5]]);
        assert!(!quorum(&one, &[1, 5]));
        hear(&mut one, 5, &[&[1, 3, 5]]);
        one.hold(NodeId(5), false);
        hear(&mut one, 5, &[&[1, 2, 3, 5]]);
        one.release_lost(|id| id == NodeId(5), false);
        assert!(quorum(&one, &[1, 5]), "lists stay pinned while the follower is connected");
        // The follower repeats its report.
        hear(&mut one, 5, &[&[1, 3, 5]]);
        one.hold(NodeId(5), false);
        assert!(quorum(&one, &[1, 5]));
        // The follower has restarted and not yet reconnected.
        hear(&mut one, 5, &[&[2, 3, 5]]);
        one.release_lost(|_| false, false);
        assert!(!quorum(&one, &[1, 5]), "2 and 3 could elect another leader");
    }

    #[test]
    fn a_list_that_counts_alike_is_no_other() {
        let mut one = lists(1, &[1, 2, 3], &[&[1, 2, 3]]);
        assert!(one.earlier().is_empty() && one.is_one);
        one.hear(NodeId(2), &[Configuration { learners: [NodeId(9)].into(), ..of(&[1, 2, 3]) }], false);
        assert!(one.is_one);
        assert_eq!(one.voters().count(), 3);
        assert_eq!(lists(1, &[1, 2, 4], &[&[1, 2, 3], &[1, 3, 5]]).voters().count(), 5);
    }

    #[test]
    fn a_new_server_does_not_help_to_overrule_what_others_may_have_committed() {
        // Server 4 replaces 3 and knows only the new list. Server 1 has switched too, but 2 and 3 can still commit without them.
        let mut four = lists(4, &[1, 2, 4], &[]);
        hear(&mut four, 1, &[&[1, 2, 4], &[1, 2, 3]]);
        assert!(!quorum(&four, &[1, 4]) && quorum(&four, &[1, 2, 4]));
        // A server without history adopts the old list, so it can follow 3.
        let mut blank = lists(4, &[1, 2, 4], &[]);
        blank.hear(NodeId(1), &[of(&[1, 2, 4]), of(&[1, 2, 3])], true);
        assert!(blank.is_voter(NodeId(3)) && blank.may_join(NodeId(3), |id| [1, 3].contains(&id.0)));
        // Lists from an unknown server are not adopted.
        blank.hear(NodeId(9), &[of(&[8, 9])], true);
        assert_eq!(blank.earlier().len(), 1);
    }
}
