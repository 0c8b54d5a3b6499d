//! What the simulator needs to know about a protocol to test it.
//!
//! All else is shared by the protocols and is in the other modules: time, disks, processes, clients, most faults and most
//! invariants. The two implementations are [`crate::on_raft`] and [`crate::on_zab`].

use crate::checked_core::CheckedCore;
use crate::checker::Checker;
use crate::fault::Fault;
use crate::history::EntryRecord;
use crate::invariant::durable::RecoveredState;
use crate::linear::ClientOperationRecord;
use crate::options::SimOptions;
use crate::plan::Plan;
use crate::registers::RegisterMachine;
use crate::world::World;
use bytes::Bytes;
use consensus::{
    Chance, Configuration, Consensus, Entry, Fetch, Input, Instant, LinkKind, NodeId, Output, Persist, Position, Promise,
    SessionNote, SmallMap, Snapshot, StateMachine,
};
use replica::{Answer, ProtocolEffects, ProtocolRunner};
use std::fmt;
use std::time::Duration;

/// A protocol with its state machine, links and storage.
pub(crate) trait SystemUnderTest: Sized + 'static {
    /// The protocol core.
    type Core: Consensus<Message: Clone + fmt::Debug>;
    /// The same protocol in scripts, which name its messages.
    type Script: script::Protocol<Message = <Self::Core as Consensus>::Message, Decision = <Self::Core as Consensus>::Decision>;
    /// The state machine.
    type Machine: RegisterMachine;
    /// Encodes the commands.
    type Codec: replica::Codec<Machine = Machine<Self>>;
    /// The stack's own clients, in addition to the register clients.
    type Clients: Default;
    /// The members' settings.
    type Config: Clone + fmt::Debug;
    /// What the checker needs from an input after the step has consumed it.
    type InputSummary;
    /// What the checker records about the cluster for this protocol only.
    type ProtocolRecord;
    /// What the checker records about a member for this protocol only.
    type ProtocolMemberRecord;
    /// The links between the members.
    type Links;
    /// An event on a link.
    type LinkEvent: LinkEvent;
    /// A member's log and snapshots.
    type Store: Store;

    /// The protocol's word for an epoch.
    const EPOCH: &str;
    /// Clients are bound to one server at a time (ZooKeeper). A server serves only in the broadcast phase, rejects clients that
    /// have seen more than it has applied, and answers reads locally.
    const SESSIONS: bool;
    /// A step with more outputs than this has an unbounded queue.
    const OUTPUTS_MAX: usize;
    /// A snapshot holds only committed entries.
    const SNAPSHOTS_ARE_COMMITTED: bool;
    /// The state machine lives in a data file, which is read all the time.
    const HAS_DATA_FILE: bool = false;

    /// A message in plain words.
    fn describe_message(message: &Message<Self>) -> String;
    /// Which messages are under way: sender, receiver, message. The next to arrive comes first.
    fn messages_under_way(world: &World<Self>) -> Vec<(usize, usize, &Message<Self>)>;

    // ---- plan ----

    /// Draws the members' settings.
    fn draw_config(options: &SimOptions, chance: &mut Chance) -> Self::Config;
    /// Draws the settings that depend on the rest of the plan.
    fn adjust_config(config: &mut Self::Config, chance: &mut Chance);
    /// Sets the replica's options that are not random.
    fn adjust_replica_options(_options: &mut replica::Options) {}
    /// Whether a kind of fault makes sense with these settings.
    fn supports_fault(config: &Self::Config, fault: Fault) -> bool;
    /// How long a member with a wiped disk must stay away before it returns and abstains at first. `None` if it may not return.
    fn wiped_member_returns_after(_config: &Self::Config) -> Option<Duration> {
        None
    }
    /// How many parts in a thousand clocks may drift without a fault.
    fn drift(config: &Self::Config) -> u64;
    /// Describes the settings for the trace.
    fn describe_config(config: &Self::Config) -> String;
    /// The longest normal delay of a message that these settings allow.
    fn message_delay_max(_config: &Self::Config) -> Duration {
        Duration::from_millis(20)
    }
    /// Whether a member that cannot reach all others leaves the leader alone.
    fn tolerates_isolated_members(_config: &Self::Config) -> bool {
        true
    }
    /// Whether a member that was away is sent old entries faster than others write new ones.
    fn outruns_writers(_config: &Self::Config) -> bool {
        true
    }
    /// How long a cluster may take to notice that its leader is gone.
    fn election_timeout(config: &Self::Config) -> Duration;

    // ---- processes ----

    /// The codec of the state machine.
    fn codec() -> Self::Codec;
    /// Opens a member's disk. `None` if the process has failed.
    fn open(world: &mut World<Self>, member: usize) -> Option<(Self::Store, RecoveredState)>;
    /// Restores the state machine from what was saved. `None` if the process has failed.
    fn restore(world: &mut World<Self>, member: usize, store: &mut Self::Store) -> Option<Machine<Self>>;
    /// Creates the protocol core of a starting process.
    fn new_core(
        world: &mut World<Self>,
        member: usize,
        found: &RecoveredState,
        store: &mut Self::Store,
        configuration: &Configuration,
        now: Instant,
    ) -> Self::Core;
    /// Describes the recovered state for the trace.
    fn describe_start(found: &RecoveredState) -> String;
    /// Whether this member abstains until a leader has told it what is committed.
    fn abstains(core: &Self::Core) -> bool;
    /// Installs a snapshot that arrived. `None` if the process has failed.
    fn install(
        world: &mut World<Self>,
        member: usize,
        arrived: ArrivedSnapshot<Self>,
        entries: Vec<Entry>,
    ) -> Option<(Snapshot, Machine<Self>)>;

    // ---- links ----

    /// Creates the links. None is connected yet.
    fn new_links(plan: &Plan<Self>) -> Self::Links;
    /// A process has started.
    fn begin_links(world: &mut World<Self>, member: usize);
    /// A process has ended: the kernel closes its connections.
    fn close_links(world: &mut World<Self>, member: usize);
    /// The path from one member to another was cut.
    fn on_cut(world: &mut World<Self>, from: usize, to: usize);
    /// Resets the connections between two members.
    fn reset(world: &mut World<Self>, one: usize, other: usize);
    /// Sends a message.
    fn send(world: &mut World<Self>, from: usize, to: usize, message: Message<Self>);
    /// Sends the newest snapshot, or the one that the message names.
    fn send_snapshot(world: &mut World<Self>, from: usize, to: usize, message: Message<Self>);
    /// A process opens a link.
    fn connect(world: &mut World<Self>, from: usize, to: usize, link: consensus::LinkKind);
    /// A process closes a link.
    fn disconnect(world: &mut World<Self>, from: usize, to: usize, link: consensus::LinkKind);
    /// Removes a snapshot that arrived: the replica does not want it.
    fn discard_arrived(world: &mut World<Self>, member: usize);
    /// Handles an event on a link.
    fn on_link_event(world: &mut World<Self>, link_event: Self::LinkEvent);

    // ---- copies ----

    /// The link over which a copy could be accepted in place of a member.
    const LINK: LinkKind;
    /// Whether a member accepts a caller from elsewhere as the member `of`.
    fn accepts_copy(world: &World<Self>, at: usize, of: usize, caller: u64) -> bool;
    /// A member has accepted the copy: it drops its link to the original, if there is one.
    fn drop_link_for_copy(world: &mut World<Self>, at: usize, of: usize);
    /// Whether a member receives this message from a copy even without a link to it.
    fn hears_without_link(
        _world: &mut World<Self>,
        _at: usize,
        _of: usize,
        _copy: &Self::Core,
        _message: &Message<Self>,
    ) -> bool {
        false
    }

    // ---- membership ----

    /// How many members may join a running cluster in this seed. If it is 0 the members do not change through the log.
    fn newcomers(_options: &SimOptions) -> usize {
        0
    }
    /// Whether the cluster can do without one more member's data. All damaged members together stay a minority of the voters.
    fn can_lose(world: &World<Self>, _member: usize) -> bool {
        world.damaged_members.len() < (world.members.len() - world.plan.observers - 1) / 2
    }

    /// The configuration after all changes are done.
    fn final_configuration(world: &World<Self>) -> Configuration {
        world.plan.configuration()
    }
    /// Every configuration of which some member may still need a quorum.
    fn counted_configurations(world: &World<Self>) -> Vec<Configuration> {
        vec![Self::final_configuration(world)]
    }
    /// An operator changes the server list.
    fn change_lists(_world: &mut World<Self>) {}
    /// Whether a change is not done yet. Then all members are needed.
    fn is_changing(_world: &World<Self>) -> bool {
        false
    }
    /// Completes a change at once.
    fn finish_lists(_world: &mut World<Self>) {}

    // ---- the stack's own clients ----

    /// Starts the clients.
    fn start_clients(_world: &mut World<Self>) {}
    /// A replica is about to handle an event.
    fn before_event(_world: &mut World<Self>, _member: usize, _event: &crate::driver::ReplicaEvent<Self>) {}
    /// Gives a member's protocol an input, as its server does.
    fn pass_to_protocol(
        protocol: &mut ProtocolRunner<CheckedCore<Self>>,
        now: Instant,
        input: Input<Message<Self>>,
        effects: &mut ProtocolEffects<CheckedCore<Self>>,
    ) {
        protocol.handle(now, input, effects);
    }
    /// A member has answered a client. Tokens from [`FIRST_CLIENT_TOKEN`] on belong to these clients.
    fn answer_client(_world: &mut World<Self>, _member: usize, _token: u64, _answer: Answer<ResponseOf<Self>>) {}
    /// A state machine has reported events, for example for watches.
    fn on_machine_events(_world: &mut World<Self>, _member: usize, _position: Position, _events: &[MachineEventOf<Self>]) {}
    /// A member serves clients from now on, or not any more.
    fn on_serving(_world: &mut World<Self>, _member: usize, _serving: bool) {}
    /// A member has received a note about a session.
    fn on_session_note(_world: &mut World<Self>, _member: usize, _note: SessionNote) {}

    /// The protocol has done something, and its effects are not carried out yet.
    fn after_protocol(_world: &mut World<Self>, _member: usize) {}
    /// Called after a replica has handled an event: whether its state machine is intact. False if the process has ended because
    /// its data could not be read.
    fn is_intact(_world: &mut World<Self>, _member: usize) -> bool {
        true
    }
    /// A replica has handled an event, and its effects are carried out.
    fn after_event(_world: &mut World<Self>, _member: usize) {}
    /// Checks that a healed core serves these clients. The register clients have stopped by then.
    fn check_clients_in_calm(_world: &mut World<Self>, _core: &[usize]) {}
    /// The clients' operations, for the linearizability check.
    fn completed_operations(_world: &World<Self>) -> Vec<ClientOperationRecord> {
        Vec::new()
    }

    /// Called when the chaos ends. In some seeds another scenario replaces the rest of the run: then it returns true.
    fn interrupts_run(_world: &mut World<Self>, _options: &SimOptions) -> bool {
        false
    }
    /// Called after a run without violations: may try more with the members.
    fn after_run(_world: &mut World<Self>, _options: &SimOptions) {}

    /// How often each check was made.
    fn check_counts(_world: &World<Self>) -> SmallMap<&'static str, u64> {
        SmallMap::new()
    }

    // ---- records of the checker ----

    /// The empty record of a cluster.
    fn protocol_record(plan: &Plan<Self>) -> Self::ProtocolRecord;
    /// The empty record of a member, in a cluster with so many members.
    fn protocol_member_record(members: usize) -> Self::ProtocolMemberRecord;
    /// Extracts what the checker needs from an input.
    fn input_record(input: &Input<Message<Self>>) -> Self::InputSummary;
    /// A member has taken a step, at `now` by its own clock.
    fn after_step(
        checker: &mut Checker<Self>,
        member: usize,
        now: Instant,
        input_record: Self::InputSummary,
        outputs: &[CoreOutput<Self>],
        core: &Self::Core,
    );
    /// A member has requested to write a new promise.
    fn on_promise(checker: &mut Checker<Self>, member: usize, before: Promise, promise: Promise);
    /// The promise is synced.
    fn promise_synced(checker: &mut Checker<Self>, member: usize, promise: Promise);
    /// How often leadership changed for an accepted reason.
    fn excused_changes(_checker: &Checker<Self>) -> u64 {
        0
    }
    /// Whether the clients' load keeps changing the leader for such a reason.
    fn load_changes_leaders(_config: &Self::Config) -> bool {
        false
    }
    /// Whether a leader whose disk hangs makes room for another within a few election timeouts.
    fn replaces_stuck_leaders(_config: &Self::Config) -> bool {
        false
    }
    /// Whether a restart may recover this promise although a different one was synced last.
    fn accepts_recovered_promise(_synced: Promise, _found: Promise, _last: Position) -> bool {
        false
    }
    /// A process has started.
    fn on_start(checker: &mut Checker<Self>, member: usize, found: &RecoveredState);
    /// The protocol was told that the members are others now.
    fn on_reconfigured(_checker: &mut Checker<Self>, _member: usize, _now: Instant) {}
    /// Whether the members for which `holds` is true are a quorum by which this member may decide.
    fn is_quorum_for(checker: &Checker<Self>, _member: usize, holds: impl Fn(NodeId) -> bool) -> bool {
        checker.is_quorum(holds)
    }
    /// An entry is committed, as the checker learns for the first time.
    fn on_committed(_checker: &mut Checker<Self>, _place: u64, _logged: EntryRecord) {}
    /// This member was the first to know entries to be committed.
    fn check_commit_decision(_checker: &mut Checker<Self>, _member: usize) {}
    /// A member has learned that its log is committed up to and including this entry.
    fn on_commit_advanced(checker: &mut Checker<Self>, member: usize, logged: EntryRecord);
    /// The number of the operation in an entry; 0 if it has none.
    fn op_of(entry: &Entry) -> u64;
    /// Whether an entry at `next` may directly follow one at `before`.
    fn follows(before: Position, next: Position) -> bool;
    /// A member reports that it leads: no other member may still act as the leader of an older epoch.
    fn on_leadership(world: &mut World<Self>, member: usize, epoch: u64);
}

