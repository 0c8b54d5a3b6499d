//! Clients of one member that each have one write in flight, and their results.

use crate::support::wait;
use crate::support::zookeeper::client::{PERSISTENT, create};
use etcd_client::Endpoint;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::{PutRequest, RangeRequest};
use std::collections::BTreeSet;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;
use znodes::{OpResponse, QueryOp, WriteOp};
use zookeeper_client::Connection;
use zookeeper_wire::client::ReplyBody;

const VALUE_BYTES: usize = 256;
/// Timeout for a put. Go etcd would keep one that it forwarded to a lost leader for 7 s.
const PUT_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout for other requests, and for a connection attempt.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(15);
const SESSION_TIMEOUT: Duration = Duration::from_secs(40);
/// Pause between the writes of a light load, and before a reconnection.
const PAUSE: Duration = Duration::from_millis(5);

#[derive(Clone)]
pub enum Address {
    Etcd(String),
    ZooKeeper(String),
}

#[derive(Clone, Copy, PartialEq)]
pub enum Load {
    /// One client creates keys, with pauses.
    Light,
    /// 32 clients overwrite one key, without pauses.
    Heavy,
}

/// Stopped when dropped.
pub struct Writers {
    stop: oneshot::Sender<()>,
    thread: JoinHandle<()>,
    writes: Arc<Mutex<Writes>>,
}

#[derive(Default)]
pub struct Writes {
    /// In the order of their completion.
    acknowledged: Vec<Write>,
    pub failed: usize,
    /// From the start of the first acknowledged write to the end of the last.
    duration: Duration,
}

#[derive(Clone)]
struct Write {
    key: Option<String>,
    start: Instant,
    end: Instant,
    /// The Raft term or Zab epoch.
    term: u64,
}

enum Client {
    Etcd(KvClient<Channel>),
    ZooKeeper(Box<Connection>),
}

impl Writers {
    pub fn start(address: Address, load: Load) -> Writers {
        let writes = Arc::default();
        let (shared, (stop, stopped)) = (Arc::clone(&writes), oneshot::channel());
        let thread = thread::spawn(move || {
            let runtime = runtime();
            for _ in 0..if load == Load::Heavy { 32 } else { 1 } {
                runtime.spawn(write_forever(address.clone(), load, Arc::clone(&shared)));
            }
            let _ = runtime.block_on(stopped);
        });
        Writers { stop, thread, writes }
    }

    /// Waits until a write that starts after this call is acknowledged.
    pub fn wait_for_progress(&self) {
        let now = Instant::now();
        wait("a write to be acknowledged", || {
            self.writes.lock().unwrap().acknowledged.last().is_some_and(|write| write.start > now)
        });
    }

    pub fn finish(self) -> Writes {
        drop(self.stop);
        self.thread.join().expect("writers do not panic");
        Writes::of(std::mem::take(&mut self.writes.lock().unwrap()))
    }
}

async fn write_forever(address: Address, load: Load, writes: Arc<Mutex<Writes>>) {
    static NEXT_KEY: AtomicU64 = AtomicU64::new(0);
    loop {
        sleep(PAUSE).await;
        let Ok(Some(mut client)) = timeout(REQUEST_TIMEOUT, Client::connect(&address)).await else { continue };
        loop {
            let key = (load == Load::Light).then(|| format!("k{}", NEXT_KEY.fetch_add(1, Ordering::Relaxed)));
            let start = Instant::now();
            let Ok(Some(term)) = timeout(REQUEST_TIMEOUT, client.write(key.as_deref())).await else { break };
            writes.lock().unwrap().acknowledged.push(Write { key, start, end: Instant::now(), term });
            if load == Load::Light {
                sleep(PAUSE).await;
            }
        }
        // Before its first write, the member may still be starting.
        let mut writes = writes.lock().unwrap();
        writes.failed += usize::from(!writes.acknowledged.is_empty());
    }
}

/// Lists a member's keys, including every write that was acknowledged before the call.
pub fn stored_keys(address: &Address) -> BTreeSet<String> {
    let runtime = runtime();
    let mut keys = None;
    wait("the keys of a member", || {
        let read = async { Client::connect(address).await?.keys().await };
        keys = runtime.block_on(async { timeout(REQUEST_TIMEOUT, read).await.ok().flatten() });
        keys.is_some()
    });
    keys.expect("keys were read")
}

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().expect("build runtime")
}

