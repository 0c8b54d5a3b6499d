//! Raft as the system under test: settings, links and storage.

mod config;
mod copies;
mod describe;
mod etcd_stack;
mod links;
mod machine_storage;
mod operator;
mod recreated_cluster;
mod reverts;
mod send;
mod snapshot_storage;
mod snapshot_transfer;
mod stalled_links;
mod store;
mod stream_faults;
mod streams;

use crate::codec::RegisterMapCodec;
use crate::driver::{ReplicaEffect, ReplicaEvent};
use crate::fault::Fault;
use crate::linear::ClientOperationRecord;
use crate::options::SimOptions;
use crate::plan::Plan;
use crate::protocol_io::Exited;
use crate::registers::{PlainFormat, RegisterMachine, RegisterMap};
use crate::system_under_test::{ResponseOf, SystemUnderTest};
use crate::world::{SimEvent, World, id};
use checker::{Checker, MemberChange, RaftCheckerState, RaftRules, RecoveredState, Standing};
use consensus::{
    Configuration, Entry, HardState, Instant, LinkKind, Position, Rng, SmallMap, Snapshot,
};
use links::{Links, RaftWorldEvent};
use machine_storage::MachineStorage;
use raft::Message;
use replica::RequestResult;
use snapshot_storage::SnapshotStorage;
use std::marker::PhantomData;
use std::time::Duration;
use store::RaftStore;

/// Raft with the state machine of a stack.
pub(crate) struct Raft<S>(PhantomData<S>);

/// The state machine on top of Raft, with its storage and clients.
pub(crate) trait Stack: Sized + 'static {
    /// The state machine.
    type Machine: RegisterMachine;
    /// Codec for the state machine's commands.
    type Codec: replica::Codec<Machine = Self::Machine>;
    /// Storage for the state machine.
    type MachineStorage: MachineStorage<Machine = Self::Machine>;
    /// See [`SystemUnderTest::Clients`].
    type Clients: Default;

    /// See [`SystemUnderTest::HAS_DATA_FILE`].
    const HAS_DATA_FILE: bool = false;
    /// Whether the state machine's membership starts empty, so that the initial members must be
    /// registered.
    const REGISTERS_INITIAL_MEMBERS: bool = false;

    fn codec() -> Self::Codec;
    /// Creates an empty state machine for a member without stored data.
    fn empty() -> Self::Machine;
    /// The entry's operation number, or 0 if it has none.
    fn op_of(entry: &Entry) -> u64;
    /// Prepares a restored machine for a member's process.
    fn prepare_machine(_world: &World<Raft<Self>>, _member: usize, _machine: &mut Self::Machine) {}
    /// Whether `member` accepts the operator's change. It may also adjust the request.
    fn admit_change(
        _world: &mut World<Raft<Self>>,
        _member: usize,
        _change: MemberChange,
        _request: &mut <Self::Machine as consensus::StateMachine>::Request,
    ) -> bool {
        true
    }
    /// See [`SystemUnderTest::start_clients`].
    fn start_clients(_world: &mut World<Raft<Self>>) {}
    /// See [`SystemUnderTest::respond_to_client`].
    fn respond_to_client(
        _world: &mut World<Raft<Self>>,
        _member: usize,
        _token: u64,
        _response: RequestResult<ResponseOf<Raft<Self>>>,
    ) {
    }
    /// See [`SystemUnderTest::after_event`].
    fn after_event(_world: &mut World<Raft<Self>>, _member: usize) {}
    /// See [`SystemUnderTest::check_clients_in_calm`].
    fn check_clients_in_calm(_world: &mut World<Raft<Self>>, _core: &[usize]) {}
    /// See [`SystemUnderTest::completed_operations`].
    fn completed_operations(_world: &World<Raft<Self>>) -> Vec<ClientOperationRecord> {
        Vec::new()
    }
    /// See [`SystemUnderTest::check_counts`].
    fn check_counts(_world: &World<Raft<Self>>) -> SmallMap<&'static str, u64> {
        SmallMap::new()
    }
    /// See [`SystemUnderTest::run_replica`].
    fn run_replica(
        world: &mut World<Raft<Self>>,
        member: usize,
        event: ReplicaEvent<Raft<Self>>,
        effects: &mut Vec<ReplicaEffect<Raft<Self>>>,
    ) -> Result<(), Exited> {
        world.step_replica(member, event, effects);
        world.execute_effects(member, effects.drain(..))
    }
    /// See [`SystemUnderTest::adjust_replica_options`].
    fn adjust_replica_options(_options: &mut replica::Options) {}
    /// See [`SystemUnderTest::corrupt_data_file`].
    fn corrupt_data_file(_world: &mut World<Raft<Self>>, _member: usize) {}
    /// Records corruption of the state machine's storage for the next start.
    fn report_corruption(_world: &mut World<Raft<Self>>, _member: usize, _detail: &str) {}
    /// Called after a member's storage was opened.
    fn on_opened(_world: &mut World<Raft<Self>>, _member: usize) {}
    /// Uses a received snapshot for a repair, or returns it for the protocol.
    fn repair_with(
        _world: &mut World<Raft<Self>>,
        _member: usize,
        snapshot: SealedOf<Self>,
    ) -> Option<SealedOf<Self>> {
        Some(snapshot)
    }
    /// See [`SystemUnderTest::after_run`].
    fn after_run(_world: &mut World<Raft<Self>>) {}
    /// Handles the scheduled event with this number.
    fn on_stack_event(_world: &mut World<Raft<Self>>, _event: u64) {}
}

