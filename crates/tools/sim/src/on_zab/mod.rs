//! Zab as the system under test: settings, connections and storage.
//!
//! Each client uses one server, which serves only in the broadcast phase and rejects clients that
//! have seen a later zxid. Writes are linearizable, and so are reads after SYNC, even on a deposed
//! leader. Other reads may be stale, but are valid and monotonic per client.
//!
//! The liveness deadline is 10 × (syncLimit × tick + the maximum notification interval), which
//! allows several failed elections. If the healed set had a leader that then ran out of zxids, the
//! next election has its own deadline.
//!
//! # The ZooKeeper stack
//!
//! `--stack zookeeper` runs the production tree, wire format and connection code. Its clients
//! pipeline requests, read late, switch servers, reuse xids and abandon sessions. `Invariant` has
//! the rules for session expiry, watches, reads, TTL and container nodes, local sessions and
//! read-only mode. In addition:
//!
//! - Each node's version equals its number of committed writes.
//! - Servers at the same zxid have the same tree, sessions and ephemeral nodes, even after fuzzy
//!   snapshots, SNAP and replay. Their digests match.
//! - An ephemeral node lives exactly as long as its session.
//! - A reply belongs to its own request, even if an earlier connection has used the same xid.
//! - No request is applied after its session has closed.
//! - A write that a client left on an abandoned connection is never applied after its session's
//!   later writes or syncs, even across an election. Nor is it applied after the same server has
//!   sent the session a later reply (`FifoClientOrder`).
//! - A server sends nothing to a session more than a third of its timeout after the server's leader
//!   was replaced. Without clock faults, it sends nothing to a busy client whose expiry is
//!   committed (`OneLockHolder`).
//! - In some seeds, one server behaves like Java. Its clients must keep the guarantee that Java
//!   gives them against early session expiry.
//! - Responses are in request order, with non-decreasing zxids per session. A session reads its own
//!   writes: its private nodes have the expected versions, and its ephemeral nodes exist while it
//!   is connected.
//!
//! A separate model executes every request that a leader prepares, including those that are later
//! discarded. Results, ACL decisions and watch events must match it.
//!
//! # Limits
//!
//! - TCP does not lose, duplicate or reorder data, so whole connections fail instead.
//! - Files are damaged only after `quorate.synced` is durable (the limit of detection), and
//!   `acceptedEpoch` never. A run that ends without an intact quorum omits the checks after the
//!   run.
//! - At most a minority is wiped or put back to a copy, and only once the other voters have stored
//!   a record of it. No copy of a server runs meanwhile. Other runs use `db.autocreate=false`
//!   instead, and keep the wiped server down for twice `syncLimit`.
//! - A restore is simulated only without `--stack`, where the state machine is a simple map.

mod blocked_port;
mod busy_clients;
mod checked_tree;
mod client_ports;
mod client_threads;
mod config;
mod connections;
mod copies;
mod damage;
mod describe;
mod impatient_clients;
mod java_server;
mod links;
mod peer_records;
mod prepared_requests;
mod reconfigure;
mod replica_loop;
mod restore;
mod rollout;
mod server_changes;
mod session_checks;
mod session_clients;
mod session_kinds;
mod session_safety;
mod snapshot_format;
mod snapshot_transfer;
mod store;
mod tree_checks;
mod tree_clients;
mod tree_history;
mod tree_model;
mod tree_settings;

use crate::driver::{ReplicaEffect, ReplicaEvent};
use crate::fault::Fault;
use crate::feature::Feature;
use crate::options::SimOptions;
use crate::plan::Plan;
use crate::protocol_io::Exited;
use crate::registers::{InMemoryMachine, RegisterMap};
use crate::system_under_test::{MachineEventOf, ResponseOf, SystemUnderTest};
use crate::world::{World, id};
use bytes::Bytes;
use checker::{CheckedCore, Checker, RecoveredState, Standing, ZabCheckerState, ZabRules};
use client_ports::ClientPortEvent;
use config::EnsembleSettings;
use connections::{LinkOrClientEvent, ServerConnections};
use consensus::{
    Configuration, Entry, HardState, Input, Instant, LinkKind, Position, Rng, SessionMessage,
    SmallMap, Snapshot,
};
use replica::{OverloadPolicy, ProtocolEffects, ProtocolRunner, RequestResult};
use snapshot_format::{RegisterTxnCodec, RegistersAsZnodesFormat};
use std::marker::PhantomData;
use std::time::Duration;
use store::ZabStore;
use zab::{Membership, Message};
use zookeeper_storage::SyncedTemporarySnapshot;
use zookeeper_wire::request::empty_write;

