//! Tells a change of server lists from a split of the ensemble. Only server ids decide, never
//! addresses.
//!
//! A previous list is dropped once a quorum of it uses the new one, and a server uses only a list
//! that contains it. So a list that keeps at most half of the previous voters needs another end.
//! Its *remaining* voters separate from the *omitted* ones:
//!
//! ```text
//!   1 2 3 4 5  →  1 2      lists of 1 and 2       lists of 3, 4 and 5
//!   1 and 2 restart        {1 2} {1 2 3 4 5}      {1 2 3 4 5}            one ensemble, under any leader
//!   3, 4 and 5 see that    {1 2} {1 2 3 4 5}      {1 2 3 4 5} {1 2}      the fence: each commit needs a quorum of {1 2}
//!   3, 4 and 5 stop        {1 2} {1} {2}                                 the first election needs every remaining voter
//! ```
//!
//! The fence is joint consensus (Raft §6), entered by the omitted voters on behalf of a list that
//! they will never be started with. Once every previous quorum contains a server that requires the
//! new list, the omitted voters cannot commit alone, so it does not matter whether they have
//! stopped or are partitioned. If exactly half remain, every previous quorum contains one of them
//! anyway.
//!
//! Without a fence, the omitted voters may have been stopped first, as Kubernetes does. No server
//! can tell that from a partition, so the remaining voters go on after syncLimit. An omitted voter
//! that finds them afterwards forms no quorum of its own.
//!
//! An omitted voter that restarts with a list without the remaining voters has *separated*: the
//! split is intended.

use super::{ServerLists, same_quorums};
use crate::Notification;
use alloc::vec::Vec;
use consensus::{Configuration, Instant, NodeId, SmallSet};
use core::time::Duration;

/// How many of the voters of a previous server list another list keeps, as voters or observers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum KeptVoters {
    /// A quorum. The previous list counts until a quorum of it uses the new one.
    Quorum,
    /// Less than a quorum. The previous list counts until its omitted voters have stopped or
    /// separated.
    Minority,
    /// None. The lists belong to separate ensembles, and the previous one does not count.
    None,
}

impl KeptVoters {
    /// The part of `previous` that `current` keeps.
    pub fn of(previous: &Configuration, current: &Configuration) -> KeptVoters {
        if previous.is_quorum(|id| current.contains(id)) {
            KeptVoters::Quorum
        } else if remaining(previous, current).next().is_some() {
            KeptVoters::Minority
        } else {
            KeptVoters::None
        }
    }
}

/// The voters of `previous` that `current` contains.
fn remaining(previous: &Configuration, current: &Configuration) -> impl Iterator<Item = NodeId> {
    previous.voters.iter().copied().filter(|&id| previous.weight(id) > 0 && current.contains(id))
}

/// Whether a server with the lists `theirs`, starting with its current one, has split from the
/// server `me` with the lists `own`.
fn is_split<'a>(
    theirs: &[Configuration],
    me: NodeId,
    mut own: impl Iterator<Item = &'a Configuration>,
) -> bool {
    let Some(current) = theirs.first() else { return false };
    !theirs.iter().any(|list| list.contains(me))
        && !own.any(|own| KeptVoters::of(own, current) == KeptVoters::Quorum)
}

/// The evidence about a split, other than the lists themselves.
#[derive(Clone, Debug, Default)]
pub(super) struct SplitEvidence {
    /// The peers whose latest vote was for a server without history, so that they have none
    /// themselves.
    empty: SmallSet<NodeId>,
    /// The peers that have voted for a server with data since they split off.
    pub(super) apart: SmallSet<NodeId>,
    /// Whether this server has served since it started.
    has_served: bool,
    /// Since when the omitted voters of a previous list have been gone.
    gone_since: Option<Instant>,
}

impl ServerLists {
    /// Whether the latest report of `peer` shows that its votes are for the leader of another
    /// ensemble.
    pub(crate) fn has_split_off(&self, peer: NodeId) -> bool {
        self.is_split_from(self.report(peer))
    }

    /// Whether a server with these lists belongs to another ensemble.
    pub(crate) fn is_split_from(&self, theirs: &[Configuration]) -> bool {
        is_split(theirs, self.me, self.local())
    }

    /// Whether `learner` lists other voters, and would have ignored this leader if it had known its
    /// latest lists.
    pub(crate) fn is_stray_learner(&self, learner: NodeId) -> bool {
        self.has_separated(learner)
            && is_split(
                &self.local().cloned().collect::<Vec<_>>(),
                learner,
                self.report(learner).iter(),
            )
    }

    /// Whether the current list of `peer` has no voter in common with this server's.
    fn has_separated(&self, peer: NodeId) -> bool {
        self.report(peer)
            .first()
            .is_some_and(|theirs| theirs.voters.is_disjoint(&self.current.voters))
    }

