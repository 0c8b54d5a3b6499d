//! A member's main thread. It starts the other threads, runs the protocol and the transport, and
//! stops everything.

use crate::calls::Calls;
use crate::codec::Codec;
use crate::disk::{
    DATA_LOST, DIVERGED, Directory, DiskQueues, Metadata, REMOVED, SERIALIZER_EXIT_TIMEOUT,
};
use crate::machine::Machine;
use crate::peer::{self, Transport};
use crate::protocol_loop::{LocalEvent, NodeProtocolIo};
use crate::recorder::Recorder;
use crate::replica_loop::{BATCH_DELAY_MAX, ReplicaInput, ReplicaLoop};
use crate::shared::{Shared, wait_until};
use crate::startup::{self, Opened};
use crate::ticks::{self, Ticks};
use crate::{Leadership, NodeError, Options, StateMachine};
use consensus::{NodeId, Position, Role, StateMachine as _};
use journal::{Event, RAFT_NODE_PREFIX, millis};
use raft::Raft;
use replica::{ProtocolRunner, Replica, Shutdown, ShutdownPlan, ShutdownStep, term_after_recovery};
use runtime::clock::{random_u64, wall};
use runtime::disk_thread::DiskThread;
use runtime::peers_file::PeersFile;
use runtime::protocol_queues::ProtocolInputQueues;
use runtime::replica_queue;
use runtime::space::SpaceMonitorGuard;
use std::collections::BTreeSet;
use std::marker::PhantomData;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::thread::{self, JoinHandle};
use std::time::Duration;
use storage::{Log, RecoveredLogMetadata};
use tokio::runtime::{Builder, Handle};
use tokio::sync::mpsc::unbounded_channel;
use tokio::sync::{oneshot, watch};
use tokio::time::{sleep, timeout};

/// Timeout for a stopped member's state machine to return from its current method.
const MACHINE_EXIT_TIMEOUT: Duration = Duration::from_secs(5);

type Exit = Option<Result<(), NodeError>>;

/// What the handles of a member share. Dropping it stops the member.
pub(crate) struct Running<S: StateMachine> {
    pub(crate) shared: Arc<Shared>,
    pub(crate) calls: Arc<Calls<S>>,
    pub(crate) transport: Weak<Transport>,
    pub(crate) runtime: Handle,
    /// Set once the directory and the port are released.
    pub(crate) exit: watch::Receiver<Exit>,
}

impl<S: StateMachine> Drop for Running<S> {
    fn drop(&mut self) {
        self.shared.stop_requested.notify_one();
    }
}

pub(crate) async fn start<S: StateMachine>(
    options: Options,
    state: S,
) -> Result<Running<S>, NodeError> {
    let (started, running) = oneshot::channel();
    let (exited, mut exit) = watch::channel(None);
    let thread = thread::Builder::new().name(format!("raft-{}", options.id)).spawn(move || {
        exited.send_replace(Some(run(options, state, started, exited.subscribe())));
    });
    thread.map_err(NodeError::thread)?;

    if let Ok(running) = running.await {
        return Ok(running);
    }
    let error = exit.wait_for(Option::is_some).await.ok().and_then(|result| result.clone()?.err());
    Err(error.unwrap_or_else(NodeError::panicked))
}

fn run<S: StateMachine>(
    options: Options,
    mut state: S,
    mut started: oneshot::Sender<Running<S>>,
    exit: watch::Receiver<Exit>,
) -> Result<(), NodeError> {
    // No future owns the state machine, because its destructor may block, which panics inside
    // `block_on`.
    let runtime = Builder::new_current_thread().enable_all().build().map_err(NodeError::thread)?;
    let opened = runtime.block_on(async {
        tokio::select! {
            opened = startup::open(&options, &mut state) => opened.map(Some),
            () = started.closed() => Ok(None),
        }
    });
    let Ok(Some(opened)) = opened else {
        runtime.shutdown_background();
        return opened.map(drop);
    };

    let (leadership, watched) = watch::channel(Leadership::default());
    let shared = Arc::new(Shared::new(
        options,
        opened.metadata.clone(),
        watched,
        opened.directory.space.clone(),
    ));

    let mut supervisor = Supervisor {
        shared: shared.clone(),
        directory: opened.directory.clone(),
        ticks: watch::Sender::new(0),
        threads: Vec::new(),
        replica: None,
    };
    let spawned = {
        let _context = runtime.enter();
        supervisor.spawn(opened, state, leadership)
    };
    match spawned {
        Ok(member) => runtime.block_on(member.serve(started, exit)),
        Err(error) => shared.fail(error),
    }

    // This drops the tasks, and with them the sockets and the threads' queues. It does not wait for
    // a DNS lookup.
    runtime.shutdown_background();
    supervisor.join();
    match shared.failure() {
        Some(error) => Err(error),
        None => Ok(()),
    }
}

