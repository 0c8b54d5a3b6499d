//! ZooKeeper's dynamic reconfiguration: the log itself changes the list of servers (`reconfig`; Shraer, Reed, Malkhi and Junqueira, "Dynamic
//! Reconfiguration of Primary/Backup Clusters", 2012).
//!
//! ```text
//!   PROPOSAL of a change      pending: from here on both the list in force and the new one must have a quorum
//!   its COMMIT                in force: only the new one counts. If its leader is no voter there, it names the next one
//!                             (COMMITANDACTIVATE), and everybody goes there without an election
//! ```
//!
//! The next leader finds a pending change in its log, or heard of it with an earlier NEWLEADER. It needs both quorums to begin its epoch, which puts
//! the change into force (`Leader.startZkServer`). A server whose log lacks the change goes by the old list alone, and leads nobody: any quorum of
//! the old list has a server with the change, whose log is fresher.

use crate::role::RoleState;
use crate::{Decision, EPOCH_LEAP_MAX, LeaveReason, Message, Packet, Vote, Zab};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{Configuration, Entry, NodeId, Position, SmallMap};

/// The members of the ensemble from a given transaction on.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Membership {
    /// The transaction that made it so. (epoch, 0): the first leader of a list from zoo.cfg numbered it. [`Position::ZERO`]: a list from zoo.cfg
    /// that nobody has numbered yet.
    pub version: Position,
    /// Who votes, and who does not.
    pub configuration: Configuration,
    /// Whatever else the driver wants to know with it, such as addresses.
    pub text: Bytes,
}

/// Lets the log change the list of servers ([`Config::reconfiguration`](crate::Config)).
#[derive(Clone, Debug)]
pub struct ReconfigSetup {
    /// Returns the new membership if this transaction changes it. Its `version` must be the transaction's position, and it must have a voter.
    pub read: fn(&Entry) -> Option<Membership>,
    /// The membership in force.
    pub present: Membership,
    /// Later memberships that may not be committed yet, in order of their versions. What is in the log after `present` must be either here or in
    /// `Recovered::tail`.
    pub pending: Vec<Membership>,
}

/// Extra data that goes with a message if dynamic reconfiguration is on. ([`Message`] has no room for it.)
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ReconfigInfo {
    /// With a notification: the sender's membership. With NEWLEADER: the latest that the leader wants in force.
    pub membership: Option<Membership>,
    /// With a notification: the lists that are pending for the sender. A receiver that does not know them yet can then vote for their servers, too.
    pub pending: Vec<Configuration>,
    /// With the COMMIT or INFORM of a change: who leads from now on.
    pub successor: Option<NodeId>,
}

/// The current and pending memberships of this server.
#[derive(Clone, Debug)]
pub(crate) struct Memberships {
    read: fn(&Entry) -> Option<Membership>,
    present: Membership,
    pending: Vec<PendingReconfig>,
    /// What came with the message that is next.
    heard: ReconfigInfo,
    /// The version that came with its leader's NEWLEADER.
    announced: Position,
    /// What is pending for others who look for a leader and vote by a list that counts here.
    others: SmallMap<NodeId, Vec<Configuration>>,
    /// Whom this server named with the last change that it committed, or passed on to observers.
    named: Option<(Position, NodeId)>,
}

#[derive(Clone, Debug)]
struct PendingReconfig {
    membership: Membership,
    /// Its transaction is known to be in the log, and it stands or falls with that. Otherwise it stands or falls with a leader that announces it.
    is_logged: bool,
}

impl Memberships {
    /// What a server begins with whose log ends at `last`, and whose currentEpoch is `current`.
    pub(crate) fn new(reconfiguration: &ReconfigSetup, current: u64, last: Position, tail: &[Entry]) -> Memberships {
        let ReconfigSetup { read, present, pending } = reconfiguration.clone();
        let (heard, announced) = (ReconfigInfo::default(), Position::ZERO);
        let mut memberships =
            Memberships { read, present, pending: Vec::new(), heard, announced, others: SmallMap::new(), named: None };
        // Kept before its transaction was logged, and that is lost: then nobody was told that it is here.
        let is_lost = |version: Position| version.index > 0 && version.epoch == current && version > last;
        for membership in pending.into_iter().filter(|pending| !is_lost(pending.version)) {
            memberships.add(membership, false);
        }
        for entry in tail {
            memberships.note(entry);
        }
        memberships
    }

