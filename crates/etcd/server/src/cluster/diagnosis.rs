//! Collects the facts for the verdict: this member's own and, on demand, those of its peers.
//!
//! Diagnosis must work while the replica, a disk or a peer hangs. Every wait therefore has a
//! timeout, after which the last known values apply.

use crate::config::Config;
use crate::peer::link_report::PeerLinkReport;
use crate::peer::{Transport, facts};
use crate::shared::handle::{Operation, ReplicaHandle};
use crate::shared::status::{SharedStatus, Status};
use crate::shared::top::MemberUsage;
use consensus::{NodeId, Role};
use etcd_member::{StartupState, others_may_have_quorum};
use futures_util::future::join_all;
use health::{
    Alarm, Certificate, ClusterFacts, Contact, DiskSpace, Forgotten, LinkFacts, Member,
    MemberFacts, Product, TICK_INTERVAL, UnresolvedPeer,
};
use keyspace::{AlarmAction, AlarmKind, AlarmRequest, Command};
use replica::SpaceLevel;
use runtime::task::spawn;
use runtime::unresolved::unresolved_peers;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

/// Timeout for the replica, and for the file system.
const LOCAL_TIMEOUT: Duration = Duration::from_millis(100);
/// Minimum pause between collections, which limits the peer traffic that clients can cause.
const COLLECTION_PAUSE: Duration = Duration::from_millis(20);
/// Age at which cached facts are refreshed.
const REFRESH_AGE: Duration = Duration::from_millis(500);
/// Maximum age of the facts on the status page.
const AGE_MAX: Duration = Duration::from_secs(3);
/// Maximum silence between a leader and a follower. It is less than the timeout for a peer's facts.
const LEADER_SILENCE_MAX: Duration = Duration::from_millis(900);
/// Maximum silence on other links, which carry only a link heartbeat every 1.7 s.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// The source of facts for the client port and the peer port.
pub(crate) struct Diagnosis {
    config: Arc<Config>,
    handle: ReplicaHandle,
    status: SharedStatus,
    transport: Arc<Transport>,
    usage: Arc<MemberUsage>,
    known: Mutex<LastKnown>,
    /// The time of the last read of the file system. Locked during a read, so that a hung disk
    /// blocks only one thread.
    files_read_at: Arc<tokio::sync::Mutex<Option<Instant>>>,
    requested: Notify,
    collected: watch::Sender<(Option<Instant>, Arc<ClusterFacts>)>,
}

#[derive(Default)]
struct LastKnown {
    members: Vec<keyspace::Member>,
    machine: Option<keyspace::Status>,
    disk: Option<DiskSpace>,
    certificates: Vec<Certificate>,
    /// The bytes received from each peer, and when that number was first seen.
    received: BTreeMap<NodeId, (u64, Instant)>,
}

impl Diagnosis {
    /// `members` applies until the keyspace lists this member.
    pub(crate) fn start(
        config: &Arc<Config>,
        handle: &ReplicaHandle,
        status: &SharedStatus,
        transport: &Arc<Transport>,
        usage: &Arc<MemberUsage>,
        members: Vec<keyspace::Member>,
    ) -> Arc<Diagnosis> {
        let diagnosis = Arc::new(Diagnosis {
            config: config.clone(),
            handle: handle.clone(),
            status: status.clone(),
            transport: transport.clone(),
            usage: usage.clone(),
            known: Mutex::new(LastKnown { members, ..LastKnown::default() }),
            files_read_at: Arc::default(),
            requested: Notify::new(),
            collected: watch::Sender::default(),
        });

        spawn(transport.shared.panic_watch.task(diagnosis.clone().tick_loop()));
        spawn(transport.shared.panic_watch.task(diagnosis.clone().collect_loop()));
        spawn(transport.shared.panic_watch.task(diagnosis.clone().write_probe_loop()));
        diagnosis
    }

    /// Collects the facts of all members. Concurrent callers share one collection, which a frozen
    /// peer delays by a second.
    pub(crate) async fn cluster_facts(&self) -> Arc<ClusterFacts> {
        let mut collected = self.collected.subscribe();
        self.requested.notify_one();
        // The sender is in `self`, so the channel stays open.
        let _ = collected.changed().await;
        collected.borrow().1.clone()
    }

