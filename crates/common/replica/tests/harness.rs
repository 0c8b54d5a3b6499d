//! A test cluster with simulated disks and network.

use bytes::Bytes;
use consensus::{
    Append, Configuration, Entry, EntryKind, Input, Instant, LinkKind, LinkLoss, LongQueryId, NodeId, Persist, Position, Restore,
    RestoreError, Role, StateMachine, WallTime,
};
use raft::{Config, Message, Raft, Recovered};
use replica::{
    Answer, Codec, DecodedEntry, Effect, Event, Options, ProtocolCommand, ProtocolEffect, ProtocolRunner, Replica, RequestId,
    RequestToken, Undecodable,
};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

/// A state machine that appends each command to a list and responds with the list. At `alarm_at`, the leader proposes "ring".
/// Applying "long" takes [`STEPS`] steps.
#[derive(Debug)]
pub(crate) struct List {
    /// Remaining steps and log position of the "long" command being applied.
    pub(crate) long: Option<(usize, Position)>,
    /// Remaining steps of each incremental read.
    pub(crate) slow: Vec<usize>,
    pub(crate) items: Vec<Bytes>,
    pub(crate) applied: Position,
    pub(crate) rings: Instant,
    pub(crate) stalled: Duration,
}

/// Number of steps in an incremental command or read.
pub(crate) const PARTS: usize = 50;

#[derive(Clone, Debug)]
pub(crate) enum Look {
    /// Returns all items.
    Items,
    /// Liveness check with an empty response.
    Alive,
    /// Returns all items after [`STEPS`] steps.
    Slowly,
    /// Like `Items`, with a large request payload.
    Long(Bytes),
}

impl Default for List {
    fn default() -> List {
        List {
            long: None,
            slow: Vec::new(),
            items: Vec::new(),
            applied: Position::ZERO,
            rings: Instant::NEVER,
            stalled: Duration::ZERO,
        }
    }
}

impl StateMachine for List {
    type Request = Bytes;
    type Command = Bytes;
    type Query = Look;
    type Response = Vec<Bytes>;
    type Event = std::convert::Infallible;
    type Cursor = VecDeque<Bytes>;

