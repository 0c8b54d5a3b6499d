//! The interface between the simulator and a protocol, implemented in [`crate::on_raft`] and
//! [`crate::on_zab`].
//!
//! The other modules are protocol-independent: time, disks, processes, clients, and most faults and
//! invariants.

use crate::chaos;
use crate::driver::{ReplicaEffect, ReplicaEvent};
use crate::fault::Fault;
use crate::linear::ClientOperationRecord;
use crate::options::SimOptions;
use crate::plan::Plan;
use crate::protocol_io::Exited;
use crate::registers::RegisterMachine;
use crate::world::World;
use bytes::Bytes;
use checker::{CheckedCore, Checker, RecoveredState, Rules, Standing};
use consensus::{
    Configuration, Consensus, Entry, Fetch, Input, Instant, LinkKind, Output, Persist, Position,
    Rng, SessionMessage, SmallMap, Snapshot, StateMachine,
};
use replica::{ProtocolEffects, ProtocolRunner, RequestResult, ShutdownPlan};
use std::fmt;
use std::time::Duration;

/// A protocol with its state machine, links and storage.
pub(crate) trait SystemUnderTest: Sized + 'static {
    /// The protocol core.
    type Core: Consensus<Message: Clone + fmt::Debug> + Clone;
    /// The protocol's invariants.
    type Rules: Rules<Core = Self::Core>;
    /// The protocol's script adapter, which provides message names.
    type Script: script::Protocol<
            Message = <Self::Core as Consensus>::Message,
            Decision = <Self::Core as Consensus>::Decision,
        >;
    /// The state machine.
    type Machine: RegisterMachine;
    /// Encodes the commands.
    type Codec: replica::Codec<Machine = Machine<Self>>;
    /// Stack-specific clients, in addition to the register clients.
    type Clients: Default;
    /// The members' settings.
    type Config: Clone + fmt::Debug;
    /// The links between the members.
    type Links;
    /// An event on a link.
    type LinkEvent: LinkEvent;
    /// A member's log and snapshots.
    type Store: Store;

    /// Whether clients are bound to one server at a time (ZooKeeper). Such a server serves only in
    /// the broadcast phase, rejects clients that have seen more than it has applied, and serves
    /// reads locally.
    const SESSIONS: bool;
    /// Maximum time to recover by timeouts alone, with the default settings.
    const TIMEOUT_FAILOVER_MAX: Duration;
    /// Additional time for which a leader waits for its quorum after recent packet loss.
    const LOSS_TOLERANCE: Duration = Duration::ZERO;
    /// Whether the state machine is backed by a data file that is read continuously.
    const HAS_DATA_FILE: bool = false;

    /// Formats a message for the trace.
    fn describe_message(message: &Message<Self>) -> String;
    /// Returns (sender, receiver, message) in order of arrival.
    fn messages_in_flight(world: &World<Self>) -> Vec<(usize, usize, &Message<Self>)>;

    // ---- plan ----

    /// The typical interval between faults and their maximum duration, if a check needs time
    /// without faults.
    fn calm_period(_: &Self::Config) -> Option<Duration> {
        None
    }

    /// Generates random member settings.
    fn random_config(options: &SimOptions, rng: &mut Rng) -> Self::Config;
    /// Generates the settings that depend on the rest of the plan.
    fn adjust_config(config: &mut Self::Config, rng: &mut Rng);
    /// Sets the replica's options that are not random.
    fn adjust_replica_options(_options: &mut replica::Options) {}
    /// Whether a kind of fault makes sense with these settings.
    fn supports_fault(config: &Self::Config, fault: Fault) -> bool;
    /// Minimum downtime before a wiped member rejoins, initially abstaining. `None` if it must not
    /// rejoin.
    fn wiped_member_returns_after(_config: &Self::Config) -> Option<Duration> {
        None
    }
    /// Maximum drift of healthy clocks, in parts per thousand.
    fn drift(config: &Self::Config) -> u64;
    /// Describes the settings for the trace.
    fn describe_config(config: &Self::Config) -> String;
    /// Maximum normal message latency that these settings tolerate.
    fn message_delay_max(_config: &Self::Config) -> Duration {
        Duration::from_millis(20)
    }
    /// Whether a partitioned member is prevented from disrupting the leader.
    fn tolerates_isolated_members(_config: &Self::Config) -> bool {
        true
    }
    /// Whether a lagging member catches up faster than clients write.
    fn outruns_writers(_config: &Self::Config) -> bool {
        true
    }
    /// Maximum time for the cluster to detect the loss of its leader.
    fn election_timeout(config: &Self::Config) -> Duration;

    // ---- processes ----

    /// The codec of the state machine.
    fn codec() -> Self::Codec;
    /// Opens a member's disk. `None` if the process has failed.
    fn open(world: &mut World<Self>, member: usize) -> Option<(Self::Store, RecoveredState)>;
    /// Restores the state machine from storage. `None` if the process has failed.
    fn restore(
        world: &mut World<Self>,
        member: usize,
        store: &mut Self::Store,
    ) -> Option<Machine<Self>>;
    /// Creates the protocol core of a starting process.
    fn new_core(
        world: &mut World<Self>,
        member: usize,
        recovered: &RecoveredState,
        store: &mut Self::Store,
        configuration: &Configuration,
        now: Instant,
    ) -> Self::Core;
    /// Describes the recovered state for the trace.
    fn describe_start(recovered: &RecoveredState) -> String;
    /// Whether the member is abstaining until it learns the commit index from a leader.
    fn abstains(core: &Self::Core) -> bool;
    /// The core's part of the input to the leader priority policy.
    fn priority_view(core: &Self::Core) -> replica::PriorityView<'_>;
    /// Installs a received snapshot. `None` if the process has failed.
    fn install(
        world: &mut World<Self>,
        member: usize,
        received: ReceivedSnapshot<Self>,
        entries: Vec<Entry>,
    ) -> Option<(Snapshot, Machine<Self>)>;

    // ---- links ----

    /// Creates the links. None is connected yet.
    fn new_links(plan: &Plan<Self>) -> Self::Links;
    /// Initializes the links of a newly started process.
    fn begin_links(world: &mut World<Self>, member: usize);
    /// Closes the connections of an exited process, as the kernel would.
    fn close_links(world: &mut World<Self>, member: usize);
    /// Called when the path from `from` to `to` is blocked.
    fn on_path_blocked(world: &mut World<Self>, from: usize, to: usize);
    /// Injects one of the [`STREAM_FAULTS`](crate::plan::STREAM_FAULTS).
    fn inject_stream_fault(world: &mut World<Self>, fault: Fault);
    /// The part of the recovery scenario that injects those faults.
    fn check_stream_recovery(world: &mut World<Self>) -> Option<()>;
    /// Resets the connections between two members.
    fn reset(world: &mut World<Self>, one: usize, other: usize);
    fn send(world: &mut World<Self>, from: usize, to: usize, message: Message<Self>);
    /// Sends the newest snapshot, or the one identified by `message`.
    fn send_snapshot(world: &mut World<Self>, from: usize, to: usize, message: Message<Self>);
    /// Opens a link.
    fn connect(world: &mut World<Self>, from: usize, to: usize, link: consensus::LinkKind);
    /// Closes a link.
    fn disconnect(world: &mut World<Self>, from: usize, to: usize, link: consensus::LinkKind);
    /// Discards a received snapshot that the replica did not accept.
    fn discard_received_snapshot(world: &mut World<Self>, member: usize);
    /// Handles an event on a link.
    fn on_link_event(world: &mut World<Self>, link_event: Self::LinkEvent);

    // ---- copies ----

    /// The link over which a copy could be accepted in place of a member.
    const LINK: LinkKind;
    /// Whether `member` accepts a connection from another address as the peer `original`.
    fn accepts_copy(world: &World<Self>, member: usize, original: usize, caller: u64) -> bool;
    /// Drops any link to the original after `member` has accepted the copy.
    fn drop_link_for_copy(world: &mut World<Self>, member: usize, original: usize);
    /// Whether a member receives this message from a copy even without a link to it.
    fn receives_without_link(
        _world: &mut World<Self>,
        _member: usize,
        _original: usize,
        _copy: &Self::Core,
        _message: &Message<Self>,
    ) -> bool {
        false
    }

    // ---- membership ----

    /// Maximum number of members that may join in this run. 0 disables membership changes through
    /// the log.
    fn joins_max(_options: &SimOptions) -> usize {
        0
    }
    /// Whether the cluster can tolerate losing one more member's data. Members with data loss must
    /// remain a minority of the voters.
    fn can_lose(world: &World<Self>, _member: usize) -> bool {
        world.faults.corrupted_members.len() < (world.members.len() - world.plan.observers - 1) / 2
    }

    /// The configuration after all changes are done.
    fn final_configuration(world: &World<Self>) -> Configuration {
        world.plan.configuration()
    }
    /// All configurations in which some member may still need a quorum.
    fn configurations_in_use(world: &World<Self>) -> Vec<Configuration> {
        vec![Self::final_configuration(world)]
    }
    /// Starts a random membership change.
    fn change_membership(_world: &mut World<Self>) {}
    /// Requests a membership change through the log, if the run has such changes, even if the
    /// leader is not ready for it.
    fn request_change(world: &mut World<Self>, leader: usize);
    /// What a member contributes to a recovery. `None` if the liveness rule cannot express that, so
    /// that all members are needed.
    fn standing(world: &World<Self>, member: usize) -> Option<Standing>;
    /// Completes any membership change immediately.
    fn finish_membership_change(_world: &mut World<Self>) {}

    // ---- stack-specific clients ----

    /// Starts the clients.
    fn start_clients(_world: &mut World<Self>) {}
    /// Runs one iteration of the replica's loop, as the server does. `effects` is an empty buffer.
    fn run_replica(
        world: &mut World<Self>,
        member: usize,
        event: ReplicaEvent<Self>,
        effects: &mut Vec<ReplicaEffect<Self>>,
    ) -> Result<(), Exited>;
    /// The server's timeouts for a graceful shutdown.
    fn shutdown_plan() -> ShutdownPlan;
    /// May start to restore a snapshot. Returns whether it did.
    fn begin_restore(_world: &mut World<Self>) -> bool {
        false
    }
    /// Passes an input to the protocol the way the real server does.
    fn pass_to_protocol(
        protocol: &mut ProtocolRunner<CheckedCore<Self::Rules>>,
        now: Instant,
        input: Input<Message<Self>>,
        effects: &mut ProtocolEffects<CheckedCore<Self::Rules>>,
    ) {
        protocol.handle(now, input, effects);
    }
    /// Delivers a response to a stack-specific client. Their tokens start at
    /// [`FIRST_CLIENT_TOKEN`].
    fn respond_to_client(
        _world: &mut World<Self>,
        _member: usize,
        _token: u64,
        _response: RequestResult<ResponseOf<Self>>,
    ) {
    }
    /// Called when a state machine emits events, such as those for watches.
    fn on_machine_events(
        _world: &mut World<Self>,
        _member: usize,
        _position: Position,
        _events: &[MachineEventOf<Self>],
    ) {
    }
    /// Called when a member starts or stops serving clients.
    fn on_serving(_world: &mut World<Self>, _member: usize, _serving: bool) {}
    /// Called when a member receives a session notification.
    fn on_session_note(_world: &mut World<Self>, _member: usize, _note: SessionMessage) {}

    /// Called after the protocol has run, before its effects are executed.
    fn after_protocol(_world: &mut World<Self>, _member: usize) {}
    /// Called after a replica has handled an event and its effects were executed.
    fn after_event(_world: &mut World<Self>, _member: usize) {}
    /// Checks that a healed core serves these clients. The register clients have stopped by then.
    fn check_clients_in_calm(_world: &mut World<Self>, _core: &[usize]) {}
    /// The clients' operations, for the linearizability check.
    fn completed_operations(_world: &World<Self>) -> Vec<ClientOperationRecord> {
        Vec::new()
    }

    /// Injects [`Fault::Revert`].
    fn revert_disk(_world: &mut World<Self>) {}
    /// Injects [`Fault::CorruptLog`].
    fn damage_storage(world: &mut World<Self>) {
        chaos::corrupt_one(world);
    }
    /// Whether injected damage explains a storage error, after which the member restarts.
    fn restarts_for_repair(_world: &World<Self>, _member: usize) -> bool {
        false
    }

    /// Called at the end of the chaos phase. Returns true if another scenario replaced the rest of
    /// the run.
    fn interrupts_run(_world: &mut World<Self>, _options: &SimOptions) -> bool {
        false
    }
    /// Called after a run without violations, to run additional scenarios.
    fn after_run(_world: &mut World<Self>, _options: &SimOptions) {}
    /// Injects [`Fault::CorruptDataFile`].
    fn corrupt_data_file(_world: &mut World<Self>, _member: usize) {}

    /// Number of times each check ran.
    fn check_counts(_world: &World<Self>) -> SmallMap<&'static str, u64> {
        SmallMap::new()
    }

    // ---- checker state ----

    /// Creates the initial cluster-wide checker state.
    fn protocol_record(plan: &Plan<Self>) -> <Self::Rules as Rules>::ProtocolRecord;
    /// Whether the member entered its current term because a leader told it to campaign, which
    /// skips Pre-Vote.
    fn is_in_transfer_term(_checker: &Checker<Self::Rules>, _member: usize) -> bool {
        false
    }
    /// Number of leader changes with a legitimate cause.
    fn legitimate_leader_changes(_checker: &Checker<Self::Rules>) -> u64 {
        0
    }
    /// Whether client load alone causes repeated legitimate leader changes.
    fn load_changes_leaders(_config: &Self::Config) -> bool {
        false
    }
    /// Whether a leader with a stuck disk is replaced within a few election timeouts.
    fn replaces_stuck_leaders(_config: &Self::Config) -> bool {
        false
    }
    /// The entry's operation number, or 0 if it has none.
    fn op_of(entry: &Entry) -> u64;
    /// Called when a member becomes leader. No other member may still act as leader of an older
    /// epoch.
    fn on_leadership(world: &mut World<Self>, member: usize, epoch: u64);
}