    /// The list of servers may be changed by this transaction. True if it is.
    fn note(&mut self, entry: &Entry) -> bool {
        let changed = (self.read)(entry).filter(|new| !new.configuration.voters.is_empty());
        changed.is_some_and(|membership| self.add(membership, true))
    }

    fn add(&mut self, membership: Membership, is_logged: bool) -> bool {
        if membership.version <= self.present.version {
            return false;
        }
        match self.pending.binary_search_by_key(&membership.version, |pending| pending.membership.version) {
            Ok(at) => {
                self.pending[at].is_logged |= is_logged;
                false
            }
            Err(at) => {
                self.pending.insert(at, PendingReconfig { membership, is_logged });
                true
            }
        }
    }

    /// The latest that this server knows of.
    fn latest(&self) -> &Membership {
        self.pending.last().map_or(&self.present, |pending| &pending.membership)
    }

    /// The next change that is to be committed.
    pub(crate) fn next_change(&self) -> Option<Position> {
        self.pending.iter().find(|pending| pending.is_logged).map(|pending| pending.membership.version)
    }
}

impl Zab {
    /// The memberships that count for this server: the one in force, then those that may not be committed yet. Empty unless the log may change
    /// the list ([`Config::reconfiguration`](crate::Config)).
    ///
    /// The driver keeps them on disk. Whenever they have changed, that must be done before it carries out what the step asked for.
    pub fn memberships(&self) -> impl Iterator<Item = &Membership> + Clone {
        self.memberships.iter().flat_map(|memberships| {
            let pending = memberships.pending.iter().map(|pending| &pending.membership);
            core::iter::once(&memberships.present).chain(pending)
        })
    }

    /// What the driver sends along with `message`, which this server has just asked it to send. Nothing unless the log may change the list.
    pub fn beside(&self, message: &Message) -> ReconfigInfo {
        let Some(memberships) = &self.memberships else { return ReconfigInfo::default() };
        let named = |at: Position| memberships.named.filter(|(change, _)| *change == at).map(|(_, successor)| successor);
        match message {
            Message::Notification(_) => {
                let pending = memberships.pending.iter().map(|pending| pending.membership.configuration.clone());
                ReconfigInfo { membership: Some(memberships.present.clone()), pending: pending.collect(), successor: None }
            }
            // Of a leader that has its epoch, a Java learner would take a pending one for committed (`Learner.syncWithLeader`, UPTODATE).
            Message::Packet(Packet::NewLeader { .. }) => {
                let leads = self.established().is_some() || self.is_observer_master();
                let membership = if leads { &memberships.present } else { memberships.latest() };
                ReconfigInfo { membership: Some(membership.clone()), ..ReconfigInfo::default() }
            }
            Message::Packet(Packet::Activate { position }) => {
                ReconfigInfo { successor: named(*position), ..ReconfigInfo::default() }
            }
            Message::Packet(Packet::Inform { entry }) => {
                ReconfigInfo { successor: named(entry.position), ..ReconfigInfo::default() }
            }
            Message::Packet(_) => ReconfigInfo::default(),
        }
    }

    /// Tells this server what came along with the message that it is given next.
    pub fn hear_beside(&mut self, beside: ReconfigInfo) {
        if let Some(memberships) = &mut self.memberships {
            memberships.heard = beside;
        }
    }

    /// Forgets what came with a message that did not want it.
    pub(crate) fn forget_beside(&mut self) {
        if let Some(memberships) = &mut self.memberships {
            memberships.heard = ReconfigInfo::default();
        }
    }

