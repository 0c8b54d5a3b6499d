//! The protocol's event loop, which the etcd server, the ZooKeeper server and the simulator share.
//! They differ only in their [`ProtocolIo`].
//!
//! ```text
//!   ProtocolLoop::reads_peers ──▶ the driver waits for an InputBatch ──▶ run_iteration
//!                                                                          inputs: disk, peers, replica, timer
//!                                                                          effects: messages at once, log writes as one batch
//! ```
//!
//! All inputs are handled before any effect is executed, which batches the log writes and the
//! messages to each peer.

use crate::protocol_io::{Diagnostic, NetworkOp, Notice, ProtocolIo, StorageOp};
use crate::{PriorityView, ProtocolCommand, ProtocolEffect, ProtocolEffects, ProtocolRunner};
use alloc::vec::Vec;
use consensus::{Consensus, HostProbe, Input, Instant, Persist, ProbeOutcome};
use core::mem::take;
use core::ops::{Deref, DerefMut};

/// A [`ProtocolRunner`] with the state of the current iteration.
pub struct ProtocolLoop<C: Consensus> {
    runner: ProtocolRunner<C>,
    /// All inputs of an iteration share one timestamp.
    now: Instant,
    effects: ProtocolEffects<C>,
    storage_lags: bool,
    /// Whether queued commands still come from a replica that is being replaced.
    awaits_new_replica: bool,
}

/// The inputs of one iteration.
pub struct InputBatch<Peer, Disk, Replica> {
    /// A message from the replica that was too unimportant to start an iteration. It is older than
    /// all other inputs.
    pub deferred: Option<Replica>,
    pub disk: Vec<Disk>,
    pub peers: Vec<Peer>,
    pub replica: Vec<Replica>,
    /// Whether the timer has fired.
    pub timeout: bool,
}

impl<Peer, Disk, Replica> Default for InputBatch<Peer, Disk, Replica> {
    fn default() -> Self {
        InputBatch {
            deferred: None,
            disk: Vec::new(),
            peers: Vec::new(),
            replica: Vec::new(),
            timeout: false,
        }
    }
}

/// Handles all inputs of `batch`, and then executes their effects.
pub fn run_iteration<Io: ProtocolIo>(
    io: &mut Io,
    now: Instant,
    batch: &mut InputBatch<Io::PeerEvent, Io::DiskEvent, Io::ReplicaMessage>,
) -> Result<(), Io::Error> {
    io.protocol().now = now;

    batch.deferred.take().into_iter().for_each(|message| io.on_replica(message));
    // Disk completions come early, because they release output that the protocol has withheld.
    batch.disk.drain(..).try_for_each(|event| io.on_disk(event))?;
    // Peer messages may determine where the replica's requests are routed, and may make a timeout
    // unnecessary.
    batch.peers.drain(..).for_each(|event| io.on_peer(event));
    batch.replica.drain(..).for_each(|message| io.on_replica(message));

    if batch.timeout && io.protocol().deadline() <= now {
        io.protocol().handle(Input::Timeout);
    }
    io.poll_priority();

    loop {
        io.before_effects()?;
        execute_effects(io)?;
        // An effect may have caused an input, as closing a link does.
        if io.protocol().effects.is_empty() {
            return Ok(());
        }
    }
}

