//! The replica's event loop: it collects events, passes them to the replica, and carries out the resulting effects.
//!
//! Everything that is ready is handled before anything is carried out, so that what goes to one peer, and what goes to the log,
//! goes together.

use super::assemble::StoredCluster;
use super::auth::Authenticator;
use super::decision_log::DecisionLog;
use super::disk::{DataCommand, DiskEvent, LogCommand, ReadCommand, SnapshotTransfers};
use super::engine::{Effect, Event, Machine, Replica};
use super::error::FatalError;
use super::handle::{Operation, ReplicaRequest};
use super::membership::LearnerProgress;
use super::metrics::Metrics;
use super::peer::Transport;
use super::peer::inbox::PeerEvent;
use super::peer::leader_probe::look;
use super::peer::snapshot::{self, SnapshotPermit};
use super::quota::Quota;
use super::status::StatusBoard;
use super::step_budget::StepBudget;
use super::unread::UnreadAnswers;
use super::views::PublishedView;
use super::waiting::{AnswerSource, PendingRequests};
use super::watch::{StreamMessage, Streams};
use super::workers::Workers;
use consensus::{Instant, Link, LinkLoss, NodeId, Role, Snapshot, StateMachine, WallTime};
use etcd_member::{Driver, Housekeeping, HousekeepingTask, PeerKinds, Publisher};
use keyspace::{Answer, MembersAnswer, Privilege, Query};
use raft::{CampaignReason, Decision};
use replica::{Refusal, Token};
use server::clock::{Clock, ClockJumpDetector, wall};
use server::task::spawn;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Sender;
use std::task::{Context, Poll};
use std::time::Duration;
use storage::{DataValues, DurablePosition};
use tokio::sync::mpsc;
use tokio::time::{Sleep, sleep};
use tracing::{error, info, warn};

/// At most so many of each kind are taken at a time.
const BATCH: usize = 1024;

/// How long a peer that could not be sent a snapshot waits for the next attempt.
const SNAPSHOT_PAUSE: Duration = Duration::from_secs(1);

/// The inputs of the replica task.
pub(crate) struct Inputs {
    pub(crate) peers: mpsc::UnboundedReceiver<PeerEvent>,
    pub(crate) disk: mpsc::UnboundedReceiver<DiskEvent>,
    pub(crate) asks: mpsc::UnboundedReceiver<ReplicaRequest>,
}

/// The outputs of the replica task.
pub(crate) struct Outputs {
    pub(crate) me: NodeId,
    pub(crate) transport: Arc<Transport>,
    pub(crate) log: Sender<LogCommand>,
    pub(crate) data: Sender<DataCommand>,
    pub(crate) reads: Sender<ReadCommand>,
    pub(crate) snapshotting: Arc<SnapshotTransfers>,
    /// For what this task starts itself and hears of later.
    pub(crate) peers: mpsc::UnboundedSender<PeerEvent>,
    pub(crate) disk: mpsc::UnboundedSender<DiskEvent>,
    pub(crate) workers: Arc<Workers>,
    pub(crate) views: Arc<PublishedView>,
    pub(crate) board: StatusBoard,
    pub(crate) metrics: Arc<Metrics>,
    pub(crate) quota: Arc<Quota>,
    pub(crate) unsent: UnreadAnswers,
    pub(crate) logins: Arc<Authenticator>,
    pub(crate) diary: DecisionLog,
}

/// The task that runs the replica.
pub(crate) struct ReplicaTask {
    replica: Replica,
    housekeeping: Housekeeping<DurablePosition>,
    publisher: Publisher,
    clock: Clock,
    /// When this turn began.
    now: Instant,
    wall: WallTime,
    inputs: Inputs,
    outputs: Outputs,
    /// Held until what the protocol says to a snapshot that arrived was carried out.
    arrived: Option<SnapshotPermit>,
    peer_kinds: PeerKinds,
    streams: Streams,
    waiting: PendingRequests,
    step_budget: StepBudget,
    /// Who led when the log last said so.
    leader: Option<NodeId>,
    wall_watch: ClockJumpDetector,
    effects: Vec<Effect>,
    timer: Pin<Box<Sleep>>,
    timer_at: Instant,
}

