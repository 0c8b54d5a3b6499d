//! Tests etcd's keyspace on top of Raft, including its data file, leases, watches and entry
//! encoding.
//!
//! Registers are stored as keys. There are three additional kinds of clients: [`kv_clients`] send
//! transactions and reads, [`lease_clients`] hold leases, and [`watch_clients`] watch keys.
//! [`server`] runs each member's housekeeping like the real server, [`views`] serves key reads, and
//! [`keyspace_checker`] checks all results and responses. Some seeds add [`auth_clients`],
//! [`alarms`], limited disk [`space`] and the server's [`membership`] decisions.
//!
//! The reference model never compacts. Corruption of the data file must be detected, and repaired
//! without losing a synced entry. At the end of a run, all data files but one are corrupted, and a
//! member that has fallen behind must repair them.
//!
//! These rules are checked in addition to the named invariants:
//!
//! - Each entry and range produces the model's response. Linearizable responses respect real time.
//! - Members at the same applied index agree on HashKV, revision, compaction, leases, auth and
//!   alarms.
//! - A member serves clients only after it has applied everything committed before it started.
//! - The data file is never ahead of the synced WAL and never regresses. The WAL is not compacted
//!   beyond it.

mod alarms;
mod auth_clients;
mod auth_model;
mod checked_keyspace;
mod codec;
mod data_file_storage;
mod data_repair;
mod flushes;
mod follower_renewal;
mod iteration;
mod keyspace_checker;
mod kv_clients;
mod lease_audit;
mod lease_clients;
mod membership;
mod model;
mod read_index;
mod server;
mod space;
mod startup;
mod views;
mod watch_clients;

use super::{Raft, Stack};
use crate::driver::{ReplicaEffect, ReplicaEvent};
use crate::fault::Fault;
use crate::feature::Feature;
use crate::linear::ClientOperationRecord;
use crate::members::Members;
use crate::protocol_io::Exited;
use crate::system_under_test::{FIRST_CLIENT_TOKEN, ResponseOf};
use crate::timeline::Timeline;
use crate::world::{SimEvent, World};
use checked_keyspace::{CheckedKeyspace, KeyspaceRequest};
use checker::{Invariant, MemberChange};
use codec::EtcdCodec;
use consensus::{Entry, Instant, Position, Rng, SmallMap};
use data_file_storage::DataFileStorage;
use etcd_storage::SealedData;
use keyspace::{Command, KeyspaceResult, Query};
use keyspace_checker::SharedKeyspaceChecker;
use kv_clients::KvClient;
use lease_clients::LeaseClient;
use replica::{Event, RequestResult, RequestToken};
use server::{EtcdEvent, SimEtcdServer};
use std::fmt;
use std::time::Duration;
use watch_clients::WatchClient;

pub(crate) struct EtcdStack;

type EtcdWorld = World<Raft<EtcdStack>>;

/// The clients of this stack, and the members' housekeeping.
pub(crate) struct EtcdClientsAndServers {
    pub(super) keyspace_checker: SharedKeyspaceChecker,
    rng: Rng,
    /// Last id assigned to a request, event, lease or stream.
    last_id: u64,
    scheduled_events: SmallMap<u64, EtcdEvent>,
    pending: SmallMap<u64, PendingRequest>,
    completed: Vec<ClientOperationRecord>,
    servers: Vec<SimEtcdServer>,
    kv_clients: Vec<KvClient>,
    lease_clients: Vec<LeaseClient>,
    watch_clients: Vec<WatchClient>,
    /// In the calm phase, clients use only these members.
    core: Option<Vec<usize>>,
}

impl Default for EtcdClientsAndServers {
    fn default() -> EtcdClientsAndServers {
        EtcdClientsAndServers {
            keyspace_checker: SharedKeyspaceChecker::default(),
            rng: Rng::new(0),
            last_id: 0,
            scheduled_events: SmallMap::new(),
            pending: SmallMap::new(),
            completed: Vec::new(),
            servers: Vec::new(),
            kv_clients: Vec::new(),
            lease_clients: Vec::new(),
            watch_clients: Vec::new(),
            core: None,
        }
    }
}

#[derive(Clone, Debug)]
struct PendingRequest {
    client: Requester,
    invoked_at: Instant,
    /// Number of entries committed cluster-wide when the request was sent.
    committed_before: u64,
    /// Whether a stale response is allowed.
    serializable: bool,
    /// The query; `None` for a write.
    query: Option<Query>,
}

/// The client that sent a request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Requester {
    KvClient(usize),
    LeaseClient(usize),
    /// The member itself, announcing its attributes at startup.
    Startup,
    /// The member itself, checking whether it can serve.
    Availability,
    /// A client whose next request does not depend on the response.
    Stateless,
}