/// First request token of the stack-specific clients.
pub(crate) const FIRST_CLIENT_TOKEN: u64 = 1 << 48;

/// The state machine of a system.
pub(crate) type Machine<P> = <P as SystemUnderTest>::Machine;
/// The state machine's response type.
pub(crate) type ResponseOf<P> = <Machine<P> as StateMachine>::Response;
/// The state machine's event type.
pub(crate) type MachineEventOf<P> = <Machine<P> as StateMachine>::Event;
/// The protocol's messages.
pub(crate) type Message<P> = <<P as SystemUnderTest>::Core as Consensus>::Message;
/// The reasons that the protocol gives for its decisions.
pub(crate) type Decision<P> = <<P as SystemUnderTest>::Core as Consensus>::Decision;
/// The outputs of the protocol core.
pub(crate) type CoreOutput<P> = Output<Message<P>, Decision<P>>;
/// A snapshot from a peer.
pub(crate) type ReceivedSnapshot<P> = <<P as SystemUnderTest>::Store as Store>::ReceivedSnapshot;

/// An event on a link.
pub(crate) trait LinkEvent: fmt::Debug {
    /// The member that must be running to handle this event. The event is queued while that member
    /// is paused.
    fn process(&self) -> Option<usize>;
    /// Whether the process learns of this event by reading from a peer.
    fn is_from_peer(&self) -> bool;
    /// Whether another member still needs this event if that process dies.
    fn outlives_process(&self) -> bool;
}

