//! Drains the queues of each [`Host`], and executes the effects of its protocol and its replica.

use super::calls::{Call, CallKind, CallState};
use super::host::{Host, ProtocolEffects, ReplicaEvent};
use super::request;
use crate::disk::SavedSnapshot;
use crate::display;
use crate::protocol::{CommandResult, Protocol};
use crate::step::FollowUpInputs;
use crate::world::{UnavailableMember, World};
use checker::member_index;
use consensus::{Consensus, Input, NodeId, Output, ProbeOutcome, Role, WallTime};
use core::time::Duration;
use journal::Event as JournalEvent;
use replica::{
    Effect, Event, ProtocolCommand, ProtocolEffect, ProtocolReport, RequestResult, RequestToken,
};
use std::error::Error;

impl<P: Protocol> World<P> {
    /// Returns the process of member `id`, which must be alive in a cluster with `replica=on`.
    pub(crate) fn host(&mut self, id: NodeId) -> Result<&mut Host<P>, Box<dyn Error>> {
        if !self.is_replicated() {
            return Err(UnavailableMember::NoReplica(id).into());
        }
        self.member_mut(id)?.host_mut().ok_or_else(|| UnavailableMember::NotRunning(id).into())
    }

    /// Drains the queues of all running members. A nested call returns at once, so that the effects
    /// of a step stay in order.
    pub(crate) fn drain_queues(&mut self) -> CommandResult {
        if core::mem::replace(&mut self.is_draining, true) {
            return Ok(());
        }
        let outcome = self.drain_until_empty();
        self.is_draining = false;
        outcome.and_then(|()| self.check_reported())
    }

    fn drain_until_empty(&mut self) -> CommandResult {
        while let Some(id) = self.member_with_work() {
            self.count_step(id)?;
            let host = self.host(id)?;
            match host.inputs.pop_front() {
                Some(input) => self.run_protocol(id, input)?,
                None => {
                    let event = host.events.pop_front().expect("the replica has an event");
                    self.run_replica(id, event)?;
                }
            }
        }
        Ok(())
    }

    fn member_with_work(&self) -> Option<NodeId> {
        self.members
            .values()
            .find(|member| !member.paused && member.host().is_some_and(Host::has_work))
            .map(|member| member.id)
    }

    /// Establishes the permanent link between all members that can reach each other, as their
    /// transports would.
    pub(crate) fn reconnect(&mut self) -> CommandResult {
        let alive: Vec<(NodeId, u64)> = self
            .members
            .values()
            .filter(|member| member.process.is_some())
            .map(|it| (it.id, it.incarnation))
            .collect();
        for &(id, _) in &alive {
            for &(peer, incarnation) in &alive {
                let is_reachable = peer != id
                    && self.network.can_reach(id, peer)
                    && self.network.can_reach(peer, id);
                let host = self.host(id)?;
                if is_reachable && host.linked.insert(peer, incarnation) != Some(incarnation) {
                    host.inputs.push_back(Input::Connected { peer, link: P::LINK, incarnation });
                }
            }
        }
        self.drain_queues()
    }

    /// Queues inputs for the protocol of member `id`.
    pub(crate) fn queue_inputs(&mut self, id: NodeId, inputs: FollowUpInputs<P>) -> CommandResult {
        let Some(host) = self.member_mut(id)?.host_mut() else { return Ok(()) };
        for input in inputs {
            match input {
                Input::Connected { peer, link, incarnation } if link == P::LINK => {
                    _ = host.linked.insert(peer, incarnation)
                }
                Input::Disconnected { peer, link, .. } if link == P::LINK => {
                    _ = host.linked.remove(&peer)
                }
                _ => {}
            }
            host.inputs.push_back(input);
        }
        self.drain_queues()
    }

