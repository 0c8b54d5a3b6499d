//! Runs a member's housekeeping as the etcd server does. Each task takes some simulated time.

use super::data_file_storage::failure;
use super::data_repair::RepairStep;
use super::flushes::PendingFlush;
use super::membership::SimMembership;
use super::read_index::ReadIndexes;
use super::space::{self, SimSpace};
use super::startup::SimStartup;
use super::views::{View, ViewRead};
use super::{
    EtcdStack, EtcdWorld, alarms, auth_clients, data_repair, flushes, iteration, kv_clients,
    lease_clients, membership, read_index, startup, views, watch_clients,
};
use crate::aimed_faults;
use crate::member::{LogJob, Process};
use crate::on_raft::{Raft, store};
use crate::pacing::{FLUSH_INTERVAL, FlushPacer};
use crate::protocol_io::Exited;
use crate::system_under_test::SystemUnderTest;
use checker::Invariant;
use consensus::{Instant, Position, SmallMap};
use etcd_member::{
    DataFileId, HashJob, Housekeeping, HousekeepingEffect, HousekeepingExecutor, Options,
    Publisher, ReadIndexRequest,
};
use etcd_storage::DataFile;
use keyspace::{
    Keyspace, Page, PageRequest, Query, StreamId, ValueStore, WatchDispatcher, WatchPayload,
    WatchResponse, WatchServerSettings,
};
use replica::RequestToken;
use std::time::Duration;
use storage::DurablePosition;

/// A scheduled event of the clients or servers.
pub(super) enum EtcdEvent {
    KvClientActs(usize),
    LeaseClientActs(usize),
    WatchClientActs(usize),
    AuthClientActs,
    AlarmClientActs,
    /// Another client sends the same linearizable read.
    RepeatRead {
        member: usize,
        query: Box<Query>,
    },
    /// The replica dequeues a read index request.
    StartReadIndex {
        member: usize,
        incarnation: u64,
        token: u64,
        request: ReadIndexRequest,
    },
    /// A member samples its links and its learner.
    SampleMembership {
        member: usize,
        incarnation: u64,
    },
    /// A member samples its disk.
    SampleSpace {
        member: usize,
        incarnation: u64,
    },
    /// A forwarded keep-alive reaches the leader.
    Renew {
        client: usize,
        member: usize,
        keep_alive: u64,
    },
    /// A member announces itself after startup.
    Announce {
        member: usize,
        incarnation: u64,
    },
    /// A witness continues its search for a snapshot.
    Repair {
        member: usize,
        incarnation: u64,
        step: Box<RepairStep>,
    },
    /// A member runs its housekeeping.
    Housekeeping {
        member: usize,
        incarnation: u64,
    },
    /// A member runs its housekeeping at a deadline.
    Tick {
        member: usize,
        incarnation: u64,
        when: Instant,
    },
    /// A page of old values is read for watches.
    ReadPage {
        member: usize,
        incarnation: u64,
        file: DataFileId,
        request: PageRequest,
    },
    /// The page is handed to housekeeping.
    SupplyPage {
        member: usize,
        incarnation: u64,
        file: DataFileId,
        page: Page,
    },
    /// A read is served from its view.
    ReadView {
        member: usize,
        incarnation: u64,
        read: Box<ViewRead>,
    },
    /// A view is hashed.
    Hash {
        member: usize,
        incarnation: u64,
        file: DataFileId,
        job: Box<HashJob>,
        view: View,
    },
    /// Changes are flushed to the data file.
    Flush {
        member: usize,
        incarnation: u64,
        pending: PendingFlush,
    },
    /// A response reaches a watch client.
    DeliverResponse {
        client: usize,
        stream: StreamId,
        response: WatchResponse,
    },
}