fn execute_effects<Io: ProtocolIo>(io: &mut Io) -> Result<(), Io::Error> {
    let mut effects = take(&mut io.protocol().effects);
    let mut writes = Vec::new();
    for effect in effects.drain(..) {
        match effect {
            ProtocolEffect::Persist(persist) => writes.push(persist),
            // The log thread must get the earlier writes before it removes or replaces entries.
            ProtocolEffect::CompactLog { upto } => {
                write(io, &mut writes)?;
                io.storage(StorageOp::CompactLog { upto })?;
            }
            ProtocolEffect::InstallSnapshot { snapshot, entries } => {
                write(io, &mut writes)?;
                io.storage(StorageOp::InstallSnapshot { snapshot, entries })?;
            }
            ProtocolEffect::Fetch(fetch) => io.storage(StorageOp::Fetch(fetch))?,
            ProtocolEffect::SaveSnapshot { snapshot, chunks } => {
                io.storage(StorageOp::SaveSnapshot { snapshot, chunks })?
            }
            ProtocolEffect::DiscardSnapshot => io.storage(StorageOp::DiscardSnapshot)?,

            ProtocolEffect::Report(report) => io.report(report),
            ProtocolEffect::Send { to, message } => io.network(NetworkOp::Send { to, message })?,
            ProtocolEffect::SendSnapshot { to, message } => {
                io.network(NetworkOp::SendSnapshot { to, message })?
            }
            ProtocolEffect::Connect { peer, link } => {
                io.network(NetworkOp::Connect { peer, link })?
            }
            ProtocolEffect::Disconnect { peer, link } => {
                io.network(NetworkOp::Disconnect { peer, link })?
            }
            ProtocolEffect::ProbeHost(probe) => io.network(NetworkOp::ProbeHost(probe))?,
            ProtocolEffect::AnnouncePriority(announcement) => {
                io.network(NetworkOp::AnnouncePriority(announcement))?
            }

            ProtocolEffect::ChangeRole { epoch, role } => {
                // The metrics attribute each write to a role.
                write(io, &mut writes)?;
                io.diagnose(Diagnostic::Role { epoch, role });
            }
            ProtocolEffect::Explain(decision) => io.diagnose(Diagnostic::Decision(decision)),
            ProtocolEffect::LeaderSuspected(suspicion) => {
                io.diagnose(Diagnostic::Notice(Notice::LeaderSuspected(suspicion)))
            }
            ProtocolEffect::PriorityTransfer(transfer) => {
                io.diagnose(Diagnostic::Notice(Notice::PriorityTransfer(transfer)))
            }
            ProtocolEffect::ReplicaUnresponsive(elapsed) => {
                io.diagnose(Diagnostic::Notice(Notice::ReplicaUnresponsive(elapsed)))
            }
            ProtocolEffect::ApplyStalled(elapsed) => {
                io.diagnose(Diagnostic::Notice(Notice::ApplyStalled(elapsed)))
            }
        }
    }

    // Reuse the buffer, unless an effect has already caused new ones.
    let protocol = io.protocol();
    if protocol.effects.is_empty() {
        protocol.effects = effects;
    }
    write(io, &mut writes)
}

fn write<Io: ProtocolIo>(io: &mut Io, writes: &mut Vec<Persist>) -> Result<(), Io::Error> {
    if writes.is_empty() { Ok(()) } else { io.storage(StorageOp::Write(take(writes))) }
}

impl<C: Consensus> ProtocolLoop<C> {
    pub fn new(runner: ProtocolRunner<C>, now: Instant) -> Self {
        ProtocolLoop {
            runner,
            now,
            effects: Vec::new(),
            storage_lags: false,
            awaits_new_replica: false,
        }
    }

    /// Decides whether the next batch may contain peer events. While the replica or a disk lags too
    /// far, they would pile up in memory, so they wait in the network.
    pub fn reads_peers(&mut self) -> bool {
        let has_backpressure = self.storage_lags
            || self.runner.is_full()
            || self.runner.consensus().needs_backpressure();
        self.runner.consensus_mut().set_backpressure(has_backpressure);
        !has_backpressure
    }

    /// Records whether the state machine's own storage is too far behind.
    pub fn set_storage_lag(&mut self, storage_lags: bool) {
        self.storage_lags = storage_lags;
    }

    /// The start time of the current iteration.
    pub fn now(&self) -> Instant {
        self.now
    }

    /// Handles a network, disk or timer input.
    pub fn handle(&mut self, input: Input<C::Message>) {
        self.runner.handle(self.now, input, &mut self.effects);
    }

    /// Handles a command from the replica.
    pub fn on_command(&mut self, command: ProtocolCommand) {
        if !self.awaits_new_replica {
            self.runner.on_command(self.now, command, &mut self.effects);
        }
    }

    /// See [`ProtocolRunner::on_host_probed`].
    pub fn on_host_probed(&mut self, probe: HostProbe, outcome: ProbeOutcome) {
        self.runner.on_host_probed(self.now, probe, outcome, &mut self.effects);
    }

    /// See [`ProtocolRunner::poll_priority`].
    pub fn poll_priority(&mut self, view: impl FnOnce(&C) -> PriorityView<'_>) {
        self.runner.poll_priority(self.now, view, &mut self.effects);
    }

    /// Calls another method of the runner as part of this iteration.
    pub fn step(
        &mut self,
        call: impl FnOnce(&mut ProtocolRunner<C>, Instant, &mut ProtocolEffects<C>),
    ) {
        call(&mut self.runner, self.now, &mut self.effects);
    }

    /// Continues with a new protocol between two iterations. Commands are ignored until
    /// [`Self::on_replica_replaced`].
    pub fn restart(&mut self, runner: ProtocolRunner<C>) {
        self.runner = runner;
        self.awaits_new_replica = true;
    }

    /// Records that all further commands come from the replica of the new protocol.
    pub fn on_replica_replaced(&mut self) {
        self.awaits_new_replica = false;
    }
}

impl<C: Consensus> Deref for ProtocolLoop<C> {
    type Target = ProtocolRunner<C>;

    fn deref(&self) -> &ProtocolRunner<C> {
        &self.runner
    }
}

impl<C: Consensus> DerefMut for ProtocolLoop<C> {
    fn deref_mut(&mut self) -> &mut ProtocolRunner<C> {
        &mut self.runner
    }
}