/// The first token of the stack's own clients.
pub(crate) const FIRST_CLIENT_TOKEN: u64 = 1 << 48;

/// The state machine of a system.
pub(crate) type Machine<P> = <P as SystemUnderTest>::Machine;
/// The responses of its state machine.
pub(crate) type ResponseOf<P> = <Machine<P> as StateMachine>::Response;
/// The events of its state machine.
pub(crate) type MachineEventOf<P> = <Machine<P> as StateMachine>::Event;
/// The protocol's messages.
pub(crate) type Message<P> = <<P as SystemUnderTest>::Core as Consensus>::Message;
/// The reasons that the protocol gives for its decisions.
pub(crate) type Decision<P> = <<P as SystemUnderTest>::Core as Consensus>::Decision;
/// The outputs of the protocol core.
pub(crate) type CoreOutput<P> = Output<Message<P>, Decision<P>>;
/// A snapshot from a peer.
pub(crate) type ArrivedSnapshot<P> = <<P as SystemUnderTest>::Store as Store>::ArrivedSnapshot;

/// An event on a link.
pub(crate) trait LinkEvent: fmt::Debug {
    /// The member whose process must run for this event. While it is paused, the event waits.
    fn process(&self) -> Option<usize>;
    /// Whether another member still needs this event if that process dies.
    fn outlives_process(&self) -> bool;
}

