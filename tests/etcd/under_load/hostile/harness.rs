//! A cluster under a light write load, with invariants to check after each attack.

use crate::etcd::under_load::LoadPermit;
use crate::etcd::under_load::hostile::forgery::ClusterView;
use crate::etcd::under_load::hostile::raw;
use crate::support::{Cluster, Kind, wait};
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::maintenance_client::MaintenanceClient;
use etcd_wire::pb::etcdserverpb::{PutRequest, RangeRequest, StatusRequest, StatusResponse};
use etcd_wire::pb::raftpb::Message;
use prost::Message as _;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::cell::{Cell, OnceCell, RefCell};
use std::collections::BTreeSet;
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;
use tokio::runtime::Runtime;
use tonic::transport::{Channel, Endpoint};

/// Maximum RSS of a member: well above normal usage, and well below the amount of data sent to it.
const RSS_BYTES_MAX: u64 = 1 << 30;
/// Timeouts that exceed scheduling stalls on a busy machine, so that only an attack can cause a
/// leader change.
const TIMING: [&str; 2] = ["--heartbeat-interval=300", "--election-timeout=3000"];

/// The allowed effect of an attack on leadership.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Leader {
    /// Leader and term must not change.
    Same,
    /// Elections are allowed.
    Any,
}

pub struct MemberUrls {
    pub client: String,
    pub peer: String,
}

pub struct Harness {
    cluster: RefCell<Cluster>,
    urls: Vec<MemberUrls>,
    runtime: Runtime,
    workload: Workload,
    leadership: Cell<(u64, u64)>,
    headers: OnceCell<String>,
    _permit: LoadPermit,
}

