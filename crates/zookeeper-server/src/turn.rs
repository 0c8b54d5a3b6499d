//! The event loop around the replica: it collects events, passes them to the replica, and carries out the effects.
//!
//! Everything that is ready is handled before anything is carried out, so that what goes to one server, and what goes to the log,
//! goes together.

mod admin_requests;
mod restore;
mod servers;

pub(crate) use admin_requests::AdminRequest;
pub(crate) use restore::PreparedRestore;

use super::clients::Clients;
use super::disk::{DataCommand, DiskEvent, LogCommand, SnapshotTransfers};
use super::election::ElectionTransport;
use super::engine::{Effect, Event};
use super::error::FatalError;
use super::extended::TtlNodeCheck;
use super::inbox::{ConnectionId, PeerEvent};
use super::lists::ServerLists;
use super::member::{CommandsFromClients, LoggedDecision, SharedServerState};
use super::metrics::MetricsTransitionTracker;
use super::quorum::QuorumTransport;
use super::reconfig::DynamicConfigFiles;
use admin_requests::AdminRequests;
use consensus::{Instant, Link, LinkLoss, NodeId, Persist, Position, Reader, Role, SmallMap, SmallSet, Snapshot, StateMachine};
use replica::Token;
use server::clock::{ClockJumpDetector, wall};
use server::journal_queue::{JournalLimiter, JournalNote};
use server::page::wall_ms;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::mpsc::Sender;
use std::task::{Context, Poll};
use std::time::Duration;
use storage::zookeeper::DurableSnapshot;
use tokio::sync::{mpsc, oneshot};
use tokio::task::yield_now;
use tokio::time::{Sleep, sleep};
use tracing::{error, info};
use zab::{Decision, LeaveReason, Message, Notification, Packet, StepDownReason};
use zookeeper::config::{Ensemble, servers};
use zookeeper_member::Outcome;
use zookeeper_member::turn::wants_signs_of_life;

/// After this process stood still, its clients' threads have as long to catch up before sessions expire, but no longer than this.
const CATCH_UP_MAX: Duration = Duration::from_secs(1);

/// At most so many of each kind are taken at a time.
const BATCH: usize = 1024;

/// The loop's inputs, other than client commands.
pub(crate) struct Inputs {
    pub(crate) peers: mpsc::UnboundedReceiver<PeerEvent>,
    pub(crate) disk: mpsc::UnboundedReceiver<DiskEvent>,
}

/// The destinations of the replica's effects.
pub(crate) struct Outputs {
    pub(crate) clients: Rc<Clients>,
    pub(crate) election: Rc<ElectionTransport>,
    pub(crate) quorum: Rc<QuorumTransport>,
    pub(crate) log: Sender<LogCommand>,
    pub(crate) data: Sender<DataCommand>,
    pub(crate) snapshotting: SnapshotTransfers,
}

/// The server's event loop.
pub(crate) struct ServerLoop {
    core: Rc<SharedServerState>,
    lists: ServerLists,
    inputs: Inputs,
    outputs: Outputs,
    /// The newest snapshot of this server.
    newest: Option<DurableSnapshot>,
    /// The connections that are believed in. Nothing is heard of any other.
    connections: SmallMap<(NodeId, Link), ConnectionId>,
    /// The last connection that there was when the link to a peer was last closed: what is still to be heard of it is void.
    void: SmallMap<NodeId, ConnectionId>,
    /// What peers want to be read, once they have taken what was read before.
    fetches: SmallMap<NodeId, consensus::Fetch>,
    handing_over: SmallMap<Token, oneshot::Sender<Outcome>>,
    orders: AdminRequests,
    notes: JournalLimiter,
    /// Whom this server heard no more when it led. Whether it hears them look for another leader shows which way its network is closed.
    unheard: SmallSet<NodeId>,
    /// When this turn began.
    wall: consensus::WallTime,
    wall_watch: ClockJumpDetector,
    effects: Vec<Effect>,
    /// Where in `effects` clients began to be served, or were served no more.
    serving: Vec<(usize, bool)>,
    was_ready: bool,
    /// Whatever had arrived when sessions were about to expire was listened to.
    has_listened: bool,
    extended_types: TtlNodeCheck,
    tally: MetricsTransitionTracker,
    /// If the log may change the list of servers: its files, the versions that they have, and what others said over the connections for elections
    /// that stand. Over the next one they say it again.
    files: Option<DynamicConfigFiles>,
    kept: Vec<Position>,
    theirs: SmallMap<NodeId, Vec<Ensemble>>,
    /// This server is to be found elsewhere now.
    has_moved: bool,
    timer: Pin<Box<Sleep>>,
    timer_at: Instant,
}

