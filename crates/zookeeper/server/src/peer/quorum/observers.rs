//! The port at which a follower serves observers (`observerMasterPort`; Java: `ObserverMaster.start`).
//!
//! Like Java's, it is open only while the protocol serves observers. An observer that tries this port on the leader is refused, and moves
//! on to the next server. A connected observer has a link like that of any learner, with the same TLS and the same login.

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

/// Between two attempts to take the port.
const TAKE_AGAIN: Duration = Duration::from_secs(1);

/// The observer port. Its number is the same on all servers.
pub(super) struct ObserverPort {
    number: u16,
    /// On which of this server's addresses.
    places: Vec<HostPort>,
    everywhere: bool,
    /// While it is open: who listens.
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
    /// Opens the port for observers, or closes it. Links that stand are the protocol's to close.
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

    /// Whether a peer that starts with this packet is at the right port. An observer at a follower's quorum port takes it for the leader.
    pub(super) fn lets_in(&self, door: PortKind, first: &Packet) -> bool {
        let is_open = self.observer_port.as_ref().is_some_and(|port| port.task.borrow().is_some());
        (door == PortKind::Observers) == (is_open && matches!(first, Packet::LearnerInfo { observer: true, .. }))
    }
}

/// Takes the port and listens there. A follower that cannot have it follows all the same.
async fn keep_open(quorum: Rc<QuorumTransport>) {
    let Some(port) = &quorum.observer_port else { return };
    let mut has_warned = false;
    let listeners = loop {
        match take(&port.places, port.everywhere).await.and_then(listen) {
            Ok(listeners) => break listeners,
            Err(error) if !has_warned => warn!(%error, "observers cannot reach this server until it has its observerMasterPort"),
            Err(_) => {}
        }
        has_warned = true;
        sleep(TAKE_AGAIN).await;
    };
    info!(port = port.number, "serves observers");
    // They end with this task.
    let mut listening = JoinSet::new();
    for listener in listeners {
        listening.spawn_local(quorum.panic_watch.task(learners::listen(quorum.clone(), listener, PortKind::Observers)));
    }
    while listening.join_next().await.is_some() {}
}