/// The events collected in one turn.
struct Batch {
    peers: Vec<PeerEvent>,
    disk: Vec<DiskEvent>,
    asks: Vec<ReplicaRequest>,
    timeout: bool,
}

impl ReplicaTask {
    pub(crate) fn new(
        mut replica: Replica,
        housekeeping: Housekeeping<DurablePosition>,
        publisher: Publisher,
        clock: Clock,
        streams: Streams,
        inputs: Inputs,
        outputs: Outputs,
    ) -> ReplicaTask {
        let configuration = replica.standing().configuration;
        let members = configuration.voters.into_iter().chain(configuration.learners);
        let peer_kinds = PeerKinds::new(members.filter(|&member| member != outputs.me));
        replica.machine_mut().keep_lease_checkpoints(peer_kinds.are_all_ours());
        ReplicaTask {
            replica,
            housekeeping,
            publisher,
            now: clock.now(),
            wall: wall(),
            clock,
            inputs,
            arrived: None,
            peer_kinds,
            streams,
            waiting: PendingRequests::new(outputs.unsent.clone(), outputs.metrics.clone()),
            outputs,
            step_budget: StepBudget::new(),
            leader: None,
            wall_watch: ClockJumpDetector::new(clock),
            effects: Vec::new(),
            timer: Box::pin(sleep(Duration::ZERO)),
            timer_at: Instant::ZERO,
        }
    }

    /// Runs until the disk fails or the log holds what cannot be understood.
    pub(crate) async fn run(mut self) -> FatalError {
        self.note_members();
        self.publish();
        let mut batch = Batch { peers: Vec::new(), disk: Vec::new(), asks: Vec::new(), timeout: false };
        loop {
            self.gather(&mut batch).await;
            if let Err(stop) = self.take(&mut batch) {
                self.outputs.views.withdraw();
                error!(%stop, "stopping");
                return stop;
            }
            if self.replica.deadline() == Instant::ZERO {
                // It goes on at once, but connections take what they were answered first, and bring what peers sent.
                tokio::task::yield_now().await;
            }
        }
    }

    /// Waits until there is something, then takes all there is.
    async fn gather(&mut self, batch: &mut Batch) {
        self.set_timer();
        poll_fn(|cx| self.poll_gather(batch, cx)).await;
    }

    fn poll_gather(&mut self, batch: &mut Batch, cx: &mut Context<'_>) -> Poll<()> {
        // A queue whose other ends are all gone is always ready, with nothing.
        let took = |poll: Poll<usize>| matches!(poll, Poll::Ready(count) if count > 0);
        // What peers send waits outside while the data file lags too far behind: it would end up in memory.
        let peers = !self.housekeeping.is_deaf(self.replica.machine())
            && took(self.inputs.peers.poll_recv_many(cx, &mut batch.peers, BATCH));
        let disk = took(self.inputs.disk.poll_recv_many(cx, &mut batch.disk, BATCH));
        let asks = took(self.inputs.asks.poll_recv_many(cx, &mut batch.asks, BATCH));
        let watches = self.streams.poll(cx);
        batch.timeout = self.timer_at != Instant::NEVER && self.timer.as_mut().poll(cx).is_ready();
        if peers || disk || asks || watches || batch.timeout { Poll::Ready(()) } else { Poll::Pending }
    }

    fn set_timer(&mut self) {
        let deadline = self.replica.deadline().min(self.housekeeping.deadline());
        if deadline == self.timer_at {
            return;
        }
        self.timer_at = deadline;
        if let Some(at) = self.clock.timer(deadline) {
            self.timer.as_mut().reset(at);
        }
    }