/// Zab with the state machine of a stack.
pub(crate) struct Zab<S>(PhantomData<S>);

/// The state machine on top of Zab, with its clients.
pub(crate) trait Stack: Sized + 'static {
    /// The state machine.
    type Machine: InMemoryMachine;
    /// Codec for the state machine's commands.
    type Codec: replica::Codec<Machine = Self::Machine>;
    /// See [`SystemUnderTest::Clients`].
    type Clients: Default;

    /// Whether the stack's clients have sessions, and leadership transfers wait for them.
    const HAS_CLIENT_PORTS: bool = false;
    /// Whether the state machine rejects a reconfig while another is pending. Otherwise the
    /// operator waits.
    const VALIDATES_RECONFIGS: bool = false;

    fn codec() -> Self::Codec;
    /// The entry's operation number, or 0 if it has none.
    fn op_of(entry: &Entry) -> u64;
    /// Decodes the new membership, if the entry is a reconfig.
    fn read_membership(entry: &Entry) -> Option<Membership>;
    /// Encodes the initial membership for the state machine.
    fn encode_membership(_membership: &Configuration) -> Bytes {
        Bytes::new()
    }
    /// Whether the state machine has this membership version as its active one.
    fn has_membership(_machine: &Self::Machine, _version: Position) -> bool {
        true
    }
    /// See [`SystemUnderTest::start_clients`].
    fn start_clients(_world: &mut World<Zab<Self>>) {}
    /// See [`SystemUnderTest::respond_to_client`].
    fn respond_to_client(
        _world: &mut World<Zab<Self>>,
        _member: usize,
        _token: u64,
        _response: RequestResult<ResponseOf<Zab<Self>>>,
    ) {
    }
    /// See [`SystemUnderTest::on_machine_events`].
    fn on_machine_events(
        _world: &mut World<Zab<Self>>,
        _member: usize,
        _position: Position,
        _events: &[MachineEventOf<Zab<Self>>],
    ) {
    }
    /// See [`SystemUnderTest::on_session_note`].
    fn on_session_note(_world: &mut World<Zab<Self>>, _member: usize, _note: SessionMessage) {}
    /// See [`SystemUnderTest::on_serving`].
    fn on_serving(_world: &mut World<Zab<Self>>, _member: usize, _serving: bool) {}
    /// See [`SystemUnderTest::run_replica`].
    fn run_replica(
        world: &mut World<Zab<Self>>,
        member: usize,
        event: ReplicaEvent<Zab<Self>>,
        effects: &mut Vec<ReplicaEffect<Zab<Self>>>,
    ) -> Result<(), Exited> {
        world.step_replica(member, event, effects);
        // This stack has no connections to hold, so it gives up the writes in doubt that the
        // leader's history has not resolved.
        if effects.iter().any(|effect| matches!(effect, replica::Effect::Serving(true))) {
            world.step_replica(member, replica::Event::Resubmit(Vec::new()), effects);
        }
        world.execute_effects(member, effects.drain(..))
    }
    /// See [`SystemUnderTest::after_protocol`].
    fn after_protocol(_world: &mut World<Zab<Self>>, _member: usize) {}
    /// See [`SystemUnderTest::after_event`].
    fn after_event(_world: &mut World<Zab<Self>>, _member: usize) {}
    /// See [`SystemUnderTest::check_clients_in_calm`].
    fn check_clients_in_calm(_world: &mut World<Zab<Self>>, _core: &[usize]) {}
    /// See [`SystemUnderTest::check_counts`].
    fn check_counts(_world: &World<Zab<Self>>) -> SmallMap<&'static str, u64> {
        SmallMap::new()
    }
    /// Runs the next action of a stack-specific client.
    fn on_stack_event(_world: &mut World<Zab<Self>>, _client: usize) {}
    /// Handles an event at a server's client port.
    fn on_port(
        _world: &mut World<Zab<Self>>,
        _member: usize,
        _incarnation: u64,
        _event: ClientPortEvent,
    ) {
    }
}

