//! The etcd operations of the latency benchmark.

use super::VALUE;
use super::report::Operation;
use super::sampler::{SampleError, Sampler, Samples, timed};
use crate::etcd::{kubernetes, lease};
use crate::load::etcd::{Connection, LoadClient, Target, keys};
use bytes::Bytes;
use etcd_client::Endpoint;
use etcd_wire::pb::etcdserverpb::{LeaseGrantRequest, PutRequest, RangeRequest};
use etcd_wire::pb::v3lockpb::lock_client::LockClient;
use etcd_wire::pb::v3lockpb::{LockRequest, UnlockRequest};
use std::cell::Cell;
use std::time::{Duration, Instant};
use tokio::task::LocalSet;

/// Lease TTL in seconds, long enough to outlast the benchmark.
const TTL: i64 = 365 * 86_400;
const KEY_BYTES: u16 = 24;
const OBJECTS_PER_CLIENT: u32 = 5;
/// Maximum number of round trips for a lock's waiter to write its key and to find its predecessor.
const ENQUEUE_ROUND_TRIPS: u32 = 6;
/// Time for the waiter's watch to catch up. Go etcd synchronizes new watchers every 100 ms.
const WATCH_SYNC_TIME: Duration = Duration::from_millis(150);

/// Measures each operation at one member.
pub(super) async fn measure(
    endpoint: &Endpoint,
    sampler: &Sampler,
) -> Result<Vec<(Operation, Samples)>, SampleError> {
    let target = Target::anonymous(endpoint);
    let mut clients = sampler.open(async |index| Client::open(&target, index).await).await?;
    let connection = clients[0].connection.clone();
    let enqueue_time = ENQUEUE_ROUND_TRIPS * sampler.round_trip + WATCH_SYNC_TIME;

    let results = vec![
        (Operation::Put, sampler.run(&mut clients, Client::put).await?),
        (Operation::Range, sampler.run(&mut clients, Client::range).await?),
        (
            Operation::KeepAlive,
            sampler
                .run(&mut clients, async |client| timed(client.keep_alive.send_request(0)).await)
                .await?,
        ),
        (
            Operation::EtcdLock,
            sampler
                .run(&mut clients, async |client| client.hand_over_lock(enqueue_time).await)
                .await?,
        ),
        // The apiserver's watches end with the `LocalSet`.
        (
            Operation::Kubernetes,
            LocalSet::new().run_until(measure_kubernetes(&connection, sampler)).await?,
        ),
    ];
    keys::clean(&connection).await;
    Ok(results)
}

async fn measure_kubernetes(
    connection: &Connection,
    sampler: &Sampler,
) -> Result<Samples, SampleError> {
    let controllers = kubernetes::start_apiserver(
        connection,
        sampler.clients,
        OBJECTS_PER_CLIENT * sampler.clients,
    )
    .await;
    let mut controllers = controllers.map_err(SampleError::Setup)?;

    let next = Cell::new(0);
    sampler
        .run(&mut controllers, async |controller| {
            timed(controller.send_request(next.replace(next.get() + 1))).await
        })
        .await
}

/// A client with its own connection, key and lock.
struct Client {
    connection: Connection,
    /// Also the name of the lock.
    key: Bytes,
    keep_alive: lease::KeepAliveClient,
    holder_key: Bytes,
    holder_lease: i64,
    waiter_lease: i64,
}

impl Client {
    async fn open(target: &Target, index: u32) -> Result<Client, SampleError> {
        let connection = Connection::open(target).await.map_err(SampleError::Setup)?;
        let (holder_lease, waiter_lease) =
            tokio::try_join!(grant(&connection), grant(&connection))?;
        let keep_alive =
            lease::KeepAliveClient::open(lease::client(&connection), [holder_lease].into()).await?;

        let key = keys::key(index.into(), KEY_BYTES);
        let holder_key = locks(&connection)
            .lock(LockRequest { name: key.clone(), lease: holder_lease })
            .await?
            .into_inner()
            .key;
        Ok(Client { connection, key, keep_alive, holder_key, holder_lease, waiter_lease })
    }

    async fn put(&mut self) -> Result<Duration, SampleError> {
        let request =
            PutRequest { key: self.key.clone(), value: VALUE.into(), ..Default::default() };
        timed(keys::client(&self.connection).put(request)).await
    }

    async fn range(&mut self) -> Result<Duration, SampleError> {
        timed(
            keys::client(&self.connection)
                .range(RangeRequest { key: self.key.clone(), ..Default::default() }),
        )
        .await
    }

    /// Returns the time from the holder's `Unlock` request to the waiter's `Lock` response. The two
    /// then swap roles.
    async fn hand_over_lock(&mut self, enqueue_time: Duration) -> Result<Duration, SampleError> {
        let acquire = async {
            let response = locks(&self.connection)
                .lock(LockRequest { name: self.key.clone(), lease: self.waiter_lease })
                .await;
            response.map(|response| (response.into_inner().key, Instant::now()))
        };
        let release = async {
            tokio::time::sleep(enqueue_time).await;
            let released_at = Instant::now();
            locks(&self.connection)
                .unlock(UnlockRequest { key: self.holder_key.clone() })
                .await
                .map(|_| released_at)
        };
        let ((key, acquired_at), released_at) = tokio::try_join!(acquire, release)?;

        self.holder_key = key;
        std::mem::swap(&mut self.holder_lease, &mut self.waiter_lease);
        acquired_at.checked_duration_since(released_at).ok_or(SampleError::TwoLockHolders)
    }
}

async fn grant(connection: &Connection) -> Result<i64, SampleError> {
    Ok(lease::client(connection)
        .lease_grant(LeaseGrantRequest { ttl: TTL, id: 0 })
        .await?
        .into_inner()
        .id)
}

fn locks(connection: &Connection) -> LockClient<Connection> {
    LockClient::with_origin(connection.clone(), connection.origin())
}