impl Client {
    async fn connect(address: &Address) -> Option<Client> {
        Some(match address {
            Address::Etcd(url) => Client::Etcd(KvClient::new(Endpoint::plain(url).connect(REQUEST_TIMEOUT).await.ok()?)),
            Address::ZooKeeper(server) => Client::ZooKeeper(Box::new(Connection::open(server, SESSION_TIMEOUT).await.ok()?)),
        })
    }

    /// Creates `key`, or overwrites `/`. Returns the term.
    async fn write(&mut self, key: Option<&str>) -> Option<u64> {
        let value = vec![7; VALUE_BYTES].into();
        match self {
            Client::Etcd(client) => {
                let request = PutRequest { key: key.unwrap_or("/").to_owned().into(), value, ..PutRequest::default() };
                Some(timeout(PUT_TIMEOUT, client.put(request)).await.ok()?.ok()?.into_inner().header?.raft_term)
            }
            Client::ZooKeeper(connection) => {
                let op = match key {
                    Some(key) => create(&format!("/{key}"), VALUE_BYTES, PERSISTENT),
                    None => WriteOp::SetData { path: "/".to_owned(), data: Some(value), version: -1 },
                };
                connection.write(op).await.ok()?;
                Some(connection.last_zxid().cast_unsigned() >> 32)
            }
        }
    }

    async fn keys(&mut self) -> Option<BTreeSet<String>> {
        match self {
            Client::Etcd(client) => {
                let request = RangeRequest { key: "k".into(), range_end: "l".into(), keys_only: true, ..RangeRequest::default() };
                let response = client.range(request).await.ok()?.into_inner();
                Some(response.kvs.iter().map(|kv| String::from_utf8_lossy(&kv.key).into_owned()).collect())
            }
            // Opening the session was a write, so the server has applied all earlier ones.
            Client::ZooKeeper(connection) => match connection.read(QueryOp::GetChildren { path: "/".to_owned() }, false).await {
                Ok(ReplyBody::Response(OpResponse::Children { children, .. })) => Some(children.into_iter().collect()),
                _ => None,
            },
        }
    }
}

impl Writes {
    fn of(writes: Writes) -> Writes {
        let ends = writes.acknowledged.first().zip(writes.acknowledged.last());
        Writes { duration: ends.map_or(Duration::ZERO, |(first, last)| last.end - first.start), ..writes }
    }

    pub fn append(&mut self, other: Writes) {
        self.acknowledged.extend(other.acknowledged);
        self.failed += other.failed;
        self.duration += other.duration;
    }

    /// The writes that the first leader acknowledged.
    pub fn first_term(&self) -> Writes {
        let acknowledged =
            self.acknowledged.iter().take_while(|write| write.term == self.acknowledged[0].term).cloned().collect();
        Writes::of(Writes { acknowledged, ..Writes::default() })
    }

    pub fn keys(&self) -> impl Iterator<Item = String> {
        self.acknowledged.iter().filter_map(|write| write.key.clone())
    }

    pub fn terms(&self) -> impl Iterator<Item = u64> {
        self.acknowledged.iter().map(|write| write.term)
    }

    pub fn percentile(&self, percent: usize) -> Duration {
        let mut latencies: Vec<Duration> = self.acknowledged.iter().map(|write| write.end - write.start).collect();
        latencies.sort_unstable();
        latencies[latencies.len() * percent / 100]
    }

    /// The longest time between two acknowledgements.
    pub fn longest_pause(&self) -> Duration {
        self.acknowledged.windows(2).map(|pair| pair[1].end - pair[0].end).max().unwrap_or_default()
    }
}

impl fmt::Display for Writes {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (count, median, p99) = (self.acknowledged.len(), self.percentile(50), self.percentile(99));
        let rate = count as f64 / self.duration.as_secs_f64();
        write!(f, "median {median:.1?}, p99 {p99:.1?}, {count} writes, {rate:.0} per second, {} failed", self.failed)
    }
}