impl EtcdEvent {
    /// The member that must be running to handle this event, if any.
    pub(super) fn process(&self) -> Option<usize> {
        match self {
            EtcdEvent::KvClientActs(_)
            | EtcdEvent::LeaseClientActs(_)
            | EtcdEvent::WatchClientActs(_)
            | EtcdEvent::AuthClientActs
            | EtcdEvent::AlarmClientActs
            | EtcdEvent::DeliverResponse { .. } => None,
            EtcdEvent::Renew { member, .. }
            | EtcdEvent::Announce { member, .. }
            | EtcdEvent::RepeatRead { member, .. }
            | EtcdEvent::StartReadIndex { member, .. }
            | EtcdEvent::SampleMembership { member, .. }
            | EtcdEvent::SampleSpace { member, .. }
            | EtcdEvent::Repair { member, .. }
            | EtcdEvent::Housekeeping { member, .. }
            | EtcdEvent::Tick { member, .. }
            | EtcdEvent::ReadPage { member, .. }
            | EtcdEvent::SupplyPage { member, .. }
            | EtcdEvent::ReadView { member, .. }
            | EtcdEvent::Hash { member, .. }
            | EtcdEvent::Flush { member, .. } => Some(*member),
        }
    }
}

/// Server state outside the replica: housekeeping and watch streams.
pub(super) struct SimEtcdServer {
    seed: u64,
    pub(super) incarnation: u64,
    pub(super) housekeeping: Housekeeping<DurablePosition>,
    pub(super) publisher: Publisher,
    pub(super) startup: Option<SimStartup>,
    pub(super) view: Option<View>,
    pub(super) read_indexes: ReadIndexes,
    pub(super) membership: SimMembership,
    pub(super) space: SimSpace,
    /// Number of the data file last reported to housekeeping.
    pub(super) file_number: u64,
    /// For each stream: its client, and when its last response arrives.
    pub(super) streams: SmallMap<StreamId, (usize, Instant)>,
    /// For each stream: the bytes of responses whose consumption housekeeping has not processed
    /// yet.
    buffered_bytes: SmallMap<StreamId, usize>,
    /// The bytes that clients have consumed since the last housekeeping run.
    pub(super) consumed: Vec<(StreamId, usize)>,
    housekeeping_scheduled: bool,
    tick_at: Instant,
    /// The data file number at the last housekeeping run, if all watchers were synced after it.
    pub(super) synced: Option<u64>,
    /// Start of the current period without a known leader.
    leaderless_since: Option<Instant>,
    /// Whether flushes hang while this process lags behind the others.
    pub(super) flushes_hang: bool,
    pub(super) hung_flush: Option<PendingFlush>,
    pub(super) flush_pacer: FlushPacer,
    pub(super) paced_flush: Option<PendingFlush>,
}

/// Small buffers, so that many watchers fall behind.
fn watch_options() -> WatchServerSettings {
    WatchServerSettings {
        progress_interval: Duration::from_secs(5),
        buffer_bytes_max: 2_000,
        buffer_bytes_min: 1_000,
        buffer_bytes_total: 6_000,
        page_bytes: 1_000,
        // Large revisions are read by the server crate, which is not simulated.
        revision_bytes_max: usize::MAX,
    }
}

impl SimEtcdServer {
    /// Creates the state for a process whose data file is at `applied` and `revision`.
    pub(super) fn new(
        seed: u64,
        incarnation: u64,
        revision: i64,
        applied: Position,
        options: Options,
    ) -> SimEtcdServer {
        let watches = WatchDispatcher::new(revision, watch_options(), seed);
        SimEtcdServer {
            seed,
            incarnation,
            housekeeping: Housekeeping::new(watches, applied, options),
            publisher: Publisher::default(),
            startup: None,
            view: None,
            read_indexes: ReadIndexes::new(),
            membership: SimMembership::default(),
            space: SimSpace::default(),
            file_number: 0,
            streams: SmallMap::new(),
            buffered_bytes: SmallMap::new(),
            consumed: Vec::new(),
            housekeeping_scheduled: false,
            tick_at: Instant::NEVER,
            synced: None,
            leaderless_since: None,
            flushes_hang: false,
            hung_flush: None,
            flush_pacer: FlushPacer::default(),
            paced_flush: None,
        }
    }
}

/// Collects housekeeping tasks.
struct TaskCollector {
    steps: usize,
    tasks: Vec<HousekeepingEffect>,
    /// A task was produced after a read of the data file had failed.
    unreadable: bool,
}

impl<V: ValueStore> HousekeepingExecutor<V> for TaskCollector {
    fn execute(&mut self, machine: &Keyspace<V>, task: HousekeepingEffect) {
        self.unreadable |= !machine.values().is_intact();
        self.tasks.push(task);
    }

