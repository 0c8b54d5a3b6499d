//! The ZooKeeper operations of the latency benchmark.

use super::VALUE;
use super::report::Operation;
use super::sampler::{SampleError, Sampler, Samples, timed};
use crate::load::zookeeper::create_with_mode;
use futures_util::future::{join_all, try_join_all};
use std::time::{Duration, Instant};
use znodes::{CreateMode, OpResponse, QueryOp, WriteOp};
use zookeeper_client::{ClientError, Connection};
use zookeeper_wire::client::{ReplyBody, RequestWithHeader};

const SESSION_TIMEOUT: Duration = Duration::from_secs(30);
const WARM_UP_TIME: Duration = Duration::from_secs(5);
/// Number of requests in flight at each server during the warm-up.
const WARM_UP_WINDOW: usize = 200;

/// Measures each operation at one server.
pub(super) async fn measure(
    address: &str,
    sampler: &Sampler,
) -> Result<Vec<(Operation, Samples)>, SampleError> {
    let mut clients = sampler.open(async |_| Client::open(address).await).await?;
    let syncs = sampler
        .run(&mut clients, async |client| {
            timed(client.connection.read(sync(&client.node), false)).await
        })
        .await?;
    let writes = sampler
        .run(&mut clients, async |client| {
            timed(client.connection.write(set_data(&client.node))).await
        })
        .await?;
    join_all(clients.into_iter().map(|client| client.connection.close())).await;

    let mut locks = sampler.open(async |_| Lock::open(address).await).await?;
    let hand_overs = sampler.run(&mut locks, Lock::hand_over).await?;
    join_all(locks.into_iter().flat_map(|lock| [lock.holder.close(), lock.waiter.close()])).await;

    Ok(vec![
        (Operation::Sync, syncs),
        (Operation::SetData, writes),
        (Operation::ZooKeeperLock, hand_overs),
    ])
}

/// Sends unmeasured requests to all servers, so that a JVM compiles its code.
pub(super) async fn warm_up(addresses: &[String]) -> Result<(), SampleError> {
    try_join_all(addresses.iter().map(|address| warm_up_server(address))).await.map(drop)
}

async fn warm_up_server(address: &str) -> Result<(), SampleError> {
    let started_at = Instant::now();
    let Client { mut connection, node } = Client::open(address).await?;

    while started_at.elapsed() < WARM_UP_TIME {
        for request in [
            RequestWithHeader::write(0, set_data(&node)),
            RequestWithHeader::read(0, sync(&node), false),
        ] {
            for reply in connection.pipeline(&mut vec![request; WARM_UP_WINDOW]).await? {
                reply.map_err(ClientError::Rejected)?;
            }
        }
    }
    connection.close().await;
    Ok(())
}

/// A session with its own node.
struct Client {
    connection: Connection,
    node: String,
}

impl Client {
    async fn open(address: &str) -> Result<Client, SampleError> {
        let mut connection = Connection::open(address, SESSION_TIMEOUT).await?;
        let node = create(
            &mut connection,
            "/client-".to_owned(),
            CreateMode::Persistent { sequential: true },
        )
        .await?;
        Ok(Client { connection, node })
    }
}

/// Two sessions that take turns in ZooKeeper's lock recipe.
struct Lock {
    parent: String,
    holder: Connection,
    holder_node: String,
    waiter: Connection,
}

impl Lock {
    async fn open(address: &str) -> Result<Lock, SampleError> {
        let Client { connection: mut holder, node: parent } = Client::open(address).await?;
        let (holder_node, waiter) =
            tokio::join!(enqueue(&mut holder, &parent), Connection::open(address, SESSION_TIMEOUT));
        Ok(Lock { parent, holder, holder_node: holder_node?, waiter: waiter? })
    }

    /// Returns the time from the holder's `delete` request until the waiter has seen that it is
    /// first. The two then swap roles.
    async fn hand_over(&mut self) -> Result<Duration, SampleError> {
        let waiter_node = enqueue(&mut self.waiter, &self.parent).await?;
        self.waiter.read(QueryOp::GetData { path: self.holder_node.clone() }, true).await?;

        let released_at = Instant::now();
        let release =
            self.holder.write(WriteOp::Delete { path: self.holder_node.clone(), version: -1 });
        let acquire = async {
            self.waiter.event().await?;
            let reply =
                self.waiter.read(QueryOp::GetChildren { path: self.parent.clone() }, false).await?;
            Ok((reply, released_at.elapsed()))
        };
        let (_, (reply, latency)) = tokio::try_join!(release, acquire)?;
        if !matches!(reply, ReplyBody::Response(OpResponse::Children { children, .. }) if children.len() == 1)
        {
            return Err(SampleError::UnexpectedReply("getChildren"));
        }

        self.holder_node = waiter_node;
        std::mem::swap(&mut self.holder, &mut self.waiter);
        Ok(latency)
    }
}

async fn enqueue(connection: &mut Connection, parent: &str) -> Result<String, SampleError> {
    create(connection, format!("{parent}/lock-"), CreateMode::Ephemeral { sequential: true }).await
}

/// Returns the path of the new node.
async fn create(
    connection: &mut Connection,
    prefix: String,
    mode: CreateMode,
) -> Result<String, SampleError> {
    match connection.write(create_with_mode(prefix, &VALUE.into(), mode)).await? {
        ReplyBody::Response(OpResponse::Created { path, .. }) => Ok(path),
        _ => Err(SampleError::UnexpectedReply("create")),
    }
}

fn sync(node: &str) -> QueryOp {
    QueryOp::Sync { path: Some(node.to_owned()) }
}

fn set_data(node: &str) -> WriteOp {
    WriteOp::SetData { path: node.to_owned(), data: Some(VALUE.into()), version: -1 }
}
