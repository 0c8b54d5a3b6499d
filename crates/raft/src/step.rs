//! Runs one step: expired timers, then the input, then the outputs. Each handler is lent only the
//! parts that it needs.

use crate::append::Follower;
use crate::leader::Leader;
use crate::read::{CONTEXT_BYTES_MAX, FollowerReads};
use crate::role::{Candidacy, PreCandidacy, Role};
use crate::vote::{VoteRequest, Voter};
use crate::{Body, CampaignReason, Decision, Message, Raft, RaftOutput, StepDownReason, VoteKind};
use crate::{change, commit_sharing, forward, pause, read, retention, snapshot};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{
    DropReason, Dropped, Entry, FetchRecipient, Input, Instant, NodeId, Output, Position, Snapshot,
    Ticket,
};

/// Maximum valid term or index. Leaves enough headroom that additions cannot overflow.
const TERM_OR_INDEX_MAX: u64 = 1 << 62;
/// Maximum term that is accepted unconditionally. Elections never reach it, and a cluster pushed
/// there by a bogus message keeps working.
const UNCHECKED_TERM_MAX: u64 = 1 << 61;
/// Maximum term increase per message above `UNCHECKED_TERM_MAX`, so that one bogus message cannot
/// exhaust the remaining terms.
const TERM_JUMP_MAX: u64 = 1 << 32;

impl Raft {
    pub(crate) fn run_step(
        &mut self,
        now: Instant,
        out: &mut Vec<RaftOutput>,
        handler: impl FnOnce(&mut Raft),
    ) {
        self.ctx.begin_step(now, out);

        // Timers come first, so that a paused process does not act on an outdated role.
        pause::detect(&mut self.ctx, &mut self.role, &self.recovery);
        self.check_timers();

        handler(self);
        self.advance();
        self.emit_outputs();

        self.ctx.end_step(out);
        self.check_after_step();
    }

    fn check_timers(&mut self) {
        let now = self.ctx.now();
        let leader = self.leader();
        self.forwarded_transfer.check(&mut self.ctx, leader);

        match &self.role {
            Role::Leader(_) => self.check_leader_timers(),
            Role::PreCandidate(PreCandidacy { election_at, .. })
            | Role::Candidate(Candidacy { election_at, .. }) => {
                if *election_at <= now {
                    self.campaign(CampaignReason::Undecided);
                }
            }
            Role::Follower(following) | Role::Learner(following) => {
                if following.election_at <= now {
                    self.campaign(following.timeout_reason(&self.ctx, &self.recovery));
                }
                self.process_deferred_pre_votes();
            }
        }
    }

    /// Runs the leader's checks, until one makes it step down.
    fn check_leader_timers(&mut self) {
        self.if_leader(|leader| leader.state.transfers.check_timeout(leader.ctx));
        self.check_quorum();

        if self.check_leader(|leader| leader.check_replication())
            && let Some(following) = self.role.following_mut()
        {
            // This member has the longest log and would win again, so the others campaign first.
            following.election_at = following.election_at + self.ctx.config().election_timeout;
        }

        self.check_leader(|leader| leader.check_membership());
        self.check_leader(|leader| leader.check_disk());
        self.if_leader(|leader| leader.send_heartbeats_if_due());
    }

    /// Steps down if this leader has lost contact with its quorum.
    pub(crate) fn check_quorum(&mut self) {
        if self.check_leader(|leader| {
            leader.state.quorum.check_contact(leader.ctx, &leader.state.replication)
        }) && let Some(following) = self.role.following_mut()
        {
            following.lost_quorum = true;
        }
    }