    fn take(&mut self, batch: &mut Batch) -> Result<(), FatalError> {
        // All that was gathered happens at once.
        (self.now, self.wall) = (self.clock.now(), wall());
        if let Some(jump) = self.wall_watch.look(self.now, self.wall) {
            self.outputs.diary.tell(jump);
        }
        if self.publisher.withdraws(self.now, self.outputs.views.take_wanted()) {
            self.outputs.views.withdraw();
        }
        let applied = self.replica.status().applied;
        let asked = !batch.asks.is_empty();
        self.replica.shed_queries(self.outputs.unsent.is_full());
        // What the disk says first: it releases what was withheld. What peers say before what clients want: it may decide where
        // that goes.
        for event in batch.disk.drain(..) {
            self.on_disk(event)?;
        }
        for event in batch.peers.drain(..) {
            self.on_peer(event);
        }
        self.on_asks(&mut batch.asks);
        if batch.timeout {
            // The timer rings once; whatever the deadline is then, it is set anew.
            self.timer_at = Instant::ZERO;
            if self.replica.deadline() <= self.now {
                self.handle(Event::Timeout);
            }
        }
        let busy = asked || self.replica.status().applied != applied;
        if self.replica.status().applied != applied {
            self.outputs.metrics.applied(self.clock.now().since(self.now));
        }
        self.look_for_fault()?;
        // Record logins before sending any answer: a client that has logged in may use its token at once.
        let machine = self.replica.machine_mut();
        let news = machine.take_login_news();
        self.outputs.logins.note(machine.auth(), news);
        self.outputs.logins.note_alarms(machine.is_alarmed());
        if self.publisher.publishes_before_answers() {
            self.publish();
        }
        self.carry_out()?;
        // Before answers and watch events leave: a client on another thread goes on at once, and must find a status that is no older.
        self.note_status();
        self.waiting.release();
        self.keep_house(busy)?;
        self.outputs.quota.note(self.replica.machine().bytes());
        self.publish();
        self.waiting.release();
        Ok(())
    }

    fn publish(&self) {
        self.outputs.views.publish(self.replica.machine().read_view());
    }

    /// All that comes after the replica's turn.
    fn keep_house(&mut self, busy: bool) -> Result<(), FatalError> {
        self.streams.pass_on(&mut self.housekeeping);
        let mut hands = HousekeepingDriver {
            outputs: &self.outputs,
            streams: &self.streams,
            waiting: &mut self.waiting,
            step_budget: &mut self.step_budget,
        };
        let kept = self.housekeeping.turn(self.clock.now(), busy, &mut self.replica, &mut hands);
        if kept.is_err() {
            self.look_for_fault()?;
        }
        self.streams.settle();
        let watches = self.housekeeping.watches();
        self.outputs.metrics.watches.note(watches.streams(), watches.watchers(), watches.behind());
        Ok(())
    }

    /// What was answered from a data file that cannot be read must not leave this member.
    fn look_for_fault(&mut self) -> Result<(), FatalError> {
        match self.replica.machine_mut().values_mut().take_fault() {
            Some(fault) => Err(fault.into()),
            None => Ok(()),
        }
    }

    fn handle(&mut self, event: Event) {
        self.replica.handle(self.now, self.wall, event, &mut self.effects);
    }

    fn on_disk(&mut self, event: DiskEvent) -> Result<(), FatalError> {
        match event {
            DiskEvent::Persisted(ticket) => self.handle(Event::Persisted(ticket)),
            DiskEvent::Fetched { reader, entries } => self.handle(Event::Fetched { reader, entries }),
            DiskEvent::Flushed(file, durable) => {
                let machine = self.replica.machine_mut();
                if let Some(standing) = self.housekeeping.on_flushed(file, durable.position(), durable, machine) {
                    self.handle(Event::Durable(standing));
                }
            }
            DiskEvent::Page(file, page) => self.housekeeping.on_page(file, page),
            DiskEvent::Hashed(file, job, hash) => self.housekeeping.on_hashed(file, *job, hash, self.replica.machine_mut()),
            DiskEvent::Installed { snapshot, mut machine } => {
                // The machine that goes may have answered something in this very turn.
                self.look_for_fault()?;
                info!(index = snapshot.position.index, "a peer's snapshot is in force");
                self.housekeeping.on_installed(snapshot.position);
                self.outputs.snapshotting.set_file(machine.values().file().clone());
                machine.succeed(self.replica.machine());
                self.outputs.logins.forget_all();
                self.handle(Event::Installed { snapshot, machine });
                self.note_members();
            }
            DiskEvent::Failed(stop) => return Err(stop),
        }
        Ok(())
    }

