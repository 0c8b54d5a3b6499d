//! Keeps this server's ports at the addresses in its line of the membership (Java:
//! `QuorumPeer.processReconfig`).

use crate::config::{ClientPort, Config};
use crate::net::address::PEER_BACKLOG;
use crate::net::movable::MovablePort;
use crate::peer::election::ElectionTransport;
use crate::peer::quorum::QuorumTransport;
use consensus::{NodeId, Position};
use health::Recorders;
use runtime::panic_watch::PanicWatch;
use runtime::task::spawn;
use std::sync::Arc;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tracing::warn;
use zookeeper_wire::config::{Ensemble, HostPort, QuorumAndElectionAddress, Server};

/// The addresses that this server should listen on.
pub(super) struct OwnPorts {
    me: NodeId,
    /// `None` in standalone mode.
    local: Option<Server>,
    /// The number of each [`ClientPort`], which may also be set in zoo.cfg.
    client_ports: [Option<u16>; 2],
    is_tls_only: bool,
    election: Arc<ElectionTransport>,
    quorum: Arc<QuorumTransport>,
    election_endpoints: watch::Sender<Vec<HostPort>>,
    quorum_endpoints: watch::Sender<Vec<HostPort>>,
}

impl OwnPorts {
    pub(super) fn new(
        config: &Config,
        election: Arc<ElectionTransport>,
        quorum: Arc<QuorumTransport>,
    ) -> OwnPorts {
        let local = if config.is_standalone() { None } else { config.own_server() };
        let channel = |select| {
            watch::Sender::new(local.map(|local| endpoints(local, select)).unwrap_or_default())
        };
        OwnPorts {
            me: config.me(),
            local: local.cloned(),
            client_ports: ClientPort::ALL
                .map(|port| port.configured(config).map(|address| address.port())),
            is_tls_only: config.is_tls_only(),
            election,
            quorum,
            election_endpoints: channel(QuorumAndElectionAddress::election),
            quorum_endpoints: channel(QuorumAndElectionAddress::quorum),
        }
    }

    /// Starts accepting peers on the listeners that were bound at startup.
    pub(super) fn open(
        &self,
        election_listeners: Vec<TcpListener>,
        quorum_listeners: Vec<TcpListener>,
        all_ips: bool,
        recorders: &Recorders,
        panic_watch: &PanicWatch,
    ) {
        type Serve = Box<dyn Fn(TcpListener) -> JoinHandle<()> + Send>;
        let election = self.election.clone();
        let election: Serve = Box::new(move |listener| election.open(listener));
        let quorum = self.quorum.clone();
        let quorum: Serve = Box::new(move |listener| quorum.open(listener));

        for (name, serve, listeners, endpoints) in [
            ("election", election, election_listeners, &self.election_endpoints),
            ("quorum", quorum, quorum_listeners, &self.quorum_endpoints),
        ] {
            let mut port = MovablePort::new(name, all_ips, PEER_BACKLOG, serve);
            listeners.into_iter().for_each(|listener| port.adopt(listener));
            spawn(panic_watch.task(port.follow(endpoints.subscribe(), recorders.clone())));
        }
    }

    /// Moves the peer ports to their addresses in `membership`. Returns the client ports that move,
    /// open or close.
    pub(super) fn on_membership(
        &mut self,
        membership: &Ensemble,
    ) -> Vec<(ClientPort, Option<HostPort>)> {
        let (Some(previous), Some(listed)) = (&self.local, membership.servers.get(&self.me)) else {
            return Vec::new();
        };
        let local = listed.for_listening(previous, self.is_tls_only);
        if let (Some(address), None) = (&listed.client, &local.client) {
            warn!(
                "not opening the plaintext client port {address} of the membership, because this \
                 server accepts only TLS: remove the address with a reconfig, or, to admit \
                 plaintext clients, set clientPort in zoo.cfg, restart, and repeat the reconfig"
            );
        }

        let has_moved = local.addresses != previous.addresses;
        if has_moved {
            self.election.set_own_server(&local);
            self.quorum.set_own_server(&local);
            self.election_endpoints
                .send_replace(endpoints(&local, QuorumAndElectionAddress::election));
            self.quorum_endpoints.send_replace(endpoints(&local, QuorumAndElectionAddress::quorum));
        }

        // Without a reconfig, the membership is the first leader's template, which may spell this
        // server's client host differently.
        let is_reconfigured = Position::from_zxid(membership.version).index > 0;
        let mut moves = Vec::new();
        for (port, number) in ClientPort::ALL.into_iter().zip(&mut self.client_ports) {
            let before = port.listed(previous);
            let after = port.listed(&local);
            // A port that only zoo.cfg sets is not part of the membership.
            let is_listed = before.is_some() || after.is_some();
            let new_number = after.map(|address| address.port);
            if is_listed
                && (has_moved || is_reconfigured && before != after || *number != new_number)
            {
                *number = new_number;
                moves.push((port, after.cloned()));
            }
        }

        self.local = Some(local);
        moves
    }
}

fn endpoints(server: &Server, select: fn(&QuorumAndElectionAddress) -> HostPort) -> Vec<HostPort> {
    server.addresses.iter().map(select).collect()
}