    fn report(&self, peer: NodeId) -> &[Configuration] {
        self.reports.get(&peer).map_or(&[], Vec::as_slice)
    }

    fn has_reported(&self, peer: NodeId, list: &Configuration) -> bool {
        self.report(peer).iter().any(|reported| same_quorums(reported, list))
    }

    /// Whether every quorum needs this server, as after it ran standalone.
    pub(crate) fn is_required(&self) -> bool {
        self.previous.iter().any(|list| list.voters.iter().eq([&self.me]))
    }

    /// Records what a vote shows about its sender. Must precede the count of the vote, which could
    /// elect a leader without data.
    pub(crate) fn note_vote(
        &mut self,
        peer: NodeId,
        notification: &Notification,
        is_fresh: bool,
        may_be_java: bool,
    ) {
        if notification.is_poll() {
            return;
        }
        if (notification.vote.epoch, notification.vote.zxid) == (0, 0) {
            self.evidence.empty.insert(peer);
        } else {
            self.evidence.empty.remove(&peer);
        }

        // A Java server has no identity, so it may belong to an unrelated ensemble.
        if notification.vote.zxid > 0 && !may_be_java && self.has_split_off(peer) {
            self.evidence.apart.insert(peer);
        }

        if is_fresh {
            let undecided: Vec<NodeId> =
                self.reports.keys().copied().filter(|&id| self.has_split_off(id)).collect();
            undecided.into_iter().for_each(|id| self.adopt(id));
        }
    }

    /// Makes a server without history adopt the lists of `peer`, so that it cannot help to
    /// overwrite data committed under them.
    pub(super) fn adopt(&mut self, peer: NodeId) {
        if !self.current.contains(peer) || self.has_split_off(peer) && !self.grows_from(peer) {
            return;
        }
        for list in self.report(peer).to_vec() {
            if KeptVoters::of(&list, &self.current) != KeptVoters::None {
                self.require(list);
            }
        }
    }

    /// Whether a server without history takes `peer`, which seems to have split off, for the
    /// ensemble from which its list grows.
    ///
    /// The lists look the same in both cases. After a split, the other voters have a history of
    /// their own, which following `peer` could overwrite. So they must be known to be empty: all of
    /// them, or enough to elect a leader without data.
    fn grows_from(&self, peer: NodeId) -> bool {
        let is_empty = |id| id == self.me || self.evidence.empty.contains(&id);
        let is_theirs = |id| self.report(peer).first().is_some_and(|theirs| theirs.contains(id));
        self.current.is_quorum(is_empty)
            || self.current.voters.iter().all(|&id| is_empty(id) || is_theirs(id))
    }

    /// Requires a previous list of `peer` that kept a minority of the current voters. This server
    /// may have been removed while it was down, and be returning with the other omitted voters, who
    /// are a quorum without the writes since.
    pub(super) fn adopt_missed_minority(&mut self, peer: NodeId) {
        let [theirs, previous @ ..] = self.report(peer) else { return };
        if self.evidence.has_served
            || !self.current.voters.contains(&peer)
            || !same_quorums(theirs, &self.current)
        {
            return;
        }

        let is_missed = |list: &&Configuration| {
            list.voters.is_subset(&self.current.voters)
                && KeptVoters::of(&self.current, list) == KeptVoters::Minority
        };
        let missed: Vec<Configuration> = previous.iter().filter(is_missed).cloned().collect();
        missed.into_iter().for_each(|list| self.require(list));
    }

    /// Undoes a separation when the omitted voter `peer` returns before all remaining voters have
    /// separated. These wait for a quorum of the previous list again, and `peer` would not help to
    /// form one under a server that has split off.
    pub(crate) fn resume_previous_list(&mut self, peer: NodeId) {
        if self.is_voter(peer) || self.current.contains(peer) || self.has_separated(peer) {
            return;
        }

        let mut reports = self
            .current
            .voters
            .iter()
            .filter(|&&id| self.uses_current(id))
            .flat_map(|&id| self.report(id));
        let is_dropped = |list: &&Configuration| {
            list.voters.contains(&peer)
                && KeptVoters::of(list, &self.current) == KeptVoters::Minority
        };
        let dropped = reports.find(is_dropped).cloned();
        if let Some(list) = dropped {
            self.require(list);
        }
    }

    fn require(&mut self, list: Configuration) {
        if !self.local().any(|local| same_quorums(local, &list)) {
            self.previous.push(list);
            self.update_uniform();
        }
    }