    fn on_peer(&mut self, event: PeerEvent) {
        let me = self.outputs.me;
        match event {
            PeerEvent::Received { from, message, room } => {
                drop(room);
                self.handle(Event::Receive { from, message });
            }
            PeerEvent::Connected { peer, incarnation } => {
                info!("peer-id" = %peer, "peer became active");
                self.outputs.metrics.peer_connected(me, peer);
                self.peer_kinds.on_connected(peer, incarnation);
                self.replica.machine_mut().keep_lease_checkpoints(self.peer_kinds.are_all_ours());
                self.handle(Event::Connected { peer, link: Link::Peer, incarnation });
            }
            PeerEvent::Disconnected { peer, how } => {
                info!("peer-id" = %peer, ?how, "peer became inactive");
                self.outputs.metrics.peer_disconnected(me, peer);
                if how == LinkLoss::Refused {
                    self.outputs.diary.tell_now_and_then(&format!("misses {peer}: no process listens there any more"));
                }
                self.handle(Event::Disconnected { peer, link: Link::Peer, how });
            }
            PeerEvent::Far { peer, round_trip } => {
                let (took, timeout) = (round_trip.as_millis(), self.outputs.transport.shared.election_timeout.as_millis());
                let text = format!("a word to {peer} and back takes {took} ms: too long for an election timeout of {timeout} ms");
                self.outputs.diary.tell_now_and_then(&text);
            }
            PeerEvent::Seen { peer, sight } => self.outputs.diary.tell_now_and_then(&format!("looked for {peer}: {sight}")),
            PeerEvent::SnapshotSent { to, delivered } => {
                self.outputs.metrics.snapshot_sent(to, delivered);
                self.handle(Event::SnapshotSent { to, delivered });
            }
            PeerEvent::SnapshotArrived { from, message, turn } => {
                self.arrived = Some(turn);
                self.handle(Event::SnapshotArrived { from, message });
            }
        }
    }

    /// Writes that arrived together are proposed together, reads are confirmed together.
    fn on_asks(&mut self, asks: &mut Vec<ReplicaRequest>) {
        let (mut writes, mut reads) = (Vec::new(), Vec::new());
        let refusing = self.housekeeping.refuses_writes(self.replica.machine());
        for ReplicaRequest { what, answer, held, place } in asks.drain(..) {
            drop(place);
            let wait = |by| self.waiting.add(answer, held, by);
            match what {
                Operation::Write(_) if refusing => {
                    let token = wait(AnswerSource::Log);
                    self.waiting.answer(token, replica::Answer::Refused(Refusal::TooManyRequests));
                }
                Operation::Write(command) => writes.push((wait(AnswerSource::Log), command)),
                Operation::Read(query) => reads.push((wait(AnswerSource::Quorum), query)),
                Operation::Confirm(is_taken) => {
                    is_taken.store(true, Ordering::SeqCst);
                    reads.push((wait(AnswerSource::Quorum), Query::May(Privilege::LoggedIn)));
                }
                Operation::ReadHere(query) => {
                    let token = wait(AnswerSource::Member);
                    self.handle(Event::LocalQuery(token, query));
                }
                Operation::Transfer(to) => {
                    let token = wait(AnswerSource::Log);
                    if let Some(to) = to {
                        self.outputs.diary.tell(format!("was asked to hand leadership to {to}"));
                    }
                    self.handle(Event::TransferLeadership { token, to });
                }
                Operation::Settle => {
                    let token = wait(AnswerSource::Member);
                    self.housekeeping.settle(self.replica.machine().applied().index, token);
                }
                Operation::Swept => self.housekeeping.sweep_all(wait(AnswerSource::Member)),
                Operation::Checksum(of) => {
                    let token = wait(AnswerSource::Checksum(std::time::Instant::now()));
                    if !self.housekeeping.checksum(of, token) {
                        self.waiting.answer(token, replica::Answer::Refused(Refusal::TooManyRequests));
                    }
                }
            }
        }
        if !writes.is_empty() {
            self.handle(Event::Requests(writes));
        }
        if !reads.is_empty() {
            self.handle(Event::Queries(reads));
        }
    }