/// The inputs collected for one turn.
struct Batch {
    peers: Vec<PeerEvent>,
    disk: Vec<DiskEvent>,
    asked: CommandsFromClients,
    timeout: bool,
}

impl ServerLoop {
    pub(crate) fn new(
        core: Rc<SharedServerState>,
        lists: ServerLists,
        inputs: Inputs,
        outputs: Outputs,
        newest: Option<DurableSnapshot>,
    ) -> ServerLoop {
        let wall_watch = ClockJumpDetector::new(core.clock());
        let files = DynamicConfigFiles::new(core.config());
        ServerLoop {
            core,
            lists,
            inputs,
            outputs,
            newest,
            connections: SmallMap::new(),
            void: SmallMap::new(),
            fetches: SmallMap::new(),
            handing_over: SmallMap::new(),
            orders: AdminRequests::default(),
            notes: JournalLimiter::new(),
            unheard: SmallSet::new(),
            wall: wall(),
            wall_watch,
            effects: Vec::new(),
            serving: Vec::new(),
            was_ready: false,
            has_listened: false,
            extended_types: TtlNodeCheck::default(),
            tally: MetricsTransitionTracker::default(),
            files,
            kept: Vec::new(),
            theirs: SmallMap::new(),
            has_moved: false,
            timer: Box::pin(sleep(Duration::ZERO)),
            timer_at: Instant::ZERO,
        }
    }

    /// Runs until the disk fails or the log holds what cannot be understood.
    pub(crate) async fn run(mut self) -> FatalError {
        self.begin_journal();
        let mut batch = Batch { peers: Vec::new(), disk: Vec::new(), asked: CommandsFromClients::default(), timeout: false };
        loop {
            self.set_timer();
            poll_fn(|cx| self.poll_gather(&mut batch, cx)).await;
            // What clients and followers have said in time may lie in their sockets yet, above all after this process stood still.
            let listens_first = batch.timeout && !self.has_listened && self.is_session_due();
            if batch.timeout {
                self.has_listened = listens_first;
            }
            if listens_first {
                (batch.timeout, self.timer_at) = (false, Instant::ZERO);
            }
            let turned = match self.turn(&mut batch) {
                Ok(()) => self.finish_restore().await,
                stopped => stopped,
            };
            if let Err(stop) = turned {
                error!(%stop, "stopping");
                self.write_down(format!("stopped by itself: {stop}"));
                self.outputs.clients.turn_away();
                return stop;
            }
            if listens_first {
                let late = self.core.clock().now().since(self.core.tree().deadline());
                self.outputs.clients.catch_up(late.min(CATCH_UP_MAX)).await;
                yield_now().await;
            }
        }
    }

    /// Whether it is time to look which sessions have expired.
    fn is_session_due(&self) -> bool {
        self.core.tree().deadline() <= self.core.clock().now()
    }

    fn poll_gather(&mut self, batch: &mut Batch, cx: &mut Context<'_>) -> Poll<()> {
        // A queue whose other ends are all gone is always ready, with nothing.
        let took = |poll: Poll<usize>| matches!(poll, Poll::Ready(count) if count > 0);
        let peers = took(self.inputs.peers.poll_recv_many(cx, &mut batch.peers, BATCH));
        let disk = took(self.inputs.disk.poll_recv_many(cx, &mut batch.disk, BATCH));
        let asked = match self.core.poll_asked(cx) {
            Poll::Ready(asked) => {
                batch.asked = asked;
                true
            }
            Poll::Pending => false,
        };
        batch.timeout = self.timer_at != Instant::NEVER && self.timer.as_mut().poll(cx).is_ready();
        if peers || disk || asked || batch.timeout { Poll::Ready(()) } else { Poll::Pending }
    }

