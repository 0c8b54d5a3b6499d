//! A load modelled on Kubernetes. Each apiserver has one connection, and watches all objects on it. Of 1000 requests:
//!
//! | | |
//! |---|---|
//! | 600 | write an object of 1 to 30 KB, if it has not changed |
//! | 50 | delete one in the same way, or create it again |
//! | 98 | create an event, which hangs on a lease |
//! | 250 | read an object |
//! | 2 | list all objects of a kind, in pages of 500 |

use super::servers::{Servers, connect_all, whose};
use super::streams::ClientWatchStream;
use crate::args::etcd::KubernetesArgs;
use crate::load::etcd::Connection;
use crate::load::etcd::keys::{self, PREFIX, clean};
use crate::load::etcd::{LoadClient, drive};
use crate::measured::{LoadResult, UsageMeter};
use crate::{moving, progress};
use bytes::Bytes;
use etcd_wire::pb::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::request_op::Request;
use etcd_wire::pb::etcdserverpb::{
    CompactionRequest, Compare, DeleteRangeRequest, LeaseGrantRequest, LeaseRevokeRequest, PutRequest, RangeRequest, RequestOp,
    TxnRequest, WatchCreateRequest,
};
use serde_json::{Value, json};
use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};
use tonic::Status;

/// Kinds of objects that are watched.
const KINDS: [&str; 2] = ["pods", "configmaps"];
/// The sizes of objects, in turn.
const KILOBYTES: [usize; 10] = [1, 1, 2, 2, 3, 4, 6, 8, 12, 30];
const PAGE: i64 = 500;
/// An apiserver hangs so many events on one lease, of so many seconds.
const EVENTS_A_LEASE: u64 = 1000;
const EVENT_TTL: i64 = 3660;
/// How long watchers may take for the last changes.
const PATIENCE: Duration = Duration::from_secs(60);

pub(super) async fn measure(options: &KubernetesArgs) -> Result<String, String> {
    if options.objects < options.clients {
        return Err(format!("each client needs an object of its own: give --objects {} or more", options.clients));
    }
    let servers = Servers::find(&options.servers, 3, &[]).await?;
    let measured = with(options, &servers).await;
    servers.end().await;
    let (measured, compactions) = measured?;
    if options.servers.json {
        let mut object = measured.json();
        object.extend([("load".to_owned(), json!("kubernetes")), ("peer".to_owned(), json!(whose(&options.servers)))]);
        object.insert("compactions".to_owned(), json!(compactions));
        return Ok(format!("{}\n", Value::Object(object)));
    }
    let KubernetesArgs { apiservers, clients, objects, .. } = options;
    let text = measured.text("request", "requests");
    Ok(format!(
        "{} requests by {clients} clients of {apiservers} apiservers, on {objects} objects\n\n{text}",
        measured.requests()
    ))
}

