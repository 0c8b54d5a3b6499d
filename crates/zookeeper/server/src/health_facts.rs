//! Collects the facts for [`health::judge`]. Peers are queried only on demand.

mod own;

pub(crate) use own::facts;

use crate::clients::Clients;
use crate::replica_state::ReplicaThreadState;
use consensus::NodeId;
use health::{ClusterFacts, Contact, Product, RequestTotals, TICK_INTERVAL, WATCHER_STALL_MIN};
use runtime::page::LinkState;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};
use zookeeper_health::{ClientPorts, EnsembleReport, ServerReport, members};

/// Minimum timeout for the peers' reports. It grows with `tickTime`.
const PEER_TIMEOUT: Duration = Duration::from_secs(1);
/// Minimum interval between two responses. It bounds the work that unauthenticated requests can
/// cause.
const RESPONSE_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// Age from which the facts for HTTP clients are collected again in the background.
const REFRESH_AGE: Duration = Duration::from_millis(500);
/// Age from which HTTP clients wait for that collection.
const STALE_AGE: Duration = Duration::from_secs(2);

/// Runs for the server's lifetime.
pub(crate) async fn run(clients: Rc<Clients>) {
    let health = &clients.core().health;
    tokio::join!(
        tick(&clients),
        serve_peers(&clients),
        serve_clients(&clients),
        health.ensemble.serve(async || collect(&clients).await),
        health.files.serve(async || own::read_files(clients.core()).await),
    );
}

/// The facts of all members. A caller that polls does not wait for unresponsive peers.
pub(crate) async fn cluster_facts(clients: &Clients) -> ClusterFacts {
    let ensemble = &clients.core().health.ensemble;
    ensemble.try_get(REFRESH_AGE);
    ensemble.get(STALE_AGE).await.cluster.clone()
}

/// The verdict as a metric. While a peer is slow to respond, it is that of the previous scrape.
pub(crate) async fn problem_metric(clients: &Clients) -> String {
    let previous = || Some(clients.core().health.ensemble.try_get(Duration::MAX)?.cluster.clone());
    let facts = timeout(health::SCRAPE_DELAY_MAX, cluster_facts(clients)).await;
    health::problem_metric(&facts.ok().or_else(previous).unwrap_or_default())
}

async fn tick(clients: &Clients) {
    let core = clients.core();
    loop {
        clients.count_relayed();
        let (requests, latency) = clients.connections().request_totals();
        // Read-only mode applies transactions that may not be committed.
        let committed = if core.serving() { core.status().applied.zxid() } else { 0 };
        core.shared.recorders.tick(committed, RequestTotals { requests, timed: requests, latency });
        own::update_windows(core);
        let stalled =
            clients.connections().stalled_watchers(core.clock().now(), WATCHER_STALL_MIN).collect();
        core.shared.recorders.clients.set_stalled_watchers(stalled);
        clients.slow_requests.flush();
        clients.rejected_actions.flush();
        sleep(TICK_INTERVAL).await;
    }
}

async fn serve_peers(clients: &Clients) {
    let exchange = &clients.core().shared.reports;
    loop {
        exchange.requested().await;
        exchange.respond(
            &serde_json::to_vec(&own_report(clients).await).expect("a report is serializable"),
        );
        sleep(RESPONSE_INTERVAL_MIN).await;
    }
}

async fn serve_clients(clients: &Clients) {
    loop {
        clients.facts_requested.notified().await;
        let report = clients.core().health.ensemble.get(Duration::ZERO).await;
        clients.send_facts(
            &(serde_json::to_string(&*report).expect("a report is serializable") + "\n"),
        );
        sleep(RESPONSE_INTERVAL_MIN).await;
    }
}

async fn collect(clients: &Clients) -> EnsembleReport {
    let core = clients.core();
    let deadline = Instant::now() + PEER_TIMEOUT.max(core.config().tick / 2);
    let me = core.config().id;
    let ensemble = core.servers();

    // Send all requests before awaiting any response, so that the peers share one deadline.
    let mut responses: BTreeMap<_, _> = ensemble
        .servers
        .keys()
        .filter_map(|id| Some((id.0, core.shared.reports.request(id.0)?)))
        .collect();
    let mut own = Some(own_report(clients).await);

    let mut members = members(&ensemble, me);
    let mut ports = BTreeMap::new();
    for member in &mut members {
        let id = member.id.parse().expect("server ids are numbers");
        let report;
        (member.contact, report) = match responses.get_mut(&id) {
            _ if id == me => (Contact::Responded, own.take()),
            Some(response) => match timeout_at(deadline, response.changed()).await {
                Ok(Ok(())) => (Contact::Responded, serde_json::from_slice(&response.borrow()).ok()),
                Ok(Err(_)) => (Contact::Failed, None),
                Err(_) => (Contact::TimedOut, None),
            },
            None => (link_contact(core, NodeId(id)), None),
        };

        if let Some(report) = report {
            ports.insert(id, report.ports);
            member.version = Some(report.version);
            member.facts = Some(report.facts);
        } else if core.shared.peer_infos.is_quorate(NodeId(id)) == Some(false) {
            member.version = Some("Java ZooKeeper".to_owned());
        }
    }

    EnsembleReport {
        id: me,
        membership: ensemble.to_string(),
        ports,
        cluster: ClusterFacts::new(Product::ZooKeeper, members),
    }
}

/// The evidence on a peer that cannot be asked for a report. An open connection proves nothing,
/// since the peer may be frozen.
fn link_contact(core: &ReplicaThreadState, peer: NodeId) -> Contact {
    let voters = core.protocol().voters;
    // A starting server connects to all voters, and a server without a leader keeps dialing them.
    let is_voter = voters.contains(&core.config().me());
    let is_dialing = !core.serving() && voters.contains(&peer);
    match core.shared.links.state_of(peer) {
        LinkState::Refused if is_voter || is_dialing => Contact::Failed,
        LinkState::Lost if is_dialing => Contact::TimedOut,
        _ => Contact::Unknown,
    }
}

async fn own_report(clients: &Clients) -> ServerReport {
    let core = clients.core();
    let [plaintext, tls] = [core.client_address.get(), core.secure_client_address.get()]
        .map(|address| Some(address?.port()));
    let version = concat!("Quorate ", env!("CARGO_PKG_VERSION")).to_owned();
    ServerReport { version, ports: ClientPorts { plaintext, tls }, facts: facts(clients).await }
}