    fn set_timer(&mut self) {
        let deadline = self.core.replica.borrow().deadline();
        if deadline == self.timer_at {
            return;
        }
        self.timer_at = deadline;
        if let Some(at) = self.core.clock().timer(deadline) {
            self.timer.as_mut().reset(at);
        }
    }

    fn turn(&mut self, batch: &mut Batch) -> Result<(), FatalError> {
        self.wall = wall();
        if let Some(jump) = self.wall_watch.look(self.core.clock().now(), self.wall) {
            info!("{jump}");
            self.write_down(jump);
        }
        // What the disk says first: it releases what was withheld. What other servers say before what clients want: it may decide
        // where that goes.
        for event in batch.disk.drain(..) {
            self.on_disk(event)?;
        }
        for event in batch.peers.drain(..) {
            self.on_peer(event);
        }
        self.on_asked(std::mem::take(&mut batch.asked));
        if batch.timeout {
            // The timer rings once; whatever the deadline is then, it is set anew.
            self.timer_at = Instant::ZERO;
            let due = self.core.replica.borrow().deadline() <= self.core.clock().now();
            if due {
                self.handle(Event::Timeout);
                for (session, timeout) in self.core.replica.borrow_mut().machine_mut().take_expired() {
                    info!("Expiring session 0x{session:x}, timeout of {timeout}ms exceeded");
                }
            }
        }
        self.on_admin_requests();
        while !self.effects.is_empty() || !self.serving.is_empty() {
            self.carry_out()?;
        }
        self.outputs.quorum.flush();
        self.outputs.quorum.serve_observers(self.core.protocol().is_observer_master());
        self.tally.on_applied(&mut self.core.metrics.borrow_mut(), self.core.status().applied);
        self.keep_lists();
        if self.core.serving() {
            self.extended_types.look(&self.core.tree())?;
        }
        self.outputs.clients.settle();
        if self.has_moved { Err(FatalError::Moved) } else { Ok(()) }
    }

    fn handle(&mut self, event: Event) {
        self.handle_at(self.core.clock().now(), event);
    }

    /// Gives the replica an event, and before it what the leader is to hear of clients first.
    fn handle_at(&mut self, now: Instant, event: Event) {
        let role = self.core.replica.borrow().status().role;
        if wants_signs_of_life(&event, role) {
            self.outputs.clients.count_relayed();
            if let Some(note) = self.outputs.clients.tell(|connections| connections.before(&event, role, now)) {
                self.step(now, Event::TellOfSessions(note));
            }
        }
        self.step(now, event);
    }

    fn step(&mut self, now: Instant, event: Event) {
        let mut replica = self.core.replica.borrow_mut();
        if let Some(reconfig) = &self.core.config().reconfig {
            let servers = servers(replica.consensus(), reconfig.voters_min);
            replica.machine_mut().show_servers(servers);
        }
        let before = replica.serving();
        replica.handle(now, self.wall, event, &mut self.effects);
        let serving = replica.serving();
        if serving != before {
            self.serving.push((self.effects.len(), serving));
        }
    }