    fn budget(&mut self, _: bool) -> usize {
        self.steps
    }

    fn record_steps(&mut self, _: usize) {}

    fn has_waiter(&self, _: RequestToken) -> bool {
        true
    }
}

impl EtcdWorld {
    /// Runs housekeeping immediately, or schedules it so that more events can intervene.
    pub(super) fn after_event(&mut self, member: usize) {
        self.update_server(member);
        views::publish_view(&mut self.clients.servers, &mut self.members, member);
        let incarnation = self.members[member].incarnation;
        if self.clients.servers[member].housekeeping_scheduled {
            return;
        }
        if self.clients.rng.one_in(2, 3) {
            self.clients.servers[member].housekeeping_scheduled = true;
            let delay = self.clients.rng.between(Duration::ZERO, Duration::from_millis(3));
            self.clients.schedule(
                &mut self.time,
                delay,
                EtcdEvent::Housekeeping { member, incarnation },
            );
        } else {
            self.run_housekeeping(member);
        }
    }

    /// Generates random housekeeping options.
    fn random_options(&mut self) -> Options {
        let rng = &mut self.clients.rng;
        Options {
            flush_delay_max: Duration::from_millis([20, 200, 2_000][rng.below(3) as usize]),
            flush_bytes: [1_000, 10_000, 8 << 20][rng.below(3) as usize],
            compact_log_entries: [1, 20, 100][rng.below(3) as usize],
            throttle_sweep_bytes: [1_000, 32 << 20][rng.below(2) as usize],
            step_size: [1, 3, 30][rng.below(3) as usize],
            ..Options::default()
        }
    }

    /// Resets the server state after a restart, and notifies housekeeping of a new data file.
    pub(super) fn update_server(&mut self, member: usize) {
        let incarnation = self.members[member].incarnation;
        let restarted = self.clients.servers[member].incarnation != incarnation;
        let options = if restarted { self.random_options() } else { Options::default() };
        let process = self.process(member);
        let (revision, number, applied_at_open) = {
            let machine_storage = &process.store.machine_storage;
            (
                process.replica.machine().inner.revision(),
                machine_storage.file_number,
                machine_storage.applied_at_open,
            )
        };
        let replica_notified = || {
            !process
                .queues
                .reports
                .iter()
                .any(|report| matches!(report, replica::ProtocolReport::Installing))
        };
        let installing = process.log_jobs.iter().any(|job| matches!(job, LogJob::Install(..)))
            && replica_notified();
        if restarted {
            let seed = self.clients.servers[member].seed.wrapping_add(1);
            self.clients.servers[member] =
                SimEtcdServer::new(seed, incarnation, revision, applied_at_open, options);
            startup::begin_startup(self, member);
            membership::schedule_membership_sample(self, member);
            space::schedule_space_sample(self, member);
            self.clients.servers[member].flushes_hang = self.clients.rng.one_in(1, 3);
        }
        let server = &mut self.clients.servers[member];
        if server.file_number != number {
            server.file_number = number;
            server.flush_pacer = FlushPacer::default();
            server.housekeeping.on_installed(applied_at_open);
        }
        if installing {
            server.housekeeping.on_install();
        }
    }

    /// Runs housekeeping and starts its tasks.
    pub(super) fn run_housekeeping(&mut self, member: usize) {
        self.update_server(member);
        if self.check_machine(member) {
            self.run_housekeeping_unchecked(member);
        }
    }

    fn run_housekeeping_unchecked(&mut self, member: usize) {
        if iteration::finish(self, member).is_ok() {
            flushes::resume_hung_flush(self, member, false);
            flushes::resume_paced_flush(self, member);
            self.close_leaderless_streams(member, self.members[member].clock.read(self.time.now()));
            self.schedule_tick(member);
        }
    }