    /// Whether voters of the current list have taken the data into another ensemble. A quorum
    /// without them would start a second history, whose writes are lost when the omitted servers
    /// stop.
    pub(crate) fn is_superseded(&self) -> bool {
        self.evidence.apart.iter().filter(|&&peer| self.has_split_off(peer)).any(|&peer| {
            let theirs = &self.report(peer)[0];
            KeptVoters::of(&self.current, theirs) == KeptVoters::Minority
                && remaining(&self.current, theirs).all(|id| self.evidence.apart.contains(&id))
        })
    }

    /// Requires a quorum of a list that keeps a minority of the current voters, and returns that
    /// list.
    ///
    /// The list must be able to form a quorum, or one mistyped zoo.cfg would stop the ensemble. And
    /// its servers must still require the current list, or they may have another history already.
    pub(crate) fn fence(&mut self) -> Option<Configuration> {
        let is_due = |list: &&Configuration| {
            let uses_list =
                |id| self.report(id).first().is_some_and(|theirs| same_quorums(theirs, list));
            KeptVoters::of(&self.current, list) == KeptVoters::Minority
                && !self.local().any(|local| same_quorums(local, list))
                && list.is_quorum(uses_list)
                && remaining(&self.current, list)
                    .all(|id| uses_list(id) && self.has_reported(id, &self.current))
        };
        let list = self.reports.values().filter_map(|lists| lists.first()).find(is_due)?.clone();
        self.require(list.clone());
        Some(list)
    }

    pub(crate) fn note_serving(&mut self) {
        self.evidence.has_served = true;
    }

    /// Replaces a previous list whose omitted voters are gone by one list for each remaining voter,
    /// because any of these may have the only copy of a write. Returns `Some` if it did, with
    /// whether that is known to be safe or intended.
    ///
    /// A peer that `is_connected` may only be paused, or run release 0.4.0, which ignores the votes
    /// of a minority's list.
    pub(crate) fn separate(
        &mut self,
        now: Instant,
        timeout: Duration,
        is_absent: impl Fn(NodeId) -> bool,
        is_connected: impl Fn(NodeId) -> bool,
    ) -> Option<bool> {
        let is_due = |list: &Configuration| {
            KeptVoters::of(list, &self.current) == KeptVoters::Minority
                && (self.is_dropped_by_remaining(list) || self.are_omitted_gone(list, &is_absent))
        };
        let Some(index) = self.previous.iter().position(is_due) else {
            self.evidence.gone_since = None;
            return None;
        };

        let list = &self.previous[index];
        let is_intended =
            list.voters.iter().any(|&id| !self.current.contains(id) && self.has_separated(id));
        let is_confirmed =
            is_intended || self.is_fenced(list) || self.is_dropped_by_remaining(list);
        if list.voters.iter().any(|&id| !self.current.contains(id) && is_connected(id)) {
            self.evidence.gone_since = None;
        }
        if !is_confirmed && now.since(*self.evidence.gone_since.get_or_insert(now)) < timeout {
            return None;
        }

        let list = self.previous.remove(index);
        for id in remaining(&list, &self.current).collect::<Vec<_>>() {
            self.require(Configuration::of([id]));
        }
        self.evidence.gone_since = None;
        self.update_uniform();
        Some(is_confirmed)
    }

    /// Whether all remaining voters of `list` have separated before this server, which is then none
    /// of them.
    fn is_dropped_by_remaining(&self, list: &Configuration) -> bool {
        remaining(list, &self.current)
            .all(|id| id != self.me && self.uses_current(id) && !self.has_reported(id, list))
    }

    /// Whether the current list could elect a leader now, and no omitted voter of `list` both
    /// responds and lists its voters.
    fn are_omitted_gone(&self, list: &Configuration, is_absent: impl Fn(NodeId) -> bool) -> bool {
        let is_ready = |id| id == self.me || self.uses_current(id) && !is_absent(id);
        let mut omitted = list.voters.iter().copied().filter(|&id| !self.current.contains(id));
        self.current.is_quorum(is_ready)
            && remaining(list, &self.current).all(is_ready)
            && omitted.all(|id| is_absent(id) || self.has_separated(id))
    }