    fn on_disk(&mut self, event: DiskEvent) -> Result<(), FatalError> {
        match event {
            DiskEvent::Persisted { ticket, took, count } => {
                self.tally.on_synced(&mut self.core.metrics.borrow_mut(), took, count);
                self.handle(Event::Persisted(ticket));
            }
            DiskEvent::Fetched { reader, entries } => self.handle(Event::Fetched { reader, entries }),
            DiskEvent::ChunkWritten => self.handle(Event::SnapshotChunkWritten),
            DiskEvent::Saved(durable) => {
                self.tally.on_saved(&mut self.core.metrics.borrow_mut(), self.core.clock().now());
                self.orders.done(&durable);
                let snapshot = self.snapshot(durable.position());
                self.newest = Some(durable);
                self.handle(Event::SnapshotSaved(snapshot));
            }
            DiskEvent::Installed { position, tree } => {
                info!(zxid = format_args!("{:x}", position.zxid()), "the leader's snapshot is in force");
                self.orders.lost();
                self.core.installs.update(|installs| installs + 1);
                let snapshot = self.snapshot(position);
                self.handle(Event::Installed { snapshot, machine: tree });
            }
            DiskEvent::Failed(stop) => return Err(stop),
        }
        Ok(())
    }

    fn snapshot(&self, position: Position) -> Snapshot {
        // As the replica names the one that it takes: it knows nothing of `reconfig`.
        Snapshot { position, ..self.core.replica.borrow().standing() }
    }

    fn on_peer(&mut self, event: PeerEvent) {
        match event {
            PeerEvent::Connected { peer, link: Link::Quorum, connection } if self.is_void(peer, connection) => {}
            PeerEvent::Connected { peer, link, connection } => {
                self.forget(peer, link, LinkLoss::Lost);
                info!(%peer, ?link, "connected");
                self.connections.insert((peer, link), connection);
                self.core.links.stands(peer, link);
                self.handle(Event::Connected { peer, link, incarnation: 0 });
            }
            PeerEvent::Ended { peer, link, connection, how } => {
                if self.believes(peer, link, connection) {
                    info!(%peer, ?link, ?how, "disconnected");
                    self.forget(peer, link, how);
                }
            }
            // By now another attempt may be on its way.
            PeerEvent::Unreachable { peer, link: Link::Quorum, .. } if self.outputs.quorum.is_dialing(peer) => {}
            PeerEvent::Unreachable { peer, link, how } => {
                self.core.links.is_gone(peer, link, how);
                self.handle(Event::Disconnected { peer, link, how });
            }
            PeerEvent::Said { peer, link, connection, messages, also, room } => {
                drop(room);
                if link == Link::Election && self.unheard.remove(&peer) {
                    self.write_down(format!("hears {peer} at its election port"));
                }
                let mut also = also.into_iter().peekable();
                let now = self.core.clock().now();
                for (place, mut message) in messages.into_iter().enumerate() {
                    let also = also.next_if(|&(at, _)| at == place).map(|(_, also)| also);
                    // What it has said may have been its last word.
                    if self.believes(peer, link, connection) && !self.on_transfer_request(peer, &message) {
                        self.hear_beside(peer, &mut message, also);
                        self.handle_at(now, Event::Receive { from: peer, message });
                    }
                }
            }
            PeerEvent::SnapshotComes { peer, connection } => {
                // It may take longer than silence may last. A PING, which nobody answers at that stage, says that its leader lives.
                if self.believes(peer, Link::Quorum, connection) {
                    let alive = Packet::Ping { last: Position::ZERO, touched: Vec::new() };
                    self.handle(Event::Receive { from: peer, message: Message::Packet(alive) });
                }
            }
            PeerEvent::SnapshotArrived { peer, connection, message } => {
                if self.believes(peer, Link::Quorum, connection) {
                    self.handle(Event::SnapshotArrived { from: peer, message });
                }
            }
            PeerEvent::SnapshotSent { to, connection, delivered } => {
                if self.believes(to, Link::Quorum, connection) {
                    self.handle(Event::SnapshotSent { to, delivered });
                }
            }
            PeerEvent::Drained { peer, connection } => {
                if self.believes(peer, Link::Quorum, connection)
                    && let Some(fetch) = self.fetches.remove(&peer)
                {
                    self.tell_data(DataCommand::Fetch(fetch));
                }
            }
            PeerEvent::GoesBy { peer, lists, from, is_quorate } => {
                self.hear_lists(peer, &lists, from);
                if self.connections.contains_key(&(peer, Link::Election)) {
                    self.core.peer_infos.hear(peer, is_quorate, lists);
                }
            }
            PeerEvent::Seen { peer, sight } => {
                let text = format!("looked for {peer}: {sight}");
                info!("{text}");
                if let Some(text) = self.notes.worth(&text) {
                    self.write_down(text);
                }
            }
            PeerEvent::Stranger { sid, room } => {
                drop(room);
                let notification = {
                    let protocol = self.core.protocol();
                    Notification { state: protocol.state(), vote: protocol.vote(), round: protocol.round() }
                };
                self.outputs.election.send(sid, &notification);
            }
        }
    }

