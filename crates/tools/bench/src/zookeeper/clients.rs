//! Runs many clients, each with a given number of requests in flight.

use crate::args::{ZooKeeperBenchArgs, ZooKeeperWorkload};
use crate::load::RequestStats;
use crate::load::zookeeper::{ClientWorkload, Kind, create};
use crate::progress_callback;
use anyhow::{Result, anyhow};
use bytes::Bytes;
use indicatif::ProgressBar;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use znodes::{QueryOp, WriteOp};
use zookeeper_client::{ClientError, Connection, ZkTlsArgs};

/// Long enough for a heavily loaded server.
const SESSION_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum number of nodes deleted per `multi` during cleanup.
const DELETE_BATCH_SIZE: usize = 100;

/// Parent of all nodes created by this run.
pub(super) fn root() -> String {
    format!("/quorate-bench-{}", std::process::id())
}

/// Connects `count` clients, round-robin across `servers`.
pub(super) async fn connect(
    servers: &[String],
    tls: &ZkTlsArgs,
    digest: Option<&Bytes>,
    count: u32,
) -> Result<Vec<Connection>> {
    let mut clients = Vec::new();
    for index in 0..count as usize {
        let client = Connection::handshake(
            &servers[index % servers.len()],
            tls,
            &Default::default(),
            SESSION_TIMEOUT,
            0,
        )
        .await;
        let mut client = client.map_err(|error| anyhow!(error_message(&error)))?;
        if digest.is_some() {
            client
                .authenticate("digest", digest.cloned())
                .await
                .map_err(|error| anyhow!(error_message(&error)))?;
        }
        clients.push(client);
    }
    Ok(clients)
}

/// Creates the node that each client reads or writes.
pub(super) async fn prepare(clients: &mut [Connection], value: &Bytes) -> Result<()> {
    let Some(first) = clients.first_mut() else { return Ok(()) };
    first
        .write(create(root(), &Bytes::new()))
        .await
        .map_err(|error| anyhow!(error_message(&error)))?;
    for (index, client) in clients.iter_mut().enumerate() {
        client
            .write(create(node(index), value))
            .await
            .map_err(|error| anyhow!(error_message(&error)))?;
    }
    Ok(())
}

/// Runs the workload on all clients concurrently.
pub(super) async fn run(
    clients: Vec<Connection>,
    options: &ZooKeeperBenchArgs,
    value: &Bytes,
    bar: &ProgressBar,
) -> Result<(Vec<Connection>, RequestStats)> {
    let count = clients.len() as u64;
    let stats = Rc::new(RefCell::new(RequestStats::default()));
    let tasks = tokio::task::LocalSet::new();
    let mut running = Vec::new();
    let kind = match options.load {
        ZooKeeperWorkload::Get => Kind::Get,
        ZooKeeperWorkload::Set => Kind::Set,
        ZooKeeperWorkload::Create => Kind::Create,
        ZooKeeperWorkload::Mixed => Kind::Mixed,
    };
    for (index, mut client) in clients.into_iter().enumerate() {
        let request_count =
            options.total / count + u64::from((index as u64) < options.total % count);
        let requests = ClientWorkload {
            kind,
            node: node(index),
            count: request_count,
            window: options.window as usize,
            value: value.clone(),
            seed: options.random_values.then_some((index as u64) << 32),
        };
        let stats = Rc::clone(&stats);
        let progress = progress_callback(bar);
        running.push(tasks.spawn_local(async move {
            requests.run(client.raw(), &stats, progress).await.map(|()| client)
        }));
    }
    let mut clients = Vec::new();
    tasks
        .run_until(async {
            for task in running {
                clients.push(task.await.expect("client task panicked")?);
            }
            anyhow::Ok(())
        })
        .await?;
    drop(tasks);
    let stats = Rc::into_inner(stats).expect("all clients have finished").into_inner();
    Ok((clients, stats.require_success()?))
}

/// Writes the root node, one request at a time, until `is_done` is set.
pub(super) async fn write_until(
    mut client: Connection,
    value: &Bytes,
    is_done: &Cell<bool>,
) -> Result<RequestStats> {
    let stats = RefCell::new(RequestStats::default());
    while !is_done.get() {
        let write = ClientWorkload {
            kind: Kind::Set,
            node: root(),
            count: 1,
            window: 1,
            value: value.clone(),
            seed: None,
        };
        write.run(client.raw(), &stats, Rc::new(drop)).await?;
    }
    client.close().await;
    stats.into_inner().require_success()
}

/// Deletes the nodes created by this run, children first.
pub(super) async fn clean(client: &mut Connection) -> Result<(), ClientError> {
    let listed = client.read(QueryOp::GetChildren { path: root() }, false).await?;
    if let zookeeper_wire::client::ReplyBody::Response(znodes::OpResponse::Children {
        children,
        ..
    }) = listed
    {
        for batch in children.chunks(DELETE_BATCH_SIZE) {
            let deletes = batch
                .iter()
                .map(|name| WriteOp::Delete { path: format!("{}/{name}", root()), version: -1 });
            client.write(WriteOp::Multi(deletes.collect())).await?;
        }
    }
    client.write(WriteOp::Delete { path: root(), version: -1 }).await?;
    Ok(())
}

fn node(client: usize) -> String {
    format!("{}/n{client}", root())
}

fn error_message(error: &ClientError) -> String {
    match error {
        ClientError::Rejected(code) => format!("server returned error {code}"),
        ClientError::Connection(reason) => reason.clone(),
    }
}
