//! Routes each input and timer to the role or part that handles it, and completes the step.

use crate::election::Reachability;
use crate::follow::Following;
use crate::heartbeat::HEARTBEAT_ZXID;
use crate::role::RoleState;
use crate::{
    Decision, DropLearnerReason, EPOCH_JUMP_MAX, EPOCH_MAX, Message, Notification, Packet, State,
    Zab, catch_up, election, follow, heartbeat, leader_timers, pacing, read,
};
use alloc::vec::Vec;
use consensus::{
    Consensus as _, DropReason, Dropped, FetchRecipient, Input, LinkKind, LinkLoss, NodeId, Output,
    Position, SessionMessage, SideMessage, Snapshot, Ticket,
};

/// Maximum number of timer passes per step. Zero timeouts would otherwise cause an infinite loop.
const TIMER_PASSES_MAX: usize = 16;

impl Zab {
    pub(crate) fn dispatch(&mut self, input: Input<Message>) {
        match input {
            Input::Timeout => {}
            Input::Receive { from, message } => {
                self.receive(from, message);
                self.ensemble.clear_reconfig_info();
            }
            Input::Connected { peer, link, .. } => self.on_connected(peer, link),
            Input::Disconnected { peer, link, cause } => self.on_disconnected(peer, link, cause),

            Input::Propose { commands } => {
                if self.lead(|leader| leader.on_propose(commands)).is_none() {
                    self.out.push(Output::Drop {
                        what: Dropped::Proposal,
                        reason: DropReason::NotLeader,
                    });
                }
            }
            Input::Read { id } => {
                read::on_read(&mut self.role, &self.log, &mut self.out, self.applier.applied(), id)
            }

            Input::Persisted { ticket } => self.on_persisted(ticket),
            Input::Applied { position } => self.applier.on_applied(position),
            Input::Fetched { reader: FetchRecipient::Machine, entries } => {
                self.applier.on_fetched(&self.log, &mut self.out, entries)
            }
            Input::Fetched { reader: FetchRecipient::Peer(peer), entries } => {
                self.host(|host| host.on_fetched(peer, entries))
            }

            Input::SnapshotTaken { snapshot, .. } => self.on_snapshot_taken(&snapshot),
            Input::SnapshotSent { to, delivered } => {
                self.host(|host| host.on_snapshot_sent(to, delivered))
            }
            Input::SnapshotArrived { from, message } => self.receive_snapshot(from, message),
            Input::Installed { snapshot } => self.on_snapshot_installed(snapshot.position),

            Input::SendSideMessage { to, note } => self.on_tell(to, note),
            Input::Reconfigure { .. } => {
                self.out.push(Output::Drop {
                    what: Dropped::Reconfiguration,
                    reason: DropReason::Unsupported,
                });
            }
            Input::TransferLeadership { to } => self.handover.on_transfer_request(
                &mut self.role,
                &self.ensemble,
                &mut self.out,
                self.now,
                to,
            ),
        }
    }

    pub(crate) fn check_timers(&mut self) {
        self.elect(|election| election.check_timers());
        self.check_leader_timers();
        self.try_follow(|follower| follower.check_timers());
        self.check_poll_timer();
        self.links.expire_early_learners(&self.ensemble.config, &mut self.out, self.now);
    }

    fn check_leader_timers(&mut self) {
        if self.try_lead(|leader| leader.check_timeouts()) == Some(true) {
            self.handover.on_transfer_request(
                &mut self.role,
                &self.ensemble,
                &mut self.out,
                self.now,
                None,
            );
        }

        if let RoleState::Leading(leading) = &mut self.role
            && let Err(reason) = heartbeat::check_heartbeat_timer(
                leading,
                &self.ensemble,
                &mut self.polls,
                &mut self.out,
                self.now,
            )
        {
            self.stop_leading(reason);
        }

        self.try_lead(|leader| leader.check_looking_voters());
        self.try_lead(|leader| leader.check_zxid_rollover());
    }