    /// Whether a link was closed before this server heard of it.
    fn is_void(&self, peer: NodeId, connection: ConnectionId) -> bool {
        self.void.get(&peer).is_some_and(|&void| connection <= void)
    }

    fn believes(&self, peer: NodeId, link: Link, connection: ConnectionId) -> bool {
        self.connections.get(&(peer, link)) == Some(&connection)
    }

    /// A connection is believed in no more.
    fn forget(&mut self, peer: NodeId, link: Link, how: LinkLoss) {
        if self.connections.remove(&(peer, link)).is_some() {
            self.core.links.is_gone(peer, link, how);
            if link == Link::Election {
                self.theirs.remove(&peer);
            }
            let fetch = if link == Link::Quorum { self.fetches.remove(&peer) } else { None };
            self.handle(Event::Disconnected { peer, link, how });
            // What was not read yet is answered all the same: until then nothing more is asked for this peer, come back or not.
            if let Some(consensus::Fetch { reader, .. }) = fetch {
                self.handle(Event::Fetched { reader, entries: Vec::new() });
            }
        }
    }

    fn on_asked(&mut self, asked: CommandsFromClients) {
        let CommandsFromClients { requests, hand_over, orders, news } = asked;
        self.orders.add(orders);
        for text in news {
            info!("{text}");
            self.write_down(text.to_owned());
        }
        for event in requests.into_events() {
            self.handle(event);
        }
        for (token, tell) in hand_over {
            self.handing_over.insert(token, tell);
            self.handle(Event::TransferLeadership { token, to: None });
        }
    }

    fn carry_out(&mut self) -> Result<(), FatalError> {
        self.keep_memberships()?;
        let mut persists = Vec::new();
        let mut effects = std::mem::take(&mut self.effects);
        let mut serving = std::mem::take(&mut self.serving).into_iter().peekable();
        for (index, effect) in effects.drain(..).enumerate() {
            while let Some((_, serving)) = serving.next_if(|&(at, _)| at <= index) {
                self.serve(serving)?;
            }
            self.carry_out_one(effect, &mut persists)?;
        }
        for (_, serving) in serving {
            self.serve(serving)?;
        }
        if self.effects.is_empty() {
            self.effects = effects;
        }
        self.persist(&mut persists);
        Ok(())
    }