    fn carry_out(&mut self) -> Result<(), FatalError> {
        let mut persists = Vec::new();
        let mut effects = std::mem::take(&mut self.effects);
        for effect in effects.drain(..) {
            match effect {
                Effect::Persist(persist) => persists.push(persist),
                Effect::Send { to, message } => self.outputs.transport.send(to, message),
                Effect::Fetch(fetch) => self.tell_reads(ReadCommand::Fetch(fetch)),
                // Raft's links stand by themselves.
                Effect::Connect { .. } | Effect::Disconnect { .. } => {}
                Effect::Answer { token, answer } => self.waiting.answer(token, answer),
                Effect::WriteSnapshot { .. } | Effect::FinishSnapshot(_) => {
                    unreachable!("the data file is all the snapshot there is")
                }
                Effect::CutLog { upto } => {
                    if let Some(covered) = self.housekeeping.newest() {
                        self.persist(&mut persists);
                        self.tell_log(LogCommand::Cut { upto, covered });
                    }
                }
                Effect::SendSnapshot { to, message } => self.send_snapshot(to, message),
                Effect::InstallSnapshot { snapshot, .. } => {
                    self.persist(&mut persists);
                    self.install(&snapshot)?;
                }
                Effect::Happened { .. } | Effect::HeardOfSession(_) => unreachable!("the keyspace emits neither"),
                Effect::DiscardSnapshot => {
                    if let Some((_, sealed)) = self.outputs.snapshotting.take_arrived() {
                        sealed.discard()?;
                    }
                }
                Effect::Reconfigured(_) => self.note_members(),
                Effect::ChangeRole { epoch, role } => {
                    self.tell_of_role(epoch, role);
                }
                Effect::Explain(decision) => self.explain(&decision),
                Effect::Stop(why) => return Err(FatalError::Log(why)),
            }
        }
        self.effects = effects;
        self.persist(&mut persists);
        self.arrived = None;
        Ok(())
    }

    fn persist(&self, persists: &mut Vec<consensus::Persist>) {
        if !persists.is_empty() {
            self.tell_log(LogCommand::Persist(std::mem::take(persists)));
        }
    }

    fn send_snapshot(&self, to: NodeId, message: raft::Message) {
        let (transport, source) = (self.outputs.transport.clone(), self.outputs.snapshotting.clone());
        let events = self.outputs.peers.clone();
        // Nobody else would say how it ended, and the log would be kept for that peer for ever.
        let panic_watch = transport.shared.panic_watch.clone();
        spawn(panic_watch.task(async move {
            let delivered = snapshot::send(transport, to, message, source).await;
            if !delivered {
                // The protocol tries again at once; what failed now will most likely fail then.
                sleep(SNAPSHOT_PAUSE).await;
            }
            let _ = events.send(PeerEvent::SnapshotSent { to, delivered });
        }));
    }

    fn install(&mut self, snapshot: &Snapshot) -> Result<(), FatalError> {
        match self.outputs.snapshotting.take_arrived() {
            Some((arrived, sealed)) if arrived == *snapshot => {
                self.housekeeping.on_install();
                self.tell_log(LogCommand::Install { snapshot: arrived, sealed: Box::new(sealed) });
                Ok(())
            }
            // The protocol asks at once or never, and until then no other one is taken in.
            _ => {
                Err(FatalError::Log(format!("the snapshot of entry {} that was to be put into force is gone", snapshot.position)))
            }
        }
    }

    /// In the words of Go's members, by which people search their logs.
    fn tell_of_role(&mut self, term: u64, role: Role) {
        let me = self.outputs.me;
        info!("{me} became {role} at term {term}");
        let leader = role.leader(me);
        if let Some(leader) = leader.filter(|&leader| leader != me) {
            self.outputs.diary.tell(format!("follows {leader} in term {term}"));
        }
        match (std::mem::replace(&mut self.leader, leader), leader) {
            (None, Some(new)) => info!("raft.node: {me} elected leader {new} at term {term}"),
            (Some(old), Some(new)) if old != new => info!("raft.node: {me} changed leader from {old} to {new} at term {term}"),
            (Some(old), None) => info!("raft.node: {me} lost leader {old} at term {term}"),
            _ => {}
        }
    }

    fn explain(&self, decision: &raft::Decision) {
        self.outputs.diary.explain(decision);
        if let Decision::Stood { why: CampaignReason::Silence { leader, .. }, .. } = *decision {
            let transport = self.outputs.transport.clone();
            let panic_watch = transport.shared.panic_watch.clone();
            spawn(panic_watch.task(look(transport, leader, self.outputs.peers.clone())));
        }
    }

