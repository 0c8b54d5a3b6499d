//! Quorums while the list of servers is being changed.
//!
//! ZooKeeper operators change `server.N` lines by restarting one server after the other, so for a while some go by the old list and some by the new
//! one. A quorum of one need not meet a quorum of the other: two leaders could be established side by side, as they can among Java's servers
//! (ZOOKEEPER-107 is why there is a dynamic reconfiguration at all). What makes any two quorums meet here is what joint consensus asks for (Raft §6),
//! as far as each server can know it:
//!
//! ```text
//!   the present list      what this server was started with
//!   earlier lists         what it went by before, as long as what was committed by them may be nowhere else: kept on its disk.
//!                         A server without any history takes over what it hears
//!   the others' lists     present and earlier, heard in the election (notifications carry them)
//!   a follower's lists    what it said itself once this server led it, as long as its link stands
//!
//!   to elect, to lead, to commit: a quorum of all lists by which those go who make it up
//!   to join the leader:           a quorum of any of these lists follows already
//! ```
//!
//! A voter of an earlier list still votes, and may lead, even if the present one makes it an observer: it may hold what the new voters lack. A Java
//! leader counts by its own list alone.

use alloc::vec::Vec;
use consensus::{Configuration, NodeId, Position, SmallMap};

/// The server lists that count for this server's quorums.
#[derive(Clone, Debug)]
pub(crate) struct ServerLists {
    me: NodeId,
    present: Configuration,
    earlier: Vec<Configuration>,
    /// By which lists others go: the present one first.
    others: SmallMap<NodeId, Vec<Configuration>>,
    /// The followers whose own word on their lists holds, and what was said in their names since.
    held: SmallMap<NodeId, Vec<Configuration>>,
    /// Nobody goes by anything but the present list.
    is_one: bool,
}