/// The register map.
pub(crate) struct ZabRegisterStack;
pub(crate) use checked_tree::ZooKeeperStack;

impl Stack for ZabRegisterStack {
    type Machine = RegisterMap<RegistersAsZnodesFormat>;
    type Codec = RegisterTxnCodec;
    type Clients = ();

    fn codec() -> RegisterTxnCodec {
        RegisterTxnCodec
    }

    fn op_of(entry: &Entry) -> u64 {
        snapshot_format::op_of(entry)
    }

    fn read_membership(entry: &Entry) -> Option<Membership> {
        snapshot_format::read_membership(entry)
    }
}

impl<S: Stack> SystemUnderTest for Zab<S> {
    type Core = zab::Zab;
    type Rules = ZabRules;
    type Script = script::Zab;
    type Machine = S::Machine;
    type Codec = S::Codec;
    type Clients = S::Clients;
    type Config = EnsembleSettings;
    type Links = ServerConnections;
    type LinkEvent = LinkOrClientEvent;
    type Store = ZabStore;

    const SESSIONS: bool = true;
    // Allows for `syncLimit`, and for one failed attempt of `initLimit` ticks.
    const TIMEOUT_FAILOVER_MAX: Duration = Duration::from_secs(40);
    const LINK: LinkKind = LinkKind::Quorum;

    fn describe_message(message: &Message) -> String {
        describe::describe_message(message)
    }

    fn messages_in_flight(world: &World<Self>) -> Vec<(usize, usize, &Message)> {
        world.links.messages_in_flight()
    }

    fn random_config(options: &SimOptions, rng: &mut Rng) -> EnsembleSettings {
        config::generate(options, rng)
    }

    fn adjust_config(_config: &mut EnsembleSettings, _chance: &mut Rng) {}

    fn adjust_replica_options(options: &mut replica::Options) {
        options.overload =
            OverloadPolicy::Backpressure { queued_bytes_max: options.waiting_bytes_max * 16 };
    }

    fn calm_period(config: &EnsembleSettings) -> Option<Duration> {
        config.calm_period
    }

    fn supports_fault(config: &EnsembleSettings, fault: Fault) -> bool {
        config::supports_fault(config, fault)
    }

    fn wiped_member_returns_after(config: &EnsembleSettings) -> Option<Duration> {
        Some(config::wipe_downtime(config))
    }

    fn can_lose(world: &World<Self>, member: usize) -> bool {
        peer_records::tolerates_loss(world, member, Position::ZERO)
    }

    fn drift(_config: &EnsembleSettings) -> u64 {
        50
    }

    fn describe_config(config: &EnsembleSettings) -> String {
        let zab::Config { tick, init_limit, sync_limit, early_finalize, epoch_entries_max, .. } =
            &config.zab;
        format!(
            "a tick of {} ms, initLimit {init_limit}, syncLimit {sync_limit}; early finalize \
             {early_finalize}; at most {epoch_entries_max} transactions per epoch{}{}",
            tick.as_millis(),
            if config.observer_config.masters { "; followers serve the observers" } else { "" },
            config
                .java_server
                .map_or(String::new(), |member| format!("; m{} behaves like Java", member + 1))
        )
    }

    fn election_timeout(config: &EnsembleSettings) -> Duration {
        config::election_timeout(config)
    }

    fn codec() -> S::Codec {
        S::codec()
    }

    fn start_clients(world: &mut World<Zab<S>>) {
        rollout::hold_back_server(world);
        reconfigure::schedule_reconfiguration(&world.plan, &mut world.rng, &mut world.time);
        S::start_clients(world);
    }

    fn respond_to_client(
        world: &mut World<Zab<S>>,
        member: usize,
        token: u64,
        response: RequestResult<ResponseOf<Zab<S>>>,
    ) {
        S::respond_to_client(world, member, token, response);
    }

    fn on_machine_events(
        world: &mut World<Zab<S>>,
        member: usize,
        position: Position,
        events: &[MachineEventOf<Zab<S>>],
    ) {
        S::on_machine_events(world, member, position, events);
    }

    fn on_session_note(world: &mut World<Zab<S>>, member: usize, note: SessionMessage) {
        S::on_session_note(world, member, note);
    }