    /// Whether the omitted voters of `list` have no writes of their own, and cannot commit any.
    fn is_fenced(&self, list: &Configuration) -> bool {
        // Commits from before the fence reach this server when it synchronizes.
        let has_fence = |id| self.evidence.has_served && self.has_reported(id, &self.current);
        !list.is_quorum(|id| !self.current.contains(id) && !has_fence(id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{State, Vote};

    const TIMEOUT: Duration = Duration::from_secs(10);

    /// Each digit is a server. Those after a slash are observers.
    fn list(text: &str) -> Configuration {
        let ids =
            |digits: &str| digits.bytes().map(|digit| NodeId(u64::from(digit - b'0'))).collect();
        let (voters, observers) = text.split_once('/').unwrap_or((text, ""));
        Configuration { voters: ids(voters), learners: ids(observers), hierarchy: None }
    }

    fn all(lists: &str) -> Vec<Configuration> {
        lists.split_whitespace().map(list).collect()
    }

    /// Server 1 with its own lists, starting with the current one, and the reports of its peers.
    fn server(own: &str, reports: &[(u64, &str)]) -> ServerLists {
        let mut lists = ServerLists::new(NodeId(1), all(own).remove(0), all(own).split_off(1));
        reports
            .iter()
            .for_each(|&(peer, reported)| lists.record(NodeId(peer), &all(reported), false));
        lists
    }

    fn vote(zxid: i64) -> Notification {
        Notification { state: State::Looking, vote: Vote { epoch: 0, zxid, leader: 1 }, round: 1 }
    }

    #[test]
    fn former_observers_need_no_previous_voter() {
        assert_eq!(server("123 456/123", &[]).previous(), []);
        assert_eq!(server("123/456 456/123", &[]).previous(), all("456/123"));
    }

    #[test]
    fn peer_has_not_split_off_during_a_growth_or_a_shrink() {
        let is_split = |own, theirs| server(own, &[(5, theirs)]).has_split_off(NodeId(5));
        assert!(
            is_split("12345", "45") && is_split("12345", "45 4 5") && is_split("123 123456", "456")
        );
        assert!(
            !is_split("12345", "345")
                && !is_split("1234567 567", "567")
                && !is_split("12345", "45 12345")
        );
    }

    #[test]
    fn only_empty_voters_tell_a_growth_from_a_split() {
        let grows = |current, theirs, empty: &[u64]| {
            let mut lists = server(current, &[]);
            lists.record(NodeId(5), &all(theirs), true);
            empty.iter().for_each(|&id| lists.note_vote(NodeId(id), &vote(0), true, false));
            lists.previous() == all(theirs)
        };
        assert!(grows("15", "5", &[]) && grows("125", "5", &[2]) && grows("12345", "5", &[2, 3]));
        assert!(
            !grows("125", "5", &[]) && !grows("12345", "45", &[2]) && !grows("123/45", "45", &[])
        );
    }

    #[test]
    fn fence_needs_a_list_that_runs_and_has_not_separated() {
        let fence = |reports: &[(u64, &str)]| server("12345", reports).fence();
        assert_eq!(fence(&[(4, "45 12345"), (5, "45 12345")]), Some(list("45")));
        assert_eq!(fence(&[(4, "45 12345"), (5, "12345")]), None);
        assert_eq!(fence(&[(4, "49 12345")]), None);
        assert_eq!(fence(&[(4, "45 4 5"), (5, "45 4 5")]), None);
    }

    #[test]
    fn separation_waits_for_the_remaining_voters_and_for_omitted_ones_that_respond() {
        let separates = |reports: &[(u64, &str)], absent: &[u64]| {
            let mut lists = server("12 1234", reports);
            lists.separate(Instant::ZERO, TIMEOUT, |id| absent.contains(&id.0), |_| false).is_some()
                && lists.previous() == all("1 2")
        };
        assert!(
            separates(&[(2, "12 1234")], &[3, 4])
                && separates(&[(2, "12 1234"), (3, "34 1234")], &[4])
        );
        assert!(!separates(&[(2, "12 1234"), (3, "1234")], &[4]));
        assert!(!separates(&[(2, "1234")], &[3, 4]) && !separates(&[(2, "12 1234")], &[2, 3, 4]));
    }

    #[test]
    fn minority_separates_at_once_only_behind_a_fence() {
        for (omitted, has_served, is_confirmed) in
            [("123 1", true, true), ("123 1", false, false), ("123", true, false)]
        {
            let mut lists = server("1 123", &[(2, omitted)]);
            lists.evidence.has_served = has_served;
            let mut separate = |timeouts, is_connected| {
                lists.separate(
                    Instant::ZERO + TIMEOUT * timeouts,
                    TIMEOUT,
                    |_| true,
                    |_| is_connected,
                )
            };
            assert_eq!(separate(0, true), is_confirmed.then_some(true));
            assert_eq!(separate(1, true), None);
            assert_eq!(separate(2, false), (!is_confirmed).then_some(false));
        }
    }

    #[test]
    fn only_voters_that_left_with_data_supersede_the_list() {
        let has_quorum = |own, zxid, may_be_java| {
            let mut lists = server(own, &[(4, "45"), (5, "45")]);
            [4, 5]
                .into_iter()
                .for_each(|id| lists.note_vote(NodeId(id), &vote(zxid), false, may_be_java));
            lists.is_quorum(|id| id.0 <= 3)
        };
        assert!(!has_quorum("12345", 7, false));
        assert!(has_quorum("12345", 0, false) && has_quorum("12345", 7, true));
        assert!(has_quorum("123/45", 7, false) && has_quorum("123 12345", 7, false));
    }
}