impl fmt::Display for Requester {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Requester::KvClient(client) => write!(f, "KvClient({client})"),
            Requester::LeaseClient(client) => write!(f, "LeaseClient({client})"),
            Requester::Stateless => f.write_str("a client"),
            Requester::Availability => f.write_str("Availability"),
            Requester::Startup => f.write_str("Startup"),
        }
    }
}

/// This bit marks the ids of these clients' requests in the log.
const EXTRA_REQUEST: u64 = 1 << 62;

impl Stack for EtcdStack {
    type Machine = CheckedKeyspace;
    type Codec = EtcdCodec;
    type MachineStorage = DataFileStorage;
    type Clients = EtcdClientsAndServers;

    const HAS_DATA_FILE: bool = true;
    const REGISTERS_INITIAL_MEMBERS: bool = true;

    fn codec() -> EtcdCodec {
        EtcdCodec
    }

    fn empty() -> CheckedKeyspace {
        unreachable!("a data file always contains a state machine")
    }

    fn op_of(entry: &Entry) -> u64 {
        codec::op_of_entry(entry)
    }

    fn prepare_machine(world: &EtcdWorld, member: usize, machine: &mut CheckedKeyspace) {
        let is_install = world.members[member].process.is_some();
        world.clients.keyspace_checker.borrow_mut().count(if is_install {
            "snapshots installed"
        } else {
            "data files opened"
        });
        machine.set_checker(world.clients.keyspace_checker.clone());
        machine.set_initial_members(world.plan.configuration());
    }

    fn adjust_replica_options(options: &mut replica::Options) {
        // The durable data file replaces snapshots.
        options.snapshot_entries = u64::MAX;
        options.snapshot_bytes = u64::MAX;
    }

    fn admit_change(
        world: &mut EtcdWorld,
        member: usize,
        change: MemberChange,
        request: &mut KeyspaceRequest,
    ) -> bool {
        membership::admit_change(world, member, change, request)
    }

    fn start_clients(world: &mut EtcdWorld) {
        start_etcd_clients(world);
    }

    fn respond_to_client(
        world: &mut EtcdWorld,
        member: usize,
        token: u64,
        outcome: RequestResult<ResponseOf<Raft<EtcdStack>>>,
    ) {
        read_index::on_client_response(world, member, token, outcome);
    }

    fn run_replica(
        world: &mut World<Raft<EtcdStack>>,
        member: usize,
        event: ReplicaEvent<Raft<EtcdStack>>,
        effects: &mut Vec<ReplicaEffect<Raft<EtcdStack>>>,
    ) -> Result<(), Exited> {
        iteration::serve(world, member, event, effects)
    }

    fn after_event(world: &mut EtcdWorld, member: usize) {
        world.after_event(member);
    }

    fn check_clients_in_calm(world: &mut EtcdWorld, core: &[usize]) {
        await_clients_served(world, core);
    }

    fn completed_operations(world: &EtcdWorld) -> Vec<ClientOperationRecord> {
        world.clients.completed.clone()
    }

    fn check_counts(world: &EtcdWorld) -> SmallMap<&'static str, u64> {
        world.clients.keyspace_checker.borrow().checks.clone()
    }

    fn corrupt_data_file(world: &mut EtcdWorld, member: usize) {
        let is_reported = world.rng.one_in(1, 2);
        data_repair::corrupt_data_file(world, member, is_reported);
    }

    fn report_corruption(world: &mut EtcdWorld, member: usize, detail: &str) {
        data_repair::report_corruption(&world.members, member, detail);
    }

    fn on_opened(world: &mut EtcdWorld, member: usize) {
        data_repair::on_data_file_opened(
            &world.clients.keyspace_checker,
            &mut world.members,
            &world.checker,
            member,
        );
    }

    fn repair_with(
        world: &mut EtcdWorld,
        member: usize,
        snapshot: SealedData,
    ) -> Option<SealedData> {
        data_repair::repair_with(world, member, snapshot)
    }

    fn after_run(world: &mut EtcdWorld) {
        data_repair::check_repair_from_one_copy(world);
    }

    fn on_stack_event(world: &mut EtcdWorld, event: u64) {
        if let Some(event) = world.clients.scheduled_events.remove(&event) {
            world.on_etcd_event(event);
        }
    }
}

/// With these faults, times of different members cannot be compared.
const CLOCK_FAULTS: [Fault; 3] = [Fault::ClockDrift, Fault::ClockJump, Fault::ClockFreeze];

/// Timeout for abandoned leases to expire in the calm phase.
const LEASE_EXPIRY_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout for a lagging watch client to make progress in the calm phase.
const WATCH_PROGRESS_TIMEOUT: Duration = Duration::from_secs(30);

