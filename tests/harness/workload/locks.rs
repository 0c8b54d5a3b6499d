//! etcd clients that compete for a lock and an election. Their calls time out, and are retried at
//! the next member with the same lease.
//!
//! No lease expires, so a client that is told that it has won must find its key, and no other
//! client may win before it releases.
//!
//! The cleanup of a canceled call can delete the key of its retry if either is at a Go member. A
//! client then takes a new lease.

use super::Workload;
use crate::harness::client::{Channels, MemberChannel};
use crate::harness::executor::Executor;
use crate::harness::history::{History, Hold};
use crate::harness::report::Outcome;
use crate::harness::{Cluster, Surge};
use crate::support::wait;
use bytes::Bytes;
use consensus::Rng;
use etcd_wire::pb::etcdserverpb::kv_client::KvClient;
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::{LeaseGrantRequest, LeaseRevokeRequest, RangeRequest};
use etcd_wire::pb::v3electionpb::CampaignRequest;
use etcd_wire::pb::v3electionpb::election_client::ElectionClient;
use etcd_wire::pb::v3lockpb::LockRequest;
use etcd_wire::pb::v3lockpb::lock_client::LockClient;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tonic::{Code, Status};

/// Number of clients for each of the lock and the election.
const CONTENDERS: usize = 3;
const HOLD_DURATION: Duration = Duration::from_millis(200);
/// Maximum timeout of a call. A client doubles its timeout after each failure.
const TIMEOUT_MAX: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(120);
/// The TTL in seconds, which outlasts any round.
const TTL: i64 = 86_400;

#[derive(Clone, Copy, Debug)]
pub enum Contest {
    Lock,
    Election,
}

impl Contest {
    pub const ALL: [Contest; 2] = [Contest::Lock, Contest::Election];

    /// Waits for the lock or the leadership, and returns the key.
    pub async fn win(
        self,
        channel: MemberChannel,
        name: String,
        lease: i64,
    ) -> Result<Bytes, Status> {
        let name = name.into();
        Ok(match self {
            Contest::Lock => {
                LockClient::new(channel).lock(LockRequest { name, lease }).await?.into_inner().key
            }
            Contest::Election => {
                let response = ElectionClient::new(channel)
                    .campaign(CampaignRequest { name, lease, value: "value".into() })
                    .await?;
                response.into_inner().leader.expect("a campaign returns its key").key
            }
        })
    }
}

#[derive(Default)]
pub struct Locks(Option<Clients>);

struct Clients {
    executor: Executor,
    shared: Arc<Shared>,
    tasks: Vec<JoinHandle<()>>,
}

struct Shared {
    channels: Channels,
    epoch: Instant,
    is_stopping: AtomicBool,
    history: Mutex<History>,
}

struct Contender {
    contest: Contest,
    name: String,
    member: usize,
    rng: Rng,
    shared: Arc<Shared>,
}

impl Workload for Locks {
    fn start(&mut self, cluster: &Cluster, round: usize, _surge: Surge, _focus: usize) {
        let executor = Executor::start("locks");
        let channels = Channels::new(cluster, executor.handle());
        let shared = Arc::new(Shared {
            channels,
            epoch: Instant::now(),
            is_stopping: false.into(),
            history: Mutex::default(),
        });
        let mut rng = Rng::new(round as u64);
        let mut tasks = Vec::new();
        for contest in Contest::ALL {
            for member in 0..CONTENDERS {
                let name = format!("contests/{round}/{contest:?}");
                let contender =
                    Contender { contest, name, member, rng: rng.fork(), shared: shared.clone() };
                tasks.push(executor.handle().spawn(contender.run()));
            }
        }

        wait("a lock holder", || !shared.history.lock().unwrap().holds.is_empty());
        self.0 = Some(Clients { executor, shared, tasks });
    }

    fn finish(&mut self) -> History {
        let Clients { executor, shared, tasks } = self.0.take().expect("the clients are running");
        shared.is_stopping.store(true, Ordering::SeqCst);
        let has_recovered = executor.join(tasks, RECOVERY_TIMEOUT);

        let mut history = std::mem::take(&mut *shared.history.lock().unwrap());
        if !has_recovered {
            history.harm(Outcome::NoRecovery, "lock or election client", None);
        }
        history
    }
}

impl Contender {
    /// Ends only after a win, so a key that blocks the others is noticed.
    async fn run(mut self) {
        while !self.shared.is_stopping.load(Ordering::SeqCst) {
            let (lease, key) = self.acquire().await;
            self.hold(key).await;
            // A late Unlock could delete the key of the next attempt, if that had the same lease.
            self.revoke(lease).await;
        }
    }

    async fn acquire(&mut self) -> (i64, Bytes) {
        // The shortest timeouts end a call during its write.
        let mut limit = Duration::from_millis(1 << self.rng.below(10));
        let mut lease = self.grant().await;
        loop {
            let channel = self.shared.channels.to(self.member);
            match timeout(limit, self.contest.win(channel, self.name.clone(), lease)).await {
                Ok(Ok(key)) => return (lease, key),
                Ok(Err(_)) => sleep(RETRY_INTERVAL).await,
                Err(_) => limit = TIMEOUT_MAX.min(2 * limit),
            }

            self.member += 1;
            if [self.member - 1, self.member]
                .iter()
                .any(|&member| self.shared.channels.is_original(member))
            {
                self.revoke(lease).await;
                lease = self.grant().await;
            }
        }
    }

    async fn hold(&self, key: Bytes) {
        let start = self.now();
        sleep(HOLD_DURATION).await;
        let request = RangeRequest { key: key.clone(), ..RangeRequest::default() };
        let read = |channel| {
            let request = request.clone();
            async move { KvClient::new(channel).range(request).await.ok() }
        };
        let is_missing = self.repeat(read).await.into_inner().kvs.is_empty();

        let mut history = self.shared.history.lock().unwrap();
        history.holds.push(Hold { lock: self.name.clone(), start, end: self.now() });
        if is_missing {
            history.violation(
                Outcome::TwoLockHolders,
                format!("the winner's key {key:?} is gone, so the next client wins too"),
            );
        }
    }

    async fn grant(&self) -> i64 {
        let grant = |channel| async move {
            LeaseClient::new(channel).lease_grant(LeaseGrantRequest { ttl: TTL, id: 0 }).await.ok()
        };
        self.repeat(grant).await.into_inner().id
    }

    async fn revoke(&self, id: i64) {
        let revoke = |channel| async move {
            let error =
                LeaseClient::new(channel).lease_revoke(LeaseRevokeRequest { id }).await.err();
            error.is_none_or(|status| status.code() == Code::NotFound).then_some(())
        };
        self.repeat(revoke).await;
    }

    /// Tries one member after the other, until the call succeeds.
    async fn repeat<T, F: Future<Output = Option<T>>>(
        &self,
        call: impl Fn(MemberChannel) -> F,
    ) -> T {
        let mut member = self.member;
        let mut limit = Duration::from_millis(500);
        loop {
            if let Ok(Some(response)) = timeout(limit, call(self.shared.channels.to(member))).await
            {
                return response;
            }
            member += 1;
            limit = TIMEOUT_MAX.min(2 * limit);
            sleep(RETRY_INTERVAL).await;
        }
    }

    fn now(&self) -> u64 {
        self.shared.epoch.elapsed().as_micros() as u64
    }
}
