//! Membership changes (Raft thesis §4; etcd's raft.go and confchange).
//!
//! ```text
//!   Reconfigure ──▶ an entry like any other ──▶ committed by the old members ──▶ applied ──▶ reconfigure(): the new ones count
//! ```
//!
//! The paper lets a configuration count from the moment when it is in the log. etcd lets it count once it is applied, and so does this crate, because
//! members of both make one cluster. Then members may decide by configurations that are several changes apart, and of those not every two share a
//! quorum. Three rules ensure that all members that can decide anything are at most one change apart:
//!
//! 1. *One at a time.* A leader takes a change once it has applied the one before it, and everything that it found in its log when it was
//!    elected, its own first entry included (the bug that Ongaro reported in 2015; etcd: pendingConfIndex). So of two changes in a log the
//!    first is committed.
//! 2. *A member that holds the second change knows that the first is committed.* The leader knew it, and says it with every append. The follower
//!    writes it down in the very write that holds the second, so a crash leaves both or neither: see `Disk::carries`.
//! 3. *A member applies every change that it knows to be committed before it campaigns* (etcd: hasUnappliedConfChanges).
//!
//! So a candidate with a configuration that is two changes old does not hold the second of them. But that one is on a quorum of the members after the
//! first, and each quorum of those before has a member in it. This member refuses its vote (§5.4.1).

use crate::members::Members;
use crate::mutant::Mutant;
use crate::role::{DeferredCandidacy, Role};
use crate::{CampaignReason, Decision, Ineligibility, Joint, Progress, Raft, RaftOutput, StepDownReason};
use alloc::boxed::Box;
use alloc::vec;
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{DropReason, Dropped, Entry, EntryKind, FetchRecipient, Instant, NodeId};

/// The log indexes of membership changes, from the applied index on.
#[derive(Clone, Debug)]
pub(crate) struct ConfChangeIndexes {
    /// Whether an entry up to here is a change nobody has said: it was in the log when the process started.
    untold: u64,
    /// The indexes of later ones that are.
    known: Vec<u64>,
}

impl ConfChangeIndexes {
    /// Of a log that ends at `last`.
    pub(crate) fn new(last: u64) -> ConfChangeIndexes {
        ConfChangeIndexes { untold: last, known: Vec::new() }
    }

    /// The log is cut off after `after`, and goes on with these.
    pub(crate) fn on_append(&mut self, after: u64, entries: &[Entry]) {
        self.untold = self.untold.min(after);
        self.known.retain(|&index| index <= after);
        self.known.extend(entries.iter().filter(|entry| is_change(entry)).map(|entry| entry.position.index));
    }

    /// The state machine holds everything up to here.
    pub(crate) fn on_applied(&mut self, applied: u64) {
        self.known.retain(|&index| index > applied);
    }

    /// Whether there is, or may be, one after `after` and up to `upto`.
    pub(crate) fn may_be_within(&self, after: u64, upto: u64) -> bool {
        after < upto.min(self.untold) || self.are_within(after, upto)
    }

    /// Whether one is known to be there.
    pub(crate) fn are_within(&self, after: u64, upto: u64) -> bool {
        self.known.iter().any(|&index| after < index && index <= upto)
    }
}

fn is_change(entry: &Entry) -> bool {
    entry.kind == EntryKind::Configuration
}

impl Raft {
    /// An operator wants other members. The change goes into the log, unless an earlier one may be on its way.
    pub(crate) fn on_change_wanted(&mut self, change: Bytes) {
        if let Some(reason) = self.refuses_proposals() {
            return self.decline(Dropped::Reconfiguration, reason);
        }
        if self.members.joint().is_some_and(|joint| joint.leave().is_some()) {
            // That comes first, and by itself.
            return self.decline(Dropped::Reconfiguration, DropReason::Busy);
        }
        let open = self.open_change().filter(|_| !self.config.is_bent(Mutant::TakesSecondChange));
        let Some(entry) = open else { return self.append_change(change) };
        let applied = self.applied;
        let told = self.role.leading_mut().map(|leading| core::mem::replace(&mut leading.change_awaited, entry));
        if told != Some(entry) {
            self.explain(Decision::ChangeWaits { entry, applied });
        }
        self.decline(Dropped::Reconfiguration, DropReason::Busy);
    }

