//! The path of a write into the log. The leader prepares and proposes it; other members forward it.

use crate::respond::{PendingWrite, Retry, Submission, reject};
use crate::{CallHandle, Codec, Effect, Effects, EncodedRequest, ProtocolCommand, Rejection, Replica, RequestId, RequestToken};
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use bytes::Bytes;
use consensus::{EntryKind, Instant, NodeId, Position, Role, SessionMessage, SideMessage, StateMachine};

/// Maximum number of requests returned to their forwarders per epoch. Members learn of a new leader long before it is reached.
const RETURNED_REQUESTS_MAX: usize = 100_000;

/// Approximate memory overhead of tracking one request, response or message.
pub(crate) const BOOKKEEPING_BYTES: usize = 256;

/// Requests that were not sent yet: there is no leader, the link to the leader is down, or the log is full for now. They have had no effect, so they
/// may wait for the next leader.
pub(crate) struct UnsentRequests<R> {
    queue: VecDeque<WriteRequest<R>>,
    bytes: usize,
    /// Total number of requests dequeued.
    popped: usize,
    /// For each pending [`ProtocolReport::Barrier`](crate::ProtocolReport::Barrier), the value of `popped` at which it is
    /// released.
    barriers: VecDeque<usize>,
}

/// Approximate memory used by a pending request, including bookkeeping.
pub(crate) fn weight(encoded: &Bytes) -> usize {
    encoded.len() + BOOKKEEPING_BYTES
}

/// A write request in progress.
pub(crate) struct WriteRequest<R> {
    pub(crate) id: RequestId,
    /// Identifies the local caller. `None` for requests that another member forwarded or a timer generated.
    pub(crate) token: Option<RequestToken>,
    /// The member that received the request from its client.
    pub(crate) from: NodeId,
    pub(crate) deadline: Instant,
    /// The request as encoded for forwarding. Also used for memory accounting.
    pub(crate) encoded: Bytes,
    pub(crate) kind: EntryKind,
    pub(crate) request: R,
    pub(crate) call: CallHandle,
}

impl<R> WriteRequest<R> {
    pub(crate) fn into_encoded(self, epoch: u64) -> EncodedRequest {
        EncodedRequest { id: self.id, from: self.from, epoch, kind: self.kind, encoded: self.encoded, call: self.call }
    }

    fn has_expired(&self, now: Instant) -> bool {
        self.deadline <= now || self.call.has_ended()
    }
}

impl<R> Default for UnsentRequests<R> {
    fn default() -> Self {
        UnsentRequests { queue: VecDeque::new(), bytes: 0, popped: 0, barriers: VecDeque::new() }
    }
}

impl<R> UnsentRequests<R> {
    pub(crate) fn len(&self) -> usize {
        self.queue.len()
    }

    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    /// The oldest request's deadline. It is the earliest, because all requests have the same timeout.
    pub(crate) fn deadline(&self) -> Instant {
        self.queue.front().map_or(Instant::NEVER, |request| request.deadline)
    }

    pub(crate) fn push(&mut self, request: WriteRequest<R>) {
        self.bytes += weight(&request.encoded);
        self.queue.push_back(request);
    }

    pub(crate) fn push_front(&mut self, request: WriteRequest<R>) {
        self.bytes += weight(&request.encoded);
        self.queue.push_front(request);
    }

    pub(crate) fn append(&mut self, others: &mut UnsentRequests<R>) {
        self.queue.append(&mut others.queue);
        self.bytes += core::mem::take(&mut others.bytes);
    }

    pub(crate) fn pop(&mut self) -> Option<WriteRequest<R>> {
        let request = self.queue.pop_front()?;
        self.bytes -= weight(&request.encoded);
        self.popped += 1;
        Some(request)
    }

    /// Adds a barrier after the currently queued requests.
    pub(crate) fn push_barrier(&mut self) {
        self.barriers.push_back(self.popped + self.queue.len());
    }

    fn is_at_barrier(&self) -> bool {
        self.barriers.front().is_some_and(|&after| after <= self.popped)
    }