    fn run_protocol(&mut self, id: NodeId, input: Input<P::Message>) -> CommandResult {
        // A driver reports nothing about a connection that the protocol has closed or replaced in
        // the meantime.
        let is_stale = match input {
            Input::Connected { peer, link, .. } => !self.is_link_open(id, peer, link),
            Input::Disconnected { peer, link, .. } => {
                link != P::LINK && self.has_opened_link(id, peer)
            }
            _ => false,
        };
        if is_stale {
            return Ok(());
        }

        let now = self.now;
        let connected = match input {
            Input::Connected { peer, link, .. } if link == P::LINK => {
                Some((peer, self.member(peer)?.is_original))
            }
            _ => None,
        };
        let effects = self.host(id)?.handle(now, input);
        if let Some((peer, is_original)) = connected {
            let member = self.member_mut(id)?;
            let core = member.process.as_mut().expect("member is running");
            P::identify_peer(&member.settings, core, peer, is_original, member.is_original);
        }
        self.execute_effects(id, effects)
    }

    fn execute_effects(&mut self, id: NodeId, effects: ProtocolEffects<P>) -> CommandResult {
        let now = self.now;
        let mut outputs = Vec::new();
        for effect in effects {
            match effect {
                ProtocolEffect::Report(report) => {
                    self.host(id)?.events.push_back(Event::Report(report))
                }
                ProtocolEffect::Persist(persist) => outputs.push(Output::Persist(persist)),
                ProtocolEffect::Send { to, message } => outputs.push(Output::Send { to, message }),
                ProtocolEffect::Fetch(fetch) => outputs.push(Output::Fetch(fetch)),
                ProtocolEffect::Connect { peer, link } => {
                    outputs.push(Output::Connect { peer, link })
                }
                ProtocolEffect::Disconnect { peer, link } => {
                    outputs.push(Output::Disconnect { peer, link, why: consensus::LinkLoss::Lost });
                }
                ProtocolEffect::SendSnapshot { to, message } => {
                    outputs.push(Output::SendSnapshot { to, message })
                }
                ProtocolEffect::InstallSnapshot { snapshot, entries } => {
                    outputs.push(Output::InstallSnapshot { snapshot, entries })
                }
                ProtocolEffect::ChangeRole { epoch, role } => {
                    if role == Role::Leader {
                        P::check_election(self, id, epoch);
                    }
                    outputs.push(Output::ChangeRole { epoch, role });
                }
                ProtocolEffect::Explain(decision) => outputs.push(Output::Explain(decision)),
                ProtocolEffect::ProbeHost(probe) => {
                    let outcome = self.probe_outcome(id, probe.peer)?;
                    let delay = if outcome == ProbeOutcome::Unanswered {
                        probe.timeout
                    } else {
                        Duration::ZERO
                    };
                    self.host(id)?.probes.push((now + delay, probe, outcome));
                }
                ProtocolEffect::LeaderSuspected(suspicion) if !self.transcript.is_muted => {
                    let event =
                        JournalEvent::leader_suspected(suspicion.leader.to_string(), suspicion);
                    self.transcript.decision(now, id, event, suspicion.to_string());
                }
                ProtocolEffect::SaveSnapshot { .. } => {
                    unreachable!("only the `snapshot` command takes snapshots")
                }
                ProtocolEffect::CompactLog { .. }
                | ProtocolEffect::DiscardSnapshot
                | ProtocolEffect::LeaderSuspected(_)
                | ProtocolEffect::AnnouncePriority(_)
                | ProtocolEffect::PriorityTransfer(_)
                | ProtocolEffect::ReplicaUnresponsive(_)
                | ProtocolEffect::ApplyStalled(_) => {}
            }
        }

        let member = self.members.get_mut(&id).expect("member exists");
        let core = member.process.as_deref().expect("member is running");
        let committed = core.committed();
        P::save_extra_state(core, &mut member.extra_state, self.reports.checker());
        member.has_unnoticed_loss &= !P::has_forgotten(&member.extra_state);

        let mut inputs = FollowUpInputs::<P>::new();
        self.execute_outputs(id, committed, outputs, &mut inputs)?;
        self.queue_inputs(id, inputs)
    }