    fn check_poll_timer(&mut self) {
        if self.polls.deadline(&self.role, &self.ensemble.config, self.has_detector) > self.now {
            return;
        }

        match &self.role {
            RoleState::Looking(_) => {
                self.polls.poll_voters(&self.ensemble, &mut self.out, self.now);
                self.elect(|election| election.update_candidacy());
            }
            RoleState::Leading(leading) => {
                self.polls.poll_voters(&self.ensemble, &mut self.out, self.now);
                let ensemble = &self.ensemble;
                let polls = &self.polls;
                let now = self.now;
                if let Err(reason) = heartbeat::check_electors(leading, ensemble, polls, now)
                    .and_then(|()| {
                        self.election_state
                            .reachability
                            .check_connections(leading, ensemble, polls, now)
                    })
                {
                    self.stop_leading(reason);
                }
            }
            RoleState::Following(_) => self.try_monitor(|monitor| monitor.on_leader_silent()),
        }
    }

    fn receive(&mut self, from: NodeId, message: Message) {
        if from == self.id() {
            return;
        }

        match message {
            Message::Notification(notification) => self.on_notification(from, notification),
            Message::Packet(packet) => match &self.role {
                RoleState::Leading(leading) if leading.learners.contains_key(&from) => {
                    if !self.rejects_ack_epoch(from, &packet) {
                        self.try_lead(|leader| leader.on_learner_packet(from, packet));
                    }
                }
                RoleState::Following(following) if following.leader == from => {
                    self.monitor(|monitor| monitor.on_leader_contact());
                    if !matches!(&packet, Packet::Ping { last, touched } if self.on_reserved_ping(*last, touched))
                    {
                        self.try_follow(|follower| follower.on_leader_packet(from, packet));
                    }
                }
                RoleState::Following(following)
                    if following.hosted.observers.contains_key(&from) =>
                {
                    self.follow(|follower| follower.on_observer_packet(from, packet));
                }
                _ => self.on_first_packet(from, packet),
            },
        }
    }

    fn on_notification(&mut self, from: NodeId, mut notification: Notification) {
        // The sender is running, so an earlier refusal of its election port is outdated.
        self.polls.set_refused(from, false);

        if self.is_from_other_ensemble(from, &notification) {
            return;
        }

        // A Java server whose leader was designated by a reconfig reports no round
        // (`QuorumPeer.processReconfig`).
        if notification.round == -1 && notification.state != State::Looking {
            notification.round = 0;
        }
        if notification.round < 0 || notification.round > election::ROUND_MAX {
            return self.out.explain(Decision::ProtocolViolation {
                from,
                what: "election round is out of range",
            });
        }

        self.on_report(from, notification);
        let is_looking = matches!(self.role, RoleState::Looking(_));
        if self.ensemble.learn_membership(&self.log, &mut self.out, from, is_looking) {
            return self.become_looking(self.now);
        }

        self.ensemble.learn_candidate(from, notification);
        self.ensemble.pin_follower_lists(&self.role, &self.log, from, &notification);
        let sender_is_looking = notification.state == State::Looking;
        if is_looking && sender_is_looking && self.ensemble.lists.resume_voting_for(from) {
            return self.become_looking(self.now);
        }

        if !self.role.is_serving(self.applier.applied()) {
            self.ensemble.lists.resume_previous_list(from);
        }
        if !self.ensemble.lists.is_voter(from) && !self.ensemble.may_lead(from) {
            // Reply, but do not count the vote (`WorkerReceiver`: not a valid voter). If both
            // servers are LOOKING and the sender is in a later round, replies would loop forever,
            // so defer the reply until our state changes.
            let in_later_round = is_looking && notification.round > self.election_state.round;
            // Two LOOKING non-voters would also loop.
            let may_reply = self.ensemble.is_voter() || !is_looking;
            if sender_is_looking && may_reply && !in_later_round {
                self.send_vote(from);
            }
            return;
        }

        self.assess_loss();
        self.polls.on_notification(from, notification);
        self.elect(|election| election.resume_campaign());
        if notification.is_poll() {
            self.send_vote(from);
            // The poll may validate the sender's suspicion.
            return self.try_monitor(|monitor| monitor.leave_if_voters_agree());
        }

        self.try_monitor(|monitor| monitor.assess_leader(from, notification));
        // Check the role again: this notification may have made this server leave its leader.
        if matches!(self.role, RoleState::Looking(_)) {
            self.elect(|election| election.on_peer_vote(from, notification));
        } else if sender_is_looking {
            self.send_vote(from);
            if let RoleState::Leading(leading) = &mut self.role {
                leader_timers::on_voter_looking(
                    leading,
                    &self.ensemble,
                    &self.election_state,
                    from,
                    notification,
                );
            }
        } else if let RoleState::Leading(leading) = &mut self.role {
            leader_timers::on_voter_decided(leading, &self.election_state, from, notification);
        }
    }