type SealedOf<S> = <<S as Stack>::MachineStorage as MachineStorage>::Sealed;

/// The register map.
pub(crate) struct RaftRegisterStack;
pub(crate) use etcd_stack::EtcdStack;

impl Stack for RaftRegisterStack {
    type Machine = RegisterMap<PlainFormat>;
    type Codec = RegisterMapCodec;
    type MachineStorage = SnapshotStorage<RegisterMap<PlainFormat>>;
    type Clients = ();

    fn codec() -> RegisterMapCodec {
        RegisterMapCodec
    }

    fn empty() -> RegisterMap<PlainFormat> {
        RegisterMap::new()
    }

    fn op_of(entry: &Entry) -> u64 {
        crate::codec::op_of(entry)
    }
}

impl<S: Stack> SystemUnderTest for Raft<S> {
    type Core = raft::Raft;
    type Rules = RaftRules;
    type Script = script::Raft;
    type Codec = S::Codec;
    type Machine = S::Machine;
    type Clients = S::Clients;
    type Config = raft::Config;
    type Links = Links;
    type LinkEvent = RaftWorldEvent;
    type Store = RaftStore<S::MachineStorage>;

    const SESSIONS: bool = false;
    // Allows for several split votes.
    const TIMEOUT_FAILOVER_MAX: Duration = Duration::from_secs(10);
    const LOSS_TOLERANCE: Duration = Duration::from_millis(750);
    const HAS_DATA_FILE: bool = S::HAS_DATA_FILE;
    const LINK: LinkKind = LinkKind::Peer;

    fn describe_message(message: &raft::Message) -> String {
        describe::describe_message(message)
    }

    fn messages_in_flight(world: &World<Self>) -> Vec<(usize, usize, &raft::Message)> {
        let message = |event| match event {
            &SimEvent::Link(RaftWorldEvent::Deliver { from, to, ref message, .. }) => {
                Some((from, to, message))
            }
            _ => None,
        };
        world.time.scheduled().filter_map(message).collect()
    }

    fn random_config(options: &SimOptions, rng: &mut Rng) -> raft::Config {
        config::generate(options, rng)
    }

    fn adjust_config(config: &mut raft::Config, rng: &mut Rng) {
        config.message_bytes_max = [1 << 20, 4_000, 600][rng.below(3) as usize];
    }