fn start_etcd_clients(world: &mut EtcdWorld) {
    let mut rng = world.rng.fork();
    let clients = &mut world.clients;
    {
        let mut keyspace_checker = clients.keyspace_checker.borrow_mut();
        keyspace_checker.clocks_are_faulty =
            CLOCK_FAULTS.iter().any(|fault| world.plan.enabled.contains(fault));
        keyspace_checker.drift = 2 * world.plan.drift as u32 + 10;
    }
    clients.servers = (0..world.plan.members_max())
        .map(|_| {
            SimEtcdServer::new(
                rng.next_u64(),
                0,
                1,
                Position::ZERO,
                etcd_member::Options::default(),
            )
        })
        .collect();
    clients.kv_clients = (0..1 + rng.below(4)).map(|_| KvClient::default()).collect();
    clients.lease_clients = (0..1 + rng.below(4)).map(|_| LeaseClient::default()).collect();
    clients.watch_clients = (0..1 + rng.below(5)).map(|_| WatchClient::new(&mut rng)).collect();
    clients.rng = rng;
    let kv_clients = clients.kv_clients.len();
    let lease_clients = clients.lease_clients.len();
    let watch_clients = clients.watch_clients.len();
    (0..kv_clients).for_each(|client| {
        world.clients.schedule_soon(&mut world.time, EtcdEvent::KvClientActs(client))
    });
    (0..lease_clients).for_each(|client| {
        world.clients.schedule_soon(&mut world.time, EtcdEvent::LeaseClientActs(client))
    });
    (0..watch_clients).for_each(|client| {
        world.clients.schedule_soon(&mut world.time, EtcdEvent::WatchClientActs(client))
    });
    if world.plan.uses(Feature::Auth) {
        world.clients.schedule_soon(&mut world.time, EtcdEvent::AuthClientActs);
    }
    if world.plan.uses(Feature::Alarms) || world.plan.uses(Feature::DiskSizes) {
        world.clients.schedule_soon(&mut world.time, EtcdEvent::AlarmClientActs);
    }
}

/// Sends a command. Returns its token.
fn send_command(world: &mut EtcdWorld, member: usize, client: Requester, command: Command) -> u64 {
    let command =
        if world.plan.uses(Feature::Auth) { auth_clients::as_root(command) } else { command };
    let number = world.clients.next_id();
    let token = FIRST_CLIENT_TOKEN + number;
    world.trace.record(world.time.now(), number << 8 | 17, || {
        format!("m{} receives request from {client}: {command:?}", member + 1)
    });
    world.clients.pending.insert(
        token,
        PendingRequest {
            client,
            invoked_at: world.time.now(),
            committed_before: 0,
            serializable: false,
            query: None,
        },
    );
    world.feed(
        member,
        Event::Requests(vec![(
            RequestToken(token),
            KeyspaceRequest { id: EXTRA_REQUEST | number, command },
        )]),
    );
    token
}

/// Sends a query. Returns its token.
fn send_query(
    world: &mut EtcdWorld,
    member: usize,
    client: Requester,
    query: Query,
    serializable: bool,
) -> u64 {
    let number = world.clients.next_id();
    let token = FIRST_CLIENT_TOKEN + number;
    world.trace.record(world.time.now(), number << 8 | 18, || {
        format!("m{} receives request from {client}: {query:?}", member + 1)
    });
    let committed_before = world.checker.borrow().committed.len() as u64;
    world.clients.pending.insert(
        token,
        PendingRequest {
            client,
            invoked_at: world.time.now(),
            committed_before,
            serializable,
            query: Some(query.clone()),
        },
    );
    if views::is_read_from_view(token, &query) {
        // The replica provides only the read index.
        if serializable {
            views::begin_view_read(world, member, token, query);
        } else {
            read_index::await_read_index(world, member, token, query);
        }
    } else if serializable {
        world.feed(member, Event::LocalQuery(RequestToken(token), query));
    } else {
        world.feed(member, Event::Queries(vec![(RequestToken(token), query)]));
    }
    token
}