    pub(super) fn run_housekeeping_tasks(&mut self, member: usize) -> Result<(), Exited> {
        let now = self.members[member].clock.read(self.time.now());
        let read_fault = aimed_faults::aim_read_fault(self, member);
        let steps = [0, 1, 3, 30][self.clients.rng.below(4) as usize];
        let mut collector = TaskCollector { steps, tasks: Vec::new(), unreadable: false };
        let server = &mut self.clients.servers[member];
        let Process { replica, store, .. } = self.members[member].process.as_mut().ok_or(Exited)?;
        let _ = server.housekeeping.run_iteration(now, true, replica, &mut collector);
        if let Some(disk) = read_fault {
            disk.clear_faults();
        }
        let watches = server.housekeeping.watches();
        if self.clients.rng.one_in(1, 8) {
            watches.check_invariants();
        }
        let were_synced = server.synced == Some(store.machine_storage.file_number);
        server.synced = (watches.unsynced() == 0).then_some(store.machine_storage.file_number);
        let data = store.machine_storage.file.clone();
        if collector.unreadable {
            let detail = format!("member {} served data from an unreadable data file", member + 1);
            self.violate(Invariant::WatchesAreReliable, detail);
            return Err(Exited);
        }
        for task in collector.tasks {
            self.execute_task(member, task, &data, were_synced);
        }
        let SimEtcdServer { consumed, buffered_bytes, .. } = &mut self.clients.servers[member];
        for (stream, bytes) in consumed.drain(..) {
            let buffered = buffered_bytes.get_or_default(stream);
            *buffered = buffered.saturating_sub(bytes);
        }
        Ok(())
    }

    fn execute_task(
        &mut self,
        member: usize,
        task: HousekeepingEffect,
        data: &DataFile,
        were_synced: bool,
    ) {
        let incarnation = self.members[member].incarnation;
        match task {
            HousekeepingEffect::Reply(_, None) => {}
            HousekeepingEffect::Reply(stream, Some(response))
            | HousekeepingEffect::Notify(stream, response) => {
                // A full stream makes its watchers fall behind, even within one run.
                let buffered = self.clients.servers[member].buffered_bytes.get_or_default(stream);
                let has_capacity = *buffered < watch_options().buffer_bytes_min;
                *buffered += response.weight();
                if were_synced
                    && has_capacity
                    && matches!(response.payload, WatchPayload::Compacted { .. })
                {
                    let detail = format!(
                        "member {} canceled a synced watcher as compacted: {response:?}",
                        member + 1
                    );
                    self.violate(Invariant::WatchesReportCompaction, detail);
                }
                self.send_response(member, stream, response);
            }
            HousekeepingEffect::Read(file, request) => {
                let delay = self.read_latency(5);
                self.clients.schedule(
                    &mut self.time,
                    delay,
                    EtcdEvent::ReadPage { member, incarnation, file, request },
                );
            }
            HousekeepingEffect::AwaitSync(position) => {
                self.send_command(member, replica::ProtocolCommand::AwaitSync(position))
            }
            HousekeepingEffect::Flush(file, flush) => {
                self.checker.borrow_mut().check_stored_state(member, flush.applied);
                flushes::begin_flush(
                    self,
                    member,
                    PendingFlush { file, data: data.clone(), flush: Box::new(flush) },
                )
            }
            HousekeepingEffect::Hash(file, job) => {
                let delay = self.read_latency(50);
                let view = self.process(member).replica.machine().inner.read_view().into();
                self.clients.schedule(
                    &mut self.time,
                    delay,
                    EtcdEvent::Hash { member, incarnation, file, job: Box::new(job), view },
                );
            }
            HousekeepingEffect::Respond(..) => {
                unreachable!("the simulator sends no housekeeping requests")
            }
        }
    }

    /// Closes require-leader streams once the member has been leaderless for too long.
    fn close_leaderless_streams(&mut self, member: usize, now: Instant) {
        let has_leader = self.process(member).replica.status().leader.is_some();
        let server = &mut self.clients.servers[member];
        server.leaderless_since =
            if has_leader { None } else { server.leaderless_since.or(Some(now)) };
        if !self.leader_wait_expired(member) {
            return;
        }
        let server = &self.clients.servers[member];
        let watch_clients = &self.clients.watch_clients;
        let closed: Vec<usize> = server
            .streams
            .values()
            .map(|&(client, _)| client)
            .filter(|&client| watch_clients[client].require_leader)
            .collect();
        for client in closed {
            self.clients.watch_clients[client].stream = None;
        }
        self.clients.servers[member]
            .streams
            .retain(|_, (client, _)| !self.clients.watch_clients[*client].require_leader);
    }