    /// The entry that this leader has to apply before it takes a change: see rule 1 above.
    fn open_change(&self) -> Option<u64> {
        let entry = self.role.leading()?.change_at;
        (self.applied < entry).then_some(entry)
    }

    /// Two configurations end by themselves, if they are meant to: the leader of the moment proposes that (etcd: AutoLeave).
    pub(crate) fn leave_joint(&mut self) {
        let Some(leave) = self.members.joint().and_then(|joint| joint.leave()).cloned() else { return };
        // In this step the log may have changed already. There will be another.
        if self.refuses_proposals().is_none() && self.open_change().is_none() && !self.disk.has_append() {
            self.append_change(leave);
        }
    }

    fn append_change(&mut self, change: Bytes) {
        self.append_own(EntryKind::Configuration, vec![change]);
        let last = self.history.last().index;
        if let Some(leading) = self.role.leading_mut() {
            leading.change_at = last;
        }
    }

    /// How many of these entries a follower may take, if its log is cut off before the entry at `known`. A write that cuts cannot say that any
    /// of its own entries are committed (see `Disk::carries`), so there is none with two changes. The leader sends the rest again.
    pub(crate) fn takes_of(&self, entries: &[Entry], known: usize) -> usize {
        let cuts = entries.get(known).is_some_and(|first| first.position.index <= self.history.last().index);
        let second = entries.iter().enumerate().skip(known).filter(|(_, entry)| is_change(entry)).nth(1);
        second.filter(|_| cuts).map_or(entries.len(), |(at, _)| at)
    }

    /// Whether this member knows of a committed change that it has not applied: it may not stand yet (rule 3 above).
    pub(crate) fn awaits_change(&self) -> bool {
        self.changes.may_be_within(self.applied, self.committed) && !self.config.is_bent(Mutant::StandsBeforeChange)
    }

    /// It is time to stand, but a change has to be applied first. It stands the moment that this is done, unless there is a leader by then.
    pub(crate) fn put_off(&mut self, why: CampaignReason, transfer: bool) {
        let (committed, applied) = (self.committed, self.applied);
        self.explain(Decision::DidNotStand(Ineligibility::ChangeNotApplied { committed, applied }));
        if !transfer {
            self.become_follower(None);
        }
        let until = self.now + self.config.election_timeout;
        if let Some(following) = self.role.following_mut() {
            following.put_off = Some(DeferredCandidacy { why, transfer, until });
        }
    }

    /// Something was applied: perhaps what kept this member from standing.
    pub(crate) fn stand_after_change(&mut self) {
        if self.awaits_change() {
            return;
        }
        let Some(following) = self.role.following_mut() else { return };
        let Some(DeferredCandidacy { why, transfer, until }) = following.put_off.take() else { return };
        // A wish to hand over that has grown old is void, and so is a reason that a leader has refuted.
        let stands = if transfer { following.leader.is_some() } else { following.leader.is_none() };
        if stands && self.now < until && self.is_promotable() && self.is_fit() {
            if transfer { self.stand_for_real(why, true) } else { self.stand(why) }
        }
    }

    /// The same as [`Consensus::reconfigure`](consensus::Consensus::reconfigure), for a change that puts two configurations into force at once.
    /// `reconfigure` ends that.
    ///
    /// ```
    /// use bytes::Bytes;
    /// use consensus::{Configuration, Consensus, Entry, EntryKind, Input, Instant, NodeId, Output, Position};
    /// use raft::{Config, Joint, Raft, Recovered};
    ///
    /// // Member 1 is alone, leads, and is to be replaced by 2, 3 and 4.
    /// let alone = Configuration::of([NodeId(1)]);
    /// let others = Configuration::of([NodeId(2), NodeId(3), NodeId(4)]);
    /// let mut raft = Raft::new(Config::new(NodeId(1)), Recovered { configuration: alone, ..Recovered::default() }, 1, Instant::ZERO);
    /// let mut inputs = vec![Input::Timeout];
    /// let mut proposed = Vec::new();
    /// while let Some(input) = inputs.pop() {
    ///     let (now, mut outputs) = (Instant::from_nanos(1), Vec::new());
    ///     raft.step(now, input, &mut outputs);
    ///     for output in outputs {
    ///         match output {
    ///             Output::Persist(persist) => inputs.push(Input::Persisted { ticket: persist.ticket }),
    ///             Output::Apply { entries } => {
    ///                 for Entry { position, kind, data } in entries {
    ///                     if kind == EntryKind::Configuration && data == "replace" {
    ///                         let joint = Joint::new([NodeId(1)], others.clone()).ended_by(Bytes::from("end"));
    ///                         raft.reconfigure_jointly(now, joint, &mut Vec::new());
    ///                     }
    ///                     proposed.push(data);
    ///                     inputs.push(Input::Applied { position });
    ///                 }
    ///             }
    ///             _ => {}
    ///         }
    ///     }
    ///     if inputs.is_empty() && proposed.len() == 1 {
    ///         inputs.push(Input::Reconfigure { change: Bytes::from("replace") });
    ///     }
    /// }
    /// // The leader has proposed "end". That needs 1 and a majority of the others, who do not answer here.
    /// assert_eq!(proposed, ["", "replace"]);
    /// assert!(raft.joint().is_some() && raft.last() == Position::new(1, 3));
    /// ```
    pub fn reconfigure_jointly(&mut self, now: Instant, joint: Joint, out: &mut Vec<RaftOutput>) {
        self.change_members(now, Members::Two(Box::new(joint)), out);
    }

