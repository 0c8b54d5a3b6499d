//! Measures lease grants, then keep-alives.

use super::requests::connect;
use super::servers::{Servers, whose};
use crate::args::etcd::LeaseArgs;
use crate::load::etcd::Connection;
use crate::load::etcd::{LoadClient, drive};
use crate::measured::UsageMeter;
use crate::{moving, progress};
use etcd_wire::grpc::Streaming;
use etcd_wire::pb::etcdserverpb::lease_client::LeaseClient;
use etcd_wire::pb::etcdserverpb::{
    LeaseGrantRequest, LeaseKeepAliveRequest, LeaseKeepAliveResponse, LeaseLeasesRequest, LeaseRevokeRequest,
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
const PATIENCE: Duration = Duration::from_secs(30);

pub(super) async fn measure(options: &LeaseArgs) -> Result<String, String> {
    let servers = Servers::find(&options.servers, 3, &[]).await?;
    let told = with(options, &servers).await;
    servers.end().await;
    told
}

async fn with(options: &LeaseArgs, servers: &Servers) -> Result<String, String> {
    let connections = connect(&servers.members, options.clients, options.connections).await?;
    let at = |index: usize| client(&connections[index % connections.len()]);
    let granted = Rc::new(RefCell::new(Vec::new()));
    let clients = 0..options.clients as usize;
    let granters: Vec<GrantClient> =
        clients.clone().map(|index| GrantClient { client: at(index), granted: Rc::clone(&granted) }).collect();
    let bar = progress(u64::from(options.leases));
    let meter = UsageMeter::start(&servers.processes);
    let counts = drive(granters, u64::from(options.leases), moving(&bar)).await?;
    let grants = meter.stop(counts);
    bar.finish_and_clear();

    let leases: Rc<[i64]> = granted.borrow().as_slice().into();
    let mut keepers = Vec::new();
    for index in clients.clone() {
        let opened = tokio::time::timeout(PATIENCE, KeepAliveClient::open(at(index), Rc::clone(&leases))).await;
        let opened = opened
            .map_err(|_| "timed out opening a keep-alive stream; if the member limits concurrent streams, increase --connections")?;
        keepers.push(opened.map_err(|status| status.message().to_owned())?);
    }
    let bar = progress(options.total);
    let meter = UsageMeter::start(&servers.processes);
    let counts = drive(keepers, options.total, moving(&bar)).await?;
    let keep_alives = meter.stop(counts);
    bar.finish_and_clear();

    if servers.cluster.is_none() {
        let revokers = clients.map(|index| Revoker { client: at(index), leases: Rc::clone(&leases) }).collect();
        let revoked = drive(revokers, leases.len() as u64, moving(&indicatif::ProgressBar::hidden())).await;
        if revoked.is_err() || revoked.is_ok_and(|counts| counts.failed > 0) {
            eprintln!("quorate bench: failed to revoke some leases; they expire within {TTL} s");
        }
    } else {
        confirm(&connections[0], leases.len()).await?;
    }
    Ok(if options.servers.json {
        let object = json!({
            "load": "lease",
            "peer": whose(&options.servers),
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
async fn confirm(connection: &Connection, granted: usize) -> Result<(), String> {
    let listed = client(connection).lease_leases(LeaseLeasesRequest {}).await.map_err(|status| status.message().to_owned())?;
    match listed.get_ref().leases.len() {
        count if count == granted => Ok(()),
        count => Err(format!("granted {granted} leases, but the cluster lists {count}")),
    }
}

fn client(connection: &Connection) -> LeaseClient<Connection> {
    LeaseClient::with_origin(connection.clone(), connection.origin()).max_decoding_message_size(usize::MAX)
}

struct GrantClient {
    client: LeaseClient<Connection>,
    granted: Rc<RefCell<Vec<i64>>>,
}

impl LoadClient for GrantClient {
    async fn ask(&mut self, _: u64) -> Result<(), Status> {
        let answer = self.client.lease_grant(LeaseGrantRequest { ttl: TTL, id: 0 }).await?;
        self.granted.borrow_mut().push(answer.get_ref().id);
        Ok(())
    }
}

struct KeepAliveClient {
    requests: mpsc::Sender<LeaseKeepAliveRequest>,
    answers: Streaming<LeaseKeepAliveResponse>,
    leases: Rc<[i64]>,
}

impl KeepAliveClient {
    async fn open(mut client: LeaseClient<Connection>, leases: Rc<[i64]>) -> Result<KeepAliveClient, Status> {
        let (requests, sent) = mpsc::channel(1);
        // A member may send nothing on a stream until the first request.
        let first = LeaseKeepAliveRequest { id: leases.first().copied().unwrap_or(0) };
        requests.send(first).await.expect("receiver is alive");
        let mut answers = client.lease_keep_alive(ReceiverStream::new(sent)).await?.into_inner();
        answers.message().await?;
        Ok(KeepAliveClient { requests, answers, leases })
    }
}

impl LoadClient for KeepAliveClient {
    async fn ask(&mut self, number: u64) -> Result<(), Status> {
        let id = self.leases[usize::try_from(number).unwrap_or(0) % self.leases.len()];
        let ended = || Status::unavailable("the member closed the stream");
        self.requests.send(LeaseKeepAliveRequest { id }).await.map_err(|_| ended())?;
        match self.answers.message().await?.ok_or_else(ended)? {
            answer if answer.ttl > 0 && answer.id == id => Ok(()),
            _ => Err(Status::not_found("lease not found")),
        }
    }
}

struct Revoker {
    client: LeaseClient<Connection>,
    leases: Rc<[i64]>,
}

impl LoadClient for Revoker {
    async fn ask(&mut self, number: u64) -> Result<(), Status> {
        let id = self.leases[usize::try_from(number).expect("lease index fits in usize")];
        self.client.lease_revoke(LeaseRevokeRequest { id }).await.map(drop)
    }
}