    pub(crate) fn pop_expired(&mut self, now: Instant) -> Option<WriteRequest<R>> {
        if self.queue.front()?.has_expired(now) { self.pop() } else { None }
    }

    /// Rejects the requests at the front whose calls have ended or timed out.
    pub(crate) fn reject_expired<T, E>(&mut self, now: Instant, effects: &mut Vec<Effect<T, E>>) {
        while let Some(request) = self.pop_expired(now) {
            reject(request.token, Rejection::NeverSent, effects);
        }
    }

    /// Removes the requests forwarded by other members. They must not be forwarded again, because their origin tracks them.
    fn take_remote(&mut self, epoch: u64) -> Vec<EncodedRequest> {
        if self.queue.iter().all(|request| request.token.is_some()) {
            return Vec::new();
        }
        let (local, remote) = core::mem::take(&mut self.queue).into_iter().partition(|request| request.token.is_some());
        self.queue = local;
        self.bytes = self.queue.iter().map(|request| weight(&request.encoded)).sum();
        remote.into_iter().map(|request| request.into_encoded(epoch)).collect()
    }
}

impl<M: StateMachine, K: Codec<Machine = M>> Replica<M, K> {
    pub(crate) fn on_request(&mut self, token: RequestToken, request: M::Request, call: CallHandle, effects: &mut Effects<M>) {
        if let Some(rejection) = self.write_rejection() {
            return reject(Some(token), rejection, effects);
        }
        let request = WriteRequest { call, ..self.begin_request(Some(token), request) };
        self.unsent.push(request);
    }

    /// Handles writes forwarded to this leader, or local writes returned by a former leader that will never propose them.
    pub(crate) fn on_side_message(&mut self, from: NodeId, message: SideMessage, effects: &mut Effects<M>) {
        let proposals = match message {
            SideMessage::Request(proposals) => proposals,
            SideMessage::Sessions(message) => return self.on_session_message(from, message, effects),
        };
        for (kind, data) in proposals {
            let Ok((id, request)) = self.codec.decode_request(kind, &data) else {
                self.on_forwarded_dropped(from, "a forwarded write is malformed", effects);
                continue;
            };
            if self.codec.is_local_id(id) == Some(true) {
                self.requeue_returned(from, id, kind, effects);
                continue;
            }
            // ZooKeeper's ids can recur, and its connections cannot repeat a request.
            let may_be_duplicate = self.role == Role::Leader && !self.is_ordered();
            if !self.admit_forwarded(from, effects) || may_be_duplicate && !self.forwarded_ids.insert(id) {
                continue;
            }
            let deadline = self.queue_deadline();
            let call = CallHandle::default();
            self.unsent.push(WriteRequest { id, token: None, from, deadline, encoded: data, kind, request, call });
        }
    }

    /// Requeues a forwarded request that the leader returned unproposed, unless its client already has a response.
    fn requeue_returned(&mut self, leader: NodeId, id: RequestId, kind: EntryKind, effects: &mut Effects<M>) {
        let submission = self.waiting.submission(id).filter(|it| it.to == Some(leader) && it.retry == Retry::IfReturned);
        let Some(submission) = submission else { return };
        // That epoch has ended, even if the local protocol has not learned it yet.
        self.returned_in_epoch = self.returned_in_epoch.max(Some(submission.epoch));
        self.requeue(id, kind, effects);
    }

    /// Moves a pending write that has had no effect back to the queue.
    pub(crate) fn requeue(&mut self, id: RequestId, kind: EntryKind, effects: &mut Effects<M>) {
        let PendingWrite { token, encoded, submission, .. } = self.waiting.remove(id).expect("request is pending");
        let token = Some(token);
        let Ok((_, request)) = self.codec.decode_request(kind, &encoded) else {
            return reject(token, Rejection::LeaderChanged, effects);
        };
        // An ordered write never expires in the queue, where later ones would overtake it.
        let deadline = if self.is_ordered() { self.queue_deadline() } else { submission.deadline };
        self.unsent.push(WriteRequest { id, token, from: self.me, deadline, encoded, kind, request, call: submission.call });
    }