    /// Whether the other members may acknowledge writes without this one.
    pub(crate) async fn others_may_have_quorum(&self) -> bool {
        let Some(list) = self.handle.members().await else { return true };
        let is_voter =
            |id: NodeId| list.members.iter().any(|member| member.id == id.0 && !member.is_learner);
        let reports = self.transport.link_reports();
        let links: Vec<_> =
            reports.iter().filter(|peer| is_voter(peer.id)).map(|peer| peer.link).collect();
        others_may_have_quorum(&links, is_voter(self.transport.shared.identity.me))
    }

    /// Like [`Self::cluster_facts`], but a caller that polls gets the previous result without
    /// waiting.
    pub(crate) async fn recent_facts(&self) -> Arc<ClusterFacts> {
        let (collected_at, facts) = self.collected.borrow().clone();
        let age = collected_at.map_or(Duration::MAX, |at| at.elapsed());
        if age > AGE_MAX {
            return self.cluster_facts().await;
        }
        if age > REFRESH_AGE {
            self.requested.notify_one();
        }
        facts
    }

    /// The verdict as a metric. While a peer is slow to respond, it is that of the previous scrape.
    pub(crate) async fn problem_metric(&self) -> String {
        let facts = timeout(health::SCRAPE_DELAY_MAX, self.recent_facts()).await;
        health::problem_metric(&facts.unwrap_or_else(|_| self.collected.borrow().1.clone()))
    }

    /// This member's response to a peer.
    pub(crate) async fn report(self: &Arc<Self>) -> Member {
        Member {
            id: self.me().to_string(),
            contact: Contact::Responded,
            version: Some(concat!("Quorate ", env!("CARGO_PKG_VERSION")).to_owned()),
            facts: Some(self.local_facts().await),
            ..Member::default()
        }
    }

    pub(crate) async fn local_facts(self: &Arc<Self>) -> MemberFacts {
        let (_, _, unresolved_peers) =
            tokio::join!(self.read_replica(), self.read_files(), self.unresolved_peers());
        let status = self.status.status();
        let storage = self.status.integrity().status();
        let recorders = &self.transport.shared.metrics.recorders;
        let tls = &self.transport.shared.metrics.certificates;
        let links = self.links(&status);

        // The keyspace is an empty placeholder while the data file is being repaired, so omit the
        // facts that come from it.
        let has_data = self.status.startup() != StartupState::Repairing;
        let known = self.known();
        let machine = if has_data { known.machine.as_ref() } else { None };
        let alarms = machine.into_iter().flat_map(|machine| &machine.alarms);

        MemberFacts {
            leader: status.leader.map(|leader| leader.to_string()),
            term: status.epoch,
            applied: has_data.then_some(status.applied.index),
            committed_earlier: recorders.committed_earlier(),
            election_timeout_ms: self.config.election_timeout.as_millis().try_into().ok(),
            sync: Some(recorders.sync_facts()),
            links,
            unresolved_peers,
            alarms: alarms
                .map(|alarm| Alarm {
                    alarm: alarm_name(alarm.alarm).to_owned(),
                    member: NodeId(alarm.member).to_string(),
                })
                .collect(),
            size_bytes: machine.map(|machine| machine.db_size),
            quota_bytes: self.config.quota_backend_bytes,
            disk: known.disk,
            is_disk_low: storage.has_reached(SpaceLevel::Scarce),
            is_disk_full: storage.has_reached(SpaceLevel::Low),
            is_suspended: self.transport.shared.own_condition().is_suspended,
            is_withdrawn: self.transport.shared.own_condition().is_withdrawn,
            has_stalled_writes: status.write_timed_out_at.is_some(),
            certificates: known.certificates.clone(),
            reload_failures: tls.reload_failures(),
            lockouts: self.usage.usage.anonymize(tls.lockouts()),
            peer_issuer_ids: tls.peer_issuer_ids(),
            has_diverged: self.status.startup() == StartupState::Diverged,
            is_at_connection_limit: recorders.clients.is_at_limit(),
            has_denied_compaction: recorders.clients.has_denied_compaction(),
            stalled_watchers: recorders.clients.stalled_watchers(),
            is_repairing: storage.repairing || !has_data,
            // Facts are public, so they omit the directory.
            forgotten: self.status.has_forgotten().then(|| Forgotten {
                accept_command: "quorate recover DATA_DIR --yes".to_owned(),
                ..Forgotten::default()
            }),
            recent_repairs: storage.repairs.iter().filter(|repair| repair.finished).count() as u64,
            is_scrub_failing: storage.scrub.error.is_some(),
            backup: storage.backup,
            busiest_client: self.usage.noisy_client(),
            largest_prefix: self.status.is_serving().then(|| self.usage.huge_prefix()).flatten(),
            ..MemberFacts::default()
        }
    }

