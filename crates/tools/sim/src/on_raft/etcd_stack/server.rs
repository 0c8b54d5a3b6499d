//! Runs a member's housekeeping as the etcd server does. Each task takes some simulated time.

use super::data_file_storage::failure;
use super::flushes::PendingFlush;
use super::startup::SimStartup;
use super::views::{View, ViewRead};
use super::{EtcdStack, EtcdWorld};
use crate::invariant::Invariant;
use crate::member::{LogJob, Process};
use crate::on_raft::Raft;
use crate::system_under_test::SystemUnderTest;
use consensus::{Instant, Position, SmallMap};
use etcd_member::{DataFileId, HashJob, Housekeeping, HousekeepingEffect, HousekeepingExecutor, Options, Publisher};
use etcd_storage::DataFile;
use keyspace::{
    Keyspace, Page, PageRequest, StreamId, ValueStore, WatchDispatcher, WatchPayload, WatchResponse, WatchServerSettings,
};
use replica::RequestToken;
use std::time::Duration;
use storage::DurablePosition;

/// A scheduled event of the clients or servers.
pub(super) enum EtcdEvent {
    KvClientActs(usize),
    LeaseClientActs(usize),
    WatchClientActs(usize),
    /// A forwarded keep-alive reaches the leader.
    Renew { client: usize, at: usize, keep_alive: u64 },
    /// A member announces itself after startup.
    Announce { at: usize, incarnation: u64 },
    /// A member runs its housekeeping.
    Turn { at: usize, incarnation: u64 },
    /// A member runs its housekeeping at a deadline.
    Tick { at: usize, incarnation: u64, when: Instant },
    /// A page of old values is read for watches.
    ReadPage { at: usize, incarnation: u64, file: DataFileId, want: PageRequest },
    /// The page is handed to housekeeping.
    SupplyPage { at: usize, incarnation: u64, file: DataFileId, page: Page },
    /// A read is served from its view.
    ReadView { at: usize, incarnation: u64, read: Box<ViewRead> },
    /// A view is hashed.
    Hash { at: usize, incarnation: u64, file: DataFileId, job: Box<HashJob>, view: View },
    /// Changes are flushed to the data file.
    Flush { at: usize, incarnation: u64, pending: PendingFlush },
    /// A response reaches a watch client.
    DeliverResponse { client: usize, stream: StreamId, response: WatchResponse },
}