    fn run_replica(&mut self, id: NodeId, event: ReplicaEvent) -> CommandResult {
        match &event {
            Event::Report(ProtocolReport::Apply(entries)) => {
                for entry in entries {
                    self.member_mut(id)?.machine.apply(entry)?;
                    self.reports.report(|it| {
                        it.machine_applied(
                            member_index(id),
                            entry.position,
                            request::op_of(entry),
                            None,
                        )
                    });
                }
                self.emit_with(|| format!("{id} applies {}", display::entries(entries)));
            }
            Event::Installed { machine, .. } => {
                self.member_mut(id)?.machine = (**machine).clone();
                self.reports
                    .report(|checker| checker.restored(member_index(id), machine.applied, None));
            }
            _ => {}
        }

        let now = self.now;
        let mut effects = Vec::new();
        self.host(id)?.replica.handle(now, WallTime::default(), event, &mut effects);
        for effect in effects {
            match effect {
                Effect::Command(command) => self.run_command(id, command)?,
                Effect::Respond { token, result } => self.respond(id, token, result)?,
                Effect::Serving(true) => self.end_hold(id)?,
                Effect::Stop(reason) => return Err(reason.into()),
                Effect::Serving(false)
                | Effect::Notify { .. }
                | Effect::SessionMessage(_)
                | Effect::Reconfigured(_) => {}
            }
        }
        Ok(())
    }

    fn run_command(&mut self, id: NodeId, command: ProtocolCommand) -> CommandResult {
        let now = self.now;
        let mut effects = Vec::new();
        self.host(id)?.runner.on_command(now, command, &mut effects);
        self.execute_effects(id, effects)
    }

    /// Runs `action` as one step of member `id`, and then drains the queues.
    fn act(
        &mut self,
        id: NodeId,
        action: impl FnOnce(&mut Self) -> CommandResult,
    ) -> CommandResult {
        self.running(id)?;
        self.is_draining = true;
        let outcome = action(self);
        self.is_draining = false;
        outcome.and_then(|()| self.drain_queues())
    }

    /// Begins a client's write on member `id`.
    pub(crate) fn call_write(
        &mut self,
        id: NodeId,
        text: &str,
    ) -> Result<RequestToken, Box<dyn Error>> {
        let member = self.member_mut(id)?;
        member.write_count += 1;
        let write = request::encode(text, id, member.write_count);
        self.reports.report(|checker| P::on_write(checker, text, request::decode(&write).1));

        let calls = &mut self.host(id)?.calls;
        let (token, event) = if P::ORDERS_WRITES {
            let token = calls.begin(CallKind::Write(write.clone()));
            (token, Event::Requests(vec![(token, write)]))
        } else {
            let (token, call) = calls.begin_cancelable(write.clone());
            (token, Event::CancelableRequests(vec![(token, write, call)]))
        };
        self.act(id, |world| world.run_replica(id, event))?;
        Ok(token)
    }

    /// Begins a client's linearizable read on member `id`.
    pub(crate) fn call_read(&mut self, id: NodeId) -> Result<RequestToken, Box<dyn Error>> {
        let committed =
            self.reports.checker().map_or(0, |checker| checker.borrow().committed.len() as u64);
        let token = self.host(id)?.calls.begin(CallKind::Read { committed });
        self.act(id, |world| world.run_replica(id, Event::Queries(vec![(token, ())])))?;
        Ok(token)
    }

    /// Cancels the oldest pending write of member `id`.
    pub(crate) fn cancel(&mut self, id: NodeId) -> CommandResult {
        let calls = &mut self.host(id)?.calls;
        let token = calls.pending().find(|(_, call)| call.is_cancelable()).map(|(token, _)| token);
        match token.and_then(|token| calls.end(token, CallState::Failed)) {
            Some(call) => self.fail_call(id, &call, &"canceled"),
            None => {
                self.emit(format!("{id} has no write to cancel"));
                Ok(())
            }
        }
    }