struct Supervisor<S: StateMachine> {
    shared: Arc<Shared>,
    /// Keeps the directory locked while any thread may write to it.
    directory: Arc<Directory>,
    /// Dropping it ends the calls that the replica's thread has not responded to.
    ticks: watch::Sender<u64>,
    threads: Vec<JoinHandle<()>>,
    replica: Option<DiskThread<ReplicaInput<S>>>,
}

/// A member whose threads and tasks are running.
struct Member<S: StateMachine> {
    transport: Arc<Transport>,
    calls: Arc<Calls<S>>,
    directory: Arc<Directory>,
    _space_monitor: SpaceMonitorGuard,
}

impl<S: StateMachine> Member<S> {
    async fn serve(self, started: oneshot::Sender<Running<S>>, exit: watch::Receiver<Exit>) {
        let running = Running {
            shared: self.transport.shared.clone(),
            calls: self.calls.clone(),
            transport: Arc::downgrade(&self.transport),
            runtime: Handle::current(),
            exit,
        };
        // If the caller has given up, the handle is dropped, which requests a stop.
        drop(started.send(running));
        wait_for_end(&self.transport, &self.calls, &self.directory).await;
    }
}

impl<S: StateMachine> Supervisor<S> {
    fn spawn(
        &mut self,
        opened: Opened,
        state: S,
        leadership: watch::Sender<Leadership>,
    ) -> Result<Member<S>, NodeError> {
        let Opened { directory, metadata, log, base, stored_index, security, listeners } = opened;
        let shared = self.shared.clone();
        let recorder = self.start_journal(&directory)?;
        let space_recorder = recorder.clone();
        let record_space = move |event, text: String| space_recorder.warn(event, &text);
        let _space_monitor =
            directory.space.start(|_| (), record_space).map_err(NodeError::thread)?;

        let (peer_events, peers) = unbounded_channel();
        let (local_events, disk) = unbounded_channel();
        let transport = Arc::new(Transport::new(
            shared.clone(),
            directory.clone(),
            security,
            recorder,
            peer_events,
            local_events.clone(),
        ));
        transport.spawn(peer::serve(transport.clone(), listeners));
        transport.spawn(ticks::count(self.ticks.clone()));
        transport.spawn(watch_space(transport.clone()));

        let roster = metadata.with_roster(&base.roster).roster;
        let machine = Machine::new(state, shared.clone(), &base, stored_index.unwrap_or(0));
        let (mut runner, replica) = assemble(&shared, &log, machine, stored_index.is_some());
        let (peers_file, thread) = PeersFile::open(&directory.disk, runner.consensus_mut(), ())
            .map_err(NodeError::thread)?;
        self.threads.push(thread);
        let queues = DiskQueues::start(log, &shared, &directory, local_events, &mut self.threads)
            .map_err(NodeError::thread)?;

        let (to_protocol, from_replica) = replica_queue::channel();
        let replica_loop = ReplicaLoop::new(replica, shared.clone(), to_protocol);
        let name = format!("raft-{}-machine", shared.options.id);
        let thread =
            DiskThread::start(name, shared.on_failure(NodeError::machine_panicked), |inputs| {
                replica_loop.run(inputs)
            });
        let to_replica = self.replica.insert(thread.map_err(NodeError::thread)?).commands.clone();
        let calls =
            Arc::new(Calls::new(to_replica.clone(), shared.clone(), Ticks(self.ticks.subscribe())));

        let inputs = ProtocolInputQueues { peers, disk, replica: from_replica };
        let protocol_loop =
            NodeProtocolIo::new(runner, transport.clone(), queues, peers_file, leadership, roster);
        transport.spawn(
            protocol_loop.run(inputs, move |messages| {
                drop(to_replica.send(ReplicaInput::Protocol(messages)))
            }),
        );

        Ok(Member { transport, calls, directory, _space_monitor })
    }

