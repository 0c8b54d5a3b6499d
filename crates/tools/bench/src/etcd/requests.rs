//! Puts, ranges and transactions.

use super::fill::fill;
use super::servers::{Servers, connect_all, implementation_name};
use crate::args::etcd::{ClientArgs, KeyWorkloadArgs};
use crate::load::etcd::Kind;
use crate::load::etcd::keys::{self, clean};
use crate::load::etcd::values::Values;
use crate::load::etcd::{Connection, Target};
use crate::load_result::{LoadResult, UsageMeter};
use crate::{progress, progress_callback};
use anyhow::{Result, anyhow, bail};
use bytes::Bytes;
use etcd_wire::pb::etcdserverpb::RangeRequest;
use serde_json::{Value, json};

/// Default limit on the number of connections.
const CONNECTIONS_MAX: u32 = 100;
/// Keys per transaction when populating the keyspace. etcd's limit is 128.
const BATCH: u16 = 100;

fn name(kind: Kind) -> &'static str {
    match kind {
        Kind::Put => "put",
        Kind::Range => "linearizable range",
        Kind::SerializableRange => "serializable range",
        Kind::Txn => "txn",
    }
}

pub(super) async fn measure(kind: Kind, options: &KeyWorkloadArgs) -> Result<String> {
    let servers = Servers::attach_or_start(&options.servers, 3, &[]).await?;
    let result = run(kind, options, &servers).await;
    servers.shutdown().await;
    let result = result?;
    Ok(if options.servers.output.is_json_for_etcd() {
        format_json(kind, options, &result)
    } else {
        format_text(kind, options, &result)
    })
}

async fn run(kind: Kind, options: &KeyWorkloadArgs, servers: &Servers) -> Result<LoadResult> {
    let clients = &options.clients;
    let connections = connect(&servers.members, clients.clients, clients.connections).await?;
    let value = Bytes::from(vec![b'x'; clients.value_size]);
    let filled = match kind {
        Kind::Range | Kind::SerializableRange => options.fill.max(options.keys),
        Kind::Txn if options.fill > 0 => {
            bail!("the txn workload needs unwritten keys; omit --fill")
        }
        Kind::Put | Kind::Txn => options.fill,
    };
    if filled > 0 {
        fill(
            &connections,
            filled,
            clients.key_size,
            &Values::of_size(clients.value_size),
            BATCH,
            &progress(filled),
        )
        .await?;
    }
    let total = options.total;
    let keys = options.keys;
    let key_size = clients.key_size;
    let workload = crate::load::etcd::RequestWorkload {
        kind,
        clients: clients.clients,
        total,
        keys,
        key_size,
        value,
        random_values: options.random_values,
    };
    let bar = progress(options.total);
    let meter = UsageMeter::start(&servers.processes);
    let stats = workload.run(&connections, progress_callback(&bar)).await?;
    let result = meter.stop(stats);
    bar.finish_and_clear();
    if !clients.keep && servers.cluster.is_none() {
        clean(&connections[0]).await;
    }
    Ok(result)
}

/// Opens `connections` connections, by default one per client, and warms each up with a request.
pub(super) async fn connect(
    members: &[Target],
    clients: u32,
    connections: Option<u32>,
) -> Result<Vec<Connection>> {
    let count = connections.unwrap_or(clients.min(CONNECTIONS_MAX)).min(clients);
    let connections = connect_all(members, count as usize).await?;
    for connection in &connections {
        let warm_up =
            RangeRequest { key: "quorate-bench".into(), serializable: true, ..Default::default() };
        keys::client(connection)
            .range(warm_up)
            .await
            .map_err(|status| anyhow!("{}: {}", connection.address(), status.message()))?;
    }
    Ok(connections)
}

fn format_text(kind: Kind, options: &KeyWorkloadArgs, result: &LoadResult) -> String {
    let clients = &options.clients;
    format!(
        "{} x {}: {}, {}-byte values\n\n{}",
        result.requests(),
        name(kind),
        describe_clients(clients),
        clients.value_size,
        result.text("request", "requests")
    )
}

/// Formats a summary such as "100 clients over 10 connections".
pub(super) fn describe_clients(clients: &ClientArgs) -> String {
    let connections =
        clients.connections.unwrap_or(clients.clients.min(CONNECTIONS_MAX)).min(clients.clients);
    let plural = |count: u32, label: &str| {
        if count == 1 { format!("1 {label}") } else { format!("{count} {label}s") }
    };
    format!("{} over {}", plural(clients.clients, "client"), plural(connections, "connection"))
}

fn format_json(kind: Kind, options: &KeyWorkloadArgs, result: &LoadResult) -> String {
    let mut object = result.json();
    let clients = &options.clients;
    for (label, value) in [
        ("load", json!(name(kind))),
        ("peer", json!(implementation_name(&options.servers))),
        ("clients", json!(clients.clients)),
        (
            "connections",
            json!(
                clients
                    .connections
                    .unwrap_or(clients.clients.min(CONNECTIONS_MAX))
                    .min(clients.clients)
            ),
        ),
        ("value_size", json!(clients.value_size)),
        ("key_size", json!(clients.key_size)),
        ("keys", json!(options.keys)),
    ] {
        object.insert(label.to_owned(), value);
    }
    format!("{}\n", Value::Object(object))
}