/// Whether the same servers make a quorum of both.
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

    /// The log says by which lists this server goes.
    pub(crate) fn replace(&mut self, present: Configuration, pending: Vec<Configuration>) {
        self.earlier = pending.into_iter().filter(|pending| !count_alike(pending, &present)).collect();
        self.present = present;
        self.compare();
    }

    /// Earlier lists that still count.
    pub(crate) fn earlier(&self) -> &[Configuration] {
        &self.earlier
    }

    /// Another server says by which lists it goes. If this one is `blank` it owes nothing to any list of its own, but what was committed by
    /// those must not be overruled with its help.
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

    /// A follower has just said itself by which lists it goes. A server reads its list when it starts, so that holds as long as its link. What is
    /// said in its name meanwhile was said earlier and came late, or a copy says it, or the follower's next process: then the link ends soon.
    pub(crate) fn hold(&mut self, follower: NodeId, blank: bool) {
        self.release(follower, blank);
        self.held.insert(follower, Vec::new());
    }

    /// Followers without a link may have been restarted with another list: what was said in their names counts.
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

    /// Drops an earlier list that a quorum of its voters has dropped already. A peer that no longer uses the list has seen that it was safe to drop.
    /// This server missed that, so it trusts the quorum and adopts their lists: what the dropped list committed may exist only on a quorum of an
    /// intermediate list.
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

    /// This server serves under `leader`. If that goes by the present list, all that was committed by earlier ones is on a quorum of the present one.
    /// And if a quorum of an earlier list goes by the present one, too, nothing more is committed without that: each quorum of it contains a server
    /// that requires a quorum of the present one. Then the earlier list no longer counts for any server.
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

    /// Whether a server is known to go by the present list.
    fn agrees(&self, id: NodeId) -> bool {
        let said = |lists: &Vec<Configuration>| lists.first().is_some_and(|list| count_alike(list, &self.present));
        id == self.me || self.others.get(&id).is_some_and(said)
    }

    fn own(&self) -> impl Iterator<Item = &Configuration> {
        core::iter::once(&self.present).chain(&self.earlier)
    }

    /// The lists of another server by which this one does not go.
    fn strange(&self, id: NodeId) -> impl Iterator<Item = &Configuration> {
        let lists = self.others.get(&id).into_iter().flatten();
        lists.filter(|list| !self.own().any(|own| count_alike(own, list)))
    }

    /// Whether a server votes by this server's lists.
    pub(crate) fn is_voter(&self, id: NodeId) -> bool {
        self.own().any(|list| list.voters.contains(&id))
    }

    /// What a server's word weighs at most.
    pub(crate) fn weight(&self, id: NodeId) -> u64 {
        self.own().map(|list| list.weight(id)).max().unwrap_or(0)
    }

    /// Whether a server may be voted for. Who missed that a list was let go may need a leader that votes by it, and everybody else has to
    /// vote for the same: so any list counts here by which a voter goes.
    pub(crate) fn may_lead(&self, id: NodeId) -> bool {
        let theirs = self.others.iter().filter(|&(&other, _)| self.is_voter(other)).flat_map(|(_, lists)| lists);
        self.own().chain(theirs).any(|list| list.weight(id) > 0)
    }

    /// Everybody who votes by this server's lists.
    pub(crate) fn voters(&self) -> impl Iterator<Item = NodeId> {
        let earlier = self.earlier.iter().enumerate().flat_map(move |(index, list)| {
            let known = move |id: &NodeId| {
                self.present.voters.contains(id) || self.earlier[..index].iter().any(|list| list.voters.contains(id))
            };
            list.voters.iter().filter(move |id| !known(id))
        });
        self.present.voters.iter().chain(earlier).copied()
    }

    /// Whether some other server does not know this one: it answers, but tells no news by itself.
    pub(crate) fn is_stranger_to_somebody(&self) -> bool {
        self.others.values().any(|lists| !lists.iter().any(|list| list.voters.contains(&self.me)))
    }

    /// Whether the servers for which `holds` is true may decide.
    pub(crate) fn is_quorum(&self, holds: impl Fn(NodeId) -> bool) -> bool {
        if !self.own().all(|list| list.is_quorum(&holds)) {
            return false;
        }
        // Either they are a quorum by the lists of all of them, or those who go by this server's lists are one without the rest.
        let mut strange = self.others.keys().filter(|&&id| holds(id)).flat_map(|&id| self.strange(id));
        self.is_one
            || strange.all(|list| list.is_quorum(&holds))
            || self.own().all(|list| list.is_quorum(|id| holds(id) && self.strange(id).next().is_none()))
    }

    /// Whether the servers for which `holds` is true are enough for this server to join their leader. A joining server adds to a quorum and takes
    /// nothing from any.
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

    /// A server with a history hears of another's lists.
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
        assert!(!quorum(&one, &[1, 4, 5]), "2 and 3 may have a leader of their own");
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
        assert_eq!(one.earlier().len(), 1, "4 was not on it");
        one.let_go(NodeId(4));
        hear(&mut one, 2, &[&[1, 2, 3, 4, 5], &[1, 2, 3]]);
        one.let_go(NodeId(3));
        assert_eq!(one.earlier().len(), 1, "3 leads by the old list: what it commits may be on no quorum of the new one");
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
        // 2 and 3 went on to 2, 5 and then to 1, 2, 4; what they committed meanwhile may be nowhere else.
        let mut one = lists(1, &[1, 2, 4], &[&[2, 3]]);
        hear(&mut one, 2, &[&[1, 2, 4], &[2, 5]]);
        assert!(!quorum(&one, &[1, 2, 4]), "2 alone may not have let go of it");
        hear(&mut one, 3, &[&[1, 2, 4], &[2, 5]]);
        assert!(!quorum(&one, &[1, 2, 4]) && quorum(&one, &[1, 2, 5]));
        assert_eq!(one.earlier(), [of(&[2, 5])]);
    }

    #[test]
    fn who_needs_a_leader_of_an_earlier_list_gets_the_others_votes_for_it() {
        let mut three = lists(3, &[2, 3], &[]);
        assert!(!three.may_lead(NodeId(4)));
        hear(&mut three, 4, &[&[2, 3], &[1, 2, 3, 4]]);
        assert!(!three.may_lead(NodeId(4)), "it is no voter and speaks for itself");
        hear(&mut three, 2, &[&[2, 3], &[1, 2, 3, 4]]);
        assert!(three.may_lead(NodeId(4)) && !three.is_voter(NodeId(4)));
    }

    #[test]
    fn a_leader_counts_its_followers_by_their_lists_too() {
        let mut three = lists(3, &[1, 2, 3], &[]);
        hear(&mut three, 1, &[&[1, 2, 3, 4, 5]]);
        assert!(!quorum(&three, &[1, 3]), "2, 4 and 5 may have a leader of their own");
        assert!(quorum(&three, &[2, 3]));
        assert!(quorum(&three, &[1, 3, 4]));
        let reached = |acked: [u64; 6]| three.reached(|id| Position::new(1, acked[id.0 as usize]));
        assert_eq!(reached([0, 9, 0, 9, 0, 0]), Position::new(1, 0));
        assert_eq!(reached([0, 9, 0, 9, 0, 7]), Position::new(1, 7));
        assert_eq!(reached([0, 9, 8, 9, 0, 7]), Position::new(1, 8));
        // It was restarted with the list that all others have.
        hear(&mut three, 1, &[&[1, 2, 3]]);
        assert_eq!(reached_of(&three, [0, 9, 0, 9, 0, 0]), Position::new(1, 9));
    }

    fn reached_of(lists: &ServerLists, acked: [u64; 6]) -> Position {
        lists.reached(|id| Position::new(1, acked[id.0 as usize]))
    }

    #[test]
    fn what_a_follower_says_itself_holds_as_long_as_its_link() {
        let mut one = lists(1, &[1, 3, 5], &[]);
        // From before its restart, or from a copy of it: 2, 3 and 5 may have a leader of their own.
        hear(&mut one, 5, &[&[1, 2, 3, 5]]);
        assert!(!quorum(&one, &[1, 5]));
        hear(&mut one, 5, &[&[1, 3, 5]]);
        one.hold(NodeId(5), false);
        hear(&mut one, 5, &[&[1, 2, 3, 5]]);
        one.release_lost(|id| id == NodeId(5), false);
        assert!(quorum(&one, &[1, 5]), "a server does not change its list while it runs");
        // It says so again.
        hear(&mut one, 5, &[&[1, 3, 5]]);
        one.hold(NodeId(5), false);
        assert!(quorum(&one, &[1, 5]));
        // It was restarted, and its new link has not come yet.
        hear(&mut one, 5, &[&[2, 3, 5]]);
        one.release_lost(|_| false, false);
        assert!(!quorum(&one, &[1, 5]), "2 and 3 may have a leader of their own");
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
        // 3 is being replaced by 4, which has nothing but the new list; 1 has it already, and 2 and 3 may go on without both.
        let mut four = lists(4, &[1, 2, 4], &[]);
        hear(&mut four, 1, &[&[1, 2, 4], &[1, 2, 3]]);
        assert!(!quorum(&four, &[1, 4]) && quorum(&four, &[1, 2, 4]));
        // Before it has any history it goes by the old list itself, and so can follow 3.
        let mut blank = lists(4, &[1, 2, 4], &[]);
        blank.hear(NodeId(1), &[of(&[1, 2, 4]), of(&[1, 2, 3])], true);
        assert!(blank.is_voter(NodeId(3)) && blank.may_join(NodeId(3), |id| [1, 3].contains(&id.0)));
        // Whom nobody knows teaches it nothing.
        blank.hear(NodeId(9), &[of(&[8, 9])], true);
        assert_eq!(blank.earlier().len(), 1);
    }
}