    /// Handles requests that the protocol neither proposed nor forwarded. Ordered ones are in doubt by now.
    pub(crate) fn on_not_sent(&mut self, requests: Vec<EncodedRequest>, effects: &mut Effects<M>) {
        if self.is_ordered() {
            return;
        }
        // This member may lead again, but the forwarded requests were meant for its earlier epoch.
        let (local, remote): (Vec<_>, _) = requests.into_iter().partition(|request| request.from == self.me);
        self.return_to_forwarders(remote, effects);
        for EncodedRequest { id, epoch, kind, .. } in local {
            // A timer's request is not pending. Another may have been found lost and submitted again before this report arrived.
            if self.waiting.submission(id).is_some_and(|submission| submission.epoch == epoch) {
                self.requeue(id, kind, effects);
            }
        }
    }

    /// Returns unproposed requests to the members that forwarded them, which can retry with the next leader.
    pub(crate) fn return_to_forwarders(&mut self, requests: Vec<EncodedRequest>, effects: &mut Effects<M>) {
        let mut by_member: BTreeMap<NodeId, Vec<(EntryKind, Bytes)>> = BTreeMap::new();
        for EncodedRequest { id, from, kind, encoded, .. } in requests {
            let can_return = self.codec.is_local_id(id).is_some() && self.connected_peers.contains(&from);
            if can_return && self.returned_requests.len() < RETURNED_REQUESTS_MAX && self.returned_requests.insert(id) {
                by_member.entry(from).or_default().push((kind, encoded));
            }
        }
        for (to, requests) in by_member {
            effects.push(Effect::Command(ProtocolCommand::ReturnToForwarder { to, requests }));
        }
    }

    /// Notifies the leader of local session activity, or of a client that reconnected with an existing session.
    pub(crate) fn report_sessions(&mut self, note: SessionMessage, effects: &mut Effects<M>) {
        // A negative timeout requests a confirmation of leadership, to which the protocol replies.
        let is_for_machine = !matches!(note, SessionMessage::Revalidate { timeout: ..0, .. });
        match self.leader() {
            Some(leader) if leader == self.me && is_for_machine => self.on_session_message(self.me, note, effects),
            Some(leader) => self.send_session_message(leader, note, effects),
            None => {}
        }
    }

    fn on_session_message(&mut self, from: NodeId, note: SessionMessage, effects: &mut Effects<M>) {
        if matches!(note, SessionMessage::Revalidated { .. }) && self.leader() == Some(from) {
            return effects.push(Effect::SessionMessage(note));
        }
        if !self.leading {
            return;
        }
        let reply = self.machine.hear(self.now, from, note);
        if let Some(request) = self.machine.take_session_request() {
            let request = WriteRequest { from, ..self.begin_request(None, request) };
            self.unsent.push(request);
        }
        match reply {
            Some(reply) if from == self.me => effects.push(Effect::SessionMessage(reply)),
            Some(reply) => self.send_session_message(from, reply, effects),
            None => {}
        }
    }

    fn send_session_message(&self, to: NodeId, note: SessionMessage, effects: &mut Effects<M>) {
        effects.push(Effect::Command(ProtocolCommand::SendSessionMessage { leadership: self.leadership, to, note }));
    }

    /// Proposes or forwards the unsent requests, if a leader can accept them.
    pub(crate) fn dispatch_unsent(&mut self, effects: &mut Effects<M>) {
        self.maybe_start_leading();
        if self.role != Role::Leader {
            let remote = self.unsent.take_remote(self.epoch);
            self.return_to_forwarders(remote, effects);
        }
        self.release_barriers(effects);
        while !self.timer_commands.is_empty() || self.unsent.len() > 0 {
            match (self.next(), self.leader()) {
                (Some(next), _) => self.propose(next, effects),
                // Forward only over an established link: unsent requests can still go to the next leader.
                (None, Some(leader)) if self.can_forward_to(leader) => self.forward(leader, effects),
                _ => break,
            }
            self.release_barriers(effects);
        }
        self.submit_change(effects);
    }