impl Harness {
    pub fn open() -> Harness {
        let permit = LoadPermit::acquire();
        // The tests open thousands of connections.
        let Rlimit { maximum, .. } = getrlimit(Resource::Nofile);
        setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })
            .expect("raise file descriptor limit");
        let cluster = Cluster::start_with(&[Kind::Quorate; 3], &TIMING, &[]);
        let urls: Vec<MemberUrls> = cluster
            .members
            .iter()
            .map(|member| MemberUrls { client: member.client.clone(), peer: member.peer.clone() })
            .collect();
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("build runtime");
        let workload = Workload::start(urls.iter().map(|urls| urls.client.clone()).collect());
        let harness = Harness {
            cluster: RefCell::new(cluster),
            urls,
            runtime,
            workload,
            leadership: Cell::default(),
            headers: OnceCell::new(),
            _permit: permit,
        };
        harness.check("startup", Leader::Any);
        harness
    }

    pub fn members(&self) -> impl Iterator<Item = &MemberUrls> {
        self.urls.iter()
    }

    pub fn member(&self, index: usize) -> &MemberUrls {
        &self.urls[index]
    }

    pub fn block_on<T>(&self, future: impl Future<Output = T>) -> T {
        self.runtime.block_on(future)
    }

    pub fn status(&self, index: usize) -> Option<StatusResponse> {
        self.block_on(async {
            let mut client = MaintenanceClient::new(connect(&self.urls[index].client).await?);
            Some(client.status(StatusRequest::default()).await.ok()?.into_inner())
        })
    }

    fn header(&self, index: usize) -> (u64, u64) {
        let mut header = None;
        wait("the member to report its id", || {
            header = self.status(index).and_then(|status| status.header);
            header.is_some()
        });
        header.map(|header| (header.cluster_id, header.member_id)).expect("header was received")
    }

    pub fn cluster_id(&self) -> u64 {
        self.header(0).0
    }

    /// The headers that a member of the cluster would send.
    pub fn peer_headers(&self) -> String {
        let cluster = self.cluster_id();
        format!(
            "x-server-version: 3.5.16\r\nx-min-cluster-version: 3.0.0\r\nx-etcd-cluster-id: \
             {cluster:x}\r\n"
        )
    }

    /// Collects the cluster state needed to forge messages to `victim`.
    pub fn view(&self, victim: usize) -> ClusterView {
        let status = self.agreed_status();
        let id = |index| self.header(index).1;
        let others = (0..3).filter(|&index| index != victim).map(id).collect();
        ClusterView {
            victim: id(victim),
            others,
            leader: status.leader,
            term: status.raft_term,
            index: status.raft_index,
        }
    }

    /// Like `view`, but first waits until no entries are in flight.
    pub fn settled_view(&self, victim: usize) -> ClusterView {
        let mut last = 0;
        wait("the log to stop growing", || {
            let indexes: BTreeSet<u64> =
                (0..3).filter_map(|index| Some(self.status(index)?.raft_index)).collect();
            let is_stable = indexes.len() == 1 && indexes.contains(&last);
            last = indexes.last().copied().unwrap_or(0);
            std::thread::sleep(Duration::from_millis(200));
            is_stable
        });
        self.view(victim)
    }

    /// POSTs one message to `/raft` and returns the HTTP status code.
    pub fn post(&self, victim: usize, message: &Message) -> String {
        self.post_bytes(victim, &message.encode_to_vec())
    }

    pub fn post_bytes(&self, victim: usize, message: &[u8]) -> String {
        raw::http_status(&self.urls[victim].peer, "POST", "/raft", self.cached_headers(), message)
    }

    fn cached_headers(&self) -> &str {
        self.headers.get_or_init(|| self.peer_headers())
    }

    pub fn leader(&self) -> usize {
        let leader = self.agreed_status().leader;
        (0..3).find(|&index| self.header(index).1 == leader).expect("leader is a member")
    }

    pub fn follower(&self) -> usize {
        (self.leader() + 1) % 3
    }

    pub fn stop(&self, index: usize) {
        self.cluster.borrow_mut().members[index].kill();
    }

    pub fn start(&self, index: usize) {
        let mut cluster = self.cluster.borrow_mut();
        cluster.members[index].spawn();
        cluster.members[index].wait_healthy();
    }

    pub fn restart_all(&self) {
        let mut cluster = self.cluster.borrow_mut();
        cluster.kill_all();
        cluster.respawn_all();
    }

    pub fn pause_load(&self) {
        self.workload.paused.store(true, Ordering::SeqCst);
    }

    pub fn resume_load(&self) {
        self.workload.paused.store(false, Ordering::SeqCst);
    }

    /// Waits until all running members agree on the leader and term, and returns one member's
    /// status.
    fn agreed_status(&self) -> StatusResponse {
        let mut agreed_status = None;
        wait("all members to agree on a leader", || {
            let running: Vec<usize> =
                (0..3).filter(|&index| self.cluster.borrow().members[index].is_running()).collect();
            let all: Vec<StatusResponse> =
                running.iter().filter_map(|&index| self.status(index)).collect();
            let views: BTreeSet<(u64, u64)> =
                all.iter().map(|status| (status.leader, status.raft_term)).collect();
            let unanimous = all.len() == running.len()
                && views.len() == 1
                && views.iter().all(|&(leader, _)| leader != 0);
            agreed_status = all.into_iter().next().filter(|_| unanimous);
            agreed_status.is_some()
        });
        agreed_status.expect("members agreed")
    }

    /// Asserts that all members are healthy and within the memory limit, that puts succeed, and
    /// that no acknowledged put is lost.
    pub fn check(&self, after: &str, leader: Leader) {
        let mut sizes = Vec::new();
        for member in &self.cluster.borrow().members {
            let rss_bytes = rss_bytes(member.pid())
                .unwrap_or_else(|| panic!("{} exited after {after}", member.name));
            assert!(
                rss_bytes < RSS_BYTES_MAX,
                "{} uses {} MiB after {after}",
                member.name,
                rss_bytes >> 20
            );
            sizes.push(rss_bytes >> 20);
            member.wait_healthy();
        }
        let before = self.workload.count();
        wait(&format!("puts to succeed after {after}"), || self.workload.count() > before + 10);

        let status = self.agreed_status();
        let current = (status.leader, status.raft_term);
        let previous = self.leadership.replace(current);
        assert!(
            leader == Leader::Any || previous == current,
            "leader (id, term) changed from {previous:x?} to {current:x?} after {after}"
        );

        let acknowledged = self.workload.acknowledged.lock().expect("not poisoned").clone();
        for urls in &self.urls {
            let stored_keys = self.block_on(stored_keys(&urls.client));
            let lost: Vec<&String> = acknowledged.difference(&stored_keys).take(5).collect();
            assert!(
                lost.is_empty(),
                "acknowledged keys {lost:?} are missing on {} after {after}",
                urls.client
            );
        }
        println!("after {after}: {sizes:?} MiB resident, {} puts acknowledged", acknowledged.len());
    }
}