    /// Sends the current proposal, or the result of the last election, to one peer.
    fn send_vote(&mut self, to: NodeId) {
        if let Some(notification) = self.notification() {
            self.out.notify(to, notification);
        }
    }

    /// Handles a serving learner's PING with a reserved zxid. Returns false for an ordinary one.
    fn on_reserved_ping(&mut self, last: Position, payload: &[(i64, i32)]) -> bool {
        let RoleState::Following(following @ Following { stage: follow::Stage::Serving, .. }) =
            &mut self.role
        else {
            return false;
        };
        if last == HEARTBEAT_ZXID && self.has_detector {
            following.has_heartbeats = true;
            self.out.send(following.leader, Packet::HEARTBEAT_REPLY);
        } else if last.epoch <= following.epoch {
            // Reserved zxids lie above the epochs of transactions.
            return false;
        } else if !self.unleased.on_announcement(
            following,
            &self.ensemble,
            &mut self.out,
            self.now,
            last,
            payload,
        ) && self.handover.on_transfer_ping(&self.ensemble, &self.log, last, payload)
        {
            // A probe for a sync (see `read`) needs only the echo.
            self.out.send(following.leader, Packet::Ping { last, touched: Vec::new() });
        }
        true
    }

    /// Handles a packet from a peer that believes that this server is its leader.
    fn on_first_packet(&mut self, from: NodeId, packet: Packet) {
        let Packet::LearnerInfo { accepted, observer, config_version } = packet else {
            // A late packet from a closed connection.
            return self.out.explain(Decision::ProtocolViolation {
                from,
                what: "sender is neither the leader nor a connected learner",
            });
        };

        match &self.role {
            RoleState::Leading(_) => self.on_learner_info(from, packet),
            RoleState::Following(_) if observer && self.is_observer_master() => {
                self.follow(|follower| follower.on_observer_info(from, accepted, config_version));
            }
            // Our election may finish slightly after the learner's, or the learner may be first to
            // see a reconfig that makes us the leader.
            RoleState::Looking(_) | RoleState::Following(_) if self.may_lead_soon() => {
                self.links.defer_info(self.now, from, packet);
            }
            _ => self.links.reject_learner(&mut self.out, from, DropLearnerReason::DoesNotLead),
        }
    }

    /// Handles a learner's first packet (`LearnerHandler.run`).
    pub(crate) fn on_learner_info(&mut self, from: NodeId, info: Packet) {
        let Packet::LearnerInfo { accepted, observer, config_version } = info else { return };
        self.links.remove_early(from);

        // A single bogus value must not exhaust the epoch range.
        if accepted >= EPOCH_MAX
            || accepted > self.log.accepted().max(crate::EPOCH_FLOOR_MAX) + EPOCH_JUMP_MAX
        {
            return self.host(|host| {
                host.drop_learner(
                    from,
                    DropLearnerReason::ProtocolViolation {
                        what: "learner's epoch is out of range",
                    },
                )
            });
        }

        self.try_lead(|leader| leader.admit_learner(from, accepted, observer, config_version));
    }

    /// Whether this server may soon lead: a peer that treats it as leader may have newer
    /// information.
    fn may_lead_soon(&self) -> bool {
        self.ensemble.is_voter()
            && !self.log.is_repairing()
            && (self.ensemble.is_reconfigurable() || matches!(self.role, RoleState::Looking(_)))
    }

    fn on_connected(&mut self, peer: NodeId, link: LinkKind) {
        match (link, &self.role) {
            (LinkKind::Election, _) => self.on_election_link(peer),
            (LinkKind::Quorum, RoleState::Following(following)) if following.leader == peer => {
                // In Discovery, a retry has replaced the connection before the first packet was
                // sent on it.
                if matches!(
                    following.stage,
                    follow::Stage::Connecting { .. } | follow::Stage::Discovery
                ) {
                    self.monitor(|monitor| monitor.on_leader_contact());
                    self.follow(|follower| follower.on_leader_connected());
                }
            }
            (LinkKind::Quorum, RoleState::Following(_))
                if !self.may_lead_soon() && !self.is_observer_master() =>
            {
                self.links.reject_learner(&mut self.out, peer, DropLearnerReason::DoesNotLead)
            }
            (LinkKind::Quorum, _) => {
                self.host(|host| host.remove_learner(peer));
                self.links.add_early(self.now, peer);
            }
            (LinkKind::Peer, _) => {}
        }
    }