    /// Releases the barriers with no request ahead of them, or all barriers if this member is no longer the leader.
    pub(crate) fn release_barriers(&mut self, effects: &mut Effects<M>) {
        while (self.role != Role::Leader || self.unsent.is_at_barrier()) && self.unsent.barriers.pop_front().is_some() {
            effects.push(Effect::Command(ProtocolCommand::BarrierPassed));
        }
    }

    /// Whether a request forwarded now could reach `leader` while it is still the leader.
    fn can_forward_to(&self, leader: NodeId) -> bool {
        leader != self.me && self.connected_peers.contains(&leader) && self.returned_in_epoch != Some(self.epoch)
    }

    pub(crate) fn begin_request(&mut self, token: Option<RequestToken>, request: M::Request) -> WriteRequest<M::Request> {
        let id = self.codec.id(&request);
        if let Some(observer) = &mut self.apply_observer {
            observer.on_request(token, id);
        }
        let encoded = self.codec.encode_request(id, &request);
        let deadline = self.queue_deadline();
        let kind = self.codec.kind(&request);
        WriteRequest { id, token, from: self.me, deadline, encoded, kind, request, call: CallHandle::default() }
    }

    /// Timer-generated requests take priority over client requests.
    fn next_to_propose(&mut self) -> Option<WriteRequest<M::Request>> {
        self.timer_commands.pop_front().or_else(|| self.unsent.pop())
    }

    fn propose(&mut self, next: Position, effects: &mut Effects<M>) {
        let (mut commands, mut requests) = (Vec::new(), Vec::new());
        let mut bytes = 0;
        while bytes < self.options.batch_bytes_max && !self.unsent.is_at_barrier() {
            self.unsent.reject_expired(self.now, effects);
            let Some(request) = self.next_to_propose() else { break };
            if request.kind == EntryKind::Configuration {
                self.changes.waiting.push(request);
                continue;
            }
            let WriteRequest { id, token, from, deadline, encoded, kind, request, call } = request;
            let position = Position::new(next.epoch, next.index + commands.len() as u64);
            let command = self.machine.prepare(position, self.wall, from, request);
            let command = self.codec.encode(id, &command, encoded.clone());
            bytes += command.len();
            commands.push(command);
            let deadline = self.response_deadline(deadline);
            let submission = Submission { epoch: next.epoch, to: None, deadline, retry: Retry::IfLost, call: call.clone() };
            self.waiting.insert(id, token, &encoded, submission);
            requests.push(EncodedRequest { id, from, epoch: next.epoch, kind, encoded, call });
        }
        if !commands.is_empty() {
            self.proposed_until = Position::new(next.epoch, next.index + commands.len() as u64);
            effects.push(Effect::Command(ProtocolCommand::Propose { leadership: self.leadership, commands, requests }));
        }
    }

    fn forward(&mut self, leader: NodeId, effects: &mut Effects<M>) {
        let (mut requests, is_bound) = (Vec::new(), self.protocol.binds_forwarded_writes);
        let mut bytes = 0;
        while bytes < self.options.batch_bytes_max {
            self.unsent.reject_expired(self.now, effects);
            let Some(WriteRequest { id, token, from, deadline, encoded, kind, call, .. }) = self.unsent.pop() else { break };
            bytes += encoded.len();
            // A membership change was checked against the health of the members before the election.
            let retry = if is_bound && kind == EntryKind::Command { Retry::IfLost } else { Retry::IfReturned };
            let deadline = self.response_deadline(deadline);
            let submission = Submission { epoch: self.epoch, to: Some(leader), deadline, retry, call: call.clone() };
            self.waiting.insert(id, token, &encoded, submission);
            requests.push(EncodedRequest { id, from, epoch: self.epoch, kind, encoded, call });
        }
        if !requests.is_empty() {
            effects.push(Effect::Command(ProtocolCommand::Forward { leadership: self.leadership, is_bound, requests }));
        }
    }
}