/// Also returns the number of compactions.
async fn with(options: &KubernetesArgs, servers: &Servers) -> Result<(LoadResult, u64), String> {
    let connections = connect_all(&servers.members, options.apiservers as usize).await?;
    let shared = Rc::new(SharedLoadState {
        value: vec![b'x'; 30 << 10].into(),
        // The history of members that run already is not ours to compact.
        compaction: servers.cluster.is_some().then(|| CompactionInterval::of(options)),
        rate: options.rate,
        ..SharedLoadState::default()
    });
    let mut controllers = Vec::new();
    for index in 0..options.clients {
        let objects = (index..options.objects).step_by(options.clients as usize).map(Object::new).collect();
        let connection = connections[index as usize % connections.len()].clone();
        let kv = keys::client(&connection).max_decoding_message_size(usize::MAX);
        let mut controller = Controller { connection, kv, objects, next: 0, shared: shared.clone() };
        controller.create_all().await.map_err(|status| format!("cannot create the objects: {}", status.message()))?;
        controllers.push(controller);
    }
    shared.changes.set(0);
    for connection in &connections {
        let watch = |kind| {
            let (key, range_end) = range(kind);
            WatchCreateRequest { key, range_end, prev_kv: true, ..Default::default() }
        };
        let (mut stream, shared) = (ClientWatchStream::of(connection, KINDS.map(watch).into()).await?, shared.clone());
        tokio::task::spawn_local(async move {
            while let Ok(Some(response)) = stream.next().await {
                shared.heard.update(|heard| heard + response.events.len() as u64);
            }
        });
    }
    let bar = progress(options.total);
    let meter = UsageMeter::start(&servers.processes);
    let counts = drive(controllers, options.total, moving(&bar)).await?;
    let (owed, ended) = (shared.changes.get() * u64::from(options.apiservers), Instant::now());
    while shared.heard.get() < owed {
        if ended.elapsed() > PATIENCE {
            return Err(format!("watchers were told {} of {owed} changes", shared.heard.get()));
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    let measured = meter.stop(counts);
    bar.finish_and_clear();
    if servers.cluster.is_none() {
        clean(&connections[0]).await;
        for id in shared.leases.take() {
            // One that is left ends by itself.
            let _ = leases(&connections[0]).lease_revoke(LeaseRevokeRequest { id }).await;
        }
    }
    Ok((measured, shared.compactions.get()))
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
    /// When the first request was made.
    begun: OnceCell<Instant>,
    /// How many intervals between compactions have begun, and how many compactions were made.
    intervals: Cell<u64>,
    compactions: Cell<u64>,
    /// The newest revision, and which that was at the last compaction.
    revision: Cell<i64>,
    compact_to: Cell<i64>,
    /// Up to where that compaction went.
    compacted: Cell<i64>,
    /// The number of object changes, and the number of events that all watchers together received.
    changes: Cell<u64>,
    heard: Cell<u64>,
    events: Cell<u64>,
    leases: RefCell<Vec<i64>>,
}

impl SharedLoadState {
    fn begun(&self) -> Instant {
        *self.begun.get_or_init(Instant::now)
    }

    /// Whether this request is the first of an interval between compactions.
    fn begins_interval(&self, number: u64) -> bool {
        match self.compaction {
            None => false,
            Some(CompactionInterval::Requests(every)) => number.is_multiple_of(every),
            Some(CompactionInterval::Seconds(every)) => {
                let intervals = 1 + self.begun().elapsed().as_secs() / every;
                self.intervals.replace(intervals) < intervals
            }
        }
    }
}

struct Object {
    key: Bytes,
    bytes: usize,
    /// When it was last written; 0: it is not there.
    revision: i64,
}

impl Object {
    fn new(number: u32) -> Object {
        let (kind, turn) = (KINDS[number as usize % KINDS.len()], number as usize / KINDS.len());
        let key = format!("{PREFIX}{kind}/namespace-{}/object-{number}", number % 20).into();
        Object { key, bytes: KILOBYTES[turn % KILOBYTES.len()] << 10, revision: 0 }
    }
}

/// A client of an apiserver, with objects that nobody else changes.
struct Controller {
    connection: Connection,
    kv: KvClient<Connection>,
    objects: Vec<Object>,
    next: usize,
    shared: Rc<SharedLoadState>,
}

impl LoadClient for Controller {
    fn due(&self, number: u64) -> Option<Instant> {
        self.shared.rate.map(|rate| self.shared.begun() + Duration::from_secs(number) / rate)
    }

    async fn ask(&mut self, number: u64) -> Result<(), Status> {
        if self.shared.begins_interval(number) {
            return self.compact().await;
        }
        self.next = (self.next + 1) % self.objects.len();
        // A factor that shares no divisor with 1000 mixes the kinds.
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
        let put = PutRequest { key: key.clone(), value: self.shared.value.slice(..bytes), ..Default::default() };
        self.objects[self.next].revision = self.guarded(key.clone(), *revision, Request::RequestPut(put)).await?;
        self.shared.changes.update(|changes| changes + 1);
        Ok(())
    }

    async fn delete(&mut self) -> Result<(), Status> {
        let Object { key, revision, .. } = &self.objects[self.next];
        let delete = DeleteRangeRequest { key: key.clone(), ..Default::default() };
        self.guarded(key.clone(), *revision, Request::RequestDeleteRange(delete)).await?;
        self.objects[self.next].revision = 0;
        self.shared.changes.update(|changes| changes + 1);
        Ok(())
    }

    async fn event(&mut self, number: u64) -> Result<(), Status> {
        let events = self.shared.events.replace(self.shared.events.get() + 1);
        if events.is_multiple_of(EVENTS_A_LEASE) || self.shared.leases.borrow().is_empty() {
            let granted = leases(&self.connection).lease_grant(LeaseGrantRequest { ttl: EVENT_TTL, id: 0 }).await?;
            self.shared.leases.borrow_mut().push(granted.get_ref().id);
        }
        let lease = self.shared.leases.borrow().last().copied().unwrap_or_default();
        let key = Bytes::from(format!("{PREFIX}events/{number}"));
        let put = PutRequest { key: key.clone(), value: self.shared.value.slice(..1 << 10), lease, ..Default::default() };
        self.guarded(key, 0, Request::RequestPut(put)).await.map(drop)
    }

    /// Changes a key if it was last written at `revision`, and reads it otherwise. Returns the new revision.
    async fn guarded(&mut self, key: Bytes, revision: i64, change: Request) -> Result<i64, Status> {
        let compare = Compare {
            result: CompareResult::Equal.into(),
            target: CompareTarget::Mod.into(),
            key: key.clone(),
            target_union: Some(TargetUnion::ModRevision(revision)),
            ..Default::default()
        };
        let only = |request| vec![RequestOp { request: Some(request) }];
        let request =
            TxnRequest { compare: vec![compare], success: only(change), failure: only(Request::RequestRange(get(key))) };
        let answer = self.kv.txn(request).await?.into_inner();
        if !answer.succeeded {
            return Err(Status::aborted(format!("somebody else has written below {PREFIX}")));
        }
        let revision = answer.header.map_or(0, |header| header.revision);
        self.shared.revision.update(|newest| newest.max(revision));
        Ok(revision)
    }

    /// All pages are of the revision of the first.
    async fn list(&mut self, kind: &str) -> Result<(), Status> {
        let (key, range_end) = range(kind);
        let mut request = RangeRequest { key, range_end, limit: PAGE, ..Default::default() };
        loop {
            let page = self.kv.range(request.clone()).await?.into_inner();
            let Some(last) = page.kvs.last().filter(|_| page.more) else { return Ok(()) };
            request.key = [&last.key[..], &[0]].concat().into();
            if request.revision == 0 {
                request.revision = page.header.map_or(0, |header| header.revision);
            }
        }
    }

    /// Up to the revision that was the newest at the last compaction.
    async fn compact(&mut self) -> Result<(), Status> {
        match self.shared.compact_to.replace(self.shared.revision.get()) {
            // At the start, or after an interval without writes.
            revision if revision == self.shared.compacted.replace(revision) => self.kv.range(get(PREFIX.into())).await.map(drop),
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

/// All objects of a kind.
fn range(kind: &str) -> (Bytes, Bytes) {
    (format!("{PREFIX}{kind}/").into(), format!("{PREFIX}{kind}0").into())
}

fn leases(connection: &Connection) -> LeaseClient<Connection> {
    LeaseClient::with_origin(connection.clone(), connection.origin())
}