    fn on_disconnected(&mut self, peer: NodeId, link: LinkKind, loss: LinkLoss) {
        if link == LinkKind::Quorum {
            self.links.transfers.on_disconnected(peer);
        }

        match (link, &self.role) {
            (LinkKind::Election, _) => self.on_election_link_lost(peer, loss),
            (LinkKind::Quorum, RoleState::Following(following)) if following.leader == peer => {
                let is_down = self.polls.has_refused(peer);
                let is_java = self.polls.is_connected_java(peer);
                self.try_follow(|follower| follower.on_leader_disconnected(loss, is_down, is_java));
            }
            (LinkKind::Quorum, _) => {
                self.links.remove_early(peer);
                self.host(|host| host.remove_learner(peer));
            }
            _ => {}
        }
    }

    /// Handles a new link to a peer's election port. Notifications sent while the link was down may
    /// be lost.
    fn on_election_link(&mut self, peer: NodeId) {
        self.polls.set_refused(peer, false);
        self.polls.on_link_changed(peer, false);
        self.on_reporter_changed(peer);
        if self.ensemble.lists.is_voter(peer) && matches!(self.role, RoleState::Looking(_)) {
            self.send_vote(peer);
        }
    }

    /// Handles a closed link or a failed connection attempt. After a refusal, no process listens at
    /// the peer's election port.
    fn on_election_link_lost(&mut self, peer: NodeId, loss: LinkLoss) {
        self.polls.on_link_changed(peer, true);
        self.on_reporter_changed(peer);

        if self.ensemble.lists.is_voter(peer) {
            if loss == LinkLoss::Refused {
                self.polls.set_refused(peer, true);
                if let RoleState::Following(following) = &mut self.role {
                    following.on_peer_seems_gone(peer);
                }
            }
            self.elect(|election| election.count_votes());
        }
    }

    fn on_tell(&mut self, to: NodeId, message: SideMessage) {
        let is_to_self = to == self.id() && self.role.is_serving(self.applier.applied());
        match (&mut self.role, message) {
            (RoleState::Following(following), message)
                if following.leader == to && following.stage == follow::Stage::Serving =>
            {
                self.follow(|follower| follower.forward_to_leader(to, message));
            }
            (
                RoleState::Leading(leading),
                SideMessage::Sessions(SessionMessage::Revalidated { session, valid }),
            ) => {
                if let Some(learner) = leading.learners.get_mut(&to) {
                    learner.revalidations.complete(session, valid);
                }
            }
            (
                RoleState::Leading(_),
                SideMessage::Sessions(SessionMessage::Revalidate {
                    session,
                    timeout: timeout @ ..0,
                }),
            ) if is_to_self => {
                self.lead(|leader| leader.queue_revalidation(to, session, timeout));
            }
            (_, SideMessage::Request(_)) => {
                self.out.push(Output::Drop { what: Dropped::Note, reason: DropReason::NoLeader });
            }
            // Safe to drop: clients retry, and sessions are touched again.
            (_, SideMessage::Sessions(_)) => {}
        }
    }

    /// Resumes the work that was waiting for the writes up to `ticket`.
    fn on_persisted(&mut self, ticket: Ticket) {
        for (to, packet) in self.log.disk.on_persisted(self.now, ticket) {
            self.out.send(to, packet);
        }
        self.lead(|leader| leader.on_persisted());
        self.follow(|follower| follower.on_persisted());
    }

    fn on_snapshot_taken(&mut self, snapshot: &Snapshot) {
        // A newer snapshot may have been installed in the meantime.
        if snapshot.position <= self.applier.applied() {
            self.log.on_snapshot_taken(snapshot.position);
        }
    }

