//! Checks each step of a Raft member.

use crate::checker::Checker;
use crate::invariant::Invariant;
use crate::on_raft::RaftRules;
use crate::on_raft::input_record::{CheckerMessageSummary, InputSummary};
use consensus::{Consensus, Instant, NodeId, Output, Role};
use raft::{Body, Decision, Message, VoteKind, VoteRejection};

impl Checker<RaftRules> {
    /// Checks a step. `now` is the member's local time.
    pub(super) fn on_step(
        &mut self,
        member: usize,
        now: Instant,
        input_record: InputSummary,
        outputs: &[Output<Message, Decision>],
        raft: &raft::Raft,
    ) {
        let was_paused = |output: &Output<Message, Decision>| {
            matches!(output, Output::Explain(Decision::Paused { .. }))
        };
        self.record_step(member, now, outputs.iter().any(was_paused));
        if let InputSummary::SnapshotArrived(position) = input_record {
            self.check_snapshot_accepted(member, position, outputs, raft);
        }
        if let InputSummary::Applied(position) = input_record {
            self.check_commit_written(member, position);
        }
        let record = &mut self.members[member];
        if let InputSummary::Applied(position) | InputSummary::SnapshotInstalled(position) =
            input_record
        {
            record.protocol.reported_applied = record.protocol.reported_applied.max(position.index);
        }
        record.protocol.abstains = raft.abstains();
        record.protocol.leader_term = if record.is_leader() { record.term } else { 0 };
        self.on_input(member, now, input_record);
        self.check_reads_confirmed(member, input_record, outputs);
        self.check_read_quorums(member, input_record, outputs, raft);
        self.check_granted_lease(member, now, input_record, outputs, raft);
        self.check_learner(member, input_record, outputs);
        for (at, output) in outputs.iter().enumerate() {
            match output {
                Output::Persist(persist) => {
                    self.on_persist(member, persist);
                    self.check_appended_changes(member, persist);
                }
                Output::Explain(Decision::Campaigned { .. }) => self.check_changes_applied(member),
                // If a peer reports no restarts, reordered rejections look like a loss. Forgetting
                // a match only delays commits.
                Output::Explain(Decision::FollowerLostEntries { follower, .. }) => {
                    let record = &mut self.members[member].protocol;
                    let peer = follower.0 as usize - 1;
                    if record.linked_incarnations[peer] == 0 {
                        record.matched[peer] = 0;
                    }
                }
                Output::Send { to, message } => self.on_send(member, *to, message),
                Output::ChangeRole { epoch, role } => self.on_role(member, now, *epoch, *role),
                Output::ReadReady { id } if matches!(input_record, InputSummary::Read(requested) if requested == *id) => {
                    self.check_lease_read(member)
                }
                Output::InstallSnapshot { snapshot, .. } => {
                    self.members[member].protocol.before_snapshot =
                        Some(self.members[member].last());
                    self.on_install(member, snapshot.position);
                }
                Output::SendSnapshot { to, message } => {
                    self.on_send(member, *to, message);
                    self.check_log_retained(member, message, raft);
                }
                Output::Explain(Decision::Voted { candidate, kind: VoteKind::Pre, term }) => {
                    self.check_pre_vote(member, *term, *candidate, &outputs[at + 1..])
                }
                Output::Explain(
                    Decision::PreVoteDeferred { leader, .. }
                    | Decision::RejectedVote { because: VoteRejection::Lease { leader, .. }, .. },
                ) => self.check_vote_rejection(member, *leader),
                _ => {}
            }
        }
        if let InputSummary::Received {
            from,
            term,
            message: CheckerMessageSummary::HeartbeatAck(context),
        } = input_record
            && term == self.members[member].term
        {
            // Handle the ack last: messages that were due before this input may have reused the
            // context.
            self.on_heartbeat_ack(member, from, context);
        }
        self.check_commit(member, raft.committed());
        self.check_commit_ahead(member);
        self.update_lost_entries(member);
        if !self.protocol.change_positions.is_empty()
            && !matches!(input_record, InputSummary::Received { .. })
        {
            self.check_configuration(member, raft);
        }
        if self.members[member].is_leader() {
            self.check_quorum_contact(member, now);
            if matches!(input_record, InputSummary::Received { .. }) {
                self.check_progress(member, raft);
            }
        }
    }