/// A member's log and snapshots, backed by the production storage code.
pub(crate) trait Store {
    /// A snapshot from a peer, complete and synced.
    type ReceivedSnapshot;

    /// Writes a batch without syncing it.
    fn write(&mut self, batch: &[Persist]) -> Result<(), storage::DiskError>;
    /// Syncs all writes.
    fn sync(&mut self) -> Result<(), storage::DiskError>;
    /// Compacts the log up to and including `upto`, but not beyond the durable snapshot.
    fn compact(&mut self, upto: u64) -> Result<(), storage::DiskError>;
    /// Removes one compacted log file, if any. Returns whether more may remain.
    fn remove_next(&mut self) -> Result<bool, storage::DiskError>;
    /// Reads entries from the log.
    fn fetch(&mut self, fetch: &Fetch) -> Result<Vec<Entry>, storage::DiskError>;
    /// Writes a chunk of the snapshot in progress.
    fn write_chunk(&mut self, snapshot: &Snapshot, chunk: &Bytes)
    -> Result<(), storage::DiskError>;
    /// The position of the snapshot in progress.
    fn snapshot_in_progress(&self) -> Option<Position>;
    /// Syncs and publishes the snapshot in progress, and removes old ones.
    fn publish(&mut self, retained: usize) -> Result<(), storage::DiskError>;
}