    fn prepare(&mut self, _: Position, _: WallTime, _: NodeId, request: Bytes) -> Bytes {
        request
    }
    fn abandon(&mut self) {}
    fn apply(&mut self, position: Position, command: Bytes, _: &mut Vec<Self::Event>) -> Vec<Bytes> {
        self.applied = position;
        self.items.push(command);
        self.items.clone()
    }
    fn begin_apply(&mut self, position: Position, command: Bytes, events: &mut Vec<Self::Event>) -> Option<Vec<Bytes>> {
        if command == "long" {
            self.long = Some((PARTS, position));
            return self.continue_apply(events);
        }
        Some(self.apply(position, command, events))
    }
    fn continue_apply(&mut self, events: &mut Vec<Self::Event>) -> Option<Vec<Bytes>> {
        let (left, position) = self.long.take().expect("incremental apply is in progress");
        if left > 1 {
            self.long = Some((left - 1, position));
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
    fn read(&self, look: Look) -> Vec<Bytes> {
        if matches!(look, Look::Alive) { Vec::new() } else { self.items.clone() }
    }
    fn begin_attend(&mut self, look: Look) -> Result<Vec<Bytes>, LongQueryId> {
        if matches!(look, Look::Slowly) {
            self.slow.push(PARTS);
            return Err(LongQueryId(self.slow.len() as u64 - 1));
        }
        Ok(self.attend(look))
    }
    fn continue_attend(&mut self, query: LongQueryId) -> Option<Vec<Bytes>> {
        let left = &mut self.slow[query.0 as usize];
        *left -= 1;
        (*left == 0).then(|| self.items.clone())
    }
    fn end_attend(&mut self, query: LongQueryId) {
        assert_ne!(self.slow[query.0 as usize], 0, "query already completed");
    }
    fn takes_turns(look: &Look) -> bool {
        !matches!(look, Look::Alive)
    }
    fn query_bytes(look: &Look) -> usize {
        if let Look::Long(text) = look { text.len() } else { 0 }
    }
    fn response_weight(items: &Vec<Bytes>) -> usize {
        items.iter().map(Bytes::len).sum()
    }
    fn lead(&mut self, _: Instant) {}
    fn stalled(&mut self, time: Duration) {
        self.stalled += time;
    }
    fn deadline(&self) -> Instant {
        self.rings
    }
    fn due(&mut self, now: Instant) -> Vec<Bytes> {
        assert!(self.rings <= now);
        self.rings = Instant::NEVER;
        vec!["ring".into()]
    }
    fn begin_snapshot(&mut self) -> VecDeque<Bytes> {
        self.items.clone().into()
    }
    fn snapshot_chunk(&self, cursor: &mut VecDeque<Bytes>, _: usize) -> Option<Bytes> {
        cursor.pop_front()
    }
    fn end_snapshot(&mut self, _: VecDeque<Bytes>) {}
}

impl Restore for List {
    fn restore(chunks: &mut dyn Iterator<Item = Bytes>) -> Result<List, RestoreError> {
        Ok(List { items: chunks.collect(), ..List::default() })
    }
}

/// Encodes a 16-byte id followed by the item. Decoding the item "poison" fails.
pub(crate) struct Plain {
    pub(crate) next: u128,
}

impl Codec for Plain {
    type Machine = List;

    fn id(&mut self, _: &Bytes) -> RequestId {
        self.next += 1;
        RequestId(self.next)
    }
    fn is_own(&self, id: RequestId) -> Option<bool> {
        Some(id.0 >> 64 == self.next >> 64)
    }
    fn encode_request(&self, id: RequestId, request: &Bytes) -> Bytes {
        [&id.0.to_be_bytes()[..], request].concat().into()
    }
    fn decode_request(&self, _: EntryKind, data: &Bytes) -> Result<(RequestId, Bytes), Undecodable> {
        let (id, item) = data.split_at_checked(16).ok_or_else(|| Undecodable("too short".into()))?;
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
    pub(crate) replica: Replica<List, Plain>,
    pub(crate) commands: VecDeque<ProtocolCommand>,
    /// The replica's inbox.
    pub(crate) events: VecDeque<Event<List, Bytes, Look>>,
    /// Simulates a busy replica thread that consumes no events.
    pub(crate) is_busy: bool,
    pub(crate) log: Vec<Entry>,
    pub(crate) answers: BTreeMap<RequestToken, Answer<Vec<Bytes>>>,
    pub(crate) chunks: Vec<Bytes>,
    pub(crate) cut: u64,
    pub(crate) leaving: Vec<(NodeId, Message)>,
    pub(crate) stopped: Option<String>,
    /// Durations of the reported apply stalls, in seconds.
    pub(crate) nothing_applied: Vec<u64>,
}

impl Member {
    /// Runs the replica on one event and queues the resulting commands.
    pub(crate) fn run_replica(&mut self, now: Instant, event: Event<List, Bytes, Look>) {
        let mut effects = Vec::new();
        self.replica.handle(now, WallTime::default(), event, &mut effects);
        for effect in effects {
            match effect {
                Effect::Command(command) => self.commands.push_back(command),
                Effect::Answer { token, answer } => assert!(self.answers.insert(token, answer).is_none(), "duplicate response"),
                Effect::Stop(why) => self.stopped = Some(why),
                Effect::Serving(_) => {}
                other => panic!("unexpected effect: {other:?}"),
            }
        }
    }

    /// The earliest timer deadline, and whether it belongs to the replica.
    fn deadline(&self) -> (Instant, bool) {
        let replicas = if self.is_busy { Instant::NEVER } else { self.replica.deadline() };
        if self.stopped.is_some() { (Instant::NEVER, true) } else { (self.protocol.deadline(), false).min((replicas, true)) }
    }
}

pub(crate) struct Cluster {
    pub(crate) now: Instant,
    pub(crate) members: BTreeMap<NodeId, Member>,
    pub(crate) dead: BTreeSet<NodeId>,
    /// Links that silently drop all messages.
    pub(crate) silent: BTreeSet<(NodeId, NodeId)>,
    pub(crate) mail: VecDeque<(NodeId, NodeId, Message)>,
    pub(crate) token: u64,
}

pub(crate) fn ids() -> [NodeId; 3] {
    [NodeId(1), NodeId(2), NodeId(3)]
}

impl Cluster {
    pub(crate) fn new(options: &Options) -> Cluster {
        let configuration = Configuration::of(ids());
        let members = ids().map(|id| {
            let recovered = Recovered { configuration: configuration.clone(), ..Recovered::default() };
            let raft = Raft::new(Config::new(id), recovered, id.0, Instant::ZERO);
            let codec = Plain { next: u128::from(id.0) << 64 };
            let protocol = ProtocolRunner::new(id, raft, options.clone());
            let replica = Replica::new(id, protocol.state(), List::default(), codec, configuration.clone(), options.clone());
            let (log, chunks, leaving, answers) = (Vec::new(), Vec::new(), Vec::new(), BTreeMap::new());
            let (commands, events) = (VecDeque::new(), VecDeque::new());
            (
                id,
                Member {
                    protocol,
                    replica,
                    commands,
                    events,
                    is_busy: false,
                    log,
                    answers,
                    chunks,
                    cut: 0,
                    leaving,
                    stopped: None,
                    nothing_applied: Vec::new(),
                },
            )
        });
        let mut cluster = Cluster {
            now: Instant::ZERO,
            members: members.into(),
            dead: BTreeSet::new(),
            silent: BTreeSet::new(),
            mail: VecDeque::new(),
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
    pub(crate) fn tell(&mut self, id: NodeId, event: Event<List, Bytes, Look>) {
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
        while member.stopped.is_none() {
            let mut effects = Vec::new();
            if let Some(command) = member.commands.pop_front() {
                member.protocol.on_command(self.now, command, &mut effects);
            } else if let Some(input) = inputs.pop_front() {
                member.protocol.handle(self.now, input, &mut effects);
            } else if !member.is_busy
                && let Some(event) = member.events.pop_front()
            {
                member.run_replica(self.now, event);
            } else {
                return;
            }
            for effect in effects {
                match effect {
                    ProtocolEffect::Report(report) => member.events.push_back(Event::Report(report)),
                    ProtocolEffect::Persist(Persist { ticket, append, .. }) => {
                        if let Some(Append { after, entries }) = append {
                            member.log.truncate(after.index as usize);
                            member.log.extend(entries);
                        }
                        inputs.push_back(Input::Persisted { ticket });
                    }
                    ProtocolEffect::Send { to, message } => self.mail.push_back((id, to, message)),
                    ProtocolEffect::SaveSnapshot { snapshot, chunks } => {
                        member.chunks.extend(chunks);
                        member.events.push_back(Event::SnapshotSaved(snapshot));
                    }
                    ProtocolEffect::CutLog { upto } => member.cut = upto,
                    ProtocolEffect::SendSnapshot { to, message } => member.leaving.push((to, message)),
                    ProtocolEffect::NothingApplied(waited) => member.nothing_applied.push(waited.as_secs()),
                    ProtocolEffect::ChangeRole { .. }
                    | ProtocolEffect::Explain(_)
                    | ProtocolEffect::ReplicaHangs(_)
                    | ProtocolEffect::InstallSnapshot { .. } => {}
                    other => panic!("unexpected effect: {other:?}"),
                }
            }
        }
    }

    pub(crate) fn deliver(&mut self) {
        while let Some((from, to, message)) = self.mail.pop_front() {
            if !self.dead.contains(&from) && !self.dead.contains(&to) && !self.silent.contains(&(from, to)) {
                self.step(to, Input::Receive { from, message });
            }
        }
    }

    /// Advances the clock, firing timers in order.
    pub(crate) fn advance(&mut self, span: Duration) {
        let end = self.now + span;
        self.deliver();
        loop {
            let living = self.members.iter().filter(|(id, _)| !self.dead.contains(id));
            let ((due, is_replicas), id) = living.map(|(&id, member)| (member.deadline(), id)).min().expect("a member is alive");
            if due > end {
                break;
            }
            self.now = self.now.max(due);
            if is_replicas {
                self.tell(id, Event::Timeout);
            } else {
                self.step(id, Input::Timeout);
            }
            self.deliver();
        }
        self.now = end;
    }

    pub(crate) fn leader(&mut self) -> NodeId {
        for _ in 0..100 {
            let leads = |id: &NodeId| self.members[id].replica.status().role == Role::Leader && !self.dead.contains(id);
            if let Some(leader) = ids().into_iter().find(leads) {
                return leader;
            }
            self.advance(Duration::from_millis(100));
        }
        panic!("no leader after 10 s");
    }

    pub(crate) fn follower(&mut self) -> NodeId {
        let leader = self.leader();
        ids().into_iter().find(|&id| id != leader && !self.dead.contains(&id)).expect("a follower is alive")
    }

    pub(crate) fn kill(&mut self, victim: NodeId) {
        self.dead.insert(victim);
        for id in ids().into_iter().filter(|&id| id != victim) {
            self.step(id, Input::Disconnected { peer: victim, link: LinkKind::Peer, how: LinkLoss::Refused });
        }
    }

    /// Partitions a member from all peers without reporting a disconnect.
    pub(crate) fn isolate(&mut self, id: NodeId) {
        self.silent.extend(ids().into_iter().flat_map(|peer| [(id, peer), (peer, id)]));
    }

    pub(crate) fn set_alarm(&mut self, id: NodeId, after: Duration) {
        let rings = self.now + after;
        self.members.get_mut(&id).expect("member exists").replica.machine_mut().rings = rings;
    }

    pub(crate) fn write(&mut self, id: NodeId, item: impl Into<Bytes>) -> RequestToken {
        self.token += 1;
        self.tell(id, Event::Requests(vec![(RequestToken(self.token), item.into())]));
        RequestToken(self.token)
    }

    pub(crate) fn answer(&self, id: NodeId, token: RequestToken) -> Option<&Answer<Vec<Bytes>>> {
        self.members[&id].answers.get(&token)
    }

    pub(crate) fn items(&self, id: NodeId) -> &[Bytes] {
        &self.members[&id].replica.machine().items
    }
}

pub(crate) fn is_applied(answer: Option<&Answer<Vec<Bytes>>>) -> bool {
    matches!(answer, Some(Answer::Applied(..)))
}