    /// Steps down if this member leads and `check` returns a reason. Returns true in that case.
    pub(crate) fn check_leader(
        &mut self,
        check: impl FnOnce(&mut Leader<'_>) -> Option<StepDownReason>,
    ) -> bool {
        let Some(because) = self.as_leader().and_then(|mut leader| check(&mut leader)) else {
            return false;
        };
        self.step_down(because);
        true
    }

    pub(crate) fn on_input(&mut self, input: Input<Message>) {
        match input {
            Input::Timeout => {}

            // Peers.
            Input::Receive { .. } | Input::Connected { .. } if self.has_diverged() => {}
            Input::Receive { from, message } => self.receive(from, message),
            Input::Connected { peer, incarnation, .. } => self.on_connected(peer, incarnation),
            Input::Disconnected { peer, cause, .. } => {
                if let Some(progress) = self.role.follower_mut(peer) {
                    progress.on_disconnected();
                }
                self.on_leader_link_lost(peer, cause);
            }

            // Clients.
            Input::Propose { commands } => match self.as_leader() {
                Some(mut leader) => leader.on_propose(commands),
                None => {
                    self.ctx.drop_request(Dropped::Proposal, self.role.not_leader_reason(&self.ctx))
                }
            },
            Input::Reconfigure { change } => match self.as_leader() {
                Some(mut leader) => leader.on_reconfigure(change),
                None => self
                    .ctx
                    .drop_request(Dropped::Reconfiguration, self.role.not_leader_reason(&self.ctx)),
            },
            Input::TransferLeadership { to } => match self.as_leader() {
                Some(mut leader) => leader.transfer(to, true),
                None => {
                    let leader = self.leader();
                    self.forwarded_transfer.start(&mut self.ctx, leader, to);
                }
            },
            Input::Read { id } => read::on_read(&mut self.ctx, &mut self.reads, &self.recovery, id),
            Input::SendSideMessage { to, note } => {
                self.forwarder.forward(&mut self.ctx, &self.role, to, note)
            }

            // The disk and the state machine.
            Input::Persisted { ticket } => self.on_persisted(ticket),
            Input::Applied { position } => self.on_applied(position),
            Input::Fetched { reader, entries } => self.on_fetched(reader, entries),

            // Snapshots.
            Input::SnapshotArrived { .. } if self.has_diverged() => {
                self.ctx.drop_request(Dropped::Snapshot, DropReason::Stale)
            }
            Input::SnapshotTaken { snapshot, cut } => self.on_snapshot_taken(snapshot, cut),
            Input::SnapshotSent { to, delivered } => self.on_snapshot_sent(to, delivered),
            Input::SnapshotArrived { from, message } => self.on_snapshot_arrived(from, message),
            Input::Installed { snapshot } => self.on_installed(snapshot),
        }
    }

    /// Applies the term rules common to all messages (§5.1), then dispatches the message.
    fn receive(&mut self, from: NodeId, message: Message) {
        let Message { term, body } = message;
        if from == self.id() {
            return;
        }

        if !self.is_plausible_term(term) {
            self.ctx.explain(Decision::ProtocolViolation { from, what: "implausibly high term" });
            // A bogus message may have pushed the peer slightly above the limit. Move up to the
            // limit so that the terms can converge.
            if self.term() < UNCHECKED_TERM_MAX && term <= TERM_OR_INDEX_MAX {
                self.adopt_term(UNCHECKED_TERM_MAX, from);
            }
            return;
        }

        if !self.admits_history_of(from, &body) {
            return self.ctx.explain(Decision::ProtocolViolation {
                from,
                what: "its committed history conflicts with this member's",
            });
        }

        match body {
            // These messages are exempt from the term rules.
            Body::Propose { proposals } => {
                return forward::on_forwarded(&mut self.ctx, &self.role, from, term, proposals);
            }
            Body::ReadIndex { context } => return self.on_read_index(from, term, context),
            Body::Refused { previous: 0, hint } if term == 0 => {
                return self.on_shared_commit(from, hint);
            }
            Body::HeartbeatAck { context } if term == 0 => return self.on_report(from, &context),
            Body::TransferLeadership { to } if term <= self.term() => {
                return self.on_transfer_leadership(from, to);
            }
            // Snapshots must arrive through `SnapshotArrived`.
            Body::InstallSnapshot { .. } => {
                return self.ctx.explain(Decision::ProtocolViolation {
                    from,
                    what: "snapshot message without snapshot data",
                });
            }
            _ if term == 0 => {
                return self
                    .ctx
                    .explain(Decision::ProtocolViolation { from, what: "missing term" });
            }
            _ if !self.admits_sender(from, term, &body) => return,
            _ => {}
        }

        // A lease may forbid adopting a candidate's term.
        if let Some(request) = VoteRequest::parse(from, term, &body) {
            let bypasses_lease = matches!(body, Body::RequestVote { transfer: true, .. });
            return self.on_vote_request(request, bypasses_lease);
        }

        // A granted pre-vote echoes the requested future term, which must not be adopted.
        if matches!(body, Body::PreVote { granted: true }) {
            if term == self.term() + 1 {
                self.on_vote_response(from, VoteKind::Pre, true);
            }
            return;
        }

        if term > self.term() {
            let was_rejected =
                matches!((&self.role, &body), (Role::Candidate(_), Body::Vote { .. }));
            self.adopt_term(term, from);
            if was_rejected {
                self.rivals.on_stale_campaign(&self.ctx, &mut self.role);
            }
        } else if term < self.term() {
            if matches!(body, Body::Append { .. } | Body::Heartbeat { .. }) {
                self.as_follower().on_stale_leader(from, term);
            }
            return;
        }
        self.dispatch(from, body);
    }

    /// Handles a message of the current term.
    fn dispatch(&mut self, from: NodeId, body: Body) {
        let is_leader = self.role.is_leader();
        match body {
            // From the leader.
            Body::Append { .. } | Body::Heartbeat { .. } if !self.may_lead(from) => {
                self.ctx.explain(Decision::ProtocolViolation {
                    from,
                    what: "this term already has a different leader",
                });
            }
            Body::Append { previous, entries, commit } => {
                self.follow(from);
                if self.admits_append(from, previous, &entries, commit) {
                    self.as_follower().on_append(from, previous, entries, commit);
                }
            }
            Body::Heartbeat { commit, context } => {
                self.follow(from);
                self.as_follower().on_heartbeat(from, commit, context);
                self.check_acknowledged(from, commit);
            }
            Body::TimeoutNow => self.on_timeout_now(from),

            // From a follower.
            Body::Appended { upto } if is_leader => {
                self.if_leader(|leader| leader.on_appended(from, upto))
            }
            Body::Refused { previous, hint } if is_leader => {
                self.if_leader(|leader| leader.on_append_rejected(from, previous, hint))
            }
            Body::HeartbeatAck { context } if is_leader => {
                self.if_leader(|leader| leader.on_heartbeat_ack(from, &context))
            }
            Body::Appended { .. } | Body::Refused { .. } | Body::HeartbeatAck { .. } => {
                self.on_late_follower_response()
            }
            Body::TransferLeadership { to } => self.on_transfer_leadership(from, to),

            // From any voter.
            Body::PreVote { granted } => self.on_vote_response(from, VoteKind::Pre, granted),
            Body::Vote { granted } => self.on_vote_response(from, VoteKind::Real, granted),
            Body::ReadIndexReady { index, .. } if !self.admits_read_index(index) => {}
            Body::ReadIndexReady { context, index } => {
                if let Some(abstention) = self.recovery.abstention_mut() {
                    abstention.on_read_index(self.ctx.term(), &context, index);
                }
                self.reads.on_response(self.ctx.now(), from, &context, index);
            }

            // Handled before terms were compared.
            Body::RequestPreVote { .. }
            | Body::RequestVote { .. }
            | Body::InstallSnapshot { .. }
            | Body::Propose { .. }
            | Body::ReadIndex { .. } => {}
        }
    }

    fn on_read_index(&mut self, from: NodeId, term: u64, context: Bytes) {
        if context.len() > CONTEXT_BYTES_MAX {
            return self.ctx.explain(Decision::ProtocolViolation {
                from,
                what: "ReadIndex context is too long",
            });
        }
        match self.as_leader() {
            Some(mut leader) => leader.reads().on_read_index(from, term, context),
            None => self.follower_reads().on_read_index(from, term, &context),
        }
    }

    /// Handles a transfer request forwarded by a peer.
    fn on_transfer_leadership(&mut self, from: NodeId, to: NodeId) {
        match self.as_leader() {
            Some(mut leader) => leader.transfer(Some(to), false),
            None => self.ctx.explain(Decision::NotLeader { from, what: "leadership transfer" }),
        }
    }

    /// Handles a peer's report that `entry` is committed: see [`crate::commit_sharing`].
    fn on_shared_commit(&mut self, from: NodeId, entry: Position) {
        let is_new = entry.index > self.log.committed() && self.log.contains(entry);
        if !is_new || self.snapshots.is_installing() {
            return;
        }

        // A leader decides on the entries of its own term. An earlier one may be the change that
        // gives it a working quorum.
        if self.role.is_leader() && entry.epoch == self.term() {
            return;
        }

        self.ctx.explain(Decision::CommitReceived { from, entry });
        self.log.commit_to(entry.index);

        if self.role.following().is_none() && change::has_unapplied_change(&self.log, &self.applier)
        {
            // The campaign may be using an outdated set of voters.
            self.defer_campaign(CampaignReason::Undecided, false);
        }
    }

    /// Repeats the messages that were lost while `peer` was disconnected.
    fn on_connected(&mut self, peer: NodeId, incarnation: u64) {
        let has_restarted = self.peers.on_connected(peer, incarnation);
        self.introduce(peer, has_restarted);
        self.if_leader(|leader| leader.replicator().on_connected(peer, has_restarted));
        self.request_vote(peer);

        // A witness does not know the voters, so it sends the commit position to each peer that
        // connects.
        if self.is_witness() && self.leader().is_none() {
            commit_sharing::send_commit(&mut self.ctx, &self.log, peer);
        }
    }

    /// Resumes the work that was waiting for the writes up to `ticket`.
    fn on_persisted(&mut self, ticket: Ticket) {
        self.ctx.on_persisted(ticket);
        if self.recovery.try_end_abstention(&mut self.ctx, &self.log) {
            self.restart_election_timer();
        }

        self.count_own_vote();
        self.if_leader(|leader| leader.replicator().advance_commit());
        self.applier.shrink_cache(&self.ctx, &mut self.log, &self.role, self.recovery.is_witness());
    }

    fn on_applied(&mut self, position: Position) {
        if self.applier.on_applied(&mut self.log, position) {
            self.applier.shrink_cache(
                &self.ctx,
                &mut self.log,
                &self.role,
                self.recovery.is_witness(),
            );
            self.resume_deferred_campaign();
        }
    }

    /// Handles entries read from the log on disk.
    fn on_fetched(&mut self, reader: FetchRecipient, entries: Vec<Entry>) {
        let Some(entries) = self.log.finish_fetch(reader, entries) else { return };
        match reader {
            FetchRecipient::Machine if self.snapshots.is_installing() => {}
            FetchRecipient::Machine => self.applier.on_fetched(&mut self.ctx, &self.log, entries),
            FetchRecipient::Peer(peer) => {
                self.if_leader(|leader| leader.replicator().on_fetched(peer, entries))
            }
        }
    }

    /// Compacts the log up to `compact_index` once a local snapshot is durable.
    fn on_snapshot_taken(&mut self, snapshot: Snapshot, compact_index: u64) {
        assert!(
            compact_index <= snapshot.position.index,
            "compaction index exceeds the snapshot index"
        );
        self.snapshots.on_taken(snapshot);
        retention::record_follower_lag(&self.ctx, &self.log, &mut self.role, &mut self.peers);
        self.log.compact(compact_index.min(self.applied()).min(self.ctx.disk.synced()));
    }

    fn on_snapshot_sent(&mut self, to: NodeId, delivered: bool) {
        let pinned_until = if delivered {
            self.ctx.now() + self.config().catch_up_timeout
        } else {
            self.ctx.now()
        };
        self.peers.finish_snapshot(to, pinned_until);
        if let Some(progress) = self.role.follower_mut(to) {
            progress.on_snapshot_sent(delivered);
        }
    }

    /// Handles a fully received snapshot. It does not count as leader contact, because the transfer
    /// may have outlasted the sender's leadership.
    fn on_snapshot_arrived(&mut self, from: NodeId, message: Message) {
        let Message { term, body: Body::InstallSnapshot { snapshot } } = message else {
            self.ctx.explain(Decision::ProtocolViolation {
                from,
                what: "snapshot data with a non-snapshot message",
            });
            return self.ctx.drop_request(Dropped::Snapshot, DropReason::Unsupported);
        };
        let position = snapshot.position;
        if !self.is_plausible_term(term)
            || position.index > TERM_OR_INDEX_MAX
            || position.epoch > term
        {
            return snapshot::reject(
                &mut self.ctx,
                &self.log,
                from,
                position.index,
                DropReason::Stale,
            );
        }

        if term > self.term() {
            self.adopt_term(term, from);
        }
        let is_acceptable = if term < self.term() {
            // A snapshot contains only committed entries, so it is valid in any term (§5.4.3). Its
            // sender is not treated as the leader.
            self.as_follower().on_stale_leader(from, term);
            // A leader already has all committed entries, and must keep its log for those that it
            // commits.
            !self.role.is_leader()
        } else {
            self.may_lead(from)
        };

        if is_acceptable && self.is_introduced(from) && self.admits_snapshot(from, term, position) {
            self.install_snapshot(from, snapshot);
        } else {
            snapshot::reject(&mut self.ctx, &self.log, from, position.index, DropReason::Stale);
        }
    }

    pub(crate) fn is_plausible_term(&self, term: u64) -> bool {
        term <= UNCHECKED_TERM_MAX
            .max(self.term().saturating_add(TERM_JUMP_MAX))
            .min(TERM_OR_INDEX_MAX)
    }

    /// Whether `from` can be the leader of this term, as far as this member knows (Election Safety,
    /// §5.2).
    fn may_lead(&self, from: NodeId) -> bool {
        self.leader().is_none_or(|leader| leader == from)
    }

    /// Starts the work that the step has made possible, whichever input it had.
    fn advance(&mut self) {
        self.record_terms();
        if self.role.is_leader() {
            self.commit_sharing.on_leader_seen(self.ctx.now());
        }
        if !self.has_diverged() {
            self.commit_sharing.share_if_due(&mut self.ctx, &self.log);
        }

        let leader = self.leader();
        match self.as_leader() {
            Some(mut leader) => {
                leader.leave_joint();
                leader.reads().start_round();
            }
            None => self.follower_reads().advance(leader),
        }

        if let Some(abstention) = self.recovery.abstention_mut() {
            abstention.advance(&mut self.ctx, &self.log, &mut self.reads, leader);
        }
        if self.recovery.try_end_entry_recovery(&mut self.ctx, &self.log) {
            self.restart_election_timer();
        }
        self.advance_reports();
    }

    /// Emits the step's outputs in their documented order.
    fn emit_outputs(&mut self) {
        let current = (self.term(), self.role.public());
        if current != self.reported_role {
            self.reported_role = current;
            self.ctx.emit(Output::ChangeRole { epoch: current.0, role: current.1 });
        }

        let committed = self.ctx.disk.persistable_commit(self.log.committed());
        change::persist_commit_of_change(&mut self.ctx, &self.log, &self.applier, committed);
        self.ctx.flush(committed);

        if self.has_state_machine() {
            self.applier.advance(&mut self.ctx, &mut self.log);
        }
        read::release(&mut self.ctx, &mut self.reads, &self.applier);
    }

    /// Whether the state machine exists, and is not being replaced by a snapshot.
    pub(crate) fn has_state_machine(&self) -> bool {
        !self.is_witness() && !self.snapshots.is_installing()
    }
}

// The parts that each group of handlers borrows.
impl Raft {
    /// Runs `handler` if this member leads.
    pub(crate) fn if_leader(&mut self, handler: impl FnOnce(&mut Leader<'_>)) {
        if let Some(mut leader) = self.as_leader() {
            handler(&mut leader);
        }
    }

    fn as_leader(&mut self) -> Option<Leader<'_>> {
        Some(Leader {
            state: self.role.leading_mut()?,
            ctx: &mut self.ctx,
            log: &mut self.log,
            peers: &mut self.peers,
            local_reads: &mut self.reads,
            applier: &self.applier,
            recovery: &self.recovery,
            snapshots: &self.snapshots,
            successors: &mut self.successors,
        })
    }

    pub(crate) fn as_follower(&mut self) -> Follower<'_> {
        Follower {
            ctx: &mut self.ctx,
            log: &mut self.log,
            recovery: &mut self.recovery,
            snapshots: &self.snapshots,
        }
    }

    fn follower_reads(&mut self) -> FollowerReads<'_> {
        let Raft { ctx, reads, log, applier, recovery, snapshots, .. } = self;
        FollowerReads { ctx, local: reads, log, applier, recovery, snapshots }
    }

    pub(crate) fn voter(&self) -> Voter<'_> {
        let required_commit = self.reports.required_commit(self.ctx.now());
        Voter {
            ctx: &self.ctx,
            log: &self.log,
            role: &self.role,
            recovery: &self.recovery,
            required_commit,
        }
    }
}