    /// Whether this member's writes complete. If the last one has timed out, waits for a log entry
    /// that changes nothing.
    pub(crate) async fn completes_writes(&self) -> bool {
        let has_timed_out = || self.status.status().write_timed_out_at.is_some();
        if !has_timed_out() {
            return true;
        }

        let request = AlarmRequest { action: AlarmAction::Get, member: 0, alarm: AlarmKind::None };
        self.handle.request(Operation::Write(Command::Alarm(request))).await.is_ok()
            || !has_timed_out()
    }

    /// Keeps [`MemberFacts::has_stalled_writes`] current after the clients have left.
    async fn write_probe_loop(self: Arc<Self>) {
        loop {
            self.completes_writes().await;
            sleep(TICK_INTERVAL).await;
        }
    }

    async fn tick_loop(self: Arc<Self>) {
        let metrics = &self.transport.shared.metrics;
        loop {
            let status = self.status.status();
            metrics.recorders.tick(status.committed.index, metrics.request_totals());
            metrics.recorders.clients.set_stalled_watchers(metrics.watches.senders.stalled());
            // Both of these return values that depend on the previous call.
            self.status.poll_last_indexes();
            for peer in self.transport.link_reports() {
                self.silence(&peer);
            }
            let has_applied = self
                .known()
                .machine
                .as_ref()
                .is_none_or(|machine| machine.applied != status.applied);
            if has_applied && self.status.is_serving() {
                self.read_replica().await;
            }
            sleep(TICK_INTERVAL).await;
        }
    }

    async fn collect_loop(self: Arc<Self>) {
        loop {
            self.requested.notified().await;
            self.read_replica().await;
            let listed = self.known().members.clone();
            let mut members =
                join_all(listed.iter().map(|member| self.collect(member, None))).await;
            // A member may have frozen just now. Only the others' silence timers can confirm that,
            // and they have run meanwhile.
            if members.iter().any(|member| member.contact == Contact::TimedOut) {
                let failures = members
                    .into_iter()
                    .map(|member| (member.contact != Contact::Responded).then_some(member));
                members = join_all(
                    listed
                        .iter()
                        .zip(failures)
                        .map(|(member, failure)| self.collect(member, failure)),
                )
                .await;
            }
            let is_partial = !listed.iter().any(|member| member.id == self.me().0);
            if is_partial {
                members.push(Member {
                    name: self.config.name.clone(),
                    is_voter: true,
                    ..self.report().await
                });
            }
            let facts = ClusterFacts { is_partial, ..ClusterFacts::new(Product::Etcd, members) };
            self.collected.send_replace((Some(Instant::now()), Arc::new(facts)));
            sleep(COLLECTION_PAUSE).await;
        }
    }

    /// Requests a member's facts, unless that has already ended in `failure`.
    async fn collect(
        self: &Arc<Self>,
        member: &keyspace::Member,
        failure: Option<Member>,
    ) -> Member {
        let id = NodeId(member.id);
        let report = match (failure, self.transport.peer(id)) {
            (Some(failure), _) => failure,
            _ if id == self.me() => self.report().await,
            (None, Some(peer)) => facts::fetch(&self.transport.shared, &peer).await,
            (None, None) => Member::default(),
        };
        Member {
            id: id.to_string(),
            name: member.name.clone(),
            is_voter: !member.is_learner,
            ..report
        }
    }