    fn supports_fault(config: &raft::Config, fault: Fault) -> bool {
        config::supports_fault(config, fault)
            && fault != if S::HAS_DATA_FILE { Fault::Revert } else { Fault::CorruptDataFile }
    }

    fn drift(config: &raft::Config) -> u64 {
        if config.lease_reads { 4 } else { 50 }
    }

    fn describe_config(config: &raft::Config) -> String {
        let raft::Config { pre_vote, lease_reads, election_timeout, .. } = config;
        format!(
            "an election timeout of {} ms, Pre-Vote {pre_vote}, lease reads {lease_reads}",
            election_timeout.as_millis()
        )
    }

    fn message_delay_max(config: &raft::Config) -> Duration {
        config.election_timeout / 4
    }

    fn tolerates_isolated_members(config: &raft::Config) -> bool {
        config.pre_vote
    }

    /// Each round trip and each log read transfers one window, which is limited both in bytes and
    /// in messages.
    fn outruns_writers(config: &raft::Config) -> bool {
        let window_bytes =
            config.inflight_bytes_max.min(config.inflight_messages_max * config.message_bytes_max);
        window_bytes > config::SMALL_WINDOW_BYTES
    }

    fn election_timeout(config: &raft::Config) -> Duration {
        config.election_timeout
    }

    fn codec() -> S::Codec {
        S::codec()
    }

    fn start_clients(world: &mut World<Raft<S>>) {
        S::start_clients(world);
        if world.plan.joins_max > 0 {
            world.links.operator.schedule(&mut world.time);
        }
    }

    fn respond_to_client(
        world: &mut World<Raft<S>>,
        member: usize,
        token: u64,
        response: RequestResult<ResponseOf<Raft<S>>>,
    ) {
        S::respond_to_client(world, member, token, response);
    }

    fn after_event(world: &mut World<Raft<S>>, member: usize) {
        S::after_event(world, member);
    }

    fn after_protocol(world: &mut World<Raft<S>>, member: usize) {
        reverts::store_memory(world, member);
    }

