//! Keeps this server's ports at the addresses in its line of the membership (Java: `QuorumPeer.processReconfig`).

use crate::config::Config;
use crate::net::address::PEER_BACKLOG;
use crate::net::movable::MovablePort;
use crate::peer::election::ElectionTransport;
use crate::peer::quorum::QuorumTransport;
use consensus::{NodeId, Position};
use health::Recorders;
use runtime::panic_watch::PanicWatch;
use runtime::task::spawn_local;
use std::rc::Rc;
use tokio::net::TcpListener;
use tokio::sync::watch;
use zookeeper_wire::config::{Ensemble, HostPort, QuorumAndElectionAddress, Server};

/// The addresses that this server should listen on.
pub(super) struct OwnPorts {
    me: NodeId,
    /// `None` in standalone mode.
    local: Option<Server>,
    /// The plaintext client port, which may also be set in zoo.cfg.
    client_port: Option<u16>,
    election: Rc<ElectionTransport>,
    quorum: Rc<QuorumTransport>,
    election_endpoints: watch::Sender<Vec<HostPort>>,
    quorum_endpoints: watch::Sender<Vec<HostPort>>,
}

impl OwnPorts {
    pub(super) fn new(config: &Config, election: Rc<ElectionTransport>, quorum: Rc<QuorumTransport>) -> OwnPorts {
        let local = config.own_server().filter(|_| !config.is_standalone());
        let channel = |select| watch::Sender::new(local.map(|local| endpoints(local, select)).unwrap_or_default());
        OwnPorts {
            me: config.me(),
            local: local.cloned(),
            client_port: config.client_address.map(|address| address.port()),
            election,
            quorum,
            election_endpoints: channel(QuorumAndElectionAddress::election),
            quorum_endpoints: channel(QuorumAndElectionAddress::quorum),
        }
    }

    /// Starts accepting peers on the listeners that were bound at startup.
    pub(super) fn open(
        &self,
        election_listeners: Vec<std::net::TcpListener>,
        quorum_listeners: Vec<std::net::TcpListener>,
        all_ips: bool,
        recorders: &Recorders,
        panic_watch: &PanicWatch,
    ) -> std::io::Result<()> {
        let election = self.election.clone();
        let election_port = MovablePort::new("election", all_ips, PEER_BACKLOG, move |listener| election.open(listener));
        let quorum = self.quorum.clone();
        let quorum_port = MovablePort::new("quorum", all_ips, PEER_BACKLOG, move |listener| quorum.open(listener));

        for (mut port, listeners, endpoints) in [
            (election_port, election_listeners, &self.election_endpoints),
            (quorum_port, quorum_listeners, &self.quorum_endpoints),
        ] {
            for listener in listeners {
                port.adopt(TcpListener::from_std(listener)?);
            }
            spawn_local(panic_watch.task(port.follow(endpoints.subscribe(), recorders.clone())));
        }
        Ok(())
    }

    /// Moves the peer ports to their addresses in `membership`. Returns the address to move the client port to, if it changes.
    pub(super) fn on_membership(&mut self, membership: &Ensemble) -> Option<HostPort> {
        let previous = self.local.as_ref()?;
        let local = membership.servers.get(&self.me)?.for_listening(previous);
        let has_moved = local.addresses != previous.addresses;
        // Without a reconfig, the membership is the first leader's template, which may spell this server's client host differently.
        let is_client_reconfigured = Position::from_zxid(membership.version).index > 0 && local.client != previous.client;

        if has_moved {
            self.election.set_own_server(&local);
            self.quorum.set_own_server(&local);
            self.election_endpoints.send_replace(endpoints(&local, QuorumAndElectionAddress::election));
            self.quorum_endpoints.send_replace(endpoints(&local, QuorumAndElectionAddress::quorum));
        }

        let client = self.local.insert(local).client.clone()?;
        let is_other_port = self.client_port.replace(client.port) != Some(client.port);
        (has_moved || is_client_reconfigured || is_other_port).then_some(client)
    }
}

fn endpoints(server: &Server, select: fn(&QuorumAndElectionAddress) -> HostPort) -> Vec<HostPort> {
    server.addresses.iter().map(select).collect()
}
