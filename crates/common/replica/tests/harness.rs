//! A test cluster with simulated disks and network.
//!
//! The scripts' driver cannot replace it: these tests need a state machine of their own, with
//! timers, incremental commands and snapshot chunks, and they step the queues between a member's
//! two halves by hand.

use bytes::Bytes;
use consensus::{
    Append, Configuration, Entry, EntryKind, Input, Instant, LinkKind, LinkLoss, LongQueryId,
    NodeId, Persist, Position, ProbeOutcome, Restore, RestoreError, Role, StateMachine, WallTime,
};
use raft::{Config, Message, Raft, Recovered};
use replica::{
    CallGuard, Codec, DecodedEntry, Effect, Event, Options, ProtocolCommand, ProtocolEffect,
    ProtocolRunner, Replica, RequestId, RequestResult, RequestToken, Undecodable,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// A state machine that appends each command to a list and responds with the list. At `alarm_at`,
/// the leader proposes "ring". Applying "long" takes [`STEPS`] steps.
#[derive(Debug)]
pub(crate) struct List {
    /// Remaining steps and log position of the "long" command being applied.
    pub(crate) long_apply: Option<(usize, Position)>,
    /// Remaining steps of each incremental read.
    pub(crate) long_reads: Vec<usize>,
    pub(crate) items: Vec<Bytes>,
    pub(crate) applied: Position,
    pub(crate) alarm_at: Instant,
    pub(crate) stalled: Duration,
}

/// Number of steps in an incremental command or read.
pub(crate) const STEPS: usize = 50;

#[derive(Clone, Debug)]
pub(crate) enum ListQuery {
    /// Returns all items.
    Items,
    /// Liveness check with an empty response.
    Ping,
    /// Returns all items after [`STEPS`] steps.
    Incremental,
    /// Like `Items`, with a large request payload.
    Large(Bytes),
}

impl Default for List {
    fn default() -> List {
        List {
            long_apply: None,
            long_reads: Vec::new(),
            items: Vec::new(),
            applied: Position::ZERO,
            alarm_at: Instant::NEVER,
            stalled: Duration::ZERO,
        }
    }
}

impl StateMachine for List {
    type Request = Bytes;
    type Command = Bytes;
    type Query = ListQuery;
    type Response = Vec<Bytes>;
    type Event = std::convert::Infallible;
    type Cursor = VecDeque<Bytes>;

    fn prepare(&mut self, _: Position, _: WallTime, _: NodeId, request: Bytes) -> Bytes {
        request
    }
    fn apply(
        &mut self,
        position: Position,
        command: Bytes,
        _: &mut Vec<Self::Event>,
    ) -> Vec<Bytes> {
        self.applied = position;
        self.items.push(command);
        self.items.clone()
    }
    fn begin_apply(
        &mut self,
        position: Position,
        command: Bytes,
        events: &mut Vec<Self::Event>,
    ) -> Option<Vec<Bytes>> {
        if command == "long" {
            self.long_apply = Some((STEPS, position));
            return self.continue_apply(events);
        }
        Some(self.apply(position, command, events))
    }
    fn continue_apply(&mut self, events: &mut Vec<Self::Event>) -> Option<Vec<Bytes>> {
        let (remaining, position) =
            self.long_apply.take().expect("incremental apply is in progress");
        if remaining > 1 {
            self.long_apply = Some((remaining - 1, position));
            return None;
        }
        Some(self.apply(position, "long".into(), events))
    }
    fn skip(&mut self, position: Position) {
        self.applied = position;
    }
    fn applied(&self) -> Position {
        self.applied
    }
    fn read(&self, query: ListQuery) -> Vec<Bytes> {
        if matches!(query, ListQuery::Ping) { Vec::new() } else { self.items.clone() }
    }
    fn begin_read(&mut self, query: ListQuery) -> Result<Vec<Bytes>, LongQueryId> {
        if matches!(query, ListQuery::Incremental) {
            self.long_reads.push(STEPS);
            return Err(LongQueryId(self.long_reads.len() as u64 - 1));
        }
        Ok(self.read_mut(query))
    }
    fn continue_read(&mut self, query: LongQueryId) -> Option<Vec<Bytes>> {
        let remaining = &mut self.long_reads[query.0 as usize];
        *remaining -= 1;
        (*remaining == 0).then(|| self.items.clone())
    }
    fn end_read(&mut self, query: LongQueryId) {
        assert_ne!(self.long_reads[query.0 as usize], 0, "query already completed");
    }
    fn is_queued(query: &ListQuery) -> bool {
        !matches!(query, ListQuery::Ping)
    }
    fn query_bytes(query: &ListQuery) -> usize {
        if let ListQuery::Large(text) = query { text.len() } else { 0 }
    }
    fn response_weight(items: &Vec<Bytes>) -> usize {
        items.iter().map(Bytes::len).sum()
    }
    fn stalled(&mut self, time: Duration) {
        self.stalled += time;
    }
    fn deadline(&self) -> Instant {
        self.alarm_at
    }
    fn due(&mut self, now: Instant) -> Vec<Bytes> {
        assert!(self.alarm_at <= now);
        self.alarm_at = Instant::NEVER;
        vec!["ring".into()]
    }
    fn begin_snapshot(&mut self) -> VecDeque<Bytes> {
        self.items.clone().into()
    }
    fn snapshot_chunk(&self, cursor: &mut VecDeque<Bytes>, _: usize) -> Option<Bytes> {
        cursor.pop_front()
    }
}

impl Restore for List {
    fn restore(chunks: &mut dyn Iterator<Item = Bytes>) -> Result<List, RestoreError> {
        Ok(List { items: chunks.collect(), ..List::default() })
    }
}

/// Encodes a 16-byte id followed by the item. Decoding the item "poison" fails. The item "change"
/// is a membership change.
pub(crate) struct ListCodec {
    pub(crate) next: u128,
}

impl Codec for ListCodec {
    type Machine = List;

    fn id(&mut self, _: &Bytes) -> RequestId {
        self.next += 1;
        RequestId(self.next)
    }
    fn is_local_id(&self, id: RequestId) -> Option<bool> {
        Some(id.0 >> 64 == self.next >> 64)
    }
    fn is_repeatable(&self, request: &Bytes) -> bool {
        request == "login"
    }
    fn kind(&self, request: &Bytes) -> EntryKind {
        if request == "change" { EntryKind::Configuration } else { EntryKind::Command }
    }
    fn encode_request(&self, id: RequestId, request: &Bytes) -> Bytes {
        [&id.0.to_be_bytes()[..], request].concat().into()
    }
    fn decode_request(
        &self,
        _: EntryKind,
        data: &Bytes,
    ) -> Result<(RequestId, Bytes), Undecodable> {
        let (id, item) =
            data.split_at_checked(16).ok_or_else(|| Undecodable("too short".into()))?;
        let id = RequestId(u128::from_be_bytes(id.try_into().expect("16 bytes")));
        Ok((id, Bytes::copy_from_slice(item)))
    }
    fn encode(&self, _: RequestId, _: &Bytes, request: Bytes) -> Bytes {
        request
    }
    fn decode(&self, entry: &Entry) -> Result<DecodedEntry<Bytes>, Undecodable> {
        if entry.data.is_empty() {
            return Ok(DecodedEntry { id: None, command: None });
        }
        let (id, item) = self.decode_request(entry.kind, &entry.data)?;
        if item == "poison" {
            Err(Undecodable("poisoned entry".into()))
        } else {
            Ok(DecodedEntry { id: Some(id), command: Some(item) })
        }
    }
}

pub(crate) struct Member {
    pub(crate) protocol: ProtocolRunner<Raft>,
    pub(crate) replica: Replica<List, ListCodec>,
    pub(crate) commands: VecDeque<ProtocolCommand>,
    /// The replica's inbox.
    pub(crate) events: VecDeque<Event<List, Bytes, ListQuery>>,
    /// Simulates a busy replica thread that consumes no events.
    pub(crate) is_busy: bool,
    pub(crate) log: Vec<Entry>,
    pub(crate) responses: BTreeMap<RequestToken, RequestResult<Vec<Bytes>>>,
    /// If set, the disk is stalled, and these writes are pending.
    pub(crate) unsynced: Option<Vec<consensus::Ticket>>,
    pub(crate) chunks: Vec<Bytes>,
    pub(crate) compacted: u64,
    pub(crate) outgoing_snapshots: Vec<(NodeId, Message)>,
    pub(crate) stopped: Option<String>,
    /// Durations of the reported apply stalls, in seconds.
    pub(crate) apply_stalls: Vec<u64>,
}

impl Member {
    /// Runs the replica on one event and queues the resulting commands.
    pub(crate) fn run_replica(&mut self, now: Instant, event: Event<List, Bytes, ListQuery>) {
        let mut effects = Vec::new();
        self.replica.handle(now, WallTime::default(), event, &mut effects);
        for effect in effects {
            match effect {
                Effect::Command(command) => self.commands.push_back(command),
                Effect::Respond { token, result: response } => {
                    assert!(self.responses.insert(token, response).is_none(), "duplicate response")
                }
                Effect::Stop(reason) => self.stopped = Some(reason),
                Effect::Serving(_) => {}
                other => panic!("unexpected effect: {other:?}"),
            }
        }
    }

    /// The earliest timer deadline, and whether it belongs to the replica.
    fn deadline(&self) -> (Instant, bool) {
        let replica_deadline = if self.is_busy { Instant::NEVER } else { self.replica.deadline() };
        if self.stopped.is_some() {
            (Instant::NEVER, true)
        } else {
            (self.protocol.deadline(), false).min((replica_deadline, true))
        }
    }
}

pub(crate) struct Cluster {
    pub(crate) now: Instant,
    pub(crate) members: BTreeMap<NodeId, Member>,
    pub(crate) dead: BTreeSet<NodeId>,
    /// Links that silently drop all messages.
    pub(crate) blocked_links: BTreeSet<(NodeId, NodeId)>,
    pub(crate) in_flight: VecDeque<(NodeId, NodeId, Message)>,
    pub(crate) token: u64,
}

pub(crate) fn ids() -> [NodeId; 3] {
    [NodeId(1), NodeId(2), NodeId(3)]
}

impl Cluster {
    pub(crate) fn new(options: &Options) -> Cluster {
        let configuration = Configuration::of(ids());
        let members = ids().map(|id| {
            let recovered =
                Recovered { configuration: configuration.clone(), ..Recovered::default() };
            let raft = Raft::new(Config::new(id), recovered, id.0, Instant::ZERO);
            let codec = ListCodec { next: u128::from(id.0) << 64 };
            let protocol = ProtocolRunner::new(id, raft, options.clone());
            let replica = Replica::new(
                id,
                protocol.state(),
                List::default(),
                codec,
                configuration.clone(),
                options.clone(),
            );
            let log = Vec::new();
            let chunks = Vec::new();
            let outgoing_snapshots = Vec::new();
            let responses = BTreeMap::new();
            let commands = VecDeque::new();
            let events = VecDeque::new();
            (
                id,
                Member {
                    protocol,
                    replica,
                    commands,
                    events,
                    is_busy: false,
                    log,
                    responses,
                    unsynced: None,
                    chunks,
                    compacted: 0,
                    outgoing_snapshots,
                    stopped: None,
                    apply_stalls: Vec::new(),
                },
            )
        });
        let mut cluster = Cluster {
            now: Instant::ZERO,
            members: members.into(),
            dead: BTreeSet::new(),
            blocked_links: BTreeSet::new(),
            in_flight: VecDeque::new(),
            token: 0,
        };
        for id in ids() {
            for peer in ids().into_iter().filter(|&peer| peer != id) {
                cluster.step(id, Input::Connected { peer, link: LinkKind::Peer, incarnation: 1 });
            }
        }
        cluster
    }

    pub(crate) fn member(&mut self, id: NodeId) -> &mut Member {
        self.members.get_mut(&id).expect("member exists")
    }

    /// Delivers an event to a member's replica and runs the member until it is idle.
    pub(crate) fn send_event(&mut self, id: NodeId, event: Event<List, Bytes, ListQuery>) {
        self.member(id).events.push_back(event);
        self.run(id, VecDeque::new());
    }

    /// Like [`Self::send_event`], for a protocol input.
    pub(crate) fn step(&mut self, id: NodeId, input: Input<Message>) {
        self.run(id, VecDeque::from([input]));
    }

    /// Runs both halves of a member until they are idle. Disk operations complete immediately.
    pub(crate) fn run(&mut self, id: NodeId, mut inputs: VecDeque<Input<Message>>) {
        let member = self.members.get_mut(&id).expect("member exists");
        let mut probe_outcomes = VecDeque::new();
        while member.stopped.is_none() {
            let mut effects = Vec::new();
            if let Some(command) = member.commands.pop_front() {
                member.protocol.on_command(self.now, command, &mut effects);
            } else if let Some(input) = inputs.pop_front() {
                member.protocol.handle(self.now, input, &mut effects);
            } else if let Some((probe, outcome)) = probe_outcomes.pop_front() {
                member.protocol.on_host_probed(self.now, probe, outcome, &mut effects);
            } else if !member.is_busy
                && let Some(event) = member.events.pop_front()
            {
                member.run_replica(self.now, event);
            } else {
                return;
            }
            for effect in effects {
                match effect {
                    ProtocolEffect::Report(report) => {
                        member.events.push_back(Event::Report(report))
                    }
                    ProtocolEffect::Persist(Persist { ticket, append, .. }) => {
                        if let Some(Append { after, entries }) = append {
                            member.log.truncate(after.index as usize);
                            member.log.extend(entries);
                        }
                        match &mut member.unsynced {
                            Some(pending) => pending.push(ticket),
                            None => inputs.push_back(Input::Persisted { ticket }),
                        }
                    }
                    ProtocolEffect::Send { to, message } => {
                        self.in_flight.push_back((id, to, message))
                    }
                    ProtocolEffect::SaveSnapshot { snapshot, chunks } => {
                        member.chunks.extend(chunks);
                        member.events.push_back(Event::SnapshotSaved(snapshot));
                    }
                    ProtocolEffect::CompactLog { upto } => member.compacted = upto,
                    ProtocolEffect::SendSnapshot { to, message } => {
                        member.outgoing_snapshots.push((to, message))
                    }
                    ProtocolEffect::ApplyStalled(waited) => {
                        member.apply_stalls.push(waited.as_secs())
                    }
                    ProtocolEffect::ProbeHost(probe) => {
                        let is_dead = self.dead.contains(&probe.peer);
                        let outcome = if is_dead {
                            ProbeOutcome::Unanswered
                        } else {
                            ProbeOutcome::Accepted(Duration::ZERO)
                        };
                        probe_outcomes.push_back((probe, outcome));
                    }
                    ProtocolEffect::ChangeRole { .. }
                    | ProtocolEffect::LeaderSuspected(_)
                    | ProtocolEffect::Explain(_)
                    | ProtocolEffect::ReplicaUnresponsive(_)
                    | ProtocolEffect::InstallSnapshot { .. } => {}
                    other => panic!("unexpected effect: {other:?}"),
                }
            }
        }
    }

    pub(crate) fn deliver(&mut self) {
        while let Some((from, to, message)) = self.in_flight.pop_front() {
            if !self.dead.contains(&from)
                && !self.dead.contains(&to)
                && !self.blocked_links.contains(&(from, to))
            {
                self.step(to, Input::Receive { from, message });
            }
        }
    }

    /// Advances the clock, firing timers in order.
    pub(crate) fn advance(&mut self, duration: Duration) {
        let end = self.now + duration;
        self.deliver();
        loop {
            let alive = self.members.iter().filter(|(id, _)| !self.dead.contains(id));
            let ((due, is_replica_timer), id) = alive
                .map(|(&id, member)| (member.deadline(), id))
                .min()
                .expect("a member is alive");
            if due > end {
                break;
            }
            self.now = self.now.max(due);
            if is_replica_timer {
                self.send_event(id, Event::Timeout);
            } else {
                self.step(id, Input::Timeout);
            }
            self.deliver();
        }
        self.now = end;
    }

    pub(crate) fn leader(&mut self) -> NodeId {
        for _ in 0..100 {
            let is_leader = |id: &NodeId| {
                self.members[id].replica.status().role == Role::Leader && !self.dead.contains(id)
            };
            if let Some(leader) = ids().into_iter().find(is_leader) {
                return leader;
            }
            self.advance(Duration::from_millis(100));
        }
        panic!("no leader after 10 s");
    }

    pub(crate) fn follower(&mut self) -> NodeId {
        let leader = self.leader();
        ids()
            .into_iter()
            .find(|&id| id != leader && !self.dead.contains(&id))
            .expect("a follower is alive")
    }

    pub(crate) fn kill(&mut self, victim: NodeId) {
        self.dead.insert(victim);
        for id in ids().into_iter().filter(|&id| id != victim) {
            self.step(
                id,
                Input::Disconnected {
                    peer: victim,
                    link: LinkKind::Peer,
                    cause: LinkLoss::Refused,
                },
            );
        }
    }

    /// Partitions a member from all peers without reporting a disconnect.
    pub(crate) fn isolate(&mut self, id: NodeId) {
        self.blocked_links.extend(ids().into_iter().flat_map(|peer| [(id, peer), (peer, id)]));
    }

    pub(crate) fn set_alarm(&mut self, id: NodeId, after: Duration) {
        let alarm_at = self.now + after;
        self.members.get_mut(&id).expect("member exists").replica.machine_mut().alarm_at = alarm_at;
    }

    pub(crate) fn write_in_call(
        &mut self,
        id: NodeId,
        item: &'static str,
        call: &CallGuard,
    ) -> RequestToken {
        self.token += 1;
        self.send_event(
            id,
            Event::CancelableRequests(vec![(RequestToken(self.token), item.into(), call.handle())]),
        );
        RequestToken(self.token)
    }

    pub(crate) fn write(&mut self, id: NodeId, item: impl Into<Bytes>) -> RequestToken {
        self.token += 1;
        self.send_event(id, Event::Requests(vec![(RequestToken(self.token), item.into())]));
        RequestToken(self.token)
    }

    pub(crate) fn response(
        &self,
        id: NodeId,
        token: RequestToken,
    ) -> Option<&RequestResult<Vec<Bytes>>> {
        self.members[&id].responses.get(&token)
    }

    pub(crate) fn items(&self, id: NodeId) -> &[Bytes] {
        &self.members[&id].replica.machine().items
    }
}

pub(crate) fn is_applied(response: Option<&RequestResult<Vec<Bytes>>>) -> bool {
    matches!(response, Some(RequestResult::Applied(..)))
}