    fn check_counts(world: &World<Raft<S>>) -> SmallMap<&'static str, u64> {
        let mut counts = S::check_counts(world);
        if world.plan.joins_max > 0 {
            counts.insert("membership changes", world.checker.borrow().protocol.change_count());
        }
        counts
    }

    fn run_replica(
        world: &mut World<Raft<S>>,
        member: usize,
        event: ReplicaEvent<Raft<S>>,
        effects: &mut Vec<ReplicaEffect<Raft<S>>>,
    ) -> Result<(), Exited> {
        S::run_replica(world, member, event, effects)
    }

    fn shutdown_plan() -> replica::ShutdownPlan {
        etcd_member::iteration::shutdown_plan(std::time::Duration::from_secs(1), S::HAS_DATA_FILE)
    }

    fn adjust_replica_options(options: &mut replica::Options) {
        S::adjust_replica_options(options);
    }

    fn interrupts_run(world: &mut World<Raft<S>>, options: &SimOptions) -> bool {
        recreated_cluster::recreate_cluster(world, options) || !operator::settle_members(world)
    }

    fn after_run(world: &mut World<Raft<S>>, options: &SimOptions) {
        S::after_run(world);
        if world.checker.violation().is_none() {
            recreated_cluster::recreate_cluster(world, options);
        }
    }

    fn corrupt_data_file(world: &mut World<Raft<S>>, member: usize) {
        S::corrupt_data_file(world, member);
    }

    fn check_clients_in_calm(world: &mut World<Raft<S>>, core: &[usize]) {
        S::check_clients_in_calm(world, core);
    }

    fn completed_operations(world: &World<Raft<S>>) -> Vec<ClientOperationRecord> {
        S::completed_operations(world)
    }

    fn open(
        world: &mut World<Raft<S>>,
        member: usize,
    ) -> Option<(RaftStore<S::MachineStorage>, RecoveredState)> {
        store::open(world, member)
    }

    fn new_core(
        world: &mut World<Raft<S>>,
        member: usize,
        state: &RecoveredState,
        store: &mut RaftStore<S::MachineStorage>,
        configuration: &Configuration,
        now: Instant,
    ) -> raft::Raft {
        let is_witness = S::HAS_DATA_FILE && state.applied.index < state.base.index
            || world.members[member].space.has_discarded;
        let recovered = raft::Recovered {
            hard_state: state.hard_state,
            base: state.base,
            terms: state.runs.iter().map(|(first, _)| (first.index, first.epoch)).collect(),
            last: state.last.index,
            applied: if is_witness { state.base } else { state.applied },
            configuration: configuration.clone(),
        };
        let node = &mut world.members[member];
        let config = raft::Config { id: id(member), ..world.plan.config.clone() };
        let mut core = raft::Raft::new(config, recovered, node.rng.next_u64(), now);
        if is_witness {
            core.become_witness();
        }
        if let Some(bound) = store.lost() {
            core.recover_lost_entries(bound);
        }
        core.remember_peers(world.links.disks[member].memory.clone());
        core
    }

    fn describe_start(state: &RecoveredState) -> String {
        let HardState { epoch, vote, committed, .. } = state.hard_state;
        let vote = vote.map_or_else(|| "no vote".to_owned(), |vote| format!("voted for m{vote}"));
        format!(
            "in term {epoch}, {vote}, commit index {committed}, log from {} to {}, snapshot at {}",
            state.base, state.last.index, state.applied
        )
    }

    fn restore(
        world: &mut World<Raft<S>>,
        member: usize,
        store: &mut RaftStore<S::MachineStorage>,
    ) -> Option<S::Machine> {
        store::restore(world, member, store)
    }

    fn priority_view(core: &raft::Raft) -> replica::PriorityView<'_> {
        replica::PriorityView {
            configuration: core.configuration(),
            committed: core.commit_index(),
            applied: core.applied(),
            successors: core.successors().collect(),
            election_links: consensus::SmallSet::new(),
            keeps_leadership: false,
        }
    }

    fn abstains(core: &raft::Raft) -> bool {
        core.lost_entries().is_some() || core.peer_memory().has_forgotten
    }

    fn revert_disk(world: &mut World<Raft<S>>) {
        reverts::copy_or_revert(world);
    }

    fn install(
        world: &mut World<Raft<S>>,
        member: usize,
        arrived: <S::MachineStorage as MachineStorage>::Sealed,
        _entries: Vec<Entry>,
    ) -> Option<(Snapshot, S::Machine)> {
        store::install(world, member, arrived)
    }

    fn new_links(plan: &Plan<Raft<S>>) -> Links {
        Links::new(plan.members_max(), operator::Operator::new::<S>(plan))
    }

    fn begin_links(world: &mut World<Raft<S>>, member: usize) {
        links::begin_links(world, member);
    }

    fn close_links(world: &mut World<Raft<S>>, member: usize) {
        links::close_links(world, member);
    }

    fn on_path_blocked(world: &mut World<Raft<S>>, from: usize, to: usize) {
        links::schedule_link_timeout(&world.members, &mut world.rng, &mut world.time, from, to);
        links::schedule_link_timeout(&world.members, &mut world.rng, &mut world.time, to, from);
    }

    fn inject_stream_fault(world: &mut World<Raft<S>>, fault: Fault) {
        stream_faults::inject_stream_fault(world, fault);
    }

    fn check_stream_recovery(world: &mut World<Raft<S>>) -> Option<()> {
        stream_faults::check_stream_recovery(world)
    }

    fn reset(world: &mut World<Raft<S>>, one: usize, other: usize) {
        links::reset_link(world, one, other);
    }

    fn send(world: &mut World<Raft<S>>, from: usize, to: usize, message: Message) {
        send::send_message(world, from, to, message);
    }

    fn send_snapshot(world: &mut World<Raft<S>>, from: usize, to: usize, message: Message) {
        snapshot_transfer::start_snapshot_transfer(world, from, to, message);
    }

    fn connect(_world: &mut World<Raft<S>>, _from: usize, _to: usize, _link: LinkKind) {
        unreachable!("Raft does not open or close links")
    }

    fn disconnect(_world: &mut World<Raft<S>>, _from: usize, _to: usize, _link: LinkKind) {
        unreachable!("Raft does not open or close links")
    }

    fn discard_received_snapshot(world: &mut World<Raft<S>>, member: usize) {
        snapshot_transfer::discard_received_snapshot(world, member);
    }

    fn on_link_event(world: &mut World<Raft<S>>, link_event: RaftWorldEvent) {
        match link_event {
            RaftWorldEvent::Deliver { from, to, from_incarnation, route, message } => {
                send::on_deliver(world, from, to, from_incarnation, route, message)
            }
            RaftWorldEvent::Retransmission { from, to, since } => {
                stalled_links::on_retransmission(world, from, to, since)
            }
            RaftWorldEvent::CheckStream(stream) => streams::on_check_stream(world, stream),
            RaftWorldEvent::UnblockDials(dials) => world.network.unblock_dials(&dials),
            RaftWorldEvent::Dial { member, peer, incarnation } => {
                links::on_dial(world, member, peer, incarnation)
            }
            RaftWorldEvent::Hangup { member, peer, incarnation, peer_incarnation } => {
                links::on_hangup(world, member, peer, incarnation, peer_incarnation)
            }
            RaftWorldEvent::LinkTimeout { member, peer, incarnation } => {
                links::on_link_timeout(world, member, peer, incarnation)
            }
            RaftWorldEvent::SnapshotTransfer(transfer) => {
                snapshot_transfer::on_snapshot_transfer(world, transfer)
            }
            RaftWorldEvent::OperatorActs => operator::on_operator(world),
            RaftWorldEvent::StackEvent { event, .. } => S::on_stack_event(world, event),
        }
    }

    fn joins_max(options: &SimOptions) -> usize {
        operator::joins_max(options)
    }

    fn request_change(world: &mut World<Self>, leader: usize) {
        operator::request_change(world, leader);
    }

    fn can_lose(world: &World<Raft<S>>, member: usize) -> bool {
        operator::can_lose_one(world, member)
    }

    fn replaces_stuck_leaders(config: &Self::Config) -> bool {
        config.check_quorum
    }

    fn final_configuration(world: &World<Raft<S>>) -> Configuration {
        world.checker.borrow().protocol.newest().clone()
    }

    /// The operator has completed all membership changes before the calm phase, and a quorum has
    /// lost no entries.
    fn standing(world: &World<Raft<S>>, member: usize) -> Option<Standing> {
        let rank = (0, world.checker.borrow().members[member].last());
        let memberships = vec![(Position::ZERO, Self::final_configuration(world))];
        Some(Standing { id: id(member), rank, lost_rank: None, memberships, shares_commits: true })
    }

    fn accepts_copy(world: &World<Raft<S>>, member: usize, original: usize, caller: u64) -> bool {
        copies::accepts_caller(world, member, original, caller)
    }

    fn drop_link_for_copy(world: &mut World<Raft<S>>, member: usize, original: usize) {
        links::drop_link(world, member, original);
    }

    fn protocol_record(plan: &Plan<Raft<S>>) -> RaftCheckerState {
        RaftCheckerState::new(&plan.config, plan.configuration()).with_data_file(S::HAS_DATA_FILE)
    }

    fn is_in_transfer_term(checker: &Checker<RaftRules>, member: usize) -> bool {
        let record = &checker.members[member];
        record.protocol.transfer_term > 0 && record.term == record.protocol.transfer_term + 1
    }

    fn op_of(entry: &Entry) -> u64 {
        S::op_of(entry)
    }

    fn on_leadership(world: &mut World<Raft<S>>, member: usize, epoch: u64) {
        let now = world.time.now();
        let running = world.members.iter().filter_map(|node| {
            Some((node.process.as_ref()?.protocol.consensus().core(), node.clock.read(now)))
        });
        world.checker.borrow_mut().check_leases(member, epoch, running);
    }
}
