//! A workload modeled on Kubernetes. Each apiserver has one connection, on which it watches all
//! objects.
//!
//! | Per 1000 requests | Operation |
//! |---|---|
//! | 600 | conditionally update an object of 1 to 30 KB |
//! | 50 | conditionally delete an object, or recreate it |
//! | 98 | create an event attached to a lease |
//! | 250 | read an object |
//! | 2 | list all objects of a kind, in pages of 500 |

use super::servers::{Servers, connect_all, implementation_name};
use super::streams::ClientWatchStream;
use crate::args::etcd::KubernetesArgs;
use crate::load::etcd::Connection;
use crate::load::etcd::keys::{self, PREFIX, clean};
use crate::load::etcd::{LoadClient, drive};
use crate::load_result::{LoadResult, UsageMeter};
use crate::{progress, progress_callback};
use anyhow::{Result, anyhow, bail};
use bytes::Bytes;
use etcd_wire::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::request_op::Request;
use etcd_wire::pb::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest,
    PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
};
use futures_util::future::try_join_all;
use serde_json::{Value, json};
use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};
use tonic::Status;

/// The watched object kinds.
const KINDS: [&str; 2] = ["pods", "configmaps"];
/// Object sizes, assigned round-robin.
const OBJECT_SIZES_KIB: [usize; 10] = [1, 1, 2, 2, 3, 4, 6, 8, 12, 30];
const PAGE_LIMIT: i64 = 500;
/// Number of events that an apiserver attaches to one lease.
const EVENTS_PER_LEASE: u64 = 1000;
const EVENT_TTL: i64 = 3660;
/// Timeout for watchers to receive the last changes.
const WATCH_DRAIN_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) async fn measure(options: &KubernetesArgs) -> Result<String> {
    if options.objects < options.clients {
        bail!("each client needs at least one object: pass --objects {} or more", options.clients);
    }
    let servers = Servers::attach_or_start(&options.servers, 3, &[]).await?;
    let result = run(options, &servers).await;
    servers.shutdown().await;
    let (result, compactions) = result?;
    if options.servers.output.is_json_for_etcd() {
        let mut object = result.json();
        object.extend([
            ("load".to_owned(), json!("kubernetes")),
            ("peer".to_owned(), json!(implementation_name(&options.servers))),
        ]);
        object.insert("compactions".to_owned(), json!(compactions));
        return Ok(format!("{}\n", Value::Object(object)));
    }
    let KubernetesArgs { apiservers, clients, objects, .. } = options;
    let text = result.text("request", "requests");
    Ok(format!(
        "{} requests by {clients} clients of {apiservers} apiservers, on {objects} objects\n\n\
         {text}",
        result.requests()
    ))
}

/// Returns the clients of a single apiserver that never compacts.
pub(crate) async fn start_apiserver(
    connection: &Connection,
    clients: u32,
    objects: u32,
) -> Result<Vec<Controller>> {
    start_controllers(
        std::slice::from_ref(connection),
        clients,
        objects,
        &Rc::new(SharedLoadState::new()),
    )
    .await
}

