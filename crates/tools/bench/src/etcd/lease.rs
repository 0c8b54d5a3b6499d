//! Measures lease grants, then keep-alives.

use super::requests::connect;
use super::servers::{Servers, implementation_name};
use crate::args::etcd::LeaseArgs;
use crate::load::etcd::Connection;
use crate::load::etcd::{LoadClient, drive};
use crate::load_result::UsageMeter;
use crate::{progress, progress_callback};
use anyhow::{Result, anyhow};
use etcd_wire::grpc::Streaming;
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest,
    LeaseRevokeRequest,
};
use serde_json::{Value, json};
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;
use tokio::sync::mpsc;
use tonic::Status;
use tonic::codegen::tokio_stream::wrappers::ReceiverStream;

/// Lease TTL in seconds, long enough to outlast the benchmark.
const TTL: i64 = 3600;
/// Timeout for opening a keep-alive stream.
const STREAM_OPEN_TIMEOUT: Duration = Duration::from_secs(30);

pub(super) async fn measure(options: &LeaseArgs) -> Result<String> {
    let servers = Servers::attach_or_start(&options.servers, 3, &[]).await?;
    let report = run(options, &servers).await;
    servers.shutdown().await;
    report
}

async fn run(options: &LeaseArgs, servers: &Servers) -> Result<String> {
    let connections = connect(&servers.members, options.clients, options.connections).await?;
    let client_for = |index: usize| client(&connections[index % connections.len()]);
    let granted = Rc::new(RefCell::new(Vec::new()));
    let clients = 0..options.clients as usize;
    let granters: Vec<GrantClient> = clients
        .clone()
        .map(|index| GrantClient { client: client_for(index), granted: Rc::clone(&granted) })
        .collect();
    let bar = progress(u64::from(options.leases));
    let meter = UsageMeter::start(&servers.processes);
    let stats = drive(granters, u64::from(options.leases), progress_callback(&bar)).await?;
    let grants = meter.stop(stats);
    bar.finish_and_clear();

    let leases: Rc<[i64]> = granted.borrow().as_slice().into();
    let mut keep_alive_clients = Vec::new();
    for index in clients.clone() {
        let opened = tokio::time::timeout(
            STREAM_OPEN_TIMEOUT,
            KeepAliveClient::open(client_for(index), Rc::clone(&leases)),
        )
        .await;
        let opened = opened.map_err(|_| {
            anyhow!(
                "timed out opening a keep-alive stream; if the member limits concurrent streams, \
                 increase --connections"
            )
        })?;
        keep_alive_clients.push(opened.map_err(|status| anyhow!("{}", status.message()))?);
    }
    let bar = progress(options.total);
    let meter = UsageMeter::start(&servers.processes);
    let stats = drive(keep_alive_clients, options.total, progress_callback(&bar)).await?;
    let keep_alives = meter.stop(stats);
    bar.finish_and_clear();

    if servers.cluster.is_none() {
        let revokers = clients
            .map(|index| Revoker { client: client_for(index), leases: Rc::clone(&leases) })
            .collect();
        let revoked = drive(
            revokers,
            leases.len() as u64,
            progress_callback(&indicatif::ProgressBar::hidden()),
        )
        .await;
        if revoked.is_err() || revoked.is_ok_and(|stats| stats.failed > 0) {
            eprintln!("quorate bench: failed to revoke some leases; they expire within {TTL} s");
        }
    } else {
        verify_lease_count(&connections[0], leases.len()).await?;
    }
    Ok(if options.servers.output.is_json_for_etcd() {
        let object = json!({
            "load": "lease",
            "peer": implementation_name(&options.servers),
            "clients": options.clients,
            "leases": options.leases,
            "grants": Value::Object(grants.json()),
            "keep_alives": Value::Object(keep_alives.json()),
        });
        format!("{object}\n")
    } else {
        format!(
            "{} clients over {} connections\n\n{} grants\n{}\n{} keep-alives\n{}",
            options.clients,
            connections.len(),
            grants.requests(),
            grants.text("grant", "grants"),
            keep_alives.requests(),
            keep_alives.text("keep-alive", "keep-alives")
        )
    })
}

/// Checks that all granted leases exist.
async fn verify_lease_count(connection: &Connection, granted: usize) -> Result<()> {
    let listed = client(connection)
        .lease_leases(LeaseLeasesRequest {})
        .await
        .map_err(|status| anyhow!("{}", status.message()))?;
    match listed.get_ref().leases.len() {
        count if count == granted => Ok(()),
        count => Err(anyhow!("granted {granted} leases, but the cluster lists {count}")),
    }
}

pub(crate) fn client(connection: &Connection) -> LeaseClient<Connection> {
    LeaseClient::with_origin(connection.clone(), connection.origin())
        .max_decoding_message_size(usize::MAX)
}

struct GrantClient {
    client: LeaseClient<Connection>,
    granted: Rc<RefCell<Vec<i64>>>,
}

impl LoadClient for GrantClient {
    async fn send_request(&mut self, _: u64) -> Result<(), Status> {
        let response = self.client.lease_grant(LeaseGrantRequest { ttl: TTL, id: 0 }).await?;
        self.granted.borrow_mut().push(response.get_ref().id);
        Ok(())
    }
}

pub(crate) struct KeepAliveClient {
    requests: mpsc::Sender<LeaseKeepAliveRequest>,
    responses: Streaming<LeaseKeepAliveResponse>,
    leases: Rc<[i64]>,
}

impl KeepAliveClient {
    pub(crate) async fn open(
        mut client: LeaseClient<Connection>,
        leases: Rc<[i64]>,
    ) -> Result<KeepAliveClient, Status> {
        let (requests, receiver) = mpsc::channel(1);
        // A member may send nothing on a stream until the first request.
        let first = LeaseKeepAliveRequest { id: leases.first().copied().unwrap_or(0) };
        requests.send(first).await.expect("receiver is alive");
        let mut responses =
            client.lease_keep_alive(ReceiverStream::new(receiver)).await?.into_inner();
        responses.message().await?;
        Ok(KeepAliveClient { requests, responses, leases })
    }
}

impl LoadClient for KeepAliveClient {
    async fn send_request(&mut self, number: u64) -> Result<(), Status> {
        let id = self.leases[usize::try_from(number).unwrap_or(0) % self.leases.len()];
        let closed = || Status::unavailable("the member closed the stream");
        self.requests.send(LeaseKeepAliveRequest { id }).await.map_err(|_| closed())?;
        match self.responses.message().await?.ok_or_else(closed)? {
            response if response.ttl > 0 && response.id == id => Ok(()),
            _ => Err(Status::not_found("lease not found")),
        }
    }
}

struct Revoker {
    client: LeaseClient<Connection>,
    leases: Rc<[i64]>,
}

impl LoadClient for Revoker {
    async fn send_request(&mut self, number: u64) -> Result<(), Status> {
        let id = self.leases[usize::try_from(number).expect("lease index fits in usize")];
        self.client.lease_revoke(LeaseRevokeRequest { id }).await.map(drop)
    }
}