/// A member's log and snapshots, in the product's own storage.
pub(crate) trait Store {
    /// A snapshot from a peer, complete and synced.
    type ArrivedSnapshot;

    /// Writes a batch without syncing it.
    fn write(&mut self, batch: &[Persist]) -> Result<(), storage::Fault>;
    /// Syncs all writes.
    fn sync(&mut self) -> Result<(), storage::Fault>;
    /// Cuts the log up to and including an index, as far as a durable snapshot covers it.
    fn cut(&mut self, upto: u64) -> Result<(), storage::Fault>;
    /// Removes one file that was cut off the log, if there is one. Returns whether there may be others.
    fn remove_next(&mut self) -> Result<bool, storage::Fault>;
    /// Reads entries from the log.
    fn fetch(&mut self, fetch: &Fetch) -> Result<Vec<Entry>, storage::Fault>;
    /// Writes a chunk of the snapshot in progress.
    fn write_chunk(&mut self, snapshot: &Snapshot, chunk: &Bytes) -> Result<(), storage::Fault>;
    /// The position of the snapshot in progress.
    fn taking(&self) -> Option<Position>;
    /// Syncs and publishes the snapshot in progress, and removes old ones.
    fn publish(&mut self, kept: usize) -> Result<(), storage::Fault>;
}