    /// The log goes on with this entry.
    pub(crate) fn note_change(&mut self, entry: &Entry) {
        if self.memberships.as_mut().is_some_and(|memberships| memberships.note(entry)) {
            self.count_by_memberships();
        }
    }

    /// The log is cut after `to`: what is cut was never committed.
    pub(crate) fn forget_changes(&mut self, to: Position) {
        let Some(memberships) = &mut self.memberships else { return };
        memberships.pending.retain(|pending| !pending.is_logged || pending.membership.version <= to);
        self.count_by_memberships();
    }

    /// What was to follow a snapshot is given up with it, and never comes to the log.
    pub(crate) fn doubt_unlogged(&mut self) {
        let (Some(memberships), RoleState::Following(following)) = (&mut self.memberships, &self.is) else { return };
        let is_given_up = |version: Position| following.pending.iter().any(|entry| entry.position == version);
        for pending in memberships.pending.iter_mut().filter(|pending| is_given_up(pending.membership.version)) {
            pending.is_logged = false;
        }
    }

    /// A snapshot took the log's place. Only its leader knows which changes it holds.
    pub(crate) fn doubt_changes(&mut self) {
        for pending in self.memberships.iter_mut().flat_map(|memberships| &mut memberships.pending) {
            pending.is_logged = false;
        }
    }

    /// Whose word counts from now on.
    pub(crate) fn count_by_memberships(&mut self) {
        let Some(memberships) = &self.memberships else { return };
        // After a restore the membership is newer than the log, and a reconfig with a lower zxid than its version would be ignored
        // (`QuorumPeer.setQuorumVerifier`). So a new epoch must exceed the version's, unless learners would reject that leap.
        let epoch = memberships.latest().version.epoch;
        if epoch < self.accepted + EPOCH_LEAP_MAX / 2 {
            self.epoch_floor = self.epoch_floor.max(epoch);
        }
        let present = memberships.present.configuration.clone();
        self.config.configuration_version = memberships.present.version.zxid();
        self.config.configuration = present.clone();
        let counts = !self.config.is_bent(crate::mutant::Mutant::PendingListDoesNotCount);
        let pending = memberships.pending.iter().filter(|_| counts);
        self.lists.replace(present, pending.map(|pending| pending.membership.configuration.clone()).collect());
    }

    /// The log is committed up to here, and so are its changes. True if there is one that was not in force.
    pub(crate) fn put_into_force(&mut self, upto: Position) -> bool {
        let Some(memberships) = &self.memberships else { return false };
        let is_committed = |pending: &&PendingReconfig| pending.is_logged && pending.membership.version <= upto;
        let committed = memberships.pending.iter().rfind(is_committed).map(|pending| pending.membership.clone());
        committed.map(|membership| self.adopt(membership)).is_some()
    }

    /// This leader has its epoch: what it found pending is in force (`Leader.startZkServer`).
    pub(crate) fn lead_by_latest(&mut self) {
        let Some(memberships) = &self.memberships else { return };
        let latest = memberships.latest().clone();
        if latest.version > memberships.present.version {
            self.adopt(latest);
        }
    }

    /// UPTODATE: what the leader announced is in force (`Learner.syncWithLeader`), unless it was proposed in this very epoch and is not committed:
    /// then its COMMIT says so. What earlier leaders announced, and this one does not know of, no quorum has heard of.
    pub(crate) fn follow_by_announced(&mut self, epoch: u64) {
        let Some(memberships) = &mut self.memberships else { return };
        let (beginning, committed) = (Position::new(epoch, 0), self.committed);
        let announced = memberships.announced;
        let is_meant =
            |pending: &&PendingReconfig| pending.membership.version == announced && announced <= beginning.max(committed);
        let meant = memberships.pending.iter().find(is_meant).map(|pending| pending.membership.clone());
        // A version from a later epoch is left over from before a restore.
        let is_of_this_epoch = |version: Position| version > beginning && version.epoch == epoch;
        memberships.pending.retain(|pending| pending.is_logged || is_of_this_epoch(pending.membership.version));
        match meant {
            Some(membership) => self.adopt(membership),
            None => self.count_by_memberships(),
        }
    }