    fn carry_out_one(&mut self, effect: Effect, persists: &mut Vec<Persist>) -> Result<(), FatalError> {
        match effect {
            Effect::Persist(persist) => {
                self.tally.on_persist(&mut self.core.metrics.borrow_mut(), &persist);
                persists.push(persist);
            }
            Effect::Send { to, message: Message::Notification(notification) } => {
                self.outputs.election.send(to.0 as i64, &notification);
            }
            Effect::Send { to, message: Message::Packet(packet) } if self.files.is_none() => {
                self.outputs.quorum.send(to, &packet)
            }
            Effect::Send { to, message } => {
                let beside = self.core.protocol().beside(&message);
                if let Message::Packet(packet) = message {
                    self.outputs.quorum.send_with(to, &packet, &beside);
                }
            }
            Effect::Fetch(fetch) => self.fetch(fetch),
            Effect::Connect { peer, link: Link::Quorum } => {
                // Whatever this peer was before, it is the leader now.
                self.connections.remove(&(peer, Link::Quorum));
                self.void.insert(peer, self.outputs.quorum.newest());
                if self.core.protocol().observer_master() == Some(peer) {
                    self.outputs.quorum.connect_to_master(peer);
                } else {
                    self.outputs.quorum.connect(peer);
                }
            }
            // The election's connections are opened when there is something to say.
            Effect::Connect { .. } => {}
            Effect::Disconnect { peer, link: Link::Quorum } => {
                self.void.insert(peer, self.outputs.quorum.newest());
                self.outputs.quorum.close(peer);
                self.forget(peer, Link::Quorum, LinkLoss::Lost);
            }
            Effect::Disconnect { .. } => {}
            Effect::Answer { token, answer } => match self.handing_over.remove(&token) {
                Some(tell) => drop(tell.send(answer)),
                None => self.outputs.clients.tell(|connections| connections.on_answer(token, answer)),
            },
            Effect::WriteSnapshot { snapshot, chunk } => {
                self.tally.on_snapshot(self.core.clock().now());
                self.tell_data(DataCommand::Write { position: snapshot.position, chunk });
            }
            Effect::FinishSnapshot(snapshot) => self.tell_data(DataCommand::Finish(snapshot.position)),
            Effect::CutLog { .. } => {
                if let Some(covered) = self.newest.clone() {
                    self.persist(persists);
                    self.tell_log(LogCommand::Cut(covered));
                }
            }
            Effect::SendSnapshot { to, message } => {
                self.core.metrics.borrow_mut().snap_count += 1;
                self.send_snapshot(to, &message);
            }
            Effect::InstallSnapshot { snapshot, entries } => {
                self.persist(persists);
                let arrived = self.outputs.snapshotting.take_arrived();
                // The protocol asks once for each that arrived, and a later one arrives only after that.
                let arrived = arrived.filter(|arrived| arrived.sealed.position() == snapshot.position).ok_or_else(|| {
                    FatalError::Data(format!("the snapshot of {} that was to be put into force is gone", snapshot.position))
                })?;
                self.tell_data(DataCommand::Merge { arrived, entries });
            }
            Effect::Happened { position, events } => {
                self.outputs.clients.tell(|connections| connections.on_happened(position, events));
            }
            Effect::HeardOfSession(note) => self.outputs.clients.tell(|connections| connections.on_session(note)),
            Effect::DiscardSnapshot => {
                if let Some(arrived) = self.outputs.snapshotting.take_arrived() {
                    arrived.sealed.discard()?;
                }
            }
            // The list of servers does not change through the log.
            Effect::Reconfigured(_) => {}
            Effect::ChangeRole { epoch, role } => {
                // An observer's role names its master.
                let master = self.core.protocol().observer_master().filter(|&it| role == Role::Learner { leader: Some(it) });
                let leader = if master.is_some() { self.core.status().leader } else { role.leader(self.core.config().me()) };
                let [leader, master] = [leader, master].map(|id| id.map(|NodeId(id)| id));
                let took = self.tally.on_role(&mut self.core.metrics.borrow_mut(), self.core.clock().now(), role);
                // Java's words, by which people search their logs.
                let state = match role {
                    Role::Leader => "LEADING",
                    Role::Follower { .. } => "FOLLOWING",
                    Role::Learner { .. } => "OBSERVING",
                    Role::PreCandidate | Role::Candidate => "LOOKING",
                };
                match took {
                    Some(took) => info!(epoch, leader, master, "{state} - LEADER ELECTION TOOK - {took} MS"),
                    None => info!(epoch, leader, master, "{state}"),
                }
            }
            Effect::Explain(decision) => {
                self.explain(&decision);
                self.unheard = match decision {
                    Decision::StoppedLeading { because: StepDownReason::QuorumLost { .. }, .. } => {
                        self.lists.servers().map(|(id, _)| id).collect()
                    }
                    Decision::Leads { .. } | Decision::Serves { .. } => SmallSet::new(),
                    _ => std::mem::take(&mut self.unheard),
                };
            }
            Effect::Stop(why) => return Err(FatalError::Data(why)),
        }
        Ok(())
    }

