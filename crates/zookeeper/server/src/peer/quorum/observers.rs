//! The port on which a follower serves observers (`observerMasterPort`; Java:
//! `ObserverMaster.start`).
//!
//! As in Java, it is open only while the protocol serves observers. An observer that tries it on
//! the leader is refused, and moves on to the next server. Observers use the same link, TLS and
//! authentication as other learners.

use super::QuorumTransport;
use super::listen::{self as learners, PortKind};
use crate::config::Config;
use crate::net::address::{bind, listen};
use consensus::NodeId;
use runtime::serial_cell::SerialCell;
use runtime::task::spawn;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::{info, warn};
use zab::Packet;
use zookeeper_wire::config::{HostPort, Server};

const BIND_RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The observer port. Its number is the same on all servers.
pub(super) struct ObserverPort {
    number: u16,
    /// The local addresses to bind.
    endpoints: SerialCell<Vec<HostPort>>,
    all_ips: bool,
    /// The listener task, while the port is open.
    task: SerialCell<Option<tokio::task::AbortHandle>>,
}

impl ObserverPort {
    pub(super) fn from_config(config: &Config) -> Option<ObserverPort> {
        let number = config.observer_master_port?;
        let all_ips = config.quorum_listen_on_all_ips;
        let port = ObserverPort {
            number,
            endpoints: SerialCell::default(),
            all_ips,
            task: SerialCell::default(),
        };
        port.set_hosts(config.own_server()?);
        Some(port)
    }

    /// Uses the hosts of `server`. If they differ, closes the port until the next
    /// [`QuorumTransport::serve_observers`].
    fn set_hosts(&self, server: &Server) {
        let mut endpoints: Vec<_> = server
            .addresses
            .iter()
            .map(|address| HostPort { host: address.host.clone(), port: self.number })
            .collect();
        endpoints.sort_by(|left, right| left.host.cmp(&right.host));
        endpoints.dedup_by(|left, right| self.all_ips || left.host == right.host);
        if self.endpoints.replace(endpoints.clone()) != endpoints
            && let Some(task) = self.task.take()
        {
            task.abort();
        }
    }
}

impl QuorumTransport {
    /// Opens or closes the observer port. The protocol closes established links itself.
    pub(crate) fn serve_observers(self: &Arc<QuorumTransport>, enabled: bool) {
        let Some(port) = &self.observer_port else { return };
        let mut task = port.task.borrow_mut();
        if enabled && task.is_none() {
            *task =
                Some(spawn(self.panic_watch.task(bind_and_listen(self.clone()))).abort_handle());
        } else if !enabled && let Some(task) = task.take() {
            task.abort();
        }
    }

    /// Moves the observer port to the hosts that a reconfig has given this server.
    pub(crate) fn set_own_server(&self, server: &Server) {
        self.observer_port.iter().for_each(|port| port.set_hosts(server));
    }

    /// Opens this observer's link to a follower.
    pub(crate) fn connect_to_master(self: &Arc<QuorumTransport>, peer: NodeId) {
        self.dial(peer, self.observer_port.as_ref().map(|port| port.number));
    }

    /// Whether a peer with this first packet is on the correct port. An observer on a follower's
    /// quorum port has mistaken it for the leader.
    pub(super) fn is_correct_port(&self, port_kind: PortKind, first: &Packet) -> bool {
        let is_open = self.observer_port.as_ref().is_some_and(|port| port.task.borrow().is_some());
        (port_kind == PortKind::Observers)
            == (is_open && matches!(first, Packet::LearnerInfo { observer: true, .. }))
    }
}

/// Binds the port, retrying on failure, and listens. The server keeps following even if the port is
/// unavailable.
async fn bind_and_listen(quorum: Arc<QuorumTransport>) {
    let Some(port) = &quorum.observer_port else { return };
    let endpoints = port.endpoints.borrow().clone();
    let mut has_warned = false;
    let listeners = loop {
        match bind(&endpoints, port.all_ips).await.and_then(listen) {
            Ok(listeners) => break listeners,
            Err(error) if !has_warned => {
                warn!(%error, "failed to bind observerMasterPort, retrying: observers cannot connect yet")
            }
            Err(_) => {}
        }
        has_warned = true;
        sleep(BIND_RETRY_INTERVAL).await;
    };
    info!(port = port.number, "listening for observers");
    // Dropping the set aborts the listeners together with this task.
    let mut tasks = JoinSet::new();
    for listener in listeners {
        tasks.spawn(quorum.panic_watch.task(learners::listen(
            quorum.clone(),
            listener,
            PortKind::Observers,
        )));
    }
    while tasks.join_next().await.is_some() {}
}