    fn on_serving(world: &mut World<Zab<S>>, member: usize, serving: bool) {
        S::on_serving(world, member, serving);
    }

    fn run_replica(
        world: &mut World<Zab<S>>,
        member: usize,
        event: ReplicaEvent<Zab<S>>,
        effects: &mut Vec<ReplicaEffect<Zab<S>>>,
    ) -> Result<(), Exited> {
        S::run_replica(world, member, event, effects)
    }

    fn shutdown_plan() -> replica::ShutdownPlan {
        zookeeper_member::replica_loop::shutdown_plan(false, std::time::Duration::from_secs(2))
    }

    fn begin_restore(world: &mut World<Zab<S>>) -> bool {
        restore::begin(world)
    }

    fn pass_to_protocol(
        protocol: &mut ProtocolRunner<CheckedCore<Self::Rules>>,
        now: Instant,
        input: Input<zab::Message>,
        effects: &mut ProtocolEffects<CheckedCore<Self::Rules>>,
    ) {
        zookeeper_member::iteration::pass_to_protocol(protocol, now, input, effects);
    }

    fn check_counts(world: &World<Zab<S>>) -> SmallMap<&'static str, u64> {
        let mut counts = S::check_counts(world);
        let repairs = world.checker.borrow().protocol.repairs;
        if repairs > 0 {
            counts.insert("repairs from a leader", repairs);
        }
        counts
    }

    fn open(world: &mut World<Zab<S>>, member: usize) -> Option<(ZabStore, RecoveredState)> {
        store::open(world, member)
    }

    fn restore(
        world: &mut World<Zab<S>>,
        member: usize,
        store: &mut ZabStore,
    ) -> Option<S::Machine> {
        let machine = store::restore(world, member, store)?;
        world.checker.borrow_mut().on_recovered(
            member,
            store.recovered.as_ref().and_then(|recovered| recovered.repair_bound),
        );
        Some(machine)
    }

    fn revert_disk(world: &mut World<Zab<S>>) {
        peer_records::copy_or_revert(world);
    }

    fn damage_storage(world: &mut World<Zab<S>>) {
        damage::damage_file(world);
    }

    fn restarts_for_repair(world: &World<Zab<S>>, member: usize) -> bool {
        world.checker.borrow().is_damaged(member)
    }

    fn interrupts_run(world: &mut World<Zab<S>>, _options: &SimOptions) -> bool {
        !damage::reveal_damage(world)
    }

    fn new_core(
        world: &mut World<Zab<S>>,
        member: usize,
        state: &RecoveredState,
        store: &mut ZabStore,
        _configuration: &Configuration,
        now: Instant,
    ) -> zab::Zab {
        let recovered = store.recovered.take().expect("the store was just opened");
        let repair_bound = recovered.repair_bound;
        let reconfiguration =
            world.links.rollout.reconfiguration(&world.plan, member, &recovered.reconfigs);
        let recovered = zab::Recovered {
            hard_state: recovered.hard_state,
            snapshot: recovered.snapshot,
            last: recovered.last,
            tail: recovered.tail,
            before: recovered.before,
            trusted: recovered.trusted,
        };
        let (configuration, previous_configurations) = world.links.rollout.memberships_of(member);
        let config = zab::Config {
            id: id(member),
            configuration,
            previous_configurations,
            reconfiguration,
            ..world.plan.config.zab.clone()
        };
        let seed = world.members[member].rng.next_u64();
        let core = match repair_bound {
            Some(bound) => zab::Zab::repairing(config, recovered.hard_state, bound, seed, now),
            None => zab::Zab::new(config, recovered, seed, now),
        };
        let core =
            core.with_observing(world.plan.config.observer_config).with_empty_write(empty_write());
        let mut core = core.with_read_only_after(
            world.plan.uses(Feature::ReadOnlyMode).then_some(world.plan.config.zab.tick),
        );
        if world.plan.config.java_server == Some(member) {
            world.checker.borrow_mut().set_java_server(member);
            world.plan.hosts.remove_detector(member);
            return core;
        }
        peer_records::enable(world, member, state, &mut core);
        if S::HAS_CLIENT_PORTS {
            core.with_client_drain()
                .with_sessions(true, checked_tree::settings().session_timeout_max)
        } else {
            core
        }
    }

    fn describe_start(recovered: &RecoveredState) -> String {
        let HardState { epoch, current, .. } = recovered.hard_state;
        format!(
            "with acceptedEpoch {epoch}, currentEpoch {current}, log from {} to {}, snapshot at {}",
            recovered.base, recovered.last, recovered.applied
        )
    }

    fn priority_view(core: &zab::Zab) -> replica::PriorityView<'_> {
        replica::PriorityView {
            configuration: core.configuration(),
            committed: consensus::Consensus::committed(core).zxid(),
            applied: core.applied().zxid(),
            successors: core.successors().collect(),
            election_links: consensus::SmallSet::new(),
            keeps_leadership: false,
        }
    }

    fn abstains(core: &zab::Zab) -> bool {
        checker::may_lack_history(core)
    }

    fn install(
        world: &mut World<Zab<S>>,
        member: usize,
        received: SyncedTemporarySnapshot,
        entries: Vec<Entry>,
    ) -> Option<(Snapshot, S::Machine)> {
        store::install(world, member, received, &entries)
    }

    fn new_links(plan: &Plan<Zab<S>>) -> ServerConnections {
        ServerConnections::new(plan.members, plan.configuration())
    }

    fn begin_links(world: &mut World<Zab<S>>, member: usize) {
        world.links.reset_member(member);
    }

    fn close_links(world: &mut World<Zab<S>>, member: usize) {
        links::close_all_connections(world, member);
    }

    fn on_path_blocked(world: &mut World<Zab<S>>, from: usize, to: usize) {
        links::on_blocked_between(world, from, to);
    }

    fn inject_stream_fault(world: &mut World<Zab<S>>, _fault: Fault) {
        blocked_port::inject(world);
    }

    fn check_stream_recovery(world: &mut World<Zab<S>>) -> Option<()> {
        blocked_port::check_recovery(world)
    }

    fn reset(world: &mut World<Zab<S>>, one: usize, other: usize) {
        links::reset_between(world, one, other);
    }

    fn send(world: &mut World<Zab<S>>, from: usize, to: usize, message: Message) {
        links::send_message(world, from, to, message);
    }

    fn send_snapshot(world: &mut World<Zab<S>>, from: usize, to: usize, message: Message) {
        snapshot_transfer::send_snapshot(world, from, to, message);
    }

    fn connect(world: &mut World<Zab<S>>, from: usize, to: usize, link: LinkKind) {
        if link == LinkKind::Quorum {
            links::connect_to_leader(world, from, to);
        }
    }

    fn disconnect(world: &mut World<Zab<S>>, from: usize, to: usize, link: LinkKind) {
        if link == LinkKind::Quorum {
            links::disconnect_from(world, from, to);
        }
    }

    fn discard_received_snapshot(world: &mut World<Zab<S>>, member: usize) {
        snapshot_transfer::discard_sealed(world, member);
    }

    fn on_link_event(world: &mut World<Zab<S>>, link_event: LinkOrClientEvent) {
        match link_event {
            LinkOrClientEvent::ClientActs { client } => S::on_stack_event(world, client),
            LinkOrClientEvent::ClientPort { member, incarnation, event } => {
                S::on_port(world, member, incarnation, event)
            }
            LinkOrClientEvent::Restore { member, incarnation, step } => {
                restore::on_step(world, member, incarnation, step)
            }
            LinkOrClientEvent::RestartNextServer => rollout::restart_next_server(world),
            LinkOrClientEvent::ClientReconfigures => reconfigure::on_reconfiguring_client(world),
            LinkOrClientEvent::Dialed { member, peer, link, incarnation, attempt, number } => {
                links::on_dialed(world, member, peer, link, incarnation, attempt, number)
            }
            LinkOrClientEvent::ConnectionRequest { member, peer, incarnation } => {
                links::on_connection_request(world, member, peer, incarnation)
            }
            LinkOrClientEvent::Closed { member, peer, incarnation } => {
                links::on_closed(world, member, peer, incarnation)
            }
            LinkOrClientEvent::Deliver { conn, end, member } => {
                links::deliver_arrived(world, conn, end, member)
            }
            LinkOrClientEvent::Hangup { conn, end, member, lost } => {
                links::on_hangup(world, conn, end, member, lost)
            }
            LinkOrClientEvent::Timeout { conn, end, member } => {
                links::on_timeout(world, conn, end, member)
            }
            LinkOrClientEvent::SnapshotSynced { conn, end, member, incarnation, message } => {
                snapshot_transfer::on_snapshot_synced(
                    world,
                    conn,
                    end,
                    member,
                    incarnation,
                    message,
                )
            }
            LinkOrClientEvent::SnapshotSent { conn, end, member, incarnation, delivered } => {
                snapshot_transfer::on_snapshot_sent(
                    world,
                    conn,
                    end,
                    member,
                    incarnation,
                    delivered,
                )
            }
        }
    }

    /// An existing link wins (`Quorum::conflicting_address`). Without a link, a copy is
    /// indistinguishable from a server that moved with its data directory and would be accepted, so
    /// simulated copies connect only while a link exists.
    fn accepts_copy(_: &World<Zab<S>>, _member: usize, _original: usize, _caller: u64) -> bool {
        false
    }

    fn drop_link_for_copy(world: &mut World<Zab<S>>, member: usize, original: usize) {
        copies::drop_link(world, member, original);
    }

    fn receives_without_link(
        world: &mut World<Zab<S>>,
        member: usize,
        original: usize,
        copy: &zab::Zab,
        message: &Message,
    ) -> bool {
        // Notifications are only hints, and any process may send them. Authoritative messages go to
        // the leader's quorum port.
        let is_notification = message.link() == LinkKind::Election;
        if is_notification {
            rollout::deliver_memberships(
                &mut world.members,
                member,
                original,
                &rollout::memberships_of(copy),
            );
        }
        is_notification
    }

    fn final_configuration(world: &World<Zab<S>>) -> Configuration {
        world.links.rollout.final_membership(&world.plan)
    }

    fn configurations_in_use(world: &World<Zab<S>>) -> Vec<Configuration> {
        world.links.rollout.memberships_in_use(&world.plan)
    }

    fn request_change(world: &mut World<Self>, leader: usize) {
        if world.plan.config.reconfigures {
            reconfigure::reconfigure_at(world, leader);
        }
    }

    fn change_membership(world: &mut World<Zab<S>>) {
        if world.plan.config.reconfigures {
            reconfigure::reconfigure(world)
        } else {
            rollout::start_rollout(world)
        }
    }

    fn after_protocol(world: &mut World<Zab<S>>, member: usize) {
        world.links.rollout.save_memberships(&world.members, &world.checker, member);
        rollout::save_earlier_memberships(world, member);
        peer_records::save(world, member);
        S::after_protocol(world, member);
    }

    fn standing(world: &World<Zab<S>>, member: usize) -> Option<Standing> {
        let memberships = world.links.rollout.versioned_memberships(member)?;
        Some(world.checker.borrow().standing(member, memberships))
    }

    fn after_event(world: &mut World<Zab<S>>, member: usize) {
        S::after_event(world, member);
        store::request_rewrite(world, member);
    }

    fn check_clients_in_calm(world: &mut World<Zab<S>>, core: &[usize]) {
        world.links.rollout.check_membership_converged(
            &world.members,
            &world.checker,
            &world.plan,
            core,
        );
        S::check_clients_in_calm(world, core);
    }

    fn finish_membership_change(world: &mut World<Zab<S>>) {
        rollout::finish_rollout(world);
    }

    fn protocol_record(plan: &Plan<Zab<S>>) -> ZabCheckerState {
        let reconfigures = plan.config.reconfigures.then(|| plan.configuration());
        ZabCheckerState::new(reconfigures, plan.uses(Feature::ReadOnlyMode), S::VALIDATES_RECONFIGS)
    }

    fn legitimate_leader_changes(checker: &Checker<ZabRules>) -> u64 {
        checker.protocol.epochs_exhausted
    }

    fn load_changes_leaders(config: &EnsembleSettings) -> bool {
        config.zab.epoch_entries_max < 1 << 20
    }

    fn op_of(entry: &Entry) -> u64 {
        S::op_of(entry)
    }

    fn on_leadership(_world: &mut World<Zab<S>>, _member: usize, _epoch: u64) {}
}