    /// Tells a member that two configurations are in force where its state machine stands. To be called right after [`Raft::new`], and right
    /// after the step with [`Input::Installed`](consensus::Input::Installed), if that is so: a snapshot and [`Recovered`](crate::Recovered) have
    /// room for one configuration, which is [`Joint::members`].
    ///
    /// # Panics
    ///
    /// If the member was told of another configuration.
    pub fn resume_joint(&mut self, joint: Joint) {
        assert_eq!(joint.members(), self.configuration(), "this member stands elsewhere");
        self.members = Members::Two(Box::new(joint));
        self.follow_as_member();
        self.restart_election_timer();
    }

    pub(crate) fn change_members(&mut self, now: Instant, mut members: Members, out: &mut Vec<RaftOutput>) {
        if let Members::Two(joint) = &members
            && self.config.is_bent(Mutant::LeavesJointEarly)
        {
            members = Members::One(joint.members().clone());
        }
        core::mem::swap(&mut self.out, out);
        self.now = self.now.max(now);
        self.notice_absence();
        self.on_time();
        if members != self.members {
            self.on_members(members);
        }
        self.settle();
        core::mem::swap(&mut self.out, out);
        if cfg!(debug_assertions) {
            self.check();
        }
    }

    /// A change was applied: these are the members now.
    fn on_members(&mut self, members: Members) {
        let before = core::mem::replace(&mut self.members, members);
        let configuration = self.configuration().clone();
        let old = self.members.joint().map(|joint| joint.old().clone()).unwrap_or_default();
        for gone in before.all().members().filter(|&member| !configuration.contains(member)) {
            self.forget_member(gone);
        }
        self.explain(Decision::MembersChanged { configuration, old });
        match &self.role {
            Role::Leader(_) => self.lead_members(&before),
            // Whom it asked is no longer who decides.
            Role::PreCandidate(_) | Role::Candidate(_) => self.become_follower(None),
            Role::Follower(_) | Role::Learner(_) => {
                let leader = self.leader();
                let gone = before.all().contains(self.id()) && !self.configuration().contains(self.id());
                let leaves = |leader| before.is_voter(leader) && !self.members.is_voter(leader);
                let leader_leaves = leader.is_some_and(leaves);
                if gone {
                    // Nobody speaks to it from now on.
                    self.become_follower(None);
                }
                self.follow_as_member();
                if leader_leaves {
                    self.await_next_leader();
                }
            }
        }
    }

    /// Drops all state for a removed member. If it comes back, it is treated as a new member.
    fn forget_member(&mut self, gone: NodeId) {
        self.incarnations.remove(&gone);
        self.sending.remove(&gone);
        self.holds.remove(&gone);
        self.fetches.remove(&FetchRecipient::Peer(gone));
        if let Some(leading) = self.role.leading_mut() {
            leading.progress.remove(&gone);
            leading.rounds.forget(gone);
            // A follower's answers still leave: a leader that is gone needs them to hand over.
            self.disk.forget(gone);
        }
    }