    /// Compacts the log up to the applied state, unless that is ahead of the log or about to be
    /// replaced.
    pub(crate) fn trim_log(&mut self, id: NodeId) -> CommandResult {
        let host = self.host(id)?;
        let core = host.runner.consensus();
        let snapshot = host.replica.snapshot_metadata();
        let is_installing =
            host.events.iter().any(|event| matches!(event, Event::Installed { .. }));
        if is_installing || snapshot.position > core.durable() {
            self.emit(format!("{id} cannot save a snapshot yet"));
            return Ok(());
        }

        let cut = snapshot.position.index.min(core.log_held_after());
        self.act(id, |world| {
            let member = world.member_mut(id)?;
            member.disk.save(
                SavedSnapshot { metadata: snapshot.clone(), machine: member.machine.clone() },
                cut,
            );
            let base = member.disk.written.base;
            world.emit_with(|| {
                format!(
                    "{id} saves a snapshot at {}; log compacted up to {base}",
                    snapshot.position
                )
            });
            world.reports.report(|checker| {
                checker.check_stored_state(member_index(id), snapshot.position);
                checker.snapshot_saved(member_index(id), snapshot.position);
            });
            world.run_command(id, ProtocolCommand::TrimLog(snapshot))
        })
    }

    /// Passes a request for a leadership transfer through the protocol's queue of proposals.
    pub(crate) fn call_transfer(&mut self, id: NodeId, to: Option<NodeId>) -> CommandResult {
        self.act(id, |world| world.run_command(id, ProtocolCommand::TransferLeadership(to)))
    }

    /// A ZooKeeper server that serves again finds its lost writes with a sync
    /// (`zookeeper/member/hold`).
    fn end_hold(&mut self, id: NodeId) -> CommandResult {
        let host = self.host(id)?;
        if P::ORDERS_WRITES && host.calls.pending_writes().next().is_some() {
            let token = host.calls.begin(CallKind::Hold);
            host.events.push_front(Event::Queries(vec![(token, ())]));
        }
        Ok(())
    }

    fn respond(
        &mut self,
        id: NodeId,
        token: RequestToken,
        result: RequestResult<()>,
    ) -> CommandResult {
        let state = if matches!(result, RequestResult::Rejected(_)) {
            CallState::Failed
        } else {
            CallState::Succeeded
        };
        let Some(call) = self.host(id)?.calls.end(token, state) else { return Ok(()) };

        match (&call.kind, result) {
            (CallKind::Hold, RequestResult::Read(..)) => {
                let resubmits = P::resubmits_writes(&self.settings);
                let host = self.host(id)?;
                let lost = host.calls.pending_writes().filter(|_| resubmits).collect();
                host.events.push_front(Event::Resubmit(lost));
            }
            (CallKind::Write(write), RequestResult::Applied(position, ())) => {
                self.reports
                    .report(|checker| checker.check_response(request::decode(write).1, position));
                self.emit_with(|| format!("{id} acknowledges write {}", display::command(write)));
            }
            (&CallKind::Read { committed }, RequestResult::Read(position, ())) => {
                self.reports
                    .report(|checker| checker.check_read(member_index(id), committed, position));
                self.emit_with(|| format!("{id} serves a read at {position}"));
            }
            (_, RequestResult::Rejected(rejection)) => {
                self.fail_call(id, &call, &format_args!("{rejection:?}"))?
            }
            (_, result) => unreachable!("{id} responded to a call with {result:?}"),
        }
        Ok(())
    }

    fn fail_call(
        &mut self,
        id: NodeId,
        call: &Call,
        reason: &dyn core::fmt::Display,
    ) -> CommandResult {
        let CallKind::Write(write) = &call.kind else {
            self.emit_with(|| format!("{id} fails a read: {reason}"));
            return Ok(());
        };
        if call.is_cancelable() && !self.member(id)?.is_original {
            self.reports.report(|checker| {
                checker.on_write_abandoned(member_index(id), request::decode(write).1)
            });
        }
        self.emit_with(|| format!("{id} fails write {}: {reason}", display::command(write)));
        Ok(())
    }
}