    fn start_journal(&mut self, directory: &Directory) -> Result<Recorder, NodeError> {
        let (recorder, thread) = Recorder::start(self.shared.options.id, &directory.disk)?;
        self.threads.push(thread);

        let cluster = format!("{RAFT_NODE_PREFIX}{:x}", self.shared.metadata().cluster());
        let timeout_ms = millis(self.shared.options.election_timeout);
        let text =
            format!("started in cluster {cluster}, with an election timeout of {timeout_ms} ms");
        recorder.record(Event::Started { cluster: Some(cluster), timeout_ms }, &text);
        Ok(recorder)
    }

    fn join(self) {
        self.shared.has_stopped.store(true, Ordering::Relaxed);
        self.shared.links.clear();
        if matches!(self.shared.failure(), Some(NodeError::DataLost(_))) {
            self.directory.mark(DATA_LOST, self.shared.options.id, self.shared.metadata().dir_id());
        }
        if matches!(self.shared.failure(), Some(NodeError::Diverged(_))) {
            storage::without_reserve(|| {
                self.directory.mark(DIVERGED, self.shared.options.id, None)
            });
        }

        if let Some(replica) = self.replica {
            let _ = replica.commands.send(ReplicaInput::Wake);
            // This thread writes none of the member's files, so one that hangs in the user's code
            // can be left behind.
            if !wait_until(|| replica.handle.is_finished(), MACHINE_EXIT_TIMEOUT) {
                self.shared.fail(NodeError::StateMachine(
                    "one of its methods is still running; the member has stopped without it"
                        .to_owned(),
                ));
            }
        }

        drop(self.ticks);
        wait_until(|| self.shared.backup_lock.try_lock().is_ok(), SERIALIZER_EXIT_TIMEOUT);
        self.threads.into_iter().for_each(|thread| drop(thread.join()));
    }
}

pub(crate) fn assemble<S: StateMachine>(
    shared: &Shared,
    log: &Log,
    machine: Machine<S>,
    persists_itself: bool,
) -> (ProtocolRunner<Raft>, Replica<Machine<S>, Codec<S>>) {
    let RecoveredLogMetadata { hard_state, base, terms, last, lost, .. } = log.metadata();
    let applied = machine.applied();
    let configuration = machine.roster.configuration();
    let recovered = raft::Recovered {
        hard_state,
        base,
        terms,
        last,
        applied,
        configuration: configuration.clone(),
    };
    shared.term.store(hard_state.epoch, Ordering::Relaxed);
    shared.applied.store(applied.index, Ordering::Relaxed);
    shared.snapshot.store(applied.index, Ordering::Relaxed);

    let Options {
        heartbeat_interval,
        election_timeout,
        request_timeout,
        snapshot_entries,
        snapshot_bytes,
        ..
    } = shared.options;
    let first_term = term_after_recovery(0, wall());
    let config = raft::Config {
        heartbeat_interval,
        election_timeout,
        first_term,
        ..raft::Config::new(shared.id())
    };
    let defaults = replica::Options::default();
    let options = replica::Options {
        request_timeout,
        failure_detector: true,
        stall_timeout: election_timeout,
        batch_delay_max: BATCH_DELAY_MAX,
        // Each member limits its own calls. This limit would reject a leader's writes because of
        // the forwarded ones.
        waiting_bytes_max: usize::MAX,
        snapshot_entries,
        snapshot_bytes,
        entries_kept: shared.options.entries_kept(),
        // After a crash, a stored state must not be ahead of the log.
        early_apply_bytes_max: if persists_itself { 0 } else { defaults.early_apply_bytes_max },
        ..defaults
    };

    let mut raft = Raft::new(config, recovered, random_u64(), shared.clock.now());
    if let Some(bound) = lost {
        raft.recover_lost_entries(bound);
    }
    shared.log.publish(&raft);
    let runner = ProtocolRunner::new(shared.id(), raft, options.clone());
    let replica = Replica::new(
        shared.id(),
        runner.state(),
        machine,
        Codec(PhantomData),
        configuration,
        options,
    );
    (runner, replica)
}