    /// The timer of who may stand now begins, that of who may not ends. Whom it follows, and since when it heard of it, stays.
    fn follow_as_member(&mut self) {
        let promotable = self.is_promotable();
        let Some(mut following) = self.role.following().cloned() else { return };
        if promotable != (following.election_at != Instant::NEVER) {
            following.election_at = self.draw_election_at();
        }
        self.role = if self.is_learner() { Role::Learner(following) } else { Role::Follower(following) };
    }

    /// Called when this member's leader leaves the cluster. The leader tells another member to campaign, but a member that has stopped listening to
    /// it misses that message. It need not wait for a whole timeout.
    fn await_next_leader(&mut self) {
        let heartbeat = self.config.heartbeat_interval;
        let soon = self.now + self.chance.between(heartbeat * 2, heartbeat * 4);
        let early = self.config.stands_early() && self.is_promotable();
        let Some(following) = self.role.following_mut() else { return };
        following.leader_leaves = true;
        if early {
            following.election_at = following.election_at.min(soon);
        }
        if self.lease().is_none() {
            self.answer_kept();
        }
    }

    /// This leader's followers are others now, and so is who decides.
    fn lead_members(&mut self, before: &Members) {
        let (id, now, last) = (self.id(), self.now, self.history.last().index);
        let members: Vec<NodeId> = self.configuration().members().filter(|&member| member != id).collect();
        let Some(leading) = self.role.leading_mut() else { return };
        for &member in &members {
            let progress = leading.progress.get_or_insert_with(member, || Progress::new(last));
            if !before.is_voter(member) {
                // It had no time to be heard yet (etcd: RecentActive of a new member).
                progress.counts_from(now);
            }
        }
        let target = leading.transfer.map(|transfer| transfer.to);
        if target.is_some_and(|target| !self.members.is_voter(target)) {
            self.end_transfer(DropReason::BadTarget, "it is no voter any more");
        }
        for member in members.into_iter().filter(|&member| !before.all().contains(member)) {
            self.replicate(member, true);
        }
        // What was missing for a quorum may not be missing any more.
        self.advance_commit();
        self.close_round();
        if !self.members.is_voter(id) {
            // Who has everything learns by this that it is committed.
            self.send_heartbeats();
        }
        self.check_quorum();
        self.leave();
    }

    /// A leader that is no voter any more leads only until another does (thesis §4.2.2). It tries one after the other: some may not know yet that
    /// they can do without its vote, and learn that from nobody else.
    pub(crate) fn leave(&mut self) {
        let id = self.id();
        let Some(leading) = self.role.leading().filter(|leading| leading.transfer.is_none() && !self.members.is_voter(id)) else {
            return;
        };
        let Some(to) = self.best_successor_but(leading.left_to) else {
            self.explain(Decision::SteppedDown { term: self.term, because: StepDownReason::NotAVoter });
            return self.become_follower(None);
        };
        if leading.left_to.is_none() {
            self.explain(Decision::HandsOver { because: StepDownReason::NotAVoter });
        }
        if let Some(leading) = self.role.leading_mut() {
            leading.left_to = Some(to);
        }
        self.transfer(Some(to), false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use consensus::Position;

    fn entries(first: u64, kinds: &str) -> Vec<Entry> {
        let entry = |(index, kind)| Entry {
            position: Position::new(1, index),
            kind: if kind == 'c' { EntryKind::Configuration } else { EntryKind::Command },
            data: Bytes::new(),
        };
        (first..).zip(kinds.chars()).map(entry).collect()
    }

    #[test]
    fn changes_are_known_by_their_place() {
        let mut changes = ConfChangeIndexes::new(3);
        changes.on_append(3, &entries(4, ".c.c"));
        assert!(changes.may_be_within(2, 3), "nobody has said what was in the log before");
        assert!(!changes.may_be_within(3, 4) && changes.may_be_within(3, 5), "of what came later everything is known");
        assert!(!changes.may_be_within(5, 6) && changes.may_be_within(5, 7));
        changes.on_append(5, &entries(6, "c"));
        assert!(changes.may_be_within(5, 6) && !changes.may_be_within(6, 9), "the rest was cut off");
        changes.on_applied(5);
        assert_eq!(changes.known, [6]);
        changes.on_append(1, &entries(2, "."));
        assert!(changes.may_be_within(0, 1) && !changes.may_be_within(1, 9));
    }
}