    fn serve(&mut self, serving: bool) -> Result<(), FatalError> {
        if serving {
            if self.files.is_some() {
                self.show_list();
            }
            self.extended_types.look(&self.core.tree())?;
        }
        self.core.serving.set(serving);
        let status = self.core.status();
        let leader = status.leader.filter(|_| serving).map(|NodeId(leader)| leader.to_string());
        self.core.reigns.borrow_mut().note(wall_ms(), leader.as_deref().map(|leader| (leader, status.epoch)));
        self.tally.on_serving(&mut self.core.metrics.borrow_mut(), self.core.clock().now(), serving);
        if serving && !self.was_ready {
            self.was_ready = true;
            info!("ready to serve client requests");
        }
        self.outputs.clients.on_serving(serving);
        Ok(())
    }

    fn persist(&self, persists: &mut Vec<Persist>) {
        if !persists.is_empty() {
            self.tell_log(LogCommand::Persist(std::mem::take(persists)));
        }
    }

    /// What a learner catches up on is read as fast as the learner takes it.
    fn fetch(&mut self, fetch: consensus::Fetch) {
        match fetch.reader {
            Reader::Peer(peer) if !self.outputs.quorum.is_drained(peer) => {
                self.fetches.insert(peer, fetch);
            }
            _ => self.tell_data(DataCommand::Fetch(fetch)),
        }
    }

    fn send_snapshot(&mut self, to: NodeId, message: &Message) {
        let Message::Packet(packet @ Packet::Snapshot { position }) = message else {
            unreachable!("a snapshot goes with the packet that names it");
        };
        let leaving = self.outputs.snapshotting.send(*position);
        self.outputs.quorum.send_snapshot(to, packet, leaving);
    }

    fn explain(&self, decision: &Decision) {
        let text = decision.to_string();
        info!("{text}");
        // Without these nobody can say later who led, however often that changed.
        let tells_who_leads = matches!(
            decision,
            Decision::Leads { .. } | Decision::Serves { .. } | Decision::StoppedLeading { epoch: Some(_), .. }
        );
        if tells_who_leads {
            self.write_down(text);
        } else if let Some(text) = self.notes.worth(&text) {
            self.write_down(text);
        }
        if let Decision::Left { leader, because: LeaveReason::Silence { .. } } = *decision {
            self.outputs.quorum.look(leader);
        }
    }

    /// Records a text for the status page and in the journal, where the operator can read it later.
    fn write_down(&self, text: String) {
        let wall = wall().0;
        self.put(wall, &text, self.notes.note(wall, || self.with_name(&text)));
    }

    /// What each file of the journal begins with: of whom it tells.
    fn begin_journal(&self) {
        let config = self.core.config();
        let servers: Vec<String> = config.ensemble.servers.keys().map(|id| id.0.to_string()).collect();
        let among = if servers.is_empty() { "alone".to_owned() } else { format!("among the servers {}", servers.join(", ")) };
        let silence = (config.tick * config.sync_limit).as_millis();
        let text = format!("began {among}, with a limit of {silence} ms for silence");
        let wall = wall().0;
        self.put(wall, &text, self.notes.heading(wall, || self.with_name(&text)));
    }

    fn with_name(&self, text: &str) -> String {
        format!("server {} {text}", self.core.config().id)
    }

    fn put(&self, wall: Duration, text: &str, note: Option<JournalNote>) {
        let wall_ms = u64::try_from(wall.as_millis()).unwrap_or(u64::MAX);
        self.core.note_decision(LoggedDecision { wall_ms, text: text.to_owned() });
        if let Some(note) = note {
            self.tell_data(DataCommand::Note(note));
        }
    }

    // A disk thread that is gone has said why, or is about to.
    fn tell_log(&self, command: LogCommand) {
        let _ = self.outputs.log.send(command);
    }

    fn tell_data(&self, command: DataCommand) {
        let _ = self.outputs.data.send(command);
    }
}