impl EtcdEvent {
    /// The member that must be running to handle this event, if any.
    pub(super) fn process(&self) -> Option<usize> {
        match self {
            EtcdEvent::KvClientActs(_)
            | EtcdEvent::LeaseClientActs(_)
            | EtcdEvent::WatchClientActs(_)
            | EtcdEvent::DeliverResponse { .. } => None,
            EtcdEvent::Renew { at, .. }
            | EtcdEvent::Announce { at, .. }
            | EtcdEvent::Turn { at, .. }
            | EtcdEvent::Tick { at, .. }
            | EtcdEvent::ReadPage { at, .. }
            | EtcdEvent::SupplyPage { at, .. }
            | EtcdEvent::ReadView { at, .. }
            | EtcdEvent::Hash { at, .. }
            | EtcdEvent::Flush { at, .. } => Some(*at),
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
    options: Options,
    /// Number of the data file last reported to housekeeping.
    pub(super) file_number: u64,
    /// For each stream: its client, and when its last response arrives.
    pub(super) streams: SmallMap<StreamId, (usize, Instant)>,
    turn_scheduled: bool,
    tick_at: Instant,
    /// The data file number at the last housekeeping run, if all watchers were synced after it.
    pub(super) synced: Option<u64>,
    /// Start of the current period without a known leader.
    leaderless: Option<Instant>,
    /// Whether flushes hang while this process lags behind the others.
    pub(super) flushes_hang: bool,
    pub(super) hung_flush: Option<PendingFlush>,
    /// Changes that the mutant writes one flush too late.
    #[cfg(feature = "mutants")]
    pub(super) late_changes: Vec<(keyspace::Revision, keyspace::KeyChange)>,
}

/// Small buffers, so that many watchers fall behind.
fn watch_options() -> WatchServerSettings {
    WatchServerSettings {
        progress_interval: Duration::from_secs(5),
        room_max: 2_000,
        room_min: 1_000,
        room_total: 6_000,
        page_bytes: 1_000,
        ..WatchServerSettings::default()
    }
}

impl SimEtcdServer {
    /// Creates the state for a process whose data file is at `applied` and `revision`.
    pub(super) fn new(seed: u64, incarnation: u64, revision: i64, applied: Position, options: Options) -> SimEtcdServer {
        let watches = WatchDispatcher::new(revision, watch_options(), seed);
        SimEtcdServer {
            seed,
            incarnation,
            housekeeping: Housekeeping::new(watches, applied, options.clone()),
            publisher: Publisher::new(&options),
            startup: None,
            view: None,
            options,
            file_number: 0,
            streams: SmallMap::new(),
            turn_scheduled: false,
            tick_at: Instant::NEVER,
            synced: None,
            leaderless: None,
            flushes_hang: false,
            hung_flush: None,
            #[cfg(feature = "mutants")]
            late_changes: Vec::new(),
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
    fn carry_out(&mut self, machine: &Keyspace<V>, task: HousekeepingEffect) {
        self.unreadable |= !machine.values().is_whole();
        self.tasks.push(task);
    }

    fn budget(&mut self, _: bool) -> usize {
        self.steps
    }

    fn spent(&mut self, _: usize) {}

    fn is_waited_for(&self, _: RequestToken) -> bool {
        true
    }
}

impl EtcdWorld {
    /// Runs housekeeping immediately, or schedules it so that more events can intervene.
    pub(super) fn after_event(&mut self, member: usize) {
        self.update_server(member);
        self.publish_view(member);
        let incarnation = self.members[member].incarnation;
        if self.clients.servers[member].turn_scheduled {
            return;
        }
        if self.clients.chance.one_in(2, 3) {
            self.clients.servers[member].turn_scheduled = true;
            let pause = self.clients.chance.between(Duration::ZERO, Duration::from_millis(3));
            self.schedule(pause, EtcdEvent::Turn { at: member, incarnation });
        } else {
            self.turn(member);
        }
    }

    /// Generates random housekeeping options.
    fn draw_options(&mut self) -> Options {
        let chance = &mut self.clients.chance;
        Options {
            patience: Duration::from_millis([20, 200, 2_000][chance.below(3) as usize]),
            flush_bytes: [1_000, 10_000, 8 << 20][chance.below(3) as usize],
            cut_entries: [1, 20, 100][chance.below(3) as usize],
            full_bytes: [1_000, 32 << 20][chance.below(2) as usize],
            step: [1, 3, 30][chance.below(3) as usize],
            #[cfg(feature = "mutants")]
            mutant: match self.plan.mutant {
                Some(crate::options::Mutant::Etcd(mutant)) => Some(mutant),
                _ => None,
            },
            ..Options::default()
        }
    }

    /// Resets the server state after a restart, and notifies housekeeping of a new data file.
    pub(super) fn update_server(&mut self, member: usize) {
        let incarnation = self.members[member].incarnation;
        let new = self.clients.servers[member].incarnation != incarnation;
        let options = if new { self.draw_options() } else { Options::default() };
        let process = self.process(member);
        let (revision, number, applied_at_open) = {
            let machine_storage = &process.store.machine_storage;
            (process.replica.machine().inner.revision(), machine_storage.file_number, machine_storage.applied_at_open)
        };
        let is_told = || !process.queues.reports.iter().any(|report| matches!(report, replica::ProtocolReport::Installing));
        let installs = process.log_jobs.iter().any(|job| matches!(job, LogJob::Install(..))) && is_told();
        if new {
            let seed = self.clients.servers[member].seed.wrapping_add(1);
            self.clients.servers[member] = SimEtcdServer::new(seed, incarnation, revision, applied_at_open, options.clone());
            self.begin_startup(member, &options);
            self.clients.servers[member].flushes_hang = self.clients.chance.one_in(1, 3);
        }
        let server = &mut self.clients.servers[member];
        if server.file_number != number {
            server.file_number = number;
            server.housekeeping.on_installed(applied_at_open);
        }
        if installs {
            server.housekeeping.on_install();
        }
    }

    /// Runs housekeeping and starts its tasks.
    pub(super) fn turn(&mut self, member: usize) {
        self.update_server(member);
        if self.check_machine(member) {
            self.keep_house(member);
        }
    }

    fn keep_house(&mut self, member: usize) {
        let now = self.members[member].clock.read(self.now);
        let steps = [0, 1, 3, 30][self.clients.chance.below(4) as usize];
        let mut collector = TaskCollector { steps, tasks: Vec::new(), unreadable: false };
        let server = &mut self.clients.servers[member];
        let Some(Process { replica, store, .. }) = &mut self.members[member].process else { return };
        let _ = server.housekeeping.turn(now, true, replica, &mut collector);
        let watches = server.housekeeping.watches();
        if self.clients.chance.one_in(1, 8) {
            watches.check();
        }
        let were_synced = server.synced == Some(store.machine_storage.file_number);
        server.synced = (watches.behind() == 0).then_some(store.machine_storage.file_number);
        let data = store.machine_storage.file.clone();
        if collector.unreadable {
            let what = format!("member {} served data from an unreadable data file", member + 1);
            return self.violate(Invariant::WatchesAreReliable, what);
        }
        for task in collector.tasks {
            self.carry_out_task(member, task, &data, were_synced);
        }
        if self.check_machine(member) {
            self.resume_hung_flush(member, false);
            self.publish_view(member);
            self.advance_startup(member);
            self.end_leaderless_streams(member, now);
            self.schedule_tick(member);
        }
    }

    fn carry_out_task(&mut self, member: usize, task: HousekeepingEffect, data: &DataFile, were_synced: bool) {
        let incarnation = self.members[member].incarnation;
        match task {
            HousekeepingEffect::Reply(_, None) => {}
            HousekeepingEffect::Reply(stream, Some(response)) | HousekeepingEffect::Tell(stream, response) => {
                if were_synced && matches!(response.what, WatchPayload::Compacted { .. }) {
                    let what = format!("member {} canceled a synced watcher as compacted: {response:?}", member + 1);
                    self.violate(Invariant::WatchesHearOfCompaction, what);
                }
                self.send_response(member, stream, response);
            }
            HousekeepingEffect::Read(file, want) => {
                let pause = self.read_latency(5);
                self.schedule(pause, EtcdEvent::ReadPage { at: member, incarnation, file, want });
            }
            HousekeepingEffect::Flush(file, flush) => {
                self.begin_flush(member, PendingFlush { file, data: data.clone(), flush: Box::new(flush) })
            }
            HousekeepingEffect::Hash(file, job) => {
                let (pause, view) = (self.read_latency(50), self.process(member).replica.machine().inner.read_view().into());
                self.schedule(pause, EtcdEvent::Hash { at: member, incarnation, file, job: Box::new(job), view });
            }
            HousekeepingEffect::Answer(..) => unreachable!("the simulator sends no housekeeping requests"),
        }
    }

    /// Closes require-leader streams once the member has been leaderless for too long.
    fn end_leaderless_streams(&mut self, member: usize, now: Instant) {
        let led = self.process(member).replica.status().leader.is_some();
        let server = &mut self.clients.servers[member];
        server.leaderless = if led { None } else { server.leaderless.or(Some(now)) };
        if !self.is_abandoned(member) {
            return;
        }
        let server = &self.clients.servers[member];
        let watch_clients = &self.clients.watch_clients;
        let ended: Vec<usize> =
            server.streams.values().map(|&(client, _)| client).filter(|&client| watch_clients[client].needs_leader).collect();
        for client in ended {
            self.clients.watch_clients[client].stream = None;
        }
        self.clients.servers[member].streams.retain(|_, (client, _)| !self.clients.watch_clients[*client].needs_leader);
    }

    /// Whether the member has stopped serving require-leader streams, both existing and new.
    pub(super) fn is_abandoned(&mut self, member: usize) -> bool {
        let timeout = Raft::<EtcdStack>::election_timeout(&self.plan.config);
        let now = self.members[member].clock.read(self.now);
        let server = &self.clients.servers[member];
        let Some(waited) = server.leaderless.map(|since| now.since(since)) else { return false };
        let abandoned = server.options.ends_led_streams(waited, timeout);
        if abandoned && waited < timeout * 2 {
            let what = format!("member {} rejects require-leader streams after only {waited:?} without a leader", member + 1);
            self.violate(Invariant::WatchesOutliveLeaders, what);
        }
        abandoned
    }

    /// Sends a response to its watch client. Responses arrive in order.
    fn send_response(&mut self, member: usize, stream: StreamId, response: WatchResponse) {
        let travel = self.clients.chance.between(Duration::from_micros(50), Duration::from_millis(2));
        let server = &mut self.clients.servers[member];
        let Some((client, last)) = server.streams.get_mut(&stream) else { return };
        let at = (self.now + travel).max(*last + Duration::from_nanos(1));
        *last = at;
        let (client, after) = (*client, at.since(self.now));
        self.schedule(after, EtcdEvent::DeliverResponse { client, stream, response });
    }

    fn schedule_tick(&mut self, member: usize) {
        let server = &mut self.clients.servers[member];
        let deadline = server.housekeeping.deadline();
        let when = if deadline == Instant::ZERO {
            Some(self.now + Duration::from_micros(100))
        } else {
            self.members[member].clock.when(deadline).map(|when| when.max(self.now + Duration::from_micros(100)))
        };
        if let Some(when) = when.filter(|&when| when < server.tick_at) {
            server.tick_at = when;
            let incarnation = server.incarnation;
            self.schedule(when.since(self.now), EtcdEvent::Tick { at: member, incarnation, when });
        }
    }

    pub(super) fn on_etcd_event(&mut self, event: EtcdEvent) {
        if let Some(member) = event.process()
            && self.members[member].process.is_none()
        {
            return;
        }
        match event {
            EtcdEvent::KvClientActs(client) => self.on_kv_client(client),
            EtcdEvent::LeaseClientActs(client) => self.on_lease_client(client),
            EtcdEvent::WatchClientActs(client) => self.on_watch_client(client),
            EtcdEvent::Renew { client, at, keep_alive } => self.on_renew(client, at, keep_alive),
            EtcdEvent::DeliverResponse { client, stream, response } => self.on_response(client, stream, response),
            EtcdEvent::Turn { at, incarnation } if self.is_running(at, incarnation) => {
                self.clients.servers[at].turn_scheduled = false;
                self.turn(at);
            }
            // Ignore ticks superseded by an earlier deadline.
            EtcdEvent::Tick { at, incarnation, when }
                if self.is_running(at, incarnation) && self.clients.servers[at].tick_at == when =>
            {
                self.clients.servers[at].tick_at = Instant::NEVER;
                self.turn(at);
            }
            EtcdEvent::ReadPage { at, incarnation, file, want } if self.is_running(at, incarnation) => {
                self.read_page(at, file, want)
            }
            EtcdEvent::SupplyPage { at, incarnation, file, page } if self.is_running(at, incarnation) => {
                self.on_page_read(at, file, page)
            }
            EtcdEvent::Flush { at, incarnation, pending } if self.is_running(at, incarnation) => self.on_flush(at, pending),
            EtcdEvent::ReadView { at, incarnation, read } if self.is_running(at, incarnation) => self.on_view_read(at, *read),
            EtcdEvent::Hash { at, incarnation, file, mut job, view } if self.is_running(at, incarnation) => {
                self.update_server(at);
                let hash = job.run(&view);
                let Some(process) = &mut self.members[at].process else { return };
                self.clients.servers[at].housekeeping.on_hashed(file, *job, hash, &mut process.replica.machine_mut().inner);
                // Skip the error check: another thread may hit a file error just after this thread has checked.
                self.keep_house(at);
            }
            EtcdEvent::Announce { at, incarnation } if self.is_running(at, incarnation) => self.announce(at),
            EtcdEvent::Turn { .. }
            | EtcdEvent::Announce { .. }
            | EtcdEvent::ReadView { .. }
            | EtcdEvent::Hash { .. }
            | EtcdEvent::Tick { .. }
            | EtcdEvent::ReadPage { .. }
            | EtcdEvent::SupplyPage { .. }
            | EtcdEvent::Flush { .. } => {}
        }
    }

    /// Samples a read latency of up to `max` milliseconds in the chaos phase.
    fn read_latency(&mut self, most: u64) -> Duration {
        let most = if self.clients.core.is_some() { Duration::from_micros(100) } else { Duration::from_millis(most) };
        self.clients.chance.between(Duration::from_micros(20), most)
    }

    fn read_page(&mut self, member: usize, file: DataFileId, want: PageRequest) {
        match self.process(member).replica.machine().inner.values().pages().read(want) {
            Ok(page) => {
                self.clients.keyspace_checker.borrow_mut().count("pages read");
                let incarnation = self.members[member].incarnation;
                let pause = self.read_latency(20);
                self.schedule(pause, EtcdEvent::SupplyPage { at: member, incarnation, file, page });
            }
            Err(error) => self.storage_failed(member, &failure(error)),
        }
    }

    fn on_page_read(&mut self, member: usize, file: DataFileId, page: Page) {
        self.update_server(member);
        self.clients.servers[member].housekeeping.on_page(file, page);
        self.turn(member);
    }

    /// Reports any violation found by the keyspace checker. If a read of the data file has failed, stops the process and returns
    /// false.
    pub(super) fn check_machine(&mut self, member: usize) -> bool {
        let wrong = self.clients.keyspace_checker.borrow_mut().violation.take();
        if let Some((invariant, what)) = wrong {
            self.violate(invariant, what);
        }
        let Some(process) = &mut self.members[member].process else { return false };
        match process.replica.machine_mut().inner.values_mut().take_fault() {
            None => true,
            Some(error) => {
                self.storage_failed(member, &failure(error));
                false
            }
        }
    }
}