/// Returns a process's RSS in bytes, or `None` if it has exited.
pub fn rss_bytes(pid: u32) -> Option<u64> {
    let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find(|line| line.starts_with("VmRSS:"))?;
    let kilobytes: u64 = line.split_whitespace().nth(1)?.parse().ok()?;
    Some(kilobytes << 10)
}

pub async fn connect(url: &str) -> Option<Channel> {
    let endpoint = Endpoint::from_shared(url.to_owned()).expect("valid URL");
    endpoint
        .connect_timeout(Duration::from_secs(5))
        .timeout(Duration::from_secs(20))
        .connect()
        .await
        .ok()
}

/// Lists the workload's keys with linearizable reads.
async fn stored_keys(url: &str) -> BTreeSet<String> {
    let mut kv = KvClient::new(connect(url).await.expect("connect to member"));
    let mut keys = BTreeSet::new();
    let mut next = b"load/".to_vec();
    loop {
        let range = RangeRequest {
            key: next.into(),
            range_end: "load0".into(),
            keys_only: true,
            limit: 1000,
            ..RangeRequest::default()
        };
        let response = kv.range(range).await.expect("range succeeds").into_inner();
        keys.extend(response.kvs.iter().map(|kv| String::from_utf8_lossy(&kv.key).into_owned()));
        match response.kvs.last() {
            Some(last) if response.more => next = [&last.key[..], &[0]].concat(),
            _ => return keys,
        }
    }
}

/// Background puts of unique keys to each member, at a low rate.
struct Workload {
    acknowledged: Arc<Mutex<BTreeSet<String>>>,
    paused: Arc<AtomicBool>,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Workload {
    fn start(urls: Vec<String>) -> Workload {
        let acknowledged = Arc::default();
        let paused = Arc::<AtomicBool>::default();
        let stop = Arc::<AtomicBool>::default();
        let shared = (Arc::clone(&acknowledged), paused.clone(), stop.clone());
        let thread = std::thread::spawn(move || {
            let runtime = tokio::runtime::Builder::new_current_thread()
                .enable_all()
                .build()
                .expect("build runtime");
            runtime.block_on(async {
                let (acknowledged, paused, stop) = shared;
                let tasks: Vec<_> = urls
                    .into_iter()
                    .enumerate()
                    .map(|(client_id, url)| {
                        tokio::spawn(client(
                            client_id,
                            url,
                            Arc::clone(&acknowledged),
                            paused.clone(),
                            stop.clone(),
                        ))
                    })
                    .collect();
                for task in tasks {
                    task.await.expect("join workload task");
                }
            });
        });
        Workload { acknowledged, paused, stop, thread: Some(thread) }
    }

    fn count(&self) -> usize {
        self.acknowledged.lock().expect("not poisoned").len()
    }
}

impl Drop for Workload {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::SeqCst);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

async fn client(
    client_id: usize,
    url: String,
    acknowledged: Arc<Mutex<BTreeSet<String>>>,
    paused: Arc<AtomicBool>,
    stop: Arc<AtomicBool>,
) {
    let mut kv = None;
    for n in 0.. {
        // Rate limit.
        tokio::time::sleep(Duration::from_millis(20)).await;
        if stop.load(Ordering::SeqCst) {
            return;
        }
        if paused.load(Ordering::SeqCst) {
            continue;
        }
        if kv.is_none() {
            kv = connect(&url).await.map(KvClient::new);
        }
        let Some(client) = &mut kv else { continue };
        let key = format!("load/{client_id}/{n:08}");
        let put = PutRequest { key: key.clone().into(), value: "x".into(), ..Default::default() };
        match client.put(put).await {
            Ok(_) => {
                acknowledged.lock().expect("not poisoned").insert(key);
            }
            Err(_) => kv = None,
        }
    }
}
