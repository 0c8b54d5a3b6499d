//! The port on which a follower serves observers (`observerMasterPort`; Java: `ObserverMaster.start`).
//!
//! As in Java, it is open only while the protocol serves observers. An observer that tries it on the leader is refused, and moves
//! on to the next server. Observers use the same link, TLS and authentication as other learners.

use super::QuorumTransport;
use super::listen::{self as learners, PortKind};
use crate::config::Config;
use crate::net::address::{listen, take};
use consensus::NodeId;
use runtime::task::spawn_local;
use std::cell::RefCell;
use std::rc::Rc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::sleep;
use tracing::{info, warn};
use zab::Packet;
use zookeeper_wire::config::HostPort;

const TAKE_AGAIN: Duration = Duration::from_secs(1);

/// The observer port. Its number is the same on all servers.
pub(super) struct ObserverPort {
    number: u16,
    /// The local addresses to bind.
    places: Vec<HostPort>,
    everywhere: bool,
    /// The listener task, while the port is open.
    task: RefCell<Option<tokio::task::AbortHandle>>,
}

impl ObserverPort {
    pub(super) fn of(config: &Config) -> Option<ObserverPort> {
        let (number, everywhere) = (config.observer_master_port?, config.quorum_listen_on_all_ips);
        let addresses = &config.own_server()?.addresses;
        let mut places: Vec<_> = addresses.iter().map(|address| HostPort { host: address.host.clone(), port: number }).collect();
        places.sort_by(|one, other| one.host.cmp(&other.host));
        places.dedup_by(|one, other| everywhere || one.host == other.host);
        Some(ObserverPort { number, places, everywhere, task: RefCell::default() })
    }
}

impl QuorumTransport {
    /// Opens or closes the observer port. The protocol closes established links itself.
    pub(crate) fn serve_observers(self: &Rc<QuorumTransport>, serves: bool) {
        let Some(port) = &self.observer_port else { return };
        let mut task = port.task.borrow_mut();
        if serves && task.is_none() {
            *task = Some(spawn_local(self.panic_watch.task(keep_open(self.clone()))).abort_handle());
        } else if !serves && let Some(task) = task.take() {
            task.abort();
        }
    }

    /// Opens this observer's link to a follower.
    pub(crate) fn connect_to_master(self: &Rc<QuorumTransport>, peer: NodeId) {
        self.dial(peer, self.observer_port.as_ref().map(|port| port.number));
    }

    /// Whether a peer with this first packet is on the correct port. An observer on a follower's quorum port has mistaken it for
    /// the leader.
    pub(super) fn lets_in(&self, door: PortKind, first: &Packet) -> bool {
        let is_open = self.observer_port.as_ref().is_some_and(|port| port.task.borrow().is_some());
        (door == PortKind::Observers) == (is_open && matches!(first, Packet::LearnerInfo { observer: true, .. }))
    }
}

/// Binds the port, retrying on failure, and listens. The server keeps following even if the port is unavailable.
async fn keep_open(quorum: Rc<QuorumTransport>) {
    let Some(port) = &quorum.observer_port else { return };
    let mut has_warned = false;
    let listeners = loop {
        match take(&port.places, port.everywhere).await.and_then(listen) {
            Ok(listeners) => break listeners,
            Err(error) if !has_warned => warn!(%error, "failed to bind observerMasterPort, retrying: observers cannot connect yet"),
            Err(_) => {}
        }
        has_warned = true;
        sleep(TAKE_AGAIN).await;
    };
    info!(port = port.number, "listening for observers");
    // Dropping the set aborts the listeners together with this task.
    let mut listening = JoinSet::new();
    for listener in listeners {
        listening.spawn_local(quorum.panic_watch.task(learners::listen(quorum.clone(), listener, PortKind::Observers)));
    }
    while listening.join_next().await.is_some() {}
}