/// Reports the disk's level to the replica. A leader with a full disk transfers its leadership, if
/// another voter has space.
async fn watch_space(transport: Arc<Transport>) {
    let shared = &transport.shared;
    let mut level = shared.space.subscribe();
    loop {
        transport.report_local(LocalEvent::Space(*level.borrow_and_update()));
        if !shared.has_space() && shared.leader() == Some(shared.options.id) {
            transport.report_local(LocalEvent::Transfer(None));
        }
        let _ = timeout(shared.options.election_timeout * 4, level.changed()).await;
    }
}

async fn wait_for_end<S: StateMachine>(
    transport: &Arc<Transport>,
    calls: &Calls<S>,
    directory: &Directory,
) {
    let Transport { shared, recorder, panics, .. } = &**transport;
    let removal = async {
        shared.wait_for_metadata(Metadata::is_removed).await;
        shut_down(transport, calls).await;
        wait_for_release(transport).await;
    };
    let graceful = async {
        tokio::select! {
            () = shared.stop_requested.notified() => {
                recorder.record(Event::StopRequested, "was asked to stop");
                shut_down(transport, calls).await;
            }
            // A full disk must not delay the end.
            () = removal => storage::without_reserve(|| directory.mark(REMOVED, shared.options.id, None)).0,
        }
    };
    tokio::select! {
        () = graceful => {}
        () = shared.failed() => {}
        () = panics.panicked() => shared.fail(NodeError::panicked()),
    }

    calls.close();
    if shared.metadata().is_removed() {
        shared.fail(NodeError::Removed);
    }
    if let Some(error) = shared.failure() {
        recorder.warn(Event::Failed { error: error.to_string() }, &format!("stopped: {error}"));
    }
}

/// Waits until the remaining voters can elect a leader without this removed member.
async fn wait_for_release(transport: &Arc<Transport>) {
    let shared = &transport.shared;
    let mut informed = BTreeSet::new();
    loop {
        let roster = &shared.metadata().roster;
        let mut survey = transport.survey(&roster.voters);
        while shared.metadata().roster.index == roster.index {
            let (id, hello) = survey.next().await;
            if hello.is_some_and(|hello| hello.metadata.roster.removed.contains(&shared.options.id))
            {
                informed.insert(id);
            }
            if roster.releases(shared.options.id, &informed) {
                return;
            }
        }
    }
}

async fn shut_down<S: StateMachine>(transport: &Transport, calls: &Calls<S>) {
    let shared = &transport.shared;
    let Options { id, election_timeout, .. } = shared.options;
    transport.report_local(LocalEvent::Stopping);

    let has_successor = shared
        .metadata()
        .roster
        .voters
        .iter()
        .any(|&voter| shared.links.session(NodeId(voter)).is_some());
    let plan = ShutdownPlan {
        transfer_timeout: has_successor.then_some(election_timeout * 2),
        successor_timeout: election_timeout,
        drain_timeout: election_timeout * 2,
        pending_timeout: Duration::ZERO,
        flush_timeout: None,
    };
    // With this plan, only the role matters.
    let status = || {
        let leader = shared.leader().map(NodeId);
        let role =
            if leader == Some(shared.id()) { Role::Leader } else { Role::Follower { leader } };
        replica::Status {
            epoch: 0,
            role,
            leader,
            committed: Position::ZERO,
            applied: Position::ZERO,
            pending: 0,
            write_timed_out_at: None,
        }
    };
    let execute = |step| async move {
        if step == ShutdownStep::TransferLeadership {
            transport.report_local(LocalEvent::Transfer(None));
            shared.wait_for_leader(|leader| leader != id).await;
        } else {
            calls.close();
            while !calls.is_idle() || shared.admin_lock.try_lock().is_err() {
                sleep(Shutdown::POLL_INTERVAL).await;
            }
        }
    };
    runtime::shutdown::run(plan, status, execute).await;
}