    async fn read_replica(&self) {
        let read = async { tokio::join!(self.handle.machine_status(), self.handle.members()) };
        let Ok((Some(machine), Some(list))) = timeout(LOCAL_TIMEOUT, read).await else { return };
        let mut known = self.known();
        known.machine = Some(machine);
        if list.members.iter().any(|member| member.id == self.me().0) {
            known.members = list.members;
            known.members.sort_by(|one, other| one.name.cmp(&other.name));
        }
    }

    async fn read_files(self: &Arc<Self>) {
        let diagnosis = self.clone();
        let read = async move {
            let mut read_at = diagnosis.files_read_at.clone().lock_owned().await;
            if read_at.is_some_and(|at| at.elapsed() < REFRESH_AGE) {
                return;
            }
            let task = spawn_blocking(move || {
                let disk = DiskSpace::of(
                    diagnosis.config.wal_dir.iter().chain([&diagnosis.config.data_dir]),
                );
                let certificates = diagnosis.transport.shared.metrics.certificates.current();
                let mut known = diagnosis.known();
                known.disk = disk;
                known.certificates = certificates;
                *read_at = Some(Instant::now());
            });
            let _ = task.await;
        };
        let _ = timeout(LOCAL_TIMEOUT, read).await;
    }

    async fn unresolved_peers(&self) -> Vec<UnresolvedPeer> {
        let mut hosts = Vec::new();
        for peer in self.transport.link_reports().iter().filter(|peer| peer.uptime.is_none()) {
            hosts
                .extend(self.transport.hosts(peer.id).into_iter().map(|(host, _)| (peer.id, host)));
        }
        unresolved_peers(hosts, |peer| peer.to_string()).await
    }

    fn links(&self, status: &Status) -> Vec<LinkFacts> {
        let is_leader = status.role == Role::Leader;
        let last_indexes = self.status.poll_last_indexes();
        let link = |peer: &PeerLinkReport| {
            let silence_max = if is_leader || status.leader == Some(peer.id) {
                (3 * self.config.heartbeat_interval).clamp(LEADER_SILENCE_MAX, SILENCE_MAX)
            } else {
                SILENCE_MAX
            };
            let is_up =
                peer.uptime.is_some_and(|uptime| self.silence(peer).min(uptime) < silence_max);
            // A new leader starts every peer at zero.
            let acknowledged =
                last_indexes.get(&peer.id).copied().filter(|index| is_leader && *index > 0);
            LinkFacts {
                acknowledged,
                tls_failure: if is_up {
                    None
                } else {
                    self.transport.shared.metrics.recorders.tls.reason(peer.id.0)
                },
                ..self
                    .transport
                    .shared
                    .metrics
                    .recorders
                    .link(peer.id.0)
                    .facts(peer.id.to_string(), is_up)
            }
        };
        self.transport.link_reports().iter().map(link).collect()
    }

    /// A lower bound for the time since a peer last sent data. Comparing byte counts spares the
    /// streams a clock read.
    fn silence(&self, peer: &PeerLinkReport) -> Duration {
        let mut known = self.known();
        let current = (peer.received_bytes, Instant::now());
        let previous = known.received.entry(peer.id).or_insert(current);
        if previous.0 != current.0 {
            *previous = current;
        }
        current.1 - previous.1
    }

    fn me(&self) -> NodeId {
        self.transport.shared.identity.me
    }

    fn known(&self) -> MutexGuard<'_, LastKnown> {
        self.known.lock().expect("lock poisoned")
    }
}

/// The alarm's name as etcd prints it.
pub(crate) fn alarm_name(alarm: AlarmKind) -> &'static str {
    match alarm {
        AlarmKind::None => "NONE",
        AlarmKind::NoSpace => "NOSPACE",
        AlarmKind::Corrupt => "CORRUPT",
    }
}