fn deliver_response(
    world: &mut EtcdWorld,
    member: usize,
    token: u64,
    outcome: RequestResult<KeyspaceResult>,
) {
    let Some(request) = world.clients.pending.remove(&token) else { return };
    let completed = |ordinal, write: bool| ClientOperationRecord {
        op: token,
        key: u16::MAX,
        change: write.then_some(crate::registers::Change::Put(token)),
        invoked_at: request.invoked_at,
        completed_at: world.time.now(),
        observed: None,
        version: None,
        ordinal,
    };
    match &outcome {
        RequestResult::Applied(position, response) => {
            world.clients.keyspace_checker.borrow_mut().check_response(
                EXTRA_REQUEST | (token - FIRST_CLIENT_TOKEN),
                *position,
                response,
            );
            world.clients.completed.push(completed(position.index, true));
        }
        RequestResult::Read(position, response) => {
            if let Some(query) = &request.query {
                world.clients.keyspace_checker.borrow_mut().check_read(query, *position, response);
            }
            if !request.serializable {
                world.checker.borrow_mut().check_read(member, request.committed_before, *position);
                world.clients.completed.push(completed(position.index, false));
            }
        }
        RequestResult::Rejected(_) | RequestResult::Transferred => {}
    }
    match request.client {
        Requester::KvClient(client) => world.clients.on_kv_response(client, token, &outcome),
        Requester::LeaseClient(client) => {
            lease_clients::on_lease_response(world, client, member, token, outcome)
        }
        Requester::Stateless => {}
        Requester::Availability => {
            world.clients.servers[member].space.has_read |=
                matches!(outcome, RequestResult::Read(..))
        }
        Requester::Startup => startup::on_announce_response(world, member, &outcome),
    }
}

/// Waits until all abandoned leases have expired and all watch clients have caught up. The wait is
/// extended as long as the watches make progress.
fn await_clients_served(world: &mut EtcdWorld, core: &[usize]) {
    world.clients.core = Some(core.to_vec());
    let started = world.time.now();
    let watch_clients = world.clients.watch_clients.len();
    // For each watch client: its progress, and when that last changed.
    let mut reached: Vec<(i64, Instant)> = vec![(0, started); watch_clients];
    loop {
        if !world.run_until(world.time.now() + Duration::from_secs(2)) {
            return;
        }
        let missing: Vec<Option<String>> =
            (0..watch_clients).map(|client| world.clients.missing_events(client)).collect();
        let leases: Vec<i64> =
            world.clients.keyspace_checker.borrow().model.leases.keys().copied().collect();
        let has_alarms = !world.clients.keyspace_checker.borrow().alarms.active.is_empty();
        if has_alarms && world.time.now().since(started) > LEASE_EXPIRY_TIMEOUT {
            return world
                .violate(Invariant::Liveness, "the healed core does not disarm its alarms");
        }
        let withdrawn =
            core.iter().find(|&&member| space::has_yet_to_return(&world.clients.servers[member]));
        if let Some(member) = withdrawn
            && world.time.now().since(started) > LEASE_EXPIRY_TIMEOUT
        {
            return world.violate(
                Invariant::Liveness,
                format!("m{} has room, but stays withdrawn", member + 1),
            );
        }
        if !has_alarms
            && withdrawn.is_none()
            && leases.is_empty()
            && missing.iter().all(Option::is_none)
        {
            return;
        }
        if !leases.is_empty() && world.time.now().since(started) > LEASE_EXPIRY_TIMEOUT {
            let detail = format!(
                "abandoned leases {leases:x?} did not expire within {LEASE_EXPIRY_TIMEOUT:?}"
            );
            return world.violate(Invariant::LeaseTtlPreserved, detail);
        }
        for (client, missing) in missing.into_iter().enumerate() {
            let (progress, since) = &mut reached[client];
            let now = world.clients.watch_clients[client].progress();
            if now != *progress || missing.is_none() {
                *progress = now;
                *since = world.time.now();
            } else if world.time.now().since(*since) > WATCH_PROGRESS_TIMEOUT {
                return world.violate(Invariant::WatchesAreReliable, missing.unwrap_or_default());
            }
        }
    }
}

impl EtcdClientsAndServers {
    /// Schedules an event after a short random delay.
    fn schedule_soon(&mut self, time: &mut Timeline<Raft<EtcdStack>>, event: EtcdEvent) {
        let delay = self.rng.between(Duration::from_millis(5), Duration::from_millis(300));
        self.schedule(time, delay, event);
    }

    fn schedule(
        &mut self,
        time: &mut Timeline<Raft<EtcdStack>>,
        delay: Duration,
        event: EtcdEvent,
    ) {
        let number = self.next_id();
        let at = event.process();
        self.scheduled_events.insert(number, event);
        time.schedule_after(
            delay,
            SimEvent::Link(super::RaftWorldEvent::StackEvent { event: number, member: at }),
        );
    }

    fn next_id(&mut self) -> u64 {
        self.last_id += 1;
        self.last_id
    }

    /// A random serving member.
    fn random_member(&mut self, members: &Members<Raft<EtcdStack>>) -> Option<usize> {
        let member = match &self.core {
            Some(core) => core[self.rng.below(core.len() as u64) as usize],
            None => self.rng.below(members.len() as u64) as usize,
        };
        (startup::serves_clients(&self.servers, members, member) && !members[member].paused)
            .then_some(member)
    }
}