    fn on_input(&mut self, member: usize, now: Instant, input_record: InputSummary) {
        let record = &mut self.members[member];
        match input_record {
            InputSummary::Received { from, term, message } => {
                let is_for_leader = record.is_leader() && term == record.term;
                if is_for_leader {
                    record.protocol.last_contact[from] = now;
                }
                match message {
                    CheckerMessageSummary::VoteRequest { pre_vote: pre, last, .. } => {
                        let request = &mut record.protocol.vote_requests[from][usize::from(pre)];
                        record.protocol.replaced_vote_request =
                            core::mem::replace(request, (term, last));
                    }
                    CheckerMessageSummary::TimeoutNow => {
                        record.protocol.transfer_term = record.protocol.transfer_term.max(term)
                    }
                    CheckerMessageSummary::HeartbeatAck(_)
                    | CheckerMessageSummary::FollowerResponse
                        if is_for_leader =>
                    {
                        self.record_response(member, from, now)
                    }
                    CheckerMessageSummary::HeartbeatAck(_)
                    | CheckerMessageSummary::FollowerResponse
                    | CheckerMessageSummary::LeaderContact
                    | CheckerMessageSummary::Other => {}
                }
            }
            InputSummary::SnapshotInstalled(position) => {
                record.protocol.before_snapshot = None;
                self.on_installed(member, position);
            }
            // The peer has restarted, so the leader may reset its progress.
            InputSummary::Connected { peer, incarnation }
                if record.protocol.linked_incarnations[peer] != incarnation =>
            {
                record.protocol.linked_incarnations[peer] = incarnation;
                record.protocol.matched[peer] = 0;
            }
            InputSummary::Connected { .. }
            | InputSummary::Read(_)
            | InputSummary::Applied(_)
            | InputSummary::SnapshotArrived(_)
            | InputSummary::Other => {}
        }
    }

    fn on_send(&mut self, member: usize, to: NodeId, message: &Message) {
        let Some(to) = self.member_of(to).filter(|&to| to != member) else {
            return self.violate(
                Invariant::NoCrash,
                format!(
                    "member {} sent a message to itself or to an unknown member ({to})",
                    member + 1
                ),
            );
        };
        if let Body::RequestVote { last, .. } | Body::RequestPreVote { last } = message.body {
            self.check_vote_after_loss(member, last);
        }
        match &message.body {
            Body::Append { previous, entries, .. } => {
                self.check_append_sent(member, message.term, *previous, entries)
            }
            Body::Heartbeat { context, .. } => {
                self.check_sent_as_leader(member, message.term);
                self.check_round(member, context);
            }
            Body::InstallSnapshot { .. } => self.check_sent_as_leader(member, message.term),
            Body::Vote { granted: true } => self.check_vote_synced(member, message.term, to),
            Body::Appended { upto } if *upto > 0 => {
                self.check_append_synced(member, message.term, *upto)
            }
            Body::PreVote { granted: true } => self.count_pre_vote(member, message.term, to),
            Body::RequestVote { transfer, .. } => {
                self.check_candidacy(member, message.term, *transfer)
            }
            Body::ReadIndex { context } => self.check_context(member, to, context),
            _ => {}
        }
    }

    fn on_role(&mut self, member: usize, now: Instant, term: u64, role: Role) {
        let record = &mut self.members[member];
        let before = (record.term, record.role);
        record.term = term;
        record.role = role;
        if term < before.0 {
            let detail =
                format!("term of member {} regressed from {} to {term}", member + 1, before.0);
            self.violate(Invariant::MonotonicState, detail);
        }
        if role == Role::Leader && before != (term, Role::Leader) {
            self.on_leader_elected(member, now);
        }
    }
}