    /// Speaks to the members that there are by now, and to no others.
    fn note_members(&mut self) {
        let machine = self.replica.machine();
        let Ok(Answer::Members(MembersAnswer { members, removed })) = machine.read(Query::Members) else { return };
        if members.is_empty() {
            // Nothing was applied yet: what is known comes from the start.
            return;
        }
        let me = self.outputs.me;
        let others: Vec<NodeId> = members.iter().map(|member| NodeId(member.id)).filter(|&member| member != me).collect();
        let removed: Vec<NodeId> = removed.into_iter().map(NodeId).collect();
        let transport = &self.outputs.transport;
        if removed.contains(&me) {
            warn!("this member was removed from the cluster");
            let shared = transport.shared.clone();
            spawn(async move {
                sleep(shared.farewell()).await;
                shared.removed.notify_one();
            });
        }
        transport.keep(&StoredCluster::of(members), removed, machine.applied().index);
        self.peer_kinds.set_members(others);
        self.replica.machine_mut().keep_lease_checkpoints(self.peer_kinds.are_all_ours());
    }

    /// Publishes the learners' progress, which promotions depend on.
    fn note_learners(&self) {
        let raft = self.replica.consensus();
        let learners = &raft.configuration().learners;
        if !learners.is_empty() || !self.outputs.board.learners().is_empty() {
            let last = raft.last().index;
            let followers = raft.progress().filter(|(id, _)| learners.contains(id));
            self.outputs.board.note_learners(followers.map(|(id, progress)| LearnerProgress {
                id,
                matched: progress.matched(),
                last,
            }));
        }
    }

    fn note_status(&self) {
        self.note_learners();
        let raft = self.replica.consensus();
        let own = (self.outputs.me, raft.last().index);
        self.outputs.board.note_logs(|| raft.progress().map(|(id, progress)| (id, progress.matched())).chain([own]));
        let revision = self.replica.machine().revision();
        self.outputs.quota.note(self.replica.machine().bytes());
        let mut status = self.replica.status();
        if let Role::Follower { leader } = status.role
            && !self.replica.consensus().configuration().voters.contains(&self.outputs.me)
        {
            // It joins, and has not read of itself in the log yet.
            status.role = Role::Learner { leader };
        }
        if self.outputs.board.note(status, revision) {
            self.outputs.metrics.leader_changed();
        }
    }

    // A disk thread that is gone has said why, or is about to.
    fn tell_log(&self, command: LogCommand) {
        let _ = self.outputs.log.send(command);
    }

    fn tell_reads(&self, command: ReadCommand) {
        let _ = self.outputs.reads.send(command);
    }
}

/// Carries out housekeeping tasks.
struct HousekeepingDriver<'a> {
    outputs: &'a Outputs,
    streams: &'a Streams,
    waiting: &'a mut PendingRequests,
    step_budget: &'a mut StepBudget,
}

impl Driver<DataValues> for HousekeepingDriver<'_> {
    fn carry_out(&mut self, machine: &Machine, task: HousekeepingTask) {
        // A disk thread that is gone has said why, or is about to.
        match task {
            HousekeepingTask::Reply(stream, response) => self.streams.tell(stream, StreamMessage::Answer(response)),
            HousekeepingTask::Tell(stream, response) => self.streams.tell(stream, StreamMessage::News(response)),
            HousekeepingTask::Answer(token, answer) => self.waiting.answer(token, answer),
            HousekeepingTask::Read(file, want) => {
                let _ = self.outputs.reads.send(ReadCommand::Page { file, reader: machine.values().pages(), want });
            }
            HousekeepingTask::Hash(file, mut job) => {
                let (view, events) = (machine.read_view(), self.outputs.disk.clone());
                let hashed = self.outputs.workers.background.run(move || {
                    let hash = job.run(&view);
                    let _ = events.send(DiskEvent::Hashed(file, Box::new(job), hash));
                });
                spawn(self.outputs.transport.shared.panic_watch.task(hashed));
            }
            HousekeepingTask::Flush(file, flush) => {
                let _ = self.outputs.data.send(DataCommand::Flush { file, data: machine.values().file().clone(), flush });
            }
        }
    }

    fn budget(&mut self, busy: bool) -> usize {
        self.step_budget.steps(busy)
    }

    fn spent(&mut self, steps: usize) {
        self.step_budget.on_steps(steps);
    }

    fn is_waited_for(&self, token: Token) -> bool {
        self.waiting.is_there(token)
    }
}