    fn adopt(&mut self, membership: Membership) {
        let Some(memberships) = &mut self.memberships else { return };
        let (version, voters) = (membership.version, membership.configuration.voters.len());
        memberships.pending.retain(|pending| pending.membership.version > version);
        memberships.present = membership;
        self.count_by_memberships();
        self.explain(Decision::Reconfigured { version, voters });
    }

    /// The epoch of a leader has its number. A list from zoo.cfg gets its version from the first leader, so that it beats the lists with which
    /// newcomers are started (ZOOKEEPER-1783, `Leader.lead`).
    pub(crate) fn number_first_membership(&mut self, epoch: u64) {
        let Some(memberships) = &mut self.memberships else { return };
        if memberships.latest().version == Position::ZERO {
            let membership = Membership { version: Position::new(epoch, 0), ..memberships.present.clone() };
            memberships.add(membership, false);
            self.count_by_memberships();
        }
    }

    /// NEWLEADER names the latest membership that its leader wants in force.
    pub(crate) fn hear_of_leaders_membership(&mut self) {
        let Some(memberships) = &mut self.memberships else { return };
        memberships.announced = Position::ZERO;
        let Some(membership) = memberships.heard.membership.take() else { return };
        memberships.announced = membership.version;
        if !membership.configuration.voters.is_empty() && memberships.add(membership, false) {
            self.count_by_memberships();
        }
    }

    /// What came with a notification. True if this server has to begin its election anew.
    pub(crate) fn learn_membership(&mut self, from: NodeId) -> bool {
        let begins_anew = self.take_over_membership();
        let Some(memberships) = &mut self.memberships else { return false };
        // A candidate that is only on a pending list can be elected if one of our voters needs it (see `may_lead`). So keep only the lists of voters,
        // and only the latest that each one sent.
        memberships.others.insert(from, core::mem::take(&mut memberships.heard.pending));
        memberships.others.retain(|&other, pending| !pending.is_empty() && self.lists.is_voter(other));
        begins_anew
    }

    /// A server that looks for a leader takes over a later membership from any peer where it is in force (`FastLeaderElection`, `WorkerReceiver`).
    /// True if it has to begin anew.
    fn take_over_membership(&mut self) -> bool {
        let Some(memberships) = &mut self.memberships else { return false };
        let Some(membership) = memberships.heard.membership.take() else { return false };
        let is_later = membership.version > memberships.present.version && !membership.configuration.voters.is_empty();
        if !is_later || !matches!(self.is, RoleState::Looking(_)) {
            return false;
        }
        let differs = membership.configuration != memberships.present.configuration || !memberships.pending.is_empty();
        self.adopt(membership);
        if differs {
            self.become_looking(self.now);
        }
        differs
    }

    /// Whether a server may be voted for. This includes a server that is a voter only in a list that is pending at another voter. It may have data
    /// that no other server has, and then all must vote for it.
    pub(crate) fn may_lead(&self, id: NodeId) -> bool {
        let others = self.memberships.iter().flat_map(|memberships| &memberships.others);
        // Lists may have changed since they said it.
        let mut pending = others.filter(|&(&other, _)| self.lists.is_voter(other)).flat_map(|(_, lists)| lists);
        self.lists.may_lead(id) || pending.any(|list| list.weight(id) > 0)
    }

    /// Of two with the same data the one is better that votes by the list in force: Java's servers vote for no other
    /// (`totalOrderPredicate`).
    pub(crate) fn is_better_by_list(&self, new: Vote, current: Vote) -> bool {
        let votes = |vote: Vote| u64::try_from(vote.leader).is_ok_and(|id| self.config.configuration.weight(NodeId(id)) > 0);
        let rank = |vote: Vote| (vote.epoch, vote.zxid, self.memberships.is_some() && votes(vote), vote.leader);
        rank(new) > rank(current)
    }