/// Also returns the number of compactions.
async fn run(options: &KubernetesArgs, servers: &Servers) -> Result<(LoadResult, u64)> {
    let connections = connect_all(&servers.members, options.apiservers as usize).await?;
    let shared = Rc::new(SharedLoadState {
        // Never compact the history of an external cluster.
        compaction: servers.cluster.is_some().then(|| CompactionInterval::of(options)),
        rate: options.rate,
        ..SharedLoadState::new()
    });
    let controllers =
        start_controllers(&connections, options.clients, options.objects, &shared).await?;

    let bar = progress(options.total);
    let meter = UsageMeter::start(&servers.processes);
    let stats = drive(controllers, options.total, progress_callback(&bar)).await?;
    let expected = shared.changes.get() * u64::from(options.apiservers);
    let ended = Instant::now();
    while shared.events_received.get() < expected {
        if ended.elapsed() > WATCH_DRAIN_TIMEOUT {
            bail!("watchers received only {} of {expected} events", shared.events_received.get());
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let result = meter.stop(stats);
    bar.finish_and_clear();
    if servers.cluster.is_none() {
        clean(&connections[0]).await;
        for id in shared.leases.take() {
            // If revocation fails, the lease eventually expires.
            let _ = leases(&connections[0]).lease_revoke(LeaseRevokeRequest { id }).await;
        }
    }
    Ok((result, shared.compactions.get()))
}

/// Creates the objects, and watches them on each connection in a local task.
async fn start_controllers(
    connections: &[Connection],
    clients: u32,
    objects: u32,
    shared: &Rc<SharedLoadState>,
) -> Result<Vec<Controller>> {
    let mut controllers = Vec::new();
    for index in 0..clients {
        let objects = (index..objects).step_by(clients as usize).map(Object::new).collect();
        let connection = connections[index as usize % connections.len()].clone();
        let kv = keys::client(&connection).max_decoding_message_size(usize::MAX);
        controllers.push(Controller { connection, kv, objects, next: 0, shared: shared.clone() });
    }

    let created = try_join_all(controllers.iter_mut().map(Controller::create_all)).await;
    created.map_err(|status| anyhow!("cannot create the objects: {}", status.message()))?;
    shared.changes.set(0);

    for connection in connections {
        let watch = |kind| {
            let (key, range_end) = range(kind);
            WatchCreateRequest { key, range_end, prev_kv: true, ..Default::default() }
        };
        let mut stream =
            ClientWatchStream::with_watchers(connection, KINDS.map(watch).into()).await?;
        let shared = shared.clone();
        tokio::task::spawn_local(async move {
            while let Ok(Some(response)) = stream.next().await {
                shared
                    .events_received
                    .update(|events_received| events_received + response.events.len() as u64);
            }
        });
    }
    Ok(controllers)
}

/// How often the history is compacted.
#[derive(Clone, Copy)]
enum CompactionInterval {
    Seconds(u64),
    Requests(u64),
}

impl CompactionInterval {
    fn of(options: &KubernetesArgs) -> CompactionInterval {
        match (options.compact_seconds, options.compact_every, options.rate) {
            (Some(seconds), ..) => CompactionInterval::Seconds(seconds),
            (_, Some(requests), _) => CompactionInterval::Requests(requests),
            // kube-apiserver's --etcd-compaction-interval.
            (.., Some(_)) => CompactionInterval::Seconds(300),
            // At full speed, five minutes of history would exceed the members' quota.
            (.., None) => CompactionInterval::Requests(10_000),
        }
    }
}

/// State shared by all clients.
#[derive(Default)]
struct SharedLoadState {
    value: Bytes,
    compaction: Option<CompactionInterval>,
    rate: Option<u32>,
    /// Time of the first request.
    started_at: OnceCell<Instant>,
    /// Number of compaction intervals started.
    intervals: Cell<u64>,
    compactions: Cell<u64>,
    /// The latest revision. `compact_to` is its value at the previous compaction.
    revision: Cell<i64>,
    compact_to: Cell<i64>,
    /// The target revision of the previous compaction.
    compacted: Cell<i64>,
    /// Number of object changes, each of which every apiserver should receive.
    changes: Cell<u64>,
    events_received: Cell<u64>,
    events: Cell<u64>,
    leases: RefCell<Vec<i64>>,
}

impl SharedLoadState {
    fn new() -> SharedLoadState {
        SharedLoadState { value: vec![b'x'; 30 << 10].into(), ..SharedLoadState::default() }
    }

    fn started_at(&self) -> Instant {
        *self.started_at.get_or_init(Instant::now)
    }

    /// Whether request `number` starts a new compaction interval.
    fn begins_interval(&self, number: u64) -> bool {
        match self.compaction {
            None => false,
            Some(CompactionInterval::Requests(every)) => number.is_multiple_of(every),
            Some(CompactionInterval::Seconds(every)) => {
                let intervals = 1 + self.started_at().elapsed().as_secs() / every;
                self.intervals.replace(intervals) < intervals
            }
        }
    }
}

struct Object {
    key: Bytes,
    bytes: usize,
    /// The mod revision, or 0 if the object does not exist.
    revision: i64,
}

impl Object {
    fn new(number: u32) -> Object {
        let kind = KINDS[number as usize % KINDS.len()];
        let ordinal = number as usize / KINDS.len();
        let key = format!("{PREFIX}{kind}/namespace-{}/object-{number}", number % 20).into();
        Object { key, bytes: OBJECT_SIZES_KIB[ordinal % OBJECT_SIZES_KIB.len()] << 10, revision: 0 }
    }
}

/// An apiserver client that is the only writer of its objects.
pub(crate) struct Controller {
    connection: Connection,
    kv: KvClient<Connection>,
    objects: Vec<Object>,
    next: usize,
    shared: Rc<SharedLoadState>,
}

impl LoadClient for Controller {
    fn scheduled_at(&self, number: u64) -> Option<Instant> {
        self.shared.rate.map(|rate| self.shared.started_at() + Duration::from_secs(number) / rate)
    }

    async fn send_request(&mut self, number: u64) -> Result<(), Status> {
        if self.shared.begins_interval(number) {
            return self.compact().await;
        }
        self.next = (self.next + 1) % self.objects.len();
        // A multiplier coprime to 1000 interleaves the request types.
        match number * 387 % 1000 {
            ..600 => self.write().await,
            600..650 if self.objects[self.next].revision == 0 => self.write().await,
            600..650 => self.delete().await,
            650..748 => self.event(number).await,
            748..998 => self.kv.range(get(self.objects[self.next].key.clone())).await.map(drop),
            list => self.list(KINDS[list as usize % KINDS.len()]).await,
        }
    }
}

impl Controller {
    async fn create_all(&mut self) -> Result<(), Status> {
        for next in 0..self.objects.len() {
            self.next = next;
            self.write().await?;
        }
        Ok(())
    }

    async fn write(&mut self) -> Result<(), Status> {
        let Object { key, bytes, revision } = &self.objects[self.next];
        let put = PutRequest {
            key: key.clone(),
            value: self.shared.value.slice(..bytes),
            ..Default::default()
        };
        self.objects[self.next].revision =
            self.compare_and_swap(key.clone(), *revision, Request::RequestPut(put)).await?;
        self.shared.changes.update(|changes| changes + 1);
        Ok(())
    }

    async fn delete(&mut self) -> Result<(), Status> {
        let Object { key, revision, .. } = &self.objects[self.next];
        let delete = DeleteRangeRequest { key: key.clone(), ..Default::default() };
        self.compare_and_swap(key.clone(), *revision, Request::RequestDeleteRange(delete)).await?;
        self.objects[self.next].revision = 0;
        self.shared.changes.update(|changes| changes + 1);
        Ok(())
    }

    async fn event(&mut self, number: u64) -> Result<(), Status> {
        let events = self.shared.events.replace(self.shared.events.get() + 1);
        if events.is_multiple_of(EVENTS_PER_LEASE) || self.shared.leases.borrow().is_empty() {
            let granted = leases(&self.connection)
                .lease_grant(LeaseGrantRequest { ttl: EVENT_TTL, id: 0 })
                .await?;
            self.shared.leases.borrow_mut().push(granted.get_ref().id);
        }
        let lease = self.shared.leases.borrow().last().copied().unwrap_or_default();
        let key = Bytes::from(format!("{PREFIX}events/{number}"));
        let put = PutRequest {
            key: key.clone(),
            value: self.shared.value.slice(..1 << 10),
            lease,
            ..Default::default()
        };
        self.compare_and_swap(key, 0, Request::RequestPut(put)).await.map(drop)
    }

    /// Applies `change` if the key's mod revision equals `revision`, and reads the key otherwise.
    /// Returns the new revision.
    async fn compare_and_swap(
        &mut self,
        key: Bytes,
        revision: i64,
        change: Request,
    ) -> Result<i64, Status> {
        let compare = Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key: key.clone(),
            target_union: Some(TargetUnion::ModRevision(revision)),
            ..Default::default()
        };
        let single_op = |request| vec![RequestOp { request: Some(request) }];
        let request = TxnRequest {
            compare: vec![compare],
            success: single_op(change),
            failure: single_op(Request::RequestRange(get(key))),
        };
        let response = self.kv.txn(request).await?.into_inner();
        if !response.succeeded {
            return Err(Status::aborted(format!("another client modified a key under {PREFIX}")));
        }
        let revision = response.header.map_or(0, |header| header.revision);
        self.shared.revision.update(|newest| newest.max(revision));
        Ok(revision)
    }

    /// Reads all pages at the revision of the first.
    async fn list(&mut self, kind: &str) -> Result<(), Status> {
        let (key, range_end) = range(kind);
        let mut request = RangeRequest { key, range_end, limit: PAGE_LIMIT, ..Default::default() };
        loop {
            let page = self.kv.range(request.clone()).await?.into_inner();
            if !page.more {
                return Ok(());
            }
            let Some(last) = page.kvs.last() else { return Ok(()) };
            request.key = [&last.key[..], &[0]].concat().into();
            if request.revision == 0 {
                request.revision = page.header.map_or(0, |header| header.revision);
            }
        }
    }

    /// Compacts to the revision that was current at the previous compaction.
    async fn compact(&mut self) -> Result<(), Status> {
        match self.shared.compact_to.replace(self.shared.revision.get()) {
            // Nothing to compact at the start or after an interval without writes.
            revision if revision == self.shared.compacted.replace(revision) => {
                self.kv.range(get(PREFIX.into())).await.map(drop)
            }
            revision => {
                self.kv.compact(CompactionRequest { revision, physical: false }).await?;
                self.shared.compactions.update(|compactions| compactions + 1);
                Ok(())
            }
        }
    }
}

fn get(key: Bytes) -> RangeRequest {
    RangeRequest { key, ..Default::default() }
}

/// The key range of all objects of `kind`.
fn range(kind: &str) -> (Bytes, Bytes) {
    (format!("{PREFIX}{kind}/").into(), format!("{PREFIX}{kind}0").into())
}

fn leases(connection: &Connection) -> LeaseClient<Connection> {
    LeaseClient::with_origin(connection.clone(), connection.origin())
}