    /// Whether the member has stopped serving require-leader streams, both existing and new.
    pub(super) fn leader_wait_expired(&mut self, member: usize) -> bool {
        let timeout = Raft::<EtcdStack>::election_timeout(&self.plan.config);
        let now = self.members[member].clock.read(self.time.now());
        let server = &self.clients.servers[member];
        let Some(waited) = server.leaderless_since.map(|since| now.since(since)) else {
            return false;
        };
        let expired = etcd_member::closes_require_leader_streams(waited, timeout);
        if expired && waited < timeout * 2 {
            let detail = format!(
                "member {} rejects require-leader streams after only {waited:?} without a leader",
                member + 1
            );
            self.violate(Invariant::WatchesOutliveLeaders, detail);
        }
        expired
    }

    /// Sends a response to its watch client. Responses arrive in order.
    fn send_response(&mut self, member: usize, stream: StreamId, response: WatchResponse) {
        let latency = self.clients.rng.between(Duration::from_micros(50), Duration::from_millis(2));
        let server = &mut self.clients.servers[member];
        let Some((client, last)) = server.streams.get_mut(&stream) else { return };
        let arrival = (self.time.now() + latency).max(*last + Duration::from_nanos(1));
        *last = arrival;
        let client = *client;
        let delay = arrival.since(self.time.now());
        self.clients.schedule(
            &mut self.time,
            delay,
            EtcdEvent::DeliverResponse { client, stream, response },
        );
    }

    fn schedule_tick(&mut self, member: usize) {
        let server = &mut self.clients.servers[member];
        let deadline = server.housekeeping.deadline();
        let when = if deadline == Instant::ZERO {
            Some(self.time.now() + Duration::from_micros(100))
        } else {
            self.members[member]
                .clock
                .sim_time_at(deadline)
                .map(|when| when.max(self.time.now() + Duration::from_micros(100)))
        };
        let when = when
            .into_iter()
            .chain(server.paced_flush.as_ref().map(|_| self.time.now() + FLUSH_INTERVAL))
            .min();
        if let Some(when) = when.filter(|&when| when < server.tick_at) {
            server.tick_at = when;
            let incarnation = server.incarnation;
            let delay = when.since(self.time.now());
            self.clients.schedule(
                &mut self.time,
                delay,
                EtcdEvent::Tick { member, incarnation, when },
            );
        }
    }