    /// Whether this server is to follow its leader's log entry by entry: also if it is on no list, so that it can be made a voter.
    pub(crate) fn takes_part(&self) -> bool {
        let is_observer = |memberships: &Memberships| memberships.present.configuration.learners.contains(&self.config.id);
        self.lists.is_voter(self.id()) || self.memberships.as_ref().is_some_and(|memberships| !is_observer(memberships))
    }

    /// Who leads once the change at `position` is committed: this server if it votes by the new list, or else the voter that has acknowledged most
    /// (`Leader.getDesignatedLeader`).
    pub(crate) fn name_successor(&mut self, position: Position) -> NodeId {
        let me = self.id();
        let Some(memberships) = &mut self.memberships else { return me };
        let RoleState::Leading(leading) = &mut self.is else { return me };
        let change = memberships.pending.iter().find(|pending| pending.membership.version == position);
        let voters = change.map(|change| &change.membership.configuration);
        let successor = match voters {
            Some(new) if new.weight(me) == 0 => {
                let fit = new.voters.iter().copied().filter(|&id| new.weight(id) > 0);
                fit.max_by_key(|&id| (leading.acked(id), id)).unwrap_or(me)
            }
            _ => me,
        };
        memberships.named = Some((position, successor));
        if successor != me {
            leading.successor = Some(successor);
            leading.retires_at = self.now + self.config.tick;
        }
        successor
    }

    /// If this follower has just passed a change on to its observers, they are to hear who leads from now on (`ObserverMaster.informAndActivate`).
    pub(crate) fn repeat_successor(&mut self) {
        let (Some(memberships), RoleState::Following(following)) = (&mut self.memberships, &self.is) else { return };
        if let Some(change) = memberships.next_change().filter(|&change| change <= self.committed) {
            memberships.named = Some((change, memberships.heard.successor.unwrap_or(following.elected)));
        }
    }

    /// Whether the leader has just named another one.
    pub(crate) fn is_handed_on(&self) -> bool {
        let successor = self.memberships.as_ref().and_then(|memberships| memberships.heard.successor);
        matches!((&self.is, successor), (RoleState::Following(following), Some(next)) if next != following.elected)
    }

    /// A change is in force. This server may have another part from now on, or another leader.
    pub(crate) fn take_new_place(&mut self) {
        let successor = self.memberships.as_mut().and_then(|memberships| memberships.heard.successor.take());
        let RoleState::Following(following) = &self.is else { return };
        let leader = following.elected;
        let next = successor.unwrap_or(leader);
        if next != leader {
            self.part(LeaveReason::HandsOver { to: next });
        } else if self.takes_part() != self.takes_part {
            self.part(LeaveReason::OtherPart);
        } else {
            // It may have become a voter, or be none any more.
            return self.settle_part();
        }
        self.go_to(next);
    }

    /// A leader that is none by the new list goes once everybody has left it, or after a tick, and follows the next one.
    pub(crate) fn retire(&mut self) {
        let RoleState::Leading(leading) = &mut self.is else { return };
        let Some(successor) = leading.successor else { return };
        if !leading.learners.is_empty() && leading.retires_at > self.now {
            return;
        }
        // Its client wants to hear that the change is done.
        if self.applied < self.committed {
            leading.retires_at = self.now + self.config.tick;
            return;
        }
        self.step_down(crate::StepDownReason::Replaced { by: successor });
        self.go_to(successor);
    }

    /// Follows the designated leader without an election, or leads if that is this server.
    fn go_to(&mut self, leader: NodeId) {
        self.settle_part();
        if leader == self.id() && !self.votes {
            return self.become_looking(self.now);
        }
        let vote = Vote { epoch: self.current as i64, zxid: self.committed.zxid() as i64, leader: leader.0 as i64 };
        self.become_elected(vote, self.round);
    }
}