    fn receive_snapshot(&mut self, from: NodeId, message: Message) {
        match (&self.role, message) {
            (RoleState::Following(following), Message::Packet(Packet::Snapshot { position }))
                if following.leader == from =>
            {
                self.try_follow(|follower| follower.on_snapshot_arrived(position));
            }
            _ => catch_up::reject_snapshot(&mut self.out),
        }
    }

    fn on_snapshot_installed(&mut self, position: Position) {
        if self.log.finish_install(position) {
            self.ensemble.discard_replaced_reconfigs(
                &self.log,
                self.log.accepted(),
                Position::ZERO,
            );
            self.ensemble
                .on_snapshot_installed(&self.log, matches!(self.role, RoleState::Following(_)));
            self.applier.on_installed(position);
            self.follow(|follower| follower.on_installed());
        }
    }

    /// Advances derived state and emits the step's outputs in order.
    pub(crate) fn finish_step(&mut self) {
        self.ensemble.unpin_disconnected_lists(&self.role, &self.log);
        self.prune_lists();
        self.advance_separation();
        self.step_down_if_replaced();
        if let Err(reason) = self.handover.advance(
            &mut self.role,
            &self.ensemble,
            &self.log,
            &mut self.out,
            self.now,
        ) {
            self.stop_leading(reason);
        }

        // A deadline of the new role may already have expired: a server elected during a disk stall
        // must step down.
        self.try_lead(|leader| leader.check_looking_voters());
        self.try_lead(|leader| leader.advance_waiting_learners());
        self.yield_to_shown_history();
        self.assess_loss();
        self.track_epochs();
        self.announce_position();
        for _ in 0..TIMER_PASSES_MAX {
            if self.deadline() > self.now {
                break;
            }
            self.check_timers();
        }

        self.read_only.on_step(self.role.is_serving(self.applier.applied()), self.now);
        let is_early = self.role.is_serving(self.applier.applied())
            && self.applier.may_apply_early(&self.ensemble, &self.log);
        let upto = if is_early {
            self.log.committed()
        } else {
            self.read_only.apply_limit(&self.role, &self.log, self.now)
        };
        self.applier.advance(&self.ensemble.config, &self.log, &mut self.out, upto);
        self.applier.measure_wait(self.now);
        self.lead(|leader| leader.send_up_to_date());
        self.log
            .measure_staleness(self.now, !is_early && self.role.is_serving(self.applier.applied()));

        // Failures from before this period of service must not affect the next election or
        // synchronization.
        if self.role.is_serving(self.applier.applied()) {
            self.election_state.reachability = Reachability::default();
            self.election_state.is_first_election = true;
            self.election_state.interrupted_sync = None;
            self.election_state.has_snapshot_timed_out = false;
        }

        // The announcements of `unleased` must precede the probes that `release_reads` sends.
        self.unleased.update(&self.role, &self.ensemble, &self.polls, &mut self.out, self.now);
        self.lead(|leader| {
            leader.release_revalidations();
            leader.release_reads();
        });
        if let RoleState::Following(following) = &mut self.role {
            following.release_local_reads(&mut self.out, self.applier.applied());
            pacing::report_applied(following, &mut self.out, self.now, self.applier.applied());
        }

        self.report_role();
        // Flush after all handlers, so that one write covers the whole step.
        if let Some(persist) = self.log.flush(self.now) {
            self.out.push(Output::Persist(persist));
        }
        self.shrink_history();
    }

    /// Prunes obsolete server lists once this server is serving. An observer connected to a master
    /// cannot be sure of the leader, so it relies on the lists that its peers report.
    fn prune_lists(&mut self) {
        if !self.ensemble.is_reconfigurable()
            && self.role.is_serving(self.applier.applied())
            && self.observer_master().is_none()
            && let Some(leader) = self.leader()
        {
            self.ensemble.lists.prune(leader);
        }
    }

    /// Evicts old entries from memory. Keeps uncommitted ones, which are later sent to observers
    /// from memory.
    fn shrink_history(&mut self) {
        let upto = match &self.role {
            RoleState::Leading(leading) if leading.is_established() => self.log.committed(),
            RoleState::Following(following)
                if self.ensemble.observer_config.masters && !following.uncommitted.is_empty() =>
            {
                following.leader_committed
            }
            _ => self.log.last(),
        };
        self.log.shrink(self.ensemble.config.history_bytes_max, upto);
    }
}