    pub(super) fn on_etcd_event(&mut self, event: EtcdEvent) {
        if let Some(member) = event.process()
            && self.members[member].process.is_none()
        {
            return;
        }
        match event {
            EtcdEvent::KvClientActs(client) => kv_clients::on_kv_client(self, client),
            EtcdEvent::LeaseClientActs(client) => lease_clients::on_lease_client(self, client),
            EtcdEvent::WatchClientActs(client) => watch_clients::on_watch_client(self, client),
            EtcdEvent::AuthClientActs => auth_clients::on_auth_client(self),
            EtcdEvent::AlarmClientActs => alarms::on_alarm_client(self),
            EtcdEvent::RepeatRead { member, query } => {
                read_index::repeat_read(self, member, *query)
            }
            EtcdEvent::StartReadIndex { member, incarnation, token, request }
                if self.is_running(member, incarnation) =>
            {
                read_index::start_read_index(self, member, token, request)
            }
            EtcdEvent::SampleMembership { member, incarnation }
                if self.is_running(member, incarnation) =>
            {
                membership::on_membership_sample(self, member)
            }
            EtcdEvent::SampleSpace { member, incarnation }
                if self.is_running(member, incarnation) =>
            {
                space::on_space_sample(self, member)
            }
            EtcdEvent::Renew { client, member, keep_alive } => {
                lease_clients::on_renew(self, client, member, keep_alive)
            }
            EtcdEvent::DeliverResponse { client, stream, response } => {
                self.clients.on_response(client, stream, response)
            }
            EtcdEvent::Housekeeping { member, incarnation }
                if self.is_running(member, incarnation) =>
            {
                self.clients.servers[member].housekeeping_scheduled = false;
                self.run_housekeeping(member);
            }
            // Ignore ticks superseded by an earlier deadline.
            EtcdEvent::Tick { member, incarnation, when }
                if self.is_running(member, incarnation)
                    && self.clients.servers[member].tick_at == when =>
            {
                self.clients.servers[member].tick_at = Instant::NEVER;
                self.run_housekeeping(member);
            }
            EtcdEvent::ReadPage { member, incarnation, file, request }
                if self.is_running(member, incarnation) =>
            {
                self.read_page(member, file, &request)
            }
            EtcdEvent::SupplyPage { member, incarnation, file, page }
                if self.is_running(member, incarnation) =>
            {
                self.on_page_read(member, file, page)
            }
            EtcdEvent::Flush { member, incarnation, pending }
                if self.is_running(member, incarnation) =>
            {
                flushes::on_flush(self, member, pending)
            }
            EtcdEvent::ReadView { member, incarnation, read }
                if self.is_running(member, incarnation) =>
            {
                views::on_view_read(self, member, *read)
            }
            EtcdEvent::Hash { member, incarnation, file, mut job, view }
                if self.is_running(member, incarnation) =>
            {
                self.update_server(member);
                let Ok(hash) = job.run(&view) else {
                    return self.run_housekeeping_unchecked(member);
                };
                let Some(process) = &mut self.members[member].process else { return };
                self.clients.servers[member].housekeeping.on_hashed(
                    file,
                    *job,
                    hash,
                    &mut process.replica.machine_mut().inner,
                );
                // Skip the error check: another thread may hit a file error just after this thread
                // has checked.
                self.run_housekeeping_unchecked(member);
            }
            EtcdEvent::Repair { member, incarnation, step }
                if self.is_running(member, incarnation) =>
            {
                data_repair::on_repair_step(self, member, *step)
            }
            EtcdEvent::Announce { member, incarnation } if self.is_running(member, incarnation) => {
                startup::announce(self, member)
            }
            EtcdEvent::Housekeeping { .. }
            | EtcdEvent::Announce { .. }
            | EtcdEvent::StartReadIndex { .. }
            | EtcdEvent::SampleMembership { .. }
            | EtcdEvent::SampleSpace { .. }
            | EtcdEvent::Repair { .. }
            | EtcdEvent::ReadView { .. }
            | EtcdEvent::Hash { .. }
            | EtcdEvent::Tick { .. }
            | EtcdEvent::ReadPage { .. }
            | EtcdEvent::SupplyPage { .. }
            | EtcdEvent::Flush { .. } => {}
        }
    }

    /// Samples a read latency of up to `max` milliseconds in the chaos phase.
    fn read_latency(&mut self, max: u64) -> Duration {
        let max = if self.clients.core.is_some() {
            Duration::from_micros(100)
        } else {
            Duration::from_millis(max)
        };
        self.clients.rng.between(Duration::from_micros(20), max)
    }

    fn read_page(&mut self, member: usize, file: DataFileId, request: &PageRequest) {
        let page = request.read(&self.process(member).replica.machine().inner.read_view());
        let (true, Ok(page)) = (self.check_machine(member), page) else { return };
        self.clients.keyspace_checker.borrow_mut().count("pages read");
        let incarnation = self.members[member].incarnation;
        let delay = self.read_latency(20);
        self.clients.schedule(
            &mut self.time,
            delay,
            EtcdEvent::SupplyPage { member, incarnation, file, page },
        );
    }

    fn on_page_read(&mut self, member: usize, file: DataFileId, page: Page) {
        self.update_server(member);
        self.clients.servers[member].housekeeping.on_page(file, Ok(page));
        self.run_housekeeping(member);
    }

    /// Reports any violation found by the keyspace checker. If a read of the data file has failed,
    /// stops the process and returns false.
    pub(super) fn check_machine(&mut self, member: usize) -> bool {
        while let Some(op) = self.clients.keyspace_checker.borrow_mut().rejected_operations.pop() {
            self.workload.mark_void(op);
        }
        let violation = self.clients.keyspace_checker.borrow_mut().violation.take();
        if let Some((invariant, detail)) = violation {
            self.violate(invariant, detail);
        }
        let Some(process) = &mut self.members[member].process else { return false };
        match process.replica.machine().inner.values().error() {
            None => true,
            Some(error) => {
                store::storage_failed(self, member, &failure(error));
                false
            }
        }
    }
}
